//! Compares the tables in `docs/reference/json.md` with real output: each field must be documented, and each documented
//! field must exist. The same for the metrics in `docs/guides/automation.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::host::DocsHost;
use crate::common::repository::pages::{quoted_names, table};
use crate::common::run::RunOutput;
use crate::keys::get::put;
use crate::keys::kubernetes_objects::real_object;
use crate::support::cluster::TestCluster;
use crate::support::operate::fill;

type FieldPaths = BTreeSet<String>;

/// Other programs of the machine decide whether these fields are null. The test checks only that they exist.
const DEPEND_ON_MACHINE: [&str; 3] =
    ["kernel_messages", "hosts[].load.top_client", "hosts[].load.top_request"];

/// Adds the paths of all fields, such as `members[].id`.
fn add_field_paths(value: &Value, at: &str, found: &mut FieldPaths) {
    match value {
        _ if DEPEND_ON_MACHINE.contains(&at) => {
            found.insert(at.to_owned());
        }
        Value::Object(fields) => {
            for (name, value) in fields {
                let below = if at.is_empty() { name.clone() } else { format!("{at}.{name}") };
                add_field_paths(value, &below, found);
            }
        }
        // Its entries have the fields of `findings`.
        Value::Array(_) if at == "ended_findings" => {
            found.insert(format!("{at}[]"));
        }
        Value::Array(items) => {
            let below = format!("{at}[]");
            if items.is_empty() {
                found.insert(below.clone());
            }
            for item in items {
                add_field_paths(item, &below, found);
            }
        }
        _ => {
            found.insert(at.to_owned());
        }
    }
}

/// The paths of all fields in these documents. A field that is null or empty in one of them can have more fields in another.
fn paths(documents: &[Value]) -> FieldPaths {
    let mut found = FieldPaths::new();
    for document in documents {
        add_field_paths(document, "", &mut found);
    }
    let has_fields = |path: &String| {
        found.iter().any(|f| f.strip_prefix(path.as_str()).is_some_and(|rest| rest.starts_with(['.', '['])))
    };
    found.iter().filter(|p| !has_fields(p)).cloned().collect()
}

fn documented(of: &str) -> FieldPaths {
    table(&format!("fields: {of}")).iter().flat_map(|row| quoted_names(&row[0]).collect::<Vec<_>>()).collect()
}

fn compare_fields(of: &str, real: &FieldPaths) {
    let documented = documented(of);
    let missing: Vec<_> = documented.difference(real).collect();
    let undocumented: Vec<_> = real.difference(&documented).collect();
    assert!(
        missing.is_empty() && undocumented.is_empty(),
        "the table below `<!-- fields: {of} -->` in docs/reference/json.md lacks {undocumented:?}, and has {missing:?}, \
         which the output lacks"
    );
}

/// For a document in which every list has an entry.
pub fn check_documented(table: &str, document: &Value) {
    compare_fields(table, &paths(std::slice::from_ref(document)));
}

fn document(output: &RunOutput) -> Value {
    crate::common::run::json(output)
}

fn lines(output: &RunOutput) -> Vec<Value> {
    output.out.lines().map(|l| serde_json::from_str(l).unwrap()).collect()
}

fn metrics(texts: &[String]) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for line in texts.iter().flat_map(|t| t.lines()) {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|l| l.split_once(' ')) {
            found.insert(name.to_owned(), help.to_owned());
        }
    }
    found
}

