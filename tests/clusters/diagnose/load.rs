//! The clients and the slow requests of a real etcd: in the view, on the Load screen and in `diagnose`.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Stdio;
use std::time::Duration;

use etcd_client::{Client, GetOptions};
use etcdtop::model::ClusterEvidence;
use etcdtop::model::host::clients::ClientName;
use etcdtop::model::log::entry::SlowRequests;
use etcdtop::poll::HostDemand;
use etcdtop::recording::{Cursor, Recording};
use etcdtop::sandbox::SandboxOptions;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use crate::common::pty::Pty;
use crate::common::run::{json, run};
use crate::common::screen::{pane, shows};
use crate::common::wait_for;
use crate::common::watch::PollWatch;
use crate::support::cluster::{NEWEST, TestCluster, test_each_version};
use crate::support::writes::{client, put_unless_full};

const PODS: &str = "/registry/pods/";
/// With an endpoint in this variable, the test program is the heavy reader.
const READER_ENDPOINT: &str = "TEST_READER_ENDPOINT";

/// Starts a cluster with three pods of 1 MB. It logs each request as slow.
async fn start_cluster(version: &str, members: usize) -> TestCluster {
    let prefix = if matches!(version, "3.4" | "3.5") { "experimental-" } else { "" };
    let options = SandboxOptions {
        members,
        version: Some(version.into()),
        extra_args: vec![format!("--{prefix}warning-apply-duration=1ns")],
        ..SandboxOptions::default()
    };
    let cluster = TestCluster::start(options).await;
    let mut kv = client(&cluster).await.kv_client();
    for number in 0..3 {
        let key = format!("{PODS}payroll/web-{number}");
        put_unless_full(&mut kv, &key, &vec![b'x'; 1_000_000]).await.unwrap();
    }
    cluster
}

async fn list_pods(client: &mut Client) -> bool {
    client.get(PODS, Some(GetOptions::new().with_prefix())).await.is_ok()
}

/// Reads 30 MB a second, until the member is gone.
async fn read_heavily(endpoint: &str) {
    let mut client = Client::connect([endpoint], None).await.unwrap();
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    while list_pods(&mut client).await {
        ticks.tick().await;
    }
}

