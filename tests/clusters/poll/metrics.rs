//! Compares `tests/data/metrics.txt` with etcd, and with what etcdtop parses and queries.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use etcdtop::diagnose::RuleId;
use etcdtop::diagnose::signals::all_signals;
use etcdtop::etcd::http::HttpConnection;
use etcdtop::etcd::{ConnectionOptions, Dialer, metrics};
use etcdtop::host::binaries::cache_directory;
use etcdtop::model::MetricsSample;
use etcdtop::prometheus::METRICS;
use etcdtop::sandbox::SandboxOptions;
use itertools::Itertools;

use crate::common::tables::metrics::{MetricRow, TABLE, rows_of};
use crate::common::wait_timeout;
use crate::support::cluster::TestCluster;

/// etcd exports a metric with labels only after its first event, so a scrape does not have all.
fn names_in(directory: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            names.extend(names_in(&path));
        } else if path.extension().is_some_and(|e| e == "go") && !path.to_string_lossy().ends_with("_test.go")
        {
            for options in fs::read_to_string(path).unwrap().split("Opts{").skip(1) {
                let value = |key: &&str| options.split_once("Help:")?.0.split_once(key)?.1.split('"').nth(1);
                names.push(["Namespace:", "Subsystem:", "Name:"].iter().filter_map(value).join("_"));
            }
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

/// Returns the text of each field.
fn fields(sample: &MetricsSample) -> BTreeSet<String> {
    let text = format!("{sample:#?}").replace("\n     ", "");
    text.lines().filter(|line| line.contains(':')).map(|line| line.trim().into()).collect()
}

/// Returns the fields that the parser fills from a metric.
fn parsed_fields(name: &str) -> Vec<String> {
    const LABELS: &str = r#"{grpc_method="Snapshot",grpc_service="S",grpc_type="unary",grpc_code="OK",To="1",From="1",Remote="1",server_id="1",cluster_version="3.7",le="+Inf"}"#;
    let base = format!("etcd_server_proposals_pending 1\ngrpc_server_handled_total{LABELS} 1\n");
    let more = format!("{base}{name}{LABELS} 7\n{name}_bucket{LABELS} 7\n{name}_count{LABELS} 7\n");
    let [base, more] = [base, more].map(|body| fields(&metrics::parse(body.as_bytes()).unwrap()));
    more.difference(&base).map(|field| field.split(':').next().unwrap().into()).collect()
}

fn is_read_from_prometheus(name: &str) -> bool {
    let script = r#"printf '%s\n' $0 $0_bucket $0_count | grep -Eqx "$1""#;
    Command::new("sh").args(["-c", script, name, METRICS]).status().unwrap().success()
}

/// Returns what is wrong with the row of a metric.
fn check(name: &str, row: &MetricRow) -> Option<String> {
    let fields = parsed_fields(name);
    let rules = row.text.split('`').skip(1).step_by(2).collect_vec();
    if rules.iter().any(|rule| {
        *rule != "upgrade-check" && rule.parse::<RuleId>().is_err() && all_signals().all(|s| s.name != *rule)
    }) || row.usage.starts_with("judged") && rules.is_empty()
    {
        return Some("name the rules or signals that judge it".into());
    }
    if is_read_from_prometheus(name) != matches!(row.usage, "judged" | "shown") {
        return Some("the query for Prometheus disagrees".into());
    }
    if row.usage == "ignored" {
        return fields.first().map(|field| format!("it is parsed into {field}"));
    }
    (row.usage.ends_with("live") && fields.is_empty()).then(|| "it is not parsed".into())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_metric_of_etcd_has_a_row_that_is_true() {
    let extra_args = vec!["--metrics=extensive".into()];
    let cluster =
        TestCluster::start(SandboxOptions { members: 1, extra_args, ..SandboxOptions::default() }).await;
    let endpoints = cluster.endpoints();
    let options = ConnectionOptions { dial_timeout: wait_timeout(), ..ConnectionOptions::default() };
    let dialer = Dialer::new(options, &endpoints).unwrap();
    let reply =
        HttpConnection::default().get(&dialer, &endpoints[0], "/metrics", wait_timeout()).await.unwrap();
    let scrape = String::from_utf8_lossy(&reply.body);
    let exported = scrape.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let names: BTreeSet<_> =
        exported.map(str::to_owned).chain(names_in(&cache_directory().join("source/3.7"))).collect();

    let rows = TABLE.lines().flat_map(rows_of).collect_vec();
    let unknown = rows.iter().filter(|row| !names.iter().any(|name| row.matches(name)));
    let mut problems = unknown.map(|row| format!("{}: etcd has no such metric", row.name)).collect_vec();
    for name in &names {
        let problem = rows
            .iter()
            .find(|row| row.matches(name))
            .map_or(Some("add a row".into()), |row| check(name, row));
        problems.extend(problem.map(|problem| format!("{name}: {problem}")));
    }
    assert!(problems.is_empty(), "tests/data/metrics.txt:\n{}", problems.join("\n"));
}
