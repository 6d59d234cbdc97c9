//! Runs the examples from the documentation of etcd-defrag with etcdtop on a real cluster. The logs of the members must show
//! the documented effect. Another test checks the table of its flags.

use std::collections::BTreeSet;
use std::path::Path;

use etcdtop::lab::{Load, LoadKind};
use etcdtop::sandbox::SandboxOptions;
use serde_json::Value;

use crate::common::certs::{CertPair, TestCerts};
use crate::common::job::JobHost;
use crate::support::cluster::TestCluster;

/// The defragmentations and compactions of a run, from the logs of the members.
#[derive(Debug, Default, PartialEq)]
struct DefragLog {
    /// The names of the members in the order of their defragmentation.
    defragmented: Vec<String>,
    compacted: Option<i64>,
}

struct ComparedCluster {
    cluster: TestCluster,
    certs: TestCerts,
    client: CertPair,
    /// For each log, the number of bytes that were already read.
    read: Vec<usize>,
    /// etcd updates the size in use after a compaction only when clients write.
    _load: Load,
}

impl ComparedCluster {
    /// Three members with TLS and client certificates, as in the examples.
    async fn start() -> Self {
        let certs = TestCerts::new();
        let (tls, server) = certs.mutual_tls();
        let spec = SandboxOptions { tls: Some(tls), ..SandboxOptions::default() };
        let cluster = TestCluster::start(spec).await;
        let load = Load::start(&cluster, LoadKind::Light);
        let this = Self { cluster, certs, client: server, read: vec![0; 3], _load: load };
        this.write(30);
        this
    }

    /// Writes large values, so that there is something to compact and to reclaim.
    fn write(&self, revisions: usize) {
        let value = "x".repeat(60 << 10);
        for _ in 0..revisions {
            self.cluster.etcdctl(&["put", "/fill", &value]);
        }
    }

    fn log(&self, i: usize) -> String {
        let name = format!("{}.log", self.cluster.members()[i].name);
        std::fs::read_to_string(self.cluster.directory().join(name)).unwrap()
    }

    /// Reads the log entries since the last call.
    fn read_new_logs(&mut self) -> DefragLog {
        let mut log_result = DefragLog::default();
        let mut defragmented = Vec::new();
        for i in 0..3 {
            let log = self.log(i);
            for line in log[self.read[i]..].lines() {
                let Ok(entry) = serde_json::from_str::<Value>(line) else { continue };
                match entry["msg"].as_str() {
                    Some("finished defragmenting directory") => {
                        let name = self.cluster.members()[i].name.clone();
                        defragmented.push((entry["ts"].as_str().unwrap().to_owned(), name));
                    }
                    Some("finished scheduled compaction") => {
                        log_result.compacted = entry["compact-revision"].as_i64();
                    }
                    _ => {}
                }
            }
            self.read[i] = log.len();
        }
        defragmented.sort();
        log_result.defragmented = defragmented.into_iter().map(|(_, name)| name).collect();
        log_result
    }

    fn revision_and_leader(&self) -> (i64, String) {
        let text = self.cluster.etcdctl(&["endpoint", "status", "-w", "json"]);
        let all: Value = serde_json::from_str(&text).unwrap();
        let all = all.as_array().unwrap();
        let revisions = all.iter().map(|e| e["Status"]["header"]["revision"].as_i64().unwrap());
        (revisions.max().unwrap(), self.cluster.members()[self.cluster.leader()].name.clone())
    }

    fn endpoint(&self, i: usize) -> String {
        self.cluster.members()[i].client.raw().to_owned()
    }

    /// Converts the arguments of an example: inserts the endpoints and files of this cluster, and adds the flags that etcdtop
    /// needs in addition (see docs/guides/from-etcd-defrag.md).
    fn etcdtop_args(&self, example: &str) -> Vec<String> {
        let path = |p: &Path| p.display().to_string();
        let text = example
            .replace("127.0.0.1:22379", self.endpoint(1).trim_start_matches("https://"))
            .replace("127.0.0.1:32379", self.endpoint(2).trim_start_matches("https://"))
            .replace("127.0.0.1:2379", self.endpoint(0).trim_start_matches("https://"))
            .replace("http://", "https://");
        let mut words: Vec<String> = vec!["defrag".into(), "--yes".into()];
        if !example.contains("--compaction") {
            words.extend(["--compaction", "--keep", "0"].map(str::to_owned));
        }
        if !example.contains("--cluster") {
            words.push("--cluster=false".into());
        }
        words.extend(text.split('|').filter(|w| *w != "--compaction=false").map(|w| w.replace("OR", "||")));
        let tls = [
            ("--cacert", path(&self.certs.ca())),
            ("--cert", path(&self.client.cert)),
            ("--key", path(&self.client.key)),
        ];
        words.extend(tls.into_iter().flat_map(|(flag, file)| [flag.to_owned(), file]));
        words
    }
}

