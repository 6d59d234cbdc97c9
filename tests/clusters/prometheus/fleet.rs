//! The fleet from generated series in real servers.

use std::collections::BTreeMap;
use std::time::Duration;

use etcdtop::model::text::is_dangerous;
use etcdtop::recording::Recording;
use jiff::Timestamp;
use serde_json::Value;

use super::{ClusterChoice, SERVERS, read_past, replay_last_hour, start_with};
use crate::common::pty::Pty;
use crate::common::recordings::events;
use crate::common::run::etcdtop;
use crate::support::cluster::TestCluster;
use crate::support::series::{GeneratedSeries, MemberMetrics, ServerKind};

const HOSTILE: &str = "x\u{1b}]0;evil\u{7}\u{202e}\\\"} or up{a=\\\"\\\\";

/// Returns the scrape of a member of the cluster with this name. `None` means that it is not a target.
fn member(cluster: &str, index: usize, ago: i64) -> Option<MemberMetrics> {
    let mut m = MemberMetrics::healthy(&[0xa1, 0xa2, 0xa3], index);
    let lose = |m: &mut MemberMetrics, lost: &[u64]| {
        m.peers.iter_mut().for_each(|(id, is)| *is = !lost.contains(id));
    };
    match cluster {
        "one-down" | "one-gone" => {
            m.is_up = index != 2;
            lose(&mut m, &[0xa3]);
        }
        "quorum-lost" => {
            m.is_up = index == 0;
            m.has_leader = false;
            m.is_leader = false;
            lose(&mut m, &[0xa2, 0xa3]);
        }
        "all-down" => m.is_up = ago > 900,
        "scrape-fails" => m.is_up = index != 2,
        "full" => m.db_size = 2_050 << 20,
        "nearly-full" => m.db_size = 1_800 << 20,
        _ => {}
    }
    let is_target = !(cluster == "one-gone" && index == 2 || cluster == "vanished" && ago < 900);
    is_target.then_some(m)
}

/// Each cluster has two replicas, and the second one can never scrape the first member. `label` names the clusters.
fn fleet(label: &str, clusters: &[&str]) -> GeneratedSeries {
    let (mut series, now) = (GeneratedSeries::default(), Timestamp::now().as_second());
    // The later samples keep the data current on a slow machine.
    for ago in (-40..40).rev().map(|step| step * 30) {
        for (replica, offset) in [("a", 11), ("b", 0)] {
            for (cluster, index) in itertools::iproduct!(clusters, 0..3) {
                let Some(mut m) = member(cluster, index, ago) else { continue };
                m.is_up &= replica == "a" || index > 0;
                let position = clusters.iter().position(|name| name == cluster).unwrap();
                m.id += (position as u64) << 8;
                m.peers.iter_mut().for_each(|(id, _)| *id += (position as u64) << 8);
                let labels = format!(
                    r#"{label}="{cluster}",job="etcd",replica="{replica}",instance="10.0.{position}.{index}:2381""#
                );
                series.add(now - ago - offset, &labels, &m);
            }
        }
    }
    series
}

/// Returns the exit code, and the entry of each cluster or context.
pub fn diagnose(args: &[&str]) -> (i32, BTreeMap<String, Value>) {
    let output =
        etcdtop(&["diagnose", "--all-contexts", "--for", "0s", "-o", "json"]).args(args).output().unwrap();
    let json: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let name = |entry: &Value| {
        entry["context"].as_str().or(entry["prometheus"]["name"].as_str()).unwrap_or("error").to_owned()
    };
    (
        output.status.code().unwrap(),
        json["contexts"].as_array().unwrap().iter().map(|e| (name(e), e.clone())).collect(),
    )
}

fn last_hour(url: &str, selector: &str) -> Recording {
    let now = Timestamp::now();
    read_past(url, ClusterChoice::Selector(selector), now - Duration::from_secs(3_600), now).unwrap()
}