/// The labels of a metric, without those that all metrics have.
fn labels(texts: &[String], metric: &str) -> BTreeSet<String> {
    let series =
        texts.iter().flat_map(|t| t.lines()).filter_map(|l| l.strip_prefix(metric)?.strip_prefix('{'));
    let names = series.flat_map(|s| s.split('}').next().unwrap().split("\",").collect::<Vec<_>>());
    names
        .map(|l| l.split('=').next().unwrap().to_owned())
        .filter(|l| l != "cluster" && l != "command")
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn json_fields_and_metrics_match_the_tables() {
    let mut cluster = TestCluster::new().await;
    fill(&cluster, 4, 8, 100);
    let host = DocsHost::new(&cluster);
    let run = |args: &[&str]| {
        let mut all = args.to_vec();
        all.extend(["-o", "json"]);
        document(&host.etcdtop(&all))
    };
    let directory = "/var/lib/prometheus/node-exporter";
    let prom =
        |name: &str| std::fs::read_to_string(host.directory().join("node-exporter").join(name)).unwrap();
    compare_fields("health", &paths(&[run(&["health"])]));
    let pod = real_object("Pod");
    put(&cluster, &pod.key, &pod.value).await;
    compare_fields("get", &paths(&[run(&["get", &pod.key])]));
    compare_fields("history", &paths(&[run(&["get", &pod.key, "--history"])]));
    let list = |saved: &[&str]| {
        let mut documents = run(saved).as_array().unwrap().clone();
        // The paths in the table start with `[]`, so the documents must be in a list.
        documents = vec![Value::Array(documents)];
        paths(&documents)
    };
    let save =
        ["snapshot", "save", "/var/backups/etcd/a.db", "--metrics-file", &format!("{directory}/s.prom")];
    compare_fields("save", &paths(&[run(&save)]));
    let mut listed = list(&["snapshot", "list", "/var/backups/etcd"]);
    listed.extend(list(&["snapshot", "prune", "/var/backups/etcd", "--keep-last", "1", "--dry-run"]));
    compare_fields("list", &listed);
    std::fs::write(host.directory().join("backups/broken.db"), "no snapshot").unwrap();
    let valid = run(&["snapshot", "verify", "/var/backups/etcd/a.db"]);
    assert_eq!(
        paths(&[valid["status"].clone()]),
        paths(&[run(&["snapshot", "status", "/var/backups/etcd/a.db"])])
    );
    compare_fields("verify", &paths(&[valid, verify_damaged(&host)]));

    let healthy = run(&["diagnose", "--for", "1s", "--hashkv", "--explain"]);
    let defrag = ["defrag", "--yes", "--metrics-file", &format!("{directory}/d.prom")];
    let ran = run(&defrag);
    let events = lines(&host.etcdtop(&["defrag", "--yes", "--wait", "1s", "-o", "jsonl"]));
    let saving = lines(&host.etcdtop(&["snapshot", "save", "/var/backups/etcd/b.db", "-o", "jsonl"]));
    compare_metrics(&[prom("d.prom"), prom("s.prom")]);

    // With a member that is down, some fields have values that are null or empty on a healthy cluster.
    cluster.kill(2);
    let failing = run(&["diagnose", "--for", "0s"]);
    compare_fields("diagnose", &paths(&[healthy, failing]));
    let refused = run(&defrag);
    assert_eq!(refused["exit"], 3, "{refused}");
    compare_fields("run", &paths(&[ran, refused]));
    cluster.restart(2).unwrap();
    cluster.wait_ready(crate::common::wait_timeout()).await.unwrap();
    compare_events(&events, &saving);
    compare_fields("status", &paths(&[run(&["status"])]));
    check_alarm_fields(&cluster, &host).await;
    let found = host.first_line(&["etcdtop", "diagnose", "--watch", "-o", "jsonl"].map(str::to_owned));
    compare_fields("watch", &paths(&[serde_json::from_str(&found).unwrap()]));
}

/// Verifies a copy of the snapshot with a changed byte, and returns the report.
fn verify_damaged(host: &DocsHost) -> Value {
    let directory = host.directory().join("backups");
    let mut bytes = std::fs::read(directory.join("a.db")).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(directory.join("damaged.db"), bytes).unwrap();
    let output = host.etcdtop(&["snapshot", "verify", "/var/backups/etcd/damaged.db", "-o", "json"]);
    assert_eq!(output.code, 1, "{}", output.all());
    document(&output)
}

async fn check_alarm_fields(cluster: &TestCluster, host: &DocsHost) {
    let mut client = etcd_client::Client::connect([cluster.endpoints()[0].raw()], None).await.unwrap();
    let (raise, kind) = (etcd_client::AlarmAction::Activate, etcd_client::AlarmType::Nospace);
    let id = client.status().await.unwrap().header().unwrap().member_id();
    let mut options = etcd_client::AlarmOptions::new();
    options.with_member(id);
    client.alarm(raise, kind, Some(options)).await.unwrap();
    compare_fields("alarms", &paths(&[document(&host.etcdtop(&["alarms", "-o", "json"]))]));
}

fn compare_metrics(texts: &[String]) {
    let real = metrics(texts);
    let documented: BTreeMap<_, _> =
        table("metrics").iter().map(|row| (quoted_names(&row[0]).next().unwrap(), row[1].clone())).collect();
    assert_eq!(documented, real, "the metrics in automation.md differ from the real ones");
    for row in table("metrics") {
        let metric = quoted_names(&row[0]).next().unwrap();
        let documented: BTreeSet<_> = row.get(2).map_or_default(|cell| quoted_names(cell).collect());
        assert_eq!(documented, labels(texts, &metric), "labels of {metric}");
    }
}

fn compare_events(defrag: &[Value], saving: &[Value]) {
    let documented_events: BTreeMap<String, (FieldPaths, bool)> = table("fields: events")
        .iter()
        .map(|row| {
            let words = row[1].split(':').next().unwrap();
            (
                quoted_names(&row[0]).next().unwrap(),
                (quoted_names(words).collect(), row[1].starts_with("all that")),
            )
        })
        .collect();
    for event in defrag.iter().chain(saving) {
        let name = event["event"].as_str().unwrap();
        let (fields, all) = documented_events.get(name).unwrap_or_else(|| panic!("{name} is not documented"));
        let real: FieldPaths =
            event.as_object().unwrap().keys().filter(|k| *k != "at" && *k != "event").cloned().collect();
        assert!(*all || *fields == real, "{name}: {fields:?} documented, {real:?} in the output");
    }
    let run_fields = documented("run");
    let of = |prefix: &str| -> FieldPaths {
        run_fields.iter().filter_map(|f| f.strip_prefix(prefix)).map(str::to_owned).collect()
    };
    let ended = defrag.iter().find(|e| e["event"] == "step_ended").unwrap();
    let fields: FieldPaths =
        ended.as_object().unwrap().keys().filter(|k| *k != "at" && *k != "event").cloned().collect();
    assert_eq!(of("steps[]."), fields);
    let printed: BTreeSet<_> = defrag.iter().chain(saving).filter_map(|e| e["event"].as_str()).collect();
    // The other events need a full disk, a slow defragmentation or a new leader.
    let not_printed: Vec<_> =
        documented_events.keys().filter(|name| !printed.contains(name.as_str())).collect();
    assert_eq!(not_printed, ["journal_failed", "leader_move_sent", "reordered"]);
}
