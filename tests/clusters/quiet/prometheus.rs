//! A real incident, recorded by etcdtop and scraped by a real Prometheus and a real `VictoriaMetrics` at the same time.

use std::time::Duration;

use etcdtop::model::Bytes;
use etcdtop::recording::Recording;
use etcdtop::sandbox::SandboxOptions;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::common::pty::Pty;
use crate::common::recordings::events;
use crate::common::screen::pane_text;
use crate::common::wait_for;
use crate::prometheus::fleet::diagnose;
use crate::prometheus::{ClusterChoice, SERVERS, read_past, start_with};
use crate::support::cluster::{NEWEST, TestCluster};
use crate::support::series::{GeneratedSeries, MetricsServer, request};

/// Returns the lowest number of scrapes of any member between two times.
fn scrapes_between(server: &MetricsServer, from: Timestamp, to: Timestamp) -> usize {
    let json: Value =
        serde_json::from_str(&request(server.url(), "GET /api/v1/query?query=up%5B1h%5D", "")).unwrap();
    let [from, to] = [from, to].map(|at| at.as_duration().as_secs_f64());
    let is_between = |point: &&Value| (from..to - 0.001).contains(&point[0].as_f64().unwrap());
    let count = |series: &Value| series["values"].as_array().unwrap().iter().filter(is_between).count();
    json["data"]["result"].as_array().unwrap().iter().map(count).min().unwrap()
}

/// Returns the time of the first event after `since` that announces this verdict.
fn verdict_time(recording: &Recording, verdict: &str, since: Timestamp) -> Option<Timestamp> {
    let (at, _) =
        events(recording).into_iter().find(|(at, line)| *at >= since && line.starts_with(verdict))?;
    Some(at)
}

#[allow(clippy::too_many_lines)] // one incident from its start to its end
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: Prometheus and VictoriaMetrics"]
async fn incident_in_prometheus_agrees_with_its_recording() {
    let options = SandboxOptions {
        version: Some(NEWEST.into()),
        quota: Some(Bytes(4 << 20)),
        ..SandboxOptions::default()
    };
    let mut cluster = TestCluster::start(options).await;
    let (endpoints, start) = (cluster.endpoints_text(), Timestamp::now());
    let targets: Vec<_> = endpoints.split(',').map(|url| url.replace("http://", "")).collect();
    let job = json!({ "job_name": "etcd", "static_configs": [{ "targets": targets }] });
    let config =
        json!({ "global": { "scrape_interval": "5s", "scrape_timeout": "5s" }, "scrape_configs": [job] });
    let mut servers = Vec::new();
    for kind in SERVERS {
        servers.push(start_with(kind, &GeneratedSeries::default(), &config.to_string()).await);
    }
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("recording").display().to_string();
    let _recorder = Pty::etcdtop(80, 24, &["--endpoints", &endpoints, "record", &file]);
    let from = start.to_string();
    let past = |server: &MetricsServer| read_past(server.url(), ClusterChoice::Only, start, Timestamp::now());
    let expect = |verdict: &str, caused_at: Timestamp| {
        let recorded = wait_for(&format!("{verdict} in the recording"), || {
            verdict_time(&Recording::open(file.as_ref()).ok()?, verdict, caused_at)
        });
        let scraped = |server: &MetricsServer| {
            wait_for(&format!("{verdict} in {}", server.url()), || {
                // A scrape has the time of its start.
                verdict_time(&past(server).ok()?, verdict, caused_at - Duration::from_secs(1))
            })
        };
        (recorded, servers.iter().map(scraped).collect::<Vec<_>>())
    };
    // The state was true when it was recorded, so the next scrape of each member has it.
    let agree = |verdict: &str, caused_at| {
        let (recorded, scraped) = expect(verdict, caused_at);
        for (server, scraped) in servers.iter().zip(scraped) {
            let missed = scrapes_between(server, recorded, scraped);
            assert_eq!(missed, 0, "{verdict}: recorded at {recorded}, scraped at {scraped}");
        }
    };
    let wait_for_fleet = |verdict: &str| {
        for server in &servers {
            let row = || diagnose(&["--prometheus", server.url()]).1.remove("etcd");
            wait_for(&format!("{verdict} in the fleet"), || {
                row().filter(|row| row["diagnosis"]["verdict"] == verdict)
            });
        }
    };
    expect("HEALTHY", start);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let hung_at = Timestamp::now();
    cluster.suspend(follower).unwrap();
    agree("DEGRADED", hung_at);
    // Its connections stay open, but it must not count as running.
    wait_for_fleet("degraded");
    for server in &servers {
        wait_for("more scrapes", || (scrapes_between(server, hung_at, Timestamp::now()) > 3).then_some(()));
        let events = events(&past(server).unwrap());
        assert!(!events.iter().any(|(_, line)| line.contains("not visible")), "{events:#?}");
    }
    let now = Timestamp::now();
    cluster.kill(leader);
    agree("QUORUM LOST: 1 of 3", now);
    wait_for_fleet("quorum_lost");
    let now = Timestamp::now();
    cluster.resume(follower).unwrap();
    cluster.restart(leader).unwrap();
    agree("HEALTHY", now);
    let (now, value) = (Timestamp::now(), "x".repeat(100_000));
    wait_for("the quota", || {
        cluster.try_etcdctl(&["put", "a", &value]).err().filter(|e| e.contains("space exceeded"))
    });
    agree("READ-ONLY", now);

    let down = format!("{} is unreachable (before: ok)", targets[follower]);
    for server in &servers {
        let mut dashboard = Pty::etcdtop(120, 40, &["--endpoints", &endpoints, "--prometheus", server.url()]);
        dashboard.wait("of history from Prometheus");
        dashboard.keys("4VV");
        dashboard.wait(&down);
        dashboard.keys("/QUORUM LOST\r");
        dashboard.wait_until("one event", |screen| !screen.contains(&down));
        dashboard.keys("\r");
        let screen =
            dashboard.wait_until("the earlier time", |s| s.lines().next().unwrap().contains("QUORUM LOST"));
        assert!(screen.contains("quorum lost: 1 of 3"), "{screen}");
        assert!(screen.contains("from Prometheus") && screen.contains(" ago "), "{screen}");
        dashboard.keys("c");
        dashboard.wait("the screen shows an earlier time");
    }
    // The cluster is gone, so only the addresses can identify it.
    let killed_at = Timestamp::now() - Duration::from_secs(1);
    (0..3).for_each(|member| cluster.kill(member));
    for server in &servers {
        let mut dashboard = Pty::etcdtop(120, 40, &["--endpoints", &endpoints, "--prometheus", server.url()]);
        let screen = dashboard.wait("of history from Prometheus");
        let has_writes = pane_text(&screen, "Writes").contains(|c| ('\u{2801}'..='\u{28ff}').contains(&c));
        assert!(screen.contains("UNREACHABLE") && has_writes, "{screen}");
        dashboard.keys("4VV");
        dashboard.wait(&down);
        // A replay ends at the time of its start, and the members are scraped at different times.
        wait_for("a failed scrape of each member", || {
            verdict_time(&past(server).ok()?, "UNREACHABLE", killed_at)
        });
        let mut replay = Pty::etcdtop(120, 40, &["replay", "--prometheus", server.url(), "--from", &from]);
        replay.wait(" REPLAY ");
        replay.repeat_until(" :100%\r", "the end", |screen| screen.contains("UNREACHABLE"));
    }
}
