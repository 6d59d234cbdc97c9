//! Evaluates the alert rules in `docs/guides/automation.md` on the metrics files of real runs, with promtool.

use std::fs;
use std::process::Command;

use itertools::Itertools;
use serde_json::json;

use super::page;
use crate::packaging::{run_successfully, tool};
use crate::support::cluster::TestCluster;
use crate::support::job::JobHost;

/// Checks which alerts fire `after` seconds after runs that wrote these files. Each host was scraped in each minute of the last hour.
#[track_caller]
fn expect_alerts(hosts: &[(&str, &[String])], after: i64, alerts: &[&str]) {
    let directory = tempfile::tempdir().unwrap();
    let guide = page("guides/automation.md");
    let rules = guide.split("```yaml\n").nth(1).and_then(|t| t.split("```").next()).unwrap();
    fs::write(directory.path().join("rules.yaml"), rules).unwrap();
    // The clock of promtool starts at 0.
    let start = jiff::Timestamp::now().as_second() + after - 3_600;
    let mut series = Vec::new();
    for (host, files) in hosts {
        // The textfile collector exports all files of its directory.
        for line in shift_back(&files.concat(), start).lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let name = name.replacen('{', &format!("{{instance=\"{host}\","), 1);
            series.push(json!({"series": name, "values": vec![value; 61].join(" ")}));
        }
    }
    let samples =
        alerts.iter().map(|alert| json!({"labels": format!("{{alertname=\"{alert}\"}}"), "value": 1}));
    let firing = json!({
        "expr": "group by (alertname) (ALERTS{alertstate=\"firing\"})",
        "eval_time": "1h",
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-rest: promtool"]
async fn alerts_fire_for_old_and_failed_runs() {
    let cluster = TestCluster::new().await;
    let job = JobHost::new(cluster.endpoints_text());
    let run = async |code, args: &[&str]| {
        let file = job.directory().join(format!("{}.prom", args[0]));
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
    let good = [run(0, &["defrag", "--yes"]).await, run(0, &["snapshot", "save"]).await];
    let bad = run(3, &["defrag", "--yes", "--read-only"]).await;
    let expect = |files: &[String], after, alerts: &[&str]| expect_alerts(&[("host", files)], after, alerts);
    expect(&good, 0, &[]);
    expect(&good, 2 * 86_400, &["EtcdSnapshotOld"]);
    expect(&good, 4 * 86_400, &["EtcdSnapshotOld", "EtcdtopDefragmentationNotDone"]);
    // The runs moved to another host. The old files on the former host must not fire alerts.
    let former = [&good[1], &bad].map(|file| shift_back(file, 5 * 86_400));
    expect_alerts(&[("former", &former), ("host", &good)], 0, &[]);
    expect(&former[..1], 0, &["EtcdSnapshotOld"]);
    let with_exit =
        |code: u8| [bad.replace("command=\"defrag\"} 3\n", &format!("command=\"defrag\"}} {code}\n"))];
    expect(&with_exit(3), 0, &["EtcdtopRunFailed"]);
    expect(&with_exit(5), 0, &["EtcdtopOutcomeUnknown", "EtcdtopRunFailed"]);
    // A run that the user stopped is not a failure.
    expect(&with_exit(143), 0, &[]);
    expect(&[good.concat().replace("how=\"full\"} 1", "how=\"no\"} 0")], 0, &["EtcdSnapshotNotVerified"]);
}
