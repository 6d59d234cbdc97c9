//! Checks the files in `assets/prometheus` with promtool, and evaluates the alert rules on the metrics files of real runs.

use std::fs;
use std::process::Command;

use etcdtop::snapshot::Verification;
use itertools::Itertools;
use serde_json::json;

use crate::common::job::JobHost;
use crate::common::repository::pages::page;
use crate::common::run::run_successfully;
use crate::support::cluster::TestCluster;
use crate::support::tools::tool;

const RULES: &str = include_str!("../../../assets/prometheus/alerts.yaml");
const UNIT_TESTS: &str = include_str!("../../prometheus/alerts.yaml");

/// Checks which alerts fire `after` seconds after runs that wrote these files. Each host was scraped in each minute of the last two hours.
#[track_caller]
fn expect_alerts(hosts: &[(&str, &[String])], after: i64, alerts: &[&str]) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("rules.yaml"), RULES).unwrap();
    // The clock of promtool starts at 0.
    let start = jiff::Timestamp::now().as_second() + after - 7_200;
    let mut series = Vec::new();
    for (host, files) in hosts {
        // The textfile collector exports all files of its directory.
        for line in shift_back(&files.concat(), start).lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let name = name.replacen('{', &format!("{{instance=\"{host}\","), 1);
            series.push(json!({"series": name, "values": vec![value; 121].join(" ")}));
        }
    }
    let samples =
        alerts.iter().map(|alert| json!({"labels": format!("{{alertname=\"{alert}\"}}"), "value": 1}));
    let firing = json!({
        "expr": "group by (alertname) (ALERTS{alertstate=\"firing\"})",
        "eval_time": "2h",
        "exp_samples": samples.collect::<Vec<_>>(),
    });
    let test = json!({"interval": "1m", "input_series": series, "promql_expr_test": [firing]});
    fs::write(
        directory.path().join("test.yaml"),
        json!({"rule_files": ["rules.yaml"], "tests": [test]}).to_string(),
    )
    .unwrap();
    run_successfully(
        Command::new(tool("promtool")).args(["test", "rules", "test.yaml"]).current_dir(directory.path()),
    );
}

/// Changes the times in a metrics file, as if its run had been this number of seconds earlier.
fn shift_back(file: &str, seconds: i64) -> String {
    let line = |line: &str| match line.rsplit_once(' ') {
        Some((series, at)) if !line.starts_with('#') && series.contains("_timestamp_seconds{") => {
            format!("{series} {}\n", at.parse::<i64>().unwrap() - seconds)
        }
        _ => format!("{line}\n"),
    };
    file.lines().map(line).collect()
}

/// Checks that `output` has a series for each selector in `text`, with all its labels and their values.
#[track_caller]
fn assert_selectors_match(text: &str, output: &str) {
    assert!(text.contains("etcdtop_"), "no selector in {text}");
    for (at, _) in text.match_indices("etcdtop_").filter(|(at, _)| !text[..*at].ends_with(':')) {
        let (name, rest) =
            text[at..].split_at(text[at..].find(|c: char| c != '_' && !c.is_alphanumeric()).unwrap());
        let series = output.lines().filter(|line| line.starts_with(&format!("{name}{{"))).join("\n");
        assert!(!series.is_empty(), "no run writes {name}");
        let matchers = rest.strip_prefix('{').and_then(|rest| rest.split('}').next());
        for matcher in matchers.into_iter().flat_map(|matchers| matchers.split(", ")) {
            let (label, values, _) = matcher.split('"').collect_tuple().unwrap();
            let expected = match label.trim_end_matches(['=', '!', '~']) {
                // Prometheus adds these.
                "instance" | "replica" => Vec::new(),
                "cluster" => vec!["{cluster=\"".to_owned()],
                label => values.split('|').map(|value| format!("{label}=\"{value}\"")).collect(),
            };
            assert!(expected.iter().all(|text| series.contains(text)), "no run writes {name}{{{matcher}}}");
        }
    }
}

