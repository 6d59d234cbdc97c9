//! Two scrapes of `/metrics`, and the dashboard that shows them.
#![no_main]

use std::io::Read;
use std::sync::{Arc, LazyLock};

use etcdtop::etcd::metrics;
use etcdtop::model::{ClusterEvidence, MetricsSample};
use etcdtop::recording::{Recording, RecordingEntry};
use etcdtop_fuzz::dashboard::{Dashboard, healthy};
use etcdtop_fuzz::write_seeds;
use flate2::read::GzDecoder;
use jiff::SignedDuration;
use libfuzzer_sys::fuzz_target;

static CLUSTER: LazyLock<(Recording, ClusterEvidence)> = LazyLock::new(healthy);
/// The start of each scrape in the files of `tests/data/scrapes`.
const SCRAPE: &str = "# scrape ";

fn seeds() -> Vec<Vec<u8>> {
    let mut text = String::new();
    let file = include_bytes!("../../data/scrapes/healthy.txt.gz");
    GzDecoder::new(&file[..]).read_to_string(&mut text).unwrap();
    let of_m1: Vec<_> = text.split(SCRAPE).filter(|scrape| scrape.starts_with("m1 ")).take(2).collect();
    let short: Vec<_> =
        of_m1.iter().map(|scrape| scrape.lines().step_by(7).collect::<Vec<_>>().join("\n")).collect();
    vec![of_m1.join(SCRAPE).into_bytes(), short.join(&format!("\n{SCRAPE}")).into_bytes()]
}

fuzz_target!(init: write_seeds("metrics", seeds()), |data: &[u8]| {
    let second = data.windows(SCRAPE.len()).position(|text| text == SCRAPE.as_bytes()).unwrap_or(data.len());
    let samples = [&data[..second], &data[second..]].map(metrics::parse);
    if samples.iter().all(Result::is_err) {
        return;
    }
    let (recording, view) = &*CLUSTER;
    let mut dashboard = Dashboard::new(recording);
    for (seconds, sample) in (0..).step_by(5).zip(samples.into_iter().flatten()) {
        let json = serde_json::to_string(&sample).unwrap();
        serde_json::from_str::<MetricsSample>(&json).expect("a recorded sample can be read");
        let mut view = view.clone();
        view.at += SignedDuration::from_secs(seconds);
        view.members[0].metrics = Some(Arc::new(sample));
        view.members[0].metrics_at = Some(view.at);
        dashboard.apply(view.at, RecordingEntry::View(Arc::new(view)));
    }
    dashboard.draw(data);
});
