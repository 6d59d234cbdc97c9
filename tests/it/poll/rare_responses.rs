//! Responses that a real etcd rarely sends: impossible numbers, hostile names, ids above 2^63, and no response to one
//! RPC.

use std::sync::atomic::Ordering;
use std::time::Duration;

use etcd_client::proto::{PbMember, PbMemberListResponse, PbStatusResponse};
use etcdtop::etcd::ConnectionOptions;
use etcdtop::model::{Endpoint, MemberId, MemberState};
use jiff::Timestamp;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::common::certs::TestCerts;
use crate::common::fake::{FakeEtcd, FakeReplies, header};
use crate::common::proxy::{FaultProxy, ProxyFault};
use crate::common::pty::Pty;
use crate::common::run::{json, run, run_blocking, run_with_slow_clock};
use crate::common::wait_for_async;
use crate::common::watch::PollWatch;

const BIG: u64 = 0xfedc_ba98_7654_3210;

fn replies() -> FakeReplies {
    let status = PbStatusResponse {
        header: Some(header(BIG, BIG - 1)),
        version: "3.6.5".into(),
        leader: BIG,
        raft_index: u64::MAX,
        raft_applied_index: 9,
        raft_term: 2,
        db_size: 4_096,
        db_size_in_use: i64::MAX,
        db_size_quota: 0,
        ..PbStatusResponse::default()
    };
    let member = PbMember { id: BIG, name: "m\u{1b}[2J\u{202e}1".into(), ..PbMember::default() };
    let members = PbMemberListResponse { header: None, members: vec![member] };
    FakeReplies { status: Some(Ok(status)), members: Some(Ok(members)), ..FakeReplies::default() }
}

fn watch(fake: &FakeEtcd) -> PollWatch {
    PollWatch::start(&ConnectionOptions::default(), &[Endpoint::parse(&fake.address).unwrap()])
}

#[tokio::test(flavor = "multi_thread")]
async fn impossible_numbers_and_hostile_names_are_shown_safely() {
    let fake = FakeEtcd::start(replies()).await;
    let output = run_blocking(&["status", "--endpoints", &fake.address]).await;
    assert_eq!(output.code, 0, "{}", output.all());
    assert!(!output.out.contains('\u{1b}') && !output.out.contains('\u{202e}'), "{:?}", output.out);
    assert!(output.out.contains("m\\x1b[2J\\u{202e}1"), "{}", output.out);
    let report = json(&run_blocking(&["status", "-o", "json", "--endpoints", &fake.address]).await);
    assert_eq!(report["members"][0]["id"], "fedcba9876543210");
    assert_eq!(report["members"][0]["db_quota"], serde_json::Value::Null, "a quota of 0 means unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_member_list_does_not_hide_the_member() {
    let fake = FakeEtcd::start(FakeReplies { members: None, ..replies() }).await;
    let view =
        watch(&fake).wait_until("the member", |v| v.members.iter().any(|m| m.state == MemberState::Ok)).await;
    assert_eq!((view.members[0].id, view.member_count()), (Some(MemberId(BIG)), 0));
}

/// The client port of k3s serves only gRPC, like this server.
#[tokio::test(flavor = "multi_thread")]
async fn member_without_metrics_is_not_said_to_exit_and_an_empty_tunnel_is_named() {
    let fake = FakeEtcd::start(FakeReplies::single_member()).await;
    let view = watch(&fake).wait_until("a scrape", |v| v.members[0].metrics_error.is_some()).await;
    assert_eq!(view.members[0].metrics_error, Some(etcdtop::model::MetricsError::OnlyGrpc));

    let tunnel = FaultProxy::without_target().await;
    let output = run_blocking(&["diagnose", "--for=0s", "--endpoints", &tunnel.address]).await;
    assert!(output.out.contains("a tunnel leads to no etcd"), "{}", output.all());
}

/// etcd's gRPC proxy 3.4 returns this error when the member behind it restarts. The next call reaches another member.
#[tokio::test]
async fn one_lost_call_of_a_proxy_is_repeated() {
    // A member that is always slow keeps its state if this machine stalls.
    let replies = FakeReplies { delay: Duration::from_millis(510), ..replies() };
    let fake = FakeEtcd::start(replies.clone()).await;
    let watch = watch(&fake);
    let view =
        watch.wait_until("the member", |v| v.members.iter().any(|m| m.state == MemberState::Slow)).await;
    replies.lost_status_calls.store(1, Ordering::SeqCst);
    let is_call_lost = || (replies.lost_status_calls.load(Ordering::SeqCst) == 0).then_some(());
    wait_for_async("the lost call", is_call_lost).await;
    let lost_at = Timestamp::now();
    let later = watch.wait_until("the next poll", |v| v.members[0].status_requested_at > Some(lost_at)).await;
    assert_eq!(later.members[0].since, view.members[0].since, "the state of the member changed");
}

/// The disk of the former leader hangs, so it reports itself as the leader of its old term for ever.
#[tokio::test(flavor = "multi_thread")]
async fn status_shows_a_hung_former_leader_as_a_member_without_a_leader() {
    let (mut listeners, mut members) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client_ur_ls = vec![format!("http://{}", listener.local_addr().unwrap())];
        members.push(PbMember { id, name: format!("m{id}"), client_ur_ls, ..PbMember::default() });
        listeners.push(listener);
    }
    let mut fakes = Vec::new();
    for (listener, (id, leader, raft_term)) in listeners.into_iter().zip([(1, 1, 3), (2, 2, 4), (3, 2, 4)]) {
        let status = PbStatusResponse {
            header: Some(header(id, 9)),
            version: "3.6.5".into(),
            leader,
            raft_term,
            ..PbStatusResponse::default()
        };
        let members = PbMemberListResponse { header: None, members: members.clone() };
        let replies =
            FakeReplies { status: Some(Ok(status)), members: Some(Ok(members)), ..FakeReplies::default() };
        fakes.push(FakeEtcd::start_on(listener, replies));
    }
    let status = json(&run_with_slow_clock(&["status", "-o", "json", "--endpoints", &fakes[1].address]));
    assert_eq!((&status["verdict"], &status["members_ok"]), (&"degraded".into(), &2.into()), "{status:#}");
    assert_eq!(status["members"][0]["state"], "no_leader", "{status:#}");
}

