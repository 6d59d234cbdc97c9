//! Short texts with their own syntax. Some of them are also stored in journals and recordings.
#![no_main]

use etcdtop::config::{parse_duration, parse_size};
use etcdtop::dashboard::state::Key;
use etcdtop::model::Endpoint;
use etcdtop::model::text::{printable, printable_json, shell_quoted};
use etcdtop::ops::operations::defrag::rule::DefragRule;
use etcdtop::ops::plan::run_options::TimeWindow;
use etcdtop::recording::playback::SeekTarget;
use etcdtop_fuzz::write_seeds;
use libfuzzer_sys::fuzz_target;

const SEEDS: [&str; 7] = [
    "dbQuotaUsage > 0.8 || !(dbSize - dbSizeInUse <= 200*1024*1024) && dbQuota % 2 == 1",
    "02:00-24:00Z",
    "https://[fe80::1]:2379, etcd-0.prod:2379,unix:///run/etcd.sock",
    "1h30m5.5s",
    "16MiB",
    "ctrl-alt-f12",
    "+1h30m",
];

fuzz_target!(init: write_seeds("text", SEEDS.map(Into::into)), |text: &str| {
    if let Ok(rule) = DefragRule::parse(text) {
        assert_eq!(DefragRule::parse(&rule.to_string()).as_ref(), Ok(&rule));
    }
    if let Ok(window) = TimeWindow::parse(text) {
        assert_eq!(TimeWindow::parse(&window.to_string()), Ok(window));
    }
    let _ = (Endpoint::parse_list(text), parse_duration(text), parse_size(text), Key::parse(text), SeekTarget::parse(text));
    let _ = (printable(text), printable_json(text), shell_quoted(text));
});