enum ExpectedMembers {
    These(&'static [usize]),
    All,
    None,
}

/// Arguments of etcd-defrag with etcdtop's names, separated by |, and the members that it defragments with them.
const EXAMPLES: &[(&str, &str, ExpectedMembers)] = &[
    ("1: one endpoint", "--endpoints=https://127.0.0.1:22379", ExpectedMembers::These(&[1])),
    (
        "2: several endpoints",
        "--endpoints=https://127.0.0.1:22379,https://127.0.0.1:32379",
        ExpectedMembers::These(&[1, 2]),
    ),
    ("3: all members", "--endpoints|https://127.0.0.1:22379|--cluster", ExpectedMembers::All),
    (
        "rule with OR, no member is that large",
        "--endpoints|http://127.0.0.1:22379|--cluster|--rule=dbSize > dbQuota*80/100 OR dbSize - dbSizeInUse > 200*1024*1024",
        ExpectedMembers::None,
    ),
    (
        "rule with other variables",
        "--endpoints|http://127.0.0.1:22379|--cluster|--rule=dbQuotaUsage > 0.8 OR dbSizeFree > 200*1024*1024",
        ExpectedMembers::None,
    ),
    (
        "rule with AND",
        "--endpoints|http://127.0.0.1:22379|--cluster|--rule=dbSize > dbQuota*80/100 && dbSize - dbSizeInUse > 200*1024*1024",
        ExpectedMembers::None,
    ),
    // The same rules with thresholds for the small files of a test.
    (
        "rule with OR, small cluster",
        "--endpoints|http://127.0.0.1:22379|--cluster|--rule=dbSize > dbQuota*80/100 OR dbSize - dbSizeInUse > 200*1024",
        ExpectedMembers::All,
    ),
    (
        "rule with AND, small cluster",
        "--endpoints|http://127.0.0.1:22379|--cluster|--quota=2147483648|--rule=dbSize > dbQuota/100000 && dbSizeFree > 200*1024",
        ExpectedMembers::All,
    ),
    (
        "the CronJob",
        "--endpoints=https://127.0.0.1:2379|--cluster|--rule|dbQuotaUsage > 0.8 OR dbSize - dbSizeInUse > 200*1024",
        ExpectedMembers::All,
    ),
    (
        "newer flags",
        "--endpoints=https://127.0.0.1:2379|--cluster|--compaction=false|--wait=200ms|--continue-on-error|--auto-disarm|--disarm-threshold=0.9",
        ExpectedMembers::All,
    ),
    (
        "dry run",
        "--endpoints=https://127.0.0.1:2379|--cluster|--compaction=false|--dry-run",
        ExpectedMembers::None,
    ),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn examples_of_etcd_defrag_have_the_documented_effect() {
    let mut test = ComparedCluster::start().await;
    let job = JobHost::new("");
    test.read_new_logs();
    for (name, args, members) in EXAMPLES {
        let (before, leader) = test.revision_and_leader();
        let args_of_etcdtop = test.etcdtop_args(args);
        let ran = job.expect_exit(0, &args_of_etcdtop.iter().map(String::as_str).collect::<Vec<_>>()).await;
        let log_result = test.read_new_logs();
        let mut expected: BTreeSet<String> = match members {
            ExpectedMembers::These(members) => members.iter().map(|i| format!("m{}", i + 1)).collect(),
            ExpectedMembers::All => (1..=3).map(|i| format!("m{i}")).collect(),
            ExpectedMembers::None => BTreeSet::new(),
        };
        let defragmented: BTreeSet<_> = log_result.defragmented.iter().cloned().collect();
        assert_eq!(defragmented, expected, "{name}: {log_result:?}\n{}", ran.all());
        assert_eq!(
            log_result.defragmented.len(),
            expected.len(),
            "{name}: a member was defragmented twice: {log_result:?}"
        );
        if expected.remove(&leader) {
            assert_eq!(
                log_result.defragmented.last(),
                Some(&leader),
                "{name}: the leader was not the last one: {log_result:?}"
            );
        }
        let compacts = !args.contains("--compaction=false");
        let (after, _) = test.revision_and_leader();
        match log_result.compacted {
            // Clients write all the time, so the exact revision at the time of the plan is not known.
            Some(revision) if compacts => {
                assert!((before..=after).contains(&revision), "{name}: {revision} of {before} to {after}");
            }
            compacted => assert!(compacted.is_none() && !compacts, "{name}: {log_result:?}: {}", ran.all()),
        }
        test.write(10);
    }
}
