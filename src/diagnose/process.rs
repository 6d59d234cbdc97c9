//! Rules about the etcd processes: memory and open files.

use super::FlapPolicy::DelayShowAndHide;
use super::{Chart, DiagnosisInput, FindingCollector, Rule, RuleId};
use crate::model::next_step::NextStep;
use crate::model::units::{percent, thousands};
use crate::model::{Bytes, Severity};

pub(super) const RULES: &[Rule] = &[
    Rule {
        id: RuleId::OpenFiles,
        meaning: "Each client connection needs one. Without a free one, etcd accepts no connection and cannot open a \
            file of its log: it ends with a panic.",
        flap_policy: DelayShowAndHide,
        chart: Chart::MemberScreen,
        find: open_files,
    },
    Rule {
        id: RuleId::Memory,
        meaning: "etcd maps its database file and has an index of all keys in memory, so a little more than the file \
            size is normal. Several times the file size comes from slow watchers, large ranges without a limit, or \
            snapshot streams that no client reads.",
        flap_policy: DelayShowAndHide,
        chart: Chart::MemberScreen,
        find: memory,
    },
    Rule {
        id: RuleId::SlowWatchers,
        meaning: "A slow watcher has not received all events yet. etcd reads its events from the db again and again, and \
            writes wait meanwhile. After the next compaction, its client must read all keys again.",
        flap_policy: DelayShowAndHide,
        chart: Chart::MemberScreen,
        find: slow_watchers,
    },
];

/// etcd does not use these for connections of clients.
const RESERVED_FILES: u64 = 150;

#[allow(clippy::cast_precision_loss)] // a share
fn open_files(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        let Some((open, limit)) = input.fresh(m).and_then(|x| Some((x.open_fds?, x.max_fds?))) else {
            continue;
        };
        let share = open as f64 / limit.max(1) as f64;
        let is_full = limit > RESERVED_FILES && open >= limit - RESERVED_FILES;
        if share > 0.8 || is_full {
            let line =
                format!("{}: {} of its {} files are open", m.label(), percent(share), thousands(limit));
            let file_limit = input.view.installation().row().file_limit;
            let next = format!("find the client with many connections, or raise {file_limit}");
            let f = found.add(Severity::Warning, m.id, line, next);
            f.evidence.push(format!("{} of {}; warning above 80%", thousands(open), thousands(limit)));
            f.evidence.extend(
                is_full.then(|| format!("etcd keeps {RESERVED_FILES} for itself, so new clients may wait")),
            );
            let program = input.view.installation().row().embedded_in;
            f.evidence.extend(program.map(|name| format!("etcd shares these files with the rest of {name}")));
        }
    }
}

fn memory(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    const MIN_MEMORY: Bytes = Bytes(1 << 30);
    if input.view.installation().row().embedded_in.is_some() {
        return;
    }
    for m in &input.view.members {
        let Some(metrics) = input.fresh(m) else { continue };
        let Some((memory, size)) = metrics.resident_memory.zip(m.db_size()) else { continue };
        // The scrape may be from before a defragmentation, when etcd still had the larger file in its memory.
        let size = metrics.db_size.map_or(size, |scraped| scraped.max(size));
        if memory > MIN_MEMORY && memory.0 / 3 > size.0 {
            let line = format!("{} uses {memory} of memory for a db size of {size}", m.label());
            let f = found.add(Severity::Warning, m.id, line, "look for slow watchers and large ranges");
            let watchers = metrics.watchers.zip(metrics.slow_watchers);
            f.evidence.extend(watchers.map(|(all, slow)| format!("{all} watchers, {slow} of them slow")));
            f.evidence.push("warning above 1 GiB and three times the db size".into());
        }
    }
}

fn slow_watchers(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    for m in &input.view.members {
        let Some((all, slow)) = input.fresh(m).and_then(|x| x.watchers.zip(x.slow_watchers)) else {
            continue;
        };
        if slow >= 100 && slow >= all / 4 {
            let line = format!("{}: {} of {} watchers are slow", m.label(), thousands(slow), thousands(all));
            let next = NextStep::parse(
                "find the client that does not read its events, by its large Send-Q $ ss -tn",
            );
            let f = found.add(Severity::Warning, m.id, line, next);
            f.evidence.push("warning from 100 and a quarter on".into());
        }
    }
}