/// A learner refuses this call, and etcd 3.6 and later count that as a failed call, which can cause alerts.
#[tokio::test(flavor = "multi_thread")]
async fn member_list_is_not_requested_from_a_learner() {
    let mut replies = replies();
    if let Some(Ok(status)) = &mut replies.status {
        status.is_learner = true;
    }
    let requests = replies.member_list_requests.clone();
    let fake = FakeEtcd::start(replies).await;
    let output = run_blocking(&["status", "--endpoints", &fake.address]).await;
    assert!(output.out.contains("use the endpoint of a voter"), "{}", output.all());
    run_blocking(&["health", "--endpoints", &fake.address]).await;
    assert_eq!(requests.load(Ordering::SeqCst), 0);
}

/// etcd's gRPC proxy lists itself, without an id.
#[tokio::test(flavor = "multi_thread")]
async fn change_through_grpc_proxy_is_refused_immediately() {
    let member =
        PbMember { name: "host".into(), client_ur_ls: vec!["10.0.0.9:23790".into()], ..PbMember::default() };
    let members = PbMemberListResponse { header: None, members: vec![member] };
    let fake = FakeEtcd::start(FakeReplies { members: Some(Ok(members)), ..replies() }).await;
    for (args, code) in [(&["compact", "--keep", "1", "--yes"][..], 3), (&["status"], 0)] {
        let args = [args, &["--endpoints", &fake.address]].concat();
        let output = run_blocking(&args).await;
        assert_eq!(output.code, code, "{}", output.all());
        assert!(output.all().contains("is a gRPC proxy: use the members' own endpoints"), "{}", output.all());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hash_check_can_be_stopped() {
    let bind = || TcpListener::bind("127.0.0.1:0");
    let listeners = [(1, bind().await.unwrap()), (2, bind().await.unwrap())];
    let endpoints = listeners.each_ref().map(|(_, l)| format!("http://{}", l.local_addr().unwrap()));
    let member = |(id, url): (u64, &String)| PbMember {
        id,
        name: format!("m{id}"),
        client_ur_ls: vec![url.clone()],
        ..PbMember::default()
    };
    let members = PbMemberListResponse { header: None, members: (1..).zip(&endpoints).map(member).collect() };
    let _fakes = listeners.map(|(id, listener)| {
        let status = PbStatusResponse {
            header: Some(header(id, 9)),
            version: "3.6.5".into(),
            leader: 1,
            raft_index: 9,
            raft_applied_index: 9,
            raft_term: 2,
            ..PbStatusResponse::default()
        };
        let replies = FakeReplies {
            status: Some(Ok(status)),
            members: Some(Ok(members.clone())),
            ..FakeReplies::default()
        };
        FakeEtcd::start_on(listener, replies)
    });
    tokio::task::spawn_blocking(move || {
        let home = tempfile::tempdir().unwrap();
        let env = [("XDG_STATE_HOME", home.path().to_str().unwrap())];
        let mut p = Pty::with_env(120, 40, &["--endpoints", &endpoints.join(",")], &env);
        p.wait("HEALTHY");
        p.open_plan("H", " passed");
        p.keys("\r");
        let is_running = |line: &str| line.contains(" compare m2, m1") && !line.contains(['·', '│']);
        p.wait_until("the hash check", |s| s.lines().any(is_running));
        p.keys("x");
        p.wait("in compare m2, m1");
        p.keys("q");
        assert!(p.exit().success());
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_status_response_is_hung() {
    let fake = FakeEtcd::start(FakeReplies { status: None, ..replies() }).await;
    let view = watch(&fake).wait_until("hung", |v| v.members[0].state == MemberState::Hung).await;
    assert!(view.members[0].detail.as_ref().unwrap().raw().starts_with("accepts TCP"), "{view:?}");
}

/// The timeout for a very slow member is longer, but it is shorter than the timeout of the call.
#[tokio::test(flavor = "multi_thread")]
async fn very_slow_member_that_hangs_is_hung() {
    let delay = Duration::from_millis(1_300);
    let fake = FakeEtcd::start(FakeReplies { delay, ..replies() }).await;
    let proxy = FaultProxy::to(fake.address.clone()).await;
    let access = ConnectionOptions { command_timeout: delay * 2, ..ConnectionOptions::default() };
    let watch = PollWatch::start(&access, &[Endpoint::parse(&proxy.address).unwrap()]);
    watch.wait_until("slow", |v| v.members[0].state == MemberState::Slow).await;
    proxy.set(ProxyFault::Blackhole);
    watch.wait_until("hung", |v| v.members[0].state == MemberState::Hung).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn server_errors_have_readable_messages() {
    for (status, state, words) in [
        (tonic::Status::permission_denied("etcdserver: permission denied"), MemberState::Auth, "root role"),
        (tonic::Status::unavailable("etcdserver: no leader"), MemberState::NoLeader, "no leader"),
        (tonic::Status::unimplemented("unknown service"), MemberState::Failing, "not etcd's API v3"),
        (tonic::Status::data_loss("boom \u{1b}[2J"), MemberState::Failing, "boom"),
    ] {
        let fake = FakeEtcd::start(FakeReplies { status: Some(Err(status)), ..replies() }).await;
        let view = watch(&fake).wait_until(words, |v| v.members[0].state == state).await;
        let detail = view.members[0].detail.as_ref().unwrap();
        assert!(detail.raw().contains(words) && !detail.raw().contains('\u{1b}'), "{detail:?}");
    }
}

/// Starts a server that sends the same bytes on every connection.
async fn start_fixed_server(bytes: &'static [u8]) -> (String, tokio::task::JoinHandle<()>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let task = tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let _ = stream.write_all(bytes).await;
                let _ = stream.read(&mut [0; 1024]).await;
            });
        }
    });
    (address, task)
}

#[tokio::test(flavor = "multi_thread")]
async fn server_that_is_not_etcd_is_reported() {
    for (bytes, words) in [
        (&b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n"[..], "HTTP server that is not etcd"),
        (b"SSH-2.0-OpenSSH_9.2\r\n", "not etcd"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 43\r\n\r\n{\"etcdserver\":\"2.3.8\",\"etcdcluster\":\"2.3.0\"}", "etcd \
            2.3.8"),
    ] {
        let (address, task) = start_fixed_server(bytes).await;
        let report = json(&run_blocking(&["status", "-o", "json", "--endpoints", &address]).await);
        let member = &report["members"][0];
        assert_eq!(member["state"], "failing", "{member}");
        assert!(member["detail"].as_str().unwrap().contains(words), "{member}");
        task.abort();
    }
}

/// Each kind of invalid stream has its own error, and no file is left.
#[tokio::test(flavor = "multi_thread")]
async fn invalid_snapshot_stream_is_an_error() {
    let digest = |bytes: &[u8]| ring::digest::digest(&ring::digest::SHA256, bytes).as_ref().to_vec();
    let (chunk, other) = (vec![7_u8; 32 << 10], vec![8_u8; 32 << 10]);
    let with_snapshot = |snapshot| FakeReplies { snapshot, ..replies() };
    // The checksum is right, and the file opens. Only the verification of its pages finds the damage.
    let stored = include_bytes!("../../data/snapshot-3.6.db");
    let mut damaged = stored[..stored.len() - 32].to_vec();
    damaged[5 * 4096] ^= 1;
    let cases = [
        (with_snapshot(vec![damaged.clone(), digest(&damaged)]), "an invalid database"),
        (with_snapshot(vec![]), "without its checksum"),
        (with_snapshot(vec![chunk.clone(), other.clone()]), "without its checksum"),
        (with_snapshot(vec![chunk.clone(), digest(&other)]), "does not match what the member sent"),
        (with_snapshot(vec![chunk.clone(), digest(&chunk)]), "an invalid database"),
        // Without this check, etcdtop would write until the disk is full.
        (
            FakeReplies {
                announced_snapshot_size: Some(64 << 10),
                is_snapshot_stalled: true,
                ..with_snapshot(vec![chunk; 3])
            },
            "announced a snapshot of 64 KiB and sends more",
        ),
    ];
    futures_util::future::join_all(cases.map(|(replies, words)| assert_save_fails(replies, words))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn stalled_snapshot_stream_is_an_error() {
    let replies = FakeReplies { is_snapshot_stalled: true, snapshot: vec![vec![7; 32 << 10]], ..replies() };
    assert_save_fails(replies, "no response within 30 s").await;
}

async fn assert_save_fails(replies: FakeReplies, words: &str) {
    let fake = FakeEtcd::start(replies).await;
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().join("snapshots");
    let directory_arg = format!("{}/", directory.display());
    let (address, state) = (fake.address.clone(), home.path().join("state").display().to_string());
    let output = tokio::task::spawn_blocking(move || {
        let args = ["snapshot", "save", &directory_arg, "--endpoints", &address];
        crate::common::run::run_with(&args, &[("XDG_STATE_HOME", &state)])
    });
    let output = output.await.unwrap();
    assert!(output.code == 1 && output.err.contains(words), "{words}: {}", output.all());
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0, "{words}");
}

/// The server and the poller share one thread. So they stall only together, and the poller does not count that time.
#[tokio::test]
async fn very_slow_connection_does_not_make_a_member_hung() {
    let fake = FakeEtcd::start(FakeReplies::single_member()).await;
    let proxy = FaultProxy::to(fake.address.clone()).await;
    // A request and its response take longer than the timeout after which a member is hung.
    proxy.set(ProxyFault::Delay(std::time::Duration::from_millis(700)));
    let report = json(
        &run_blocking(&["status", "-o", "json", "--command-timeout=60s", "--endpoints", &proxy.address])
            .await,
    );
    let states: Vec<_> = report["members"].as_array().unwrap().iter().map(|m| &m["state"]).collect();
    assert_eq!(states, ["slow"], "{report}");
    assert_eq!(report["verdict"], "warning", "{report}");
    let watch = PollWatch::start(&ConnectionOptions::default(), &[Endpoint::parse(&proxy.address).unwrap()]);
    watch.wait_for_state("m1", MemberState::Slow).await;
    for view in watch.next_views(3).await {
        assert_eq!(view.members.len(), 1, "{view:#?}");
        assert_eq!(view.members[0].state, MemberState::Slow, "{view:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_server_certificate_is_reported_with_its_date() {
    let certs = TestCerts::new();
    let server = certs.issue("server", &["127.0.0.1"], 2021);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    // Not a real etcd, because etcd does not start with an expired certificate.
    let acceptor = crate::common::certs::acceptor(&server);
    let task = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _ = acceptor.accept(stream).await;
        }
    });
    let ca = certs.ca().display().to_string();
    let args = ["status", "-o", "json", "--endpoints", &endpoint, "--cacert", &ca].map(str::to_owned);
    let output =
        tokio::task::spawn_blocking(move || run(&args.each_ref().map(String::as_str))).await.unwrap();
    let member = &json(&output)["members"][0];
    assert_eq!(member["state"], "tls", "{member}");
    assert!(member["detail"].as_str().unwrap().contains("expired on 2021-01-01"), "{member}");
    task.abort();
}