/// Checks that a replay ends with this verdict of `diagnose`.
fn assert_last_verdict(past: &Recording, verdict: &str, case: &str) {
    let events = events(past);
    let (_, last) = events.iter().rfind(|(_, line)| line.starts_with(char::is_uppercase)).unwrap();
    let headline = verdict.replace("connecting", "no data").replace("read_", "read-").replace('_', " ");
    assert!(last.starts_with(&headline.to_uppercase()), "{case}: {events:#?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: Prometheus and VictoriaMetrics"]
async fn fleet_and_replay_give_each_cluster_its_verdict() {
    let cases = [
        ("all-down", "unreachable", "Prometheus cannot scrape it"),
        ("quorum-lost", "quorum_lost", "1 of 3 voters responds"),
        ("full", "read_only", "puts fail"),
        ("one-down", "degraded", ".2:2381 is unreachable: Prometheus cannot scrape it; tolerates 0 failures"),
        ("one-gone", "degraded", "a3 is unreachable: Prometheus has no samples of it; tolerates 0 failures"),
        ("nearly-full", "warning", "88% of quota"),
        ("scrape-fails", "warning", "Prometheus has no metrics of"),
        ("vanished", "connecting", "no current samples"),
        ("fine", "healthy", ""),
        (HOSTILE, "healthy", ""),
    ];
    let series = fleet("cluster", &cases.map(|(name, ..)| name));
    for kind in SERVERS {
        let server = start_with(kind, &series, "").await;
        let (exit, found) = diagnose(&["--prometheus", server.url()]);
        assert_eq!((exit, found.len()), (2, cases.len()), "{kind:?}: {found:#?}");
        for (name, verdict, reason) in cases {
            let entry = if name == HOSTILE { found.values().last().unwrap() } else { &found[name] };
            let diagnosis = &entry["diagnosis"];
            assert_eq!(diagnosis["verdict"], verdict, "{kind:?}: {entry:#}");
            assert!(diagnosis["reason"].as_str().unwrap().contains(reason), "{kind:?}: {entry:#}");
            // The selector of the row leads to the same cluster.
            let selector = entry["prometheus"]["selector"].as_str().unwrap();
            let past = last_hour(server.url(), selector);
            assert_last_verdict(&past, verdict, &format!("{kind:?}: {name}"));
            let notices = past.notices().join("\n");
            assert!(name != "fine" || notices.contains("duplicate series"), "{notices}");
        }

        let mut screen = Pty::etcdtop(120, 40, &["--prometheus", server.url(), "--all-contexts"]);
        let text = screen.wait("10 clusters");
        let position = |name| text.find(name).unwrap_or_else(|| panic!("{name}: {text}"));
        assert!(
            ["all-down", "quorum-lost", "one-down", "nearly-full", "vanished", " fine"]
                .map(position)
                .is_sorted(),
            "{text}"
        );
        assert!(
            ["AGE", "duplicate series", "not checked: ", r"x\x1b]0;evil"].iter().all(|t| text.contains(t)),
            "{text}"
        );
        screen.keys("j\r");
        screen.wait_until("the metrics", |s| s.contains(" REPLAY ") && s.contains("QUORUM LOST"));
        screen.keys("D");
        screen.wait("not available in a replay");
        screen.keys("0");
        screen.wait("10 clusters");
        assert!(!String::from_utf8_lossy(&screen.bytes()).contains("\u{1b}]0;evil"));
        let table =
            etcdtop(&["diagnose", "--all-contexts", "--prometheus", server.url()]).output().unwrap().stdout;
        assert!(!String::from_utf8_lossy(&table).contains(|c| c != '\n' && is_dangerous(c)));

        // The rows stay when Prometheus stops.
        drop(server);
        screen.keys("r");
        assert!(screen.wait("cannot be read").contains("quorum-lost"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: Prometheus"]
async fn other_labels_are_reported_and_the_advice_helps() {
    let server = start_with(ServerKind::Prometheus, &fleet("shoot", &["fine", "other"]), "").await;
    let (exit, found) = diagnose(&["--prometheus", server.url()]);
    let finding = &found["etcd"]["diagnosis"]["findings"][0];
    assert!(
        exit == 1 && finding["next"].as_str().unwrap().contains("--prometheus-cluster-labels"),
        "{found:#?}"
    );
    let error = replay_last_hour(server.url(), &[]).wait("--prometheus-cluster-labels");
    assert!(error.contains("several leaders"), "{error}");
    let (exit, found) = diagnose(&["--prometheus", server.url(), "--prometheus-cluster-labels", "shoot"]);
    assert_eq!((exit, found.keys().map(String::as_str).collect::<Vec<_>>()), (0, vec!["fine", "other"]));
    let (exit, found) = diagnose(&["--prometheus", server.url(), "--prometheus-selector", "job=node"]);
    assert!(
        exit == 3 && found["error"]["error"].as_str().unwrap().contains("check that it scrapes etcd"),
        "{found:#?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: Prometheus and VictoriaMetrics"]
async fn other_targets_are_no_members_and_clusters_with_the_same_ids_are_not_healthy() {
    let (mut series, now) = (GeneratedSeries::default(), Timestamp::now().as_second());
    for (at, index) in itertools::iproduct!((now - 600..now + 900).step_by(30), 0..3) {
        let mut add = |labels: String, started_at| {
            series.add(at, &labels, &MemberMetrics::healthy(&[1, 2, 3], index));
            series.add_other(at, &format!("process_start_time_seconds{{{labels}}}"), started_at);
        };
        // Two replicas and a second port lead to the same process.
        for (replica, port) in [("a", 2381), ("b", 2381), ("a", 2379)] {
            add(format!(r#"job="etcd",replica="{replica}",instance="h{index}:{port}""#), "1700000000.25");
        }
        for (site, started_at) in [("a", "1700000000.25"), ("b", "1700000000.28")] {
            add(format!(r#"job="etcd-ids",site="{site}",instance="{site}{index}:2381""#), started_at);
            add(format!(r#"job="etcd-instances",site="{site}",instance="h{index}:2381""#), started_at);
        }
        series.add_other(at, &format!(r#"up{{job="etcd",instance="h{index}:2380"}}"#), 0);
        series.add_other(
            at,
            &format!(r#"up{{job="etcd-node-exporter",instance="h{index}:9100"}}"#),
            u64::from(index > 0),
        );
        series.add_other(at, &format!(r#"etcd_mvcc_db_total_size_in_bytes{{job="sum{index}"}}"#), 1);
    }
    for kind in SERVERS {
        let server = start_with(kind, &series, "").await;
        let (_, found) = diagnose(&["--prometheus", server.url()]);
        let verdicts: Vec<_> =
            found.iter().map(|(name, entry)| format!("{name} {}", entry["diagnosis"]["verdict"])).collect();
        assert_eq!(
            verdicts,
            [r#"etcd "healthy""#, r#"etcd-ids "warning""#, r#"etcd-instances "warning""#],
            "{kind:?}"
        );
        for job in ["job=etcd-ids", "job=etcd-instances"] {
            replay_last_hour(server.url(), &["--prometheus-selector", job]).wait("it is several clusters");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: Prometheus"]
async fn cluster_with_a_context_has_one_row_and_enter_connects() {
    let cluster = TestCluster::shared_single().await;
    let id =
        u64::from_str_radix(cluster.etcdctl(&["member", "list"]).split(',').next().unwrap(), 16).unwrap();
    let (mut series, now) = (GeneratedSeries::default(), Timestamp::now().as_second());
    for (at, (name, id)) in
        itertools::iproduct!((now - 60..now + 900).step_by(15), [("ours", id), ("theirs", 0xabc)])
    {
        series.add(
            at,
            &format!(r#"job="etcd",cluster="{name}",instance="a""#),
            &MemberMetrics::healthy(&[id], 0),
        );
    }
    let server = start_with(ServerKind::Prometheus, &series, "").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let config = format!(
        "prometheus = \"{}\"\n[contexts.prod]\nendpoints = [\"{}\"]\n",
        server.url(),
        cluster.endpoints_text()
    );
    std::fs::write(&file, config).unwrap();
    let path = file.path().to_str().unwrap();
    assert_eq!(diagnose(&["--config", path]).1.keys().collect::<Vec<_>>(), ["prod", "theirs"]);
    let mut screen = Pty::etcdtop(120, 40, &["--all-contexts", "--config", path]);
    screen.wait("1 live, 1 from Prometheus");
    screen.keys("/prod\r");
    screen.wait("1 of 2");
    screen.keys("\r");
    assert!(screen.wait("of history from Prometheus (ours)").contains("c compact"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: Prometheus and VictoriaMetrics"]
async fn fleet_and_replay_ignore_old_samples_of_a_federation() {
    // Each case has its scrape interval, and the members whose samples have ended 150 s ago. VictoriaMetrics answers for 30 s ago.
    let cases = [
        ("fine", 15, &[][..], "healthy"),
        ("rare-scrapes", 120, &[], "healthy"),
        ("one-down", 15, &[2], "degraded"),
        ("quorum-lost", 15, &[1, 2], "quorum_lost"),
        ("scrape-fails", 15, &[2], "warning"),
        ("old", 30, &[0, 1, 2], "connecting"),
    ];
    for kind in SERVERS {
        let (mut series, now) = (GeneratedSeries::default(), Timestamp::now().as_second());
        for (ago, (name, interval, ended, _), index) in itertools::iproduct!((-900..900).rev(), cases, 0..3) {
            let is_before = ago >= 150;
            if (ago + 30) % interval == 0 && (is_before || !ended.contains(&index)) {
                let metrics = member(if is_before { "fine" } else { name }, index, ago).unwrap();
                series.add(now - ago, &format!(r#"job="{name}",instance="h{index}:2381""#), &metrics);
            }
        }
        series.remove_up();
        let server = start_with(kind, &series, "").await;
        for (name, _, _, verdict) in cases {
            let selector = format!("--prometheus-selector=job={name}");
            let (exit, found) = diagnose(&["--prometheus", server.url(), &selector]);
            assert_eq!(found[name]["diagnosis"]["verdict"], verdict, "{kind:?}: {name}: {found:#?}");
            assert_eq!(exit == 0, verdict == "healthy", "{kind:?}: {name}");
            let past = last_hour(server.url(), &format!(r#"job="{name}""#));
            assert_last_verdict(&past, verdict, &format!("{kind:?}: {name}"));
        }
    }
}