#[test]
fn guide_names_each_alert() {
    let guide = page("guides/prometheus.md");
    let documented = guide.lines().filter_map(|line| line.strip_prefix("| `Etcd")?.split('`').next());
    let alerts = RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: Etcd"));
    assert_eq!(documented.sorted().collect_vec(), alerts.sorted().collect_vec());
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_has_the_cluster_label_of_its_snapshot_and_keeps_its_last_success() {
    let endpoint = TestCluster::shared_single().await.endpoints_text();
    let job = JobHost::new("");
    let [config, file] =
        ["config.toml", "drill.prom"].map(|name| job.directory().join(name).display().to_string());
    let context = |name| format!("[contexts.{name}]\nendpoints = [\"{endpoint}\"]\n");
    fs::write(&config, context("prod") + &context("other")).unwrap();
    let run = async |code, context, args: &[&str]| {
        let flags = ["--config", &config, "--context", context, "--metrics-file", &file];
        job.expect_exit(code, &[&["snapshot"], args, &flags].concat()).await;
        fs::read_to_string(&file).unwrap()
    };
    let saved = job.expect_exit(0, &["snapshot", "save", "--config", &config, "--context", "prod"]).await;
    let passed = run(0, "prod", &["drill"]).await;
    let labels = r#"{cluster="prod",command="snapshot drill"}"#;
    let last_success = format!("etcdtop_last_success_timestamp_seconds{labels}");
    let last_success = passed.lines().find(|line| line.starts_with(&last_success)).unwrap();
    let failed = run(1, "prod", &["drill", "/no/snapshot.db"]).await;
    assert!(failed.contains(last_success) && failed.contains(&format!("success{labels} 0")), "{failed}");
    let other = run(1, "other", &["drill", saved.out.trim(), "--timeout", "1ms"]).await;
    assert!(other.contains("{cluster=") && !other.contains("other"), "{other}");
}

#[test]
#[ignore = "make test-all: promtool"]
fn files_are_valid_and_unit_tests_of_the_rules_pass() {
    for args in [
        ["check", "config", "assets/prometheus/scrape-config.yaml"],
        ["check", "rules", "assets/prometheus/alerts.yaml"],
        ["test", "rules", "tests/prometheus/alerts.yaml"],
    ] {
        run_successfully(Command::new(tool("promtool")).args(args).current_dir(env!("CARGO_MANIFEST_DIR")));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: promtool"]
async fn alerts_fire_for_old_and_failed_runs() {
    let cluster = TestCluster::new().await;
    let job = JobHost::new(cluster.endpoints_text());
    let run = async |code, args: &[&str]| {
        let file = job.directory().join(format!("{}.prom", args[..2].join("")));
        job.expect_exit(code, &[args, &["--metrics-file", file.to_str().unwrap()]].concat()).await;
        let valid = Command::new(tool("promtool"))
            .args(["check", "metrics"])
            .stdin(fs::File::open(&file).unwrap())
            .output()
            .unwrap();
        assert!(valid.status.success(), "{valid:?}");
        let text = fs::read_to_string(file).unwrap();
        let series =
            text.lines().filter(|line| !line.starts_with('#')).map(|line| line.rsplit_once(' ').unwrap().0);
        assert!(series.duplicates().next().is_none(), "{text}");
        text
    };
    let drill_without_snapshot = run(1, &["snapshot", "drill"]).await;
    let failed_start = run(2, &["snapshot", "save", "--cacert", "/no/ca"]).await;
    let good = [
        run(0, &["defrag", "--yes"]).await,
        run(0, &["snapshot", "save"]).await,
        run(0, &["snapshot", "drill"]).await,
    ];
    let refused = run(3, &["defrag", "--yes", "--read-only"]).await;
    let failed_drill = run(1, &["snapshot", "drill", "--timeout", "1ms"]).await;
    // A real etcd never restores other data than its snapshot has.
    let differs = good[1].replace("how=\"full\"} 1", &format!("how=\"{}\"}} 0", Verification::DrillFailed));
    for text in [RULES, UNIT_TESTS] {
        assert_selectors_match(text, &(good.concat() + &differs));
    }

    let expect = |files: &[String], after, alerts: &[&str]| expect_alerts(&[("host", files)], after, alerts);
    expect(&good, 0, &[]);
    expect(&good, 2 * 86_400, &["EtcdSnapshotOld"]);
    expect(&good, 16 * 86_400, &["EtcdSnapshotOld", "EtcdtopDefragmentationNotDone", "EtcdtopDrillNotDone"]);
    expect(&[failed_start, drill_without_snapshot], 0, &["EtcdtopDrillFailed", "EtcdtopRunFailed"]);
    expect(&[failed_drill], 0, &["EtcdtopDrillFailed"]);
    expect(&[differs], 0, &["EtcdtopDrillFailed"]);
    // The runs moved to another host. The old files on the former host must not fire alerts.
    let former = [&good[1], &refused].map(|file| shift_back(file, 9 * 86_400));
    expect_alerts(&[("former", &former), ("host", &good)], 0, &[]);
    expect(&former[..1], 0, &["EtcdSnapshotOld"]);
    let with_exit =
        |code: u8| [refused.replace("command=\"defrag\"} 3\n", &format!("command=\"defrag\"}} {code}\n"))];
    expect(&with_exit(3), 0, &["EtcdtopDefragmentationFailed"]);
    expect(&with_exit(5), 0, &["EtcdtopOutcomeUnknown"]);
    // A run that the user stopped is not a failure.
    expect(&with_exit(143), 0, &[]);
    expect(&[good.concat().replace("how=\"full\"} 1", "how=\"no\"} 0")], 0, &["EtcdSnapshotNotVerified"]);
    let all = good.concat();
    let held = all.lines().find(|line| line.starts_with("etcdtop_snapshot_held_files{")).unwrap();
    expect(&[all.replace(held, &held.replace("} 0", "} 1"))], 0, &["EtcdSnapshotHeld"]);
}
