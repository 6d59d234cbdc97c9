//! Who is named for the writes that a real API server has made. `tools/scripts/record-kubernetes-writes` has recorded them.

use std::collections::{BTreeMap, HashMap};
use std::io::{BufRead, BufReader};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client};
use etcdtop::kubernetes::{Attribution, PreviousValue, attribute_write};
use flate2::read::GzDecoder;
use itertools::Itertools;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{TEMP_DIR, options, put_all, run};
use crate::common::job::JobHost;
use crate::common::pty::Pty;
use crate::common::wait_timeout;
use crate::docs::fields::check_documented;
use crate::support::cluster::{NEWEST, TestCluster, test_each_version};
use crate::support::writes::client;

struct RealWrite {
    key: String,
    /// A delete has no value.
    value: Option<Vec<u8>>,
    client: String,
}

impl RealWrite {
    fn case(&self) -> &str {
        self.key.rsplit('/').next().unwrap()
    }

    async fn send(&self, client: &mut Client) {
        match &self.value {
            Some(value) => drop(client.put(&*self.key, &**value, None).await.unwrap()),
            None => drop(client.delete(&*self.key, None).await.unwrap()),
        }
    }
}

fn real_writes() -> Vec<RealWrite> {
    let file = &include_bytes!("../../data/kubernetes/writes.jsonl.gz")[..];
    let write = |line: std::io::Result<String>| {
        let record: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let text = |name: &str| record[name].as_str().map(str::to_owned);
        let value = text("value").map(|value| STANDARD.decode(value).unwrap());
        RealWrite { key: text("key").unwrap(), value, client: text("client").unwrap() }
    };
    BufReader::new(GzDecoder::new(file)).lines().map(write).collect()
}

#[test]
fn only_the_real_client_is_named() {
    let (writes, mut values, mut results) = (real_writes(), HashMap::new(), BTreeMap::<_, Vec<_>>::new());
    for write in &writes {
        let Some(value) = write.value.as_deref() else { continue };
        let previous = values.insert(&write.key, value).map_or(PreviousValue::Absent, PreviousValue::Value);
        let result = match attribute_write(previous, value) {
            Attribution::Writer { name, .. } => {
                assert_eq!(name.raw(), write.client, "{}", write.key);
                name.to_string()
            }
            Attribution::Candidates(names) => format!("unknown: {}", names.iter().join(" ")),
            other => format!("{other:?}"),
        };
        if write.client != "helm" {
            results.entry(write.case()).or_default().push(result);
        }
        let alone = attribute_write(PreviousValue::Unknown, value);
        assert!(!matches!(alone, Attribution::Writer { .. }), "{}", write.key);
    }
    let results: BTreeMap<_, _> =
        results.iter().map(|(case, names)| (*case, names.iter().unique().join(", "))).collect();
    let expected = json!({
        "scaled": "scaler",
        "scaled-with-status": "scaler, controller",
        "scaled-without-entry": "unknown: helm",
        "scale-fight": "scaler, gitops",
        "image": "updater",
        "limits-removed": "limiter, unknown: helm",
        "labels-removed": "unknown: helm",
        "fight": "blue, green",
        "apply-fight": "blue, green",
        "encrypted": "Encrypted",
        "list": "operator",
        "large": "reporter",
    });
    assert_eq!(json!(results), expected);
}

async fn fill(cluster: &TestCluster) {
    let mut client = client(cluster).await;
    for write in real_writes() {
        write.send(&mut client).await;
    }
    let mut options = AlarmOptions::new();
    options.with_member(client.status().await.unwrap().header().unwrap().member_id());
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, Some(options)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_revisions_name_the_writer_under_nospace() {
    let cluster = TestCluster::start(options(NEWEST, 1)).await;
    fill(&cluster).await;
    let host = JobHost::new(cluster.endpoints_text());
    let args = ["writers", "--for", "1s", "--temp-dir", TEMP_DIR];
    let mut report = run(&host, &args).await;
    let line = report["findings"][0]["line"].as_str().unwrap();
    assert!(
        line.starts_with("reporter wrote 9") && line.ends_with("to configmaps, mostly shop/large"),
        "{line}"
    );
    let kept = report["kept_revisions"].take();
    let fights = kept["most_written"].as_array().unwrap().iter().filter(|key| key["rivals"] != json!([]));
    let fights = fights.map(|key| key["path"].as_str().unwrap().rsplit('/').next().unwrap()).sorted();
    assert_eq!(fights.collect_vec(), ["apply-fight", "fight", "scale-fight"]);
    // The watch has the same fields, but its lists are empty here.
    report.as_object_mut().unwrap().extend(kept.as_object().unwrap().clone());
    check_documented("writers", &report);

    let text = host.expect_exit(0, &[&args[..], &["--command-timeout", "60s"]].concat()).await.out;
    for part in [
        ": no writes",
        "Unknown writer of podtemplates: the API server encrypts these values.",
        "Unknown writer of deployments: the client left no name, as with kubectl scale. It may be an earlier writer: helm.",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let row = text.lines().find(|line| line.contains("shop/limits-removed")).unwrap();
    assert!(row.ends_with("unknown, limiter"), "{text}");

    let mut p = Pty::etcdtop(80, 24, &["--endpoints", &cluster.endpoints_text(), "--temp-dir", TEMP_DIR]);
    p.wait("NOSPACE");
    p.keys("5");
    p.wait("press u to see who filled the db");
    p.keys("u");
    p.wait("reporter wrote 9");
    p.wait("reporter: configmaps");
}

async fn watch_own_prefix(version: &str) {
    let cluster = TestCluster::start(options(version, 1)).await;
    for line in [
        "user add root:root",
        "user grant-role root root",
        "user add app:app",
        "role add app",
        "role grant-permission app --prefix=true read /app/",
        "user grant-role app app",
        "auth enable",
    ] {
        cluster.etcdctl(&line.split(' ').collect_vec());
    }
    let root = etcd_client::ConnectOptions::new().with_user("root", "root");
    let mut root = Client::connect([cluster.endpoints()[0].raw()], Some(root)).await.unwrap();
    let _load = JoinSet::from_iter([async move {
        loop {
            put_all(&root, ["/app/a", "/other/a"], b"").await;
            root.delete("/app/a", None).await.unwrap();
        }
    }]);
    let host = JobHost::new(cluster.endpoints_text());
    let watch = async {
        loop {
            let report = run(&host, &["writers", "/app/", "--for", "1s", "--user", "app:app"]).await;
            if report["total"]["creates"] != 0 && report["total"]["deletes"] != 0 {
                return report;
            }
        }
    };
    let report = tokio::time::timeout(wait_timeout(), watch).await.unwrap();
    assert_eq!(super::column(&report, "path"), json!({"a": "/app/a"}), "{version}");
}

test_each_version!(user_watches_the_only_prefix_that_it_may_read, watch_own_prefix, slow);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn huge_key_does_not_widen_tables() {
    let cluster = TestCluster::start(options(NEWEST, 1)).await;
    let (client, host) = (client(&cluster).await, JobHost::new(cluster.endpoints_text()));
    let keys =
        (0..40).map(|i| format!("/app/{i}")).chain([300, 300_000].map(|n| format!("/app/{}", "a".repeat(n))));
    put_all(&client, keys, b"").await;
    for args in [&["keys", "/app/"][..], &["keys", "/app/", "--sizes", "--temp-dir", TEMP_DIR]] {
        let text = host.expect_exit(0, &[args, &["--command-timeout", "60s"]].concat()).await.out;
        assert!(text.len() < 12_000 && text.contains("aaa...aaa"), "{} bytes", text.len());
    }
}
