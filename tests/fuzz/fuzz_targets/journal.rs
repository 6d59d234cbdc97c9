//! The journal of a cluster, and the plan to resume an interrupted operation.
#![no_main]

use std::fs;
use std::sync::{Arc, LazyLock};

use etcdtop::model::{ClusterEvidence, ClusterId};
use etcdtop::ops::journal::history;
use etcdtop::recording::{Recording, RecordingEntry};
use etcdtop_fuzz::dashboard::{Dashboard, healthy};
use etcdtop_fuzz::{directory, write_seeds};
use libfuzzer_sys::fuzz_target;

static CLUSTER: LazyLock<(Recording, ClusterEvidence)> = LazyLock::new(healthy);

/// A rolling defragmentation that was killed in its second step.
const SEED: &str = r#"{"at":"2026-12-17T02:00:00Z","plan":"p1","event":"confirmed","by":"root","host":"cp1","body":{"title":"Defragmentation of m1, m2","cluster_name":"prod","request":{"defragment":{"members":[],"rule":"dbQuotaUsage > 0.8 || dbSizeFree > 200*1024*1024"}},"options":{"window":"02:00-04:00Z"},"steps":[{"title":"defragment m1","action":{"kind":"defragment","member":"8e9e05c52164694d"}},{"title":"defragment m2","action":{"kind":"defragment","member":"91bc3c398fb3c146"}}]}}
{"at":"2026-12-17T02:00:01Z","plan":"p1","event":"step_started","step":1,"body":{"title":"defragment m1","action":{"kind":"defragment","member":"8e9e05c52164694d"}}}
{"at":"2026-12-17T02:00:02Z","plan":"p1","event":"step_ended","step":1,"action":{"kind":"defragment","member":"8e9e05c52164694d"},"outcome":"done","stats":{"before":4096,"after":1024,"took_ms":1000}}
{"at":"2026-12-17T02:00:03Z","plan":"p1","event":"step_started","step":2,"body":{"title":"defragment m2","action":{"kind":"defragment","member":"91bc3c398fb3c146"}}}
"#;

fuzz_target!(init: write_seeds("journal", [SEED.into()]), |data: &[u8]| {
    let (directory, cluster) = (directory(), ClusterId(1));
    fs::write(directory.join(format!("{cluster}.jsonl")), data).unwrap();
    let history = history::read(&directory, cluster);
    let (recording, view) = &*CLUSTER;
    if let Some(open) = history.resumable_operation() {
        let _ = (open.describe_position(), history.remaining_request(open, view));
    }
    let mut dashboard = Dashboard::new(recording);
    dashboard.apply(view.at, RecordingEntry::View(Arc::new(view.clone())));
    dashboard.apply(view.at, RecordingEntry::Journal(Box::new(history)));
    dashboard.draw(data);
});