fn start_heavy_reader(cluster: &TestCluster) -> Child {
    let program = cluster.directory().join("pod-lister");
    std::os::unix::fs::symlink(std::env::current_exe().unwrap(), &program).unwrap();
    Command::new(program)
        .args(["--exact", "diagnose::load::heavy_reader_is_named_on_the_screen_and_by_diagnose"])
        .env(READER_ENDPOINT, cluster.endpoints_text())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// Afterwards etcd has a connection to its own client port.
fn call_json_gateway(endpoint: &str) {
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://")).unwrap();
    stream.write_all(b"POST /v3/maintenance/status HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.contains("dbSize"), "{response}");
}

fn open_load(args: &[&str]) -> Pty {
    let mut p = Pty::etcdtop(120, 40, args);
    p.wait("leader m1");
    p.keys("3");
    p
}

fn top_client(screen: &str) -> String {
    pane(screen, "Clients").into_iter().nth(1).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn heavy_reader_is_named_on_the_screen_and_by_diagnose() {
    if let Ok(endpoint) = std::env::var(READER_ENDPOINT) {
        return read_heavily(&endpoint).await;
    }
    let cluster = start_cluster(NEWEST, 1).await;
    let endpoint = cluster.endpoints_text();
    call_json_gateway(&endpoint);
    // This client has an older connection, and its name is first in the alphabet.
    let mut light_client = client(&cluster).await;
    light_client.status().await.unwrap();
    let p = open_load(&["--endpoints", &endpoint]);
    p.wait("this etcdtop");

    let reader = start_heavy_reader(&cluster);
    let name = format!("pod-lister (pid {})", reader.id().unwrap());
    let screen = p.wait_until("the reader on top", |s| top_client(s).contains(&name));
    let gateway = format!("(pid {})", cluster.members()[0].pid().unwrap());
    assert!(screen.contains("this etcdtop") && !screen.contains(&gateway), "{screen}");
    p.wait(&format!("list {PODS}"));
    drop(p);

    let findings = wait_for("a finding with the top client", || {
        let report = json(&run(&["diagnose", "--endpoints", &endpoint, "--for=5s", "-o", "json"]));
        let findings = report["findings"].to_string();
        eprintln!("{findings}");
        findings.contains("top client of m1").then_some(findings)
    });
    assert!(findings.contains(&format!("top client of m1: {name}, reads ")), "{findings}");
    assert!(findings.contains(&format!("slow requests: list {PODS} (")), "{findings}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn short_connections_are_shown_as_closed_connections() {
    let cluster = start_cluster(NEWEST, 1).await;
    let endpoint = cluster.endpoints_text();
    let p = open_load(&["--endpoints", &endpoint, "--metrics-interval=2s"]);
    assert!(!p.wait("this etcdtop").contains("closed connections"));
    let _calls = JoinSet::from_iter([async move {
        let mut ticks = tokio::time::interval(Duration::from_millis(300));
        while list_pods(&mut Client::connect([&endpoint], None).await.unwrap()).await {
            ticks.tick().await;
        }
    }]);
    p.wait_until("closed connections on top", |s| top_client(s).contains("closed connections"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn clients_are_read_only_while_they_are_followed() {
    let cluster = TestCluster::shared_single().await;
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    let has_no_clients = |view: &ClusterEvidence| view.members.iter().all(|m| view.of(m).clients.is_none());
    let _host = watch.poll().handle().follow_host(HostDemand::Screen);
    watch.wait_until("the log", |view| view.members.iter().any(|m| view.known_log(m).is_some())).await;
    assert!(watch.next_views(2).await.iter().all(|view| has_no_clients(view)));

    let task = watch.poll().handle().follow_clients(Duration::from_secs(1));
    let has_own_rate = |view: &ClusterEvidence| {
        view.known_clients(&view.members[0])
            .iter()
            .any(|c| c.name == ClientName::Etcdtop && c.reads.is_some())
    };
    watch.wait_until("our own connection", has_own_rate).await;

    drop(task);
    watch.wait_until("a view without clients", has_no_clients).await;
    assert!(watch.next_views(2).await.iter().all(|view| has_no_clients(view)));
}

fn slow_requests(evidence: &ClusterEvidence, label: &str) -> Option<SlowRequests> {
    let log = evidence.known_log(evidence.members.iter().find(|m| m.label() == "m1")?)?;
    let sums = SlowRequests::sum_recent(log.report.slow_requests.iter(), evidence.at);
    sums.into_iter().find(|sum| sum.label() == label)
}

async fn check_slow_requests(version: &str) {
    let cluster = start_cluster(version, 2).await;
    let mut m1 = Client::connect([cluster.members()[0].client.raw()], None).await.unwrap();
    for number in 0..2 {
        assert!(list_pods(&mut m1).await);
        m1.get(format!("{PODS}payroll/web-{number}"), None).await.unwrap();
    }
    let watch = PollWatch::start(cluster.access(), &cluster.endpoints());
    let _host = watch.poll().handle().follow_host(HostDemand::Log);
    let view = watch.wait_until("the lists", |v| slow_requests(v, "list /registry/pods/").is_some()).await;
    for (label, megabytes) in [("list /registry/pods/", 3), ("get /registry/pods/payroll/web-*", 1)] {
        let sum = slow_requests(&view, label).unwrap_or_else(|| panic!("no {label}: {view:#?}"));
        assert_eq!((sum.count(), sum.largest_response.unwrap().0 / 1_000_000), (2, megabytes), "{sum:?}");
    }
    assert!(slow_requests(&view, "write /registry/pods/payroll/web-*").is_some(), "{view:#?}");

    if version == "3.4" {
        // It has no line with the client of a request.
        return;
    }
    // Without a quorum, a read takes so long that etcd also logs its client.
    cluster.suspend(1).unwrap();
    let _reads = JoinSet::from_iter([async move {
        loop {
            let read = m1.get("/registry/secrets/", Some(GetOptions::new().with_prefix()));
            let _ = tokio::time::timeout(Duration::from_secs(1), read).await;
        }
    }]);
    let has_client = |view: &ClusterEvidence| {
        slow_requests(view, "list /registry/secrets/").is_some_and(|sum| sum.clients == [Ipv4Addr::LOCALHOST])
    };
    watch.wait_until("the client of a slow request", has_client).await;
}

test_each_version!(slow_requests_are_counted_by_key_range, check_slow_requests, slow);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn recording_has_no_key_name_from_the_log() {
    let cluster = start_cluster(NEWEST, 1).await;
    let file = cluster.directory().join("recording");
    let mut p = open_load(&["--endpoints", &cluster.endpoints_text(), "--record", file.to_str().unwrap()]);
    p.wait("write /registry/pods/payroll/web-*");
    let _reader = start_heavy_reader(&cluster);
    p.keys("4");
    p.wait(&format!("; key {PODS}"));
    // A finding about load has a key range too.
    p.keys("1");
    p.wait_until("the finding", |s| shows(s, "clients read") || s.contains("pod-lister"));
    p.keys("e");
    p.wait_words(&format!("slow requests: list {PODS}"));
    p.keys("\x1b");
    p.keys("q");
    assert!(p.exit().success());

    let (recording, mut cursor) = (Recording::open(&file).unwrap(), Cursor::default());
    let mut text = String::new();
    while let Some((_, entry)) = cursor.next(&recording) {
        text += &entry.to_json().unwrap().1.to_string();
    }
    assert!(text.contains("m1") && !text.contains("payroll") && !text.contains(PODS), "{text}");
}
