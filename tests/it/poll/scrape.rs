//! Invalid and unusual responses of `/metrics`: missing, incomplete, huge, slow, hostile, of another member, or with
//! a wrong clock.

use std::time::{Duration, Instant};

use etcd_client::proto::{PbMember, PbMemberListResponse, PbStatusResponse};
use etcdtop::etcd::{ConnectionOptions, Dialer};
use etcdtop::model::{ConnectionFlags, Endpoint};
use etcdtop::poll::{ClusterPoller, PollOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::common::diagnosis_watch::DiagnosisWatch;
use crate::common::fake::{FakeEtcd, FakeReplies, header};
use crate::common::job::JobHost;
use crate::common::wait_timeout;

const ID: u64 = 0x8e9e_05c5_2164_694d;

/// Starts a healthy fake member. Its `/metrics` come from another server.
async fn member() -> FakeEtcd {
    let status = PbStatusResponse {
        header: Some(header(ID, 7)),
        version: "3.6.5".into(),
        leader: ID,
        raft_index: 9,
        raft_applied_index: 9,
        raft_term: 2,
        db_size: 4_096,
        db_size_in_use: 4_096,
        db_size_quota: 1 << 31,
        ..PbStatusResponse::default()
    };
    let member = PbMember { id: ID, name: "m1".into(), ..PbMember::default() };
    let members = PbMemberListResponse { header: None, members: vec![member] };
    FakeEtcd::start(FakeReplies {
        status: Some(Ok(status)),
        members: Some(Ok(members)),
        ..FakeReplies::default()
    })
    .await
}

/// A server that sends the same response to every request.
struct FixedReplyServer {
    address: String,
    task: JoinHandle<()>,
}

impl FixedReplyServer {
    async fn at(address: &str, reply: impl Fn() -> Vec<u8> + Send + 'static) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let task = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let reply = reply();
                tokio::spawn(async move {
                    let _ = stream.read(&mut [0; 4096]).await;
                    if reply.is_empty() {
                        // An empty reply means that the server never responds.
                        std::future::pending::<()>().await;
                    }
                    let _ = stream.write_all(&reply).await;
                    let _ = stream.shutdown().await;
                });
            }
        });
        Self { address, task }
    }
}

impl Drop for FixedReplyServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn http(status: &str, head: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let mut reply =
        format!("HTTP/1.1 {status}\r\n{head}Content-Length: {length}\r\nConnection: close\r\n\r\n")
            .into_bytes();
    reply.extend_from_slice(body);
    reply
}

fn access(metrics_url: Option<&str>) -> ConnectionOptions {
    ConnectionOptions {
        metrics_url: metrics_url.map(|address| format!("http://{address}")),
        command_timeout: wait_timeout(),
        dial_timeout: wait_timeout(),
        ..ConnectionOptions::default()
    }
}

/// Polls until there are metrics or an error.
async fn scrape(access: ConnectionOptions, address: &str) -> Result<etcdtop::model::MetricsSample, String> {
    let endpoint = Endpoint::parse(address).unwrap();
    let poll = ClusterPoller::start(PollOptions {
        dialer: Dialer::new(access, std::slice::from_ref(&endpoint)).unwrap(),
        endpoints: vec![endpoint],
        interval: Duration::from_millis(250),
        metrics_interval: Some(Duration::from_secs(1)),
        hung_timeout: wait_timeout(),
        known_members: Vec::new(),
        configured_members: Vec::new(),
        local: etcdtop::poll::LocalOptions::default(),
        connection: ConnectionFlags::default(),
    });
    let mut views = poll.views();
    let is_scraped = |v: &std::sync::Arc<etcdtop::model::ClusterEvidence>| {
        // The first scrape can finish before the first call of Status.
        let mut polled = v.members.iter().filter(|m| m.state != etcdtop::model::MemberState::Connecting);
        polled.any(|m| m.metrics.is_some() || m.metrics_error.is_some())
    };
    let view =
        tokio::time::timeout(wait_timeout(), views.wait_for(is_scraped)).await.unwrap().unwrap().clone();
    let m = &view.members[0];
    // The state of the member does not depend on /metrics.
    assert!(m.state.is_healthy(), "{m:?}");
    match (&m.metrics, &m.metrics_error) {
        (Some(sample), None) => Ok((**sample).clone()),
        (_, error) => Err(error.as_ref().map_or_default(ToString::to_string)),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_metrics_bodies_are_reported() {
    const GOOD: &str =
        "etcd_server_quota_backend_bytes 2.1e+09\netcd_server_id{server_id=\"8e9e05c52164694d\"} 1\n";
    let cut =
        b"HTTP/1.1 200 OK\r\nContent-Length: 9000\r\n\r\netcd_server_quota_backend_bytes 2.1e+09\n".to_vec();
    let huge = http("200 OK", "", &vec![b'#'; 9 << 20]);
    let endless = [http("200 OK", "", b"").as_slice(), &[b'x'; 64]].concat();
    let cases: [(&str, Vec<u8>, &str); 8] = [
        ("missing", http("404 Not Found", "", b"no"), "status 404"),
        ("cut", cut, "ended too early"),
        ("huge", huge, "larger than 8 MiB"),
        ("silent", Vec::new(), "no response"),
        ("empty", http("200 OK", "", b""), "no etcd metric"),
        ("not text", http("200 OK", "", b"\xff\xfe\x00\x1b[2J\n"), "no etcd metric"),
        ("a login page", http("200 OK", "", b"<html>log in</html>\n"), "no etcd metric"),
        ("endless", endless, "no etcd metric"),
    ];
    for (what, reply, words) in cases {
        let member = member().await;
        let metrics = FixedReplyServer::at("127.0.0.1:0", move || reply.clone()).await;
        let mut access = access(Some(&metrics.address));
        if what == "silent" {
            access.command_timeout = Duration::from_secs(10);
        }
        let reason = scrape(access, &member.address).await.unwrap_err();
        assert!(reason.contains(words) && !reason.contains('\u{1b}'), "{what}: {reason}");
    }
    // An invalid line does not affect others, and a hostile name is escaped.
    let hostile = format!(
        "{GOOD}grpc_server_handled_total{{grpc_code=\"OK\",grpc_method=\"\x1b[2J\",grpc_service=\"KV\",grpc_type=\"unary\"}} 9\n\
         etcd_debugging_mvcc_keys_total NaN\nprocess_open_fds -1\n{}\n",
        "etcd_network_peer_sent_failures_total{To=\"1\"} 1\n".repeat(10_000)
    );
    let member = member().await;
    let metrics = FixedReplyServer::at("127.0.0.1:0", move || http("200 OK", "", hostile.as_bytes())).await;
    let sample = scrape(access(Some(&metrics.address)), &member.address).await.unwrap();
    assert!(sample.quota.is_some() && sample.methods.is_empty() && sample.keys.is_none(), "{sample:?}");
    assert!(sample.send_failures.len() < 100, "{}", sample.send_failures.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_of_another_member_are_ignored() {
    let member = member().await;
    let other = || http("200 OK", "", b"etcd_server_id{server_id=\"1\"} 1\nprocess_open_fds 3\n");
    let metrics = FixedReplyServer::at("127.0.0.1:0", other).await;
    let reason = scrape(access(Some(&metrics.address)), &member.address).await.unwrap_err();
    assert!(reason.contains("belong to member 1"), "{reason}");
}

/// In a kubeadm cluster, the client URL has no metrics. They are on port 2381 with plain HTTP.
#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_read_from_the_kubeadm_port() {
    let member = member().await;
    // All addresses in 127.0.0.0/8 are this host. No other test uses this one.
    let proxy = crate::common::proxy::FaultProxy::at("127.23.81.1:0", member.address.clone()).await;
    let good = || {
        http(
            "200 OK",
            "",
            b"etcd_server_id{server_id=\"8e9e05c52164694d\"} 1\netcd_server_quota_backend_bytes 5e+08\n",
        )
    };
    let _metrics = FixedReplyServer::at("127.23.81.1:2381", good).await;
    let sample = scrape(access(None), &proxy.address).await.unwrap();
    assert_eq!(sample.quota, Some(etcdtop::model::Bytes(500_000_000)));
}

/// The clocks are compared with the `Date` headers, which have whole seconds.
#[tokio::test(flavor = "multi_thread")]
async fn clock_differences_of_seconds_are_found() {
    let reply_with_date = |clock_offset: i64, id: &'static str| {
        move || {
            let now =
                jiff::Timestamp::now().checked_add(jiff::SignedDuration::from_secs(clock_offset)).unwrap();
            let date = now.strftime("%a, %d %b %Y %H:%M:%S GMT");
            http(
                "200 OK",
                &format!("Date: {date}\r\n"),
                format!("etcd_server_id{{server_id=\"{id}\"}} 1\n").as_bytes(),
            )
        }
    };
    // Two members of one cluster, each with its own address.
    let mut fakes = Vec::new();
    let ids: [(u64, &'static str); 2] = [(1, "1"), (2, "2")];
    let (mut servers, port) = (Vec::new(), crate::common::proxy::free_port());
    for (i, (id, text)) in ids.into_iter().enumerate() {
        let status = PbStatusResponse {
            header: Some(header(id, 7)),
            version: "3.6.5".into(),
            leader: 1,
            raft_term: 2,
            ..PbStatusResponse::default()
        };
        let listed = |id: u64| PbMember { id, name: format!("m{id}"), ..PbMember::default() };
        let members = PbMemberListResponse { header: None, members: vec![listed(1), listed(2)] };
        let fake = FakeEtcd::start(FakeReplies {
            status: Some(Ok(status)),
            members: Some(Ok(members)),
            ..FakeReplies::default()
        })
        .await;
        let host = format!("127.23.82.{}", i + 1);
        let proxy = crate::common::proxy::FaultProxy::at(&format!("{host}:0"), fake.address.clone()).await;
        let clock_offset = if i == 0 { 0 } else { 3 };
        servers
            .push(FixedReplyServer::at(&format!("{host}:{port}"), reply_with_date(clock_offset, text)).await);
        fakes.push((fake, proxy));
    }
    let endpoints: Vec<_> = fakes.iter().map(|(_, proxy)| Endpoint::parse(&proxy.address).unwrap()).collect();
    let mut diagnosis_watch = DiagnosisWatch::start(&access(Some(&format!("*:{port}"))), &endpoints);
    let finding = diagnosis_watch.wait_for_finding("clock", |_| true).await;
    assert!(finding.line().place().is_some_and(|place| place.is_whole_cluster), "{finding:?}");
    // With more responses, the estimate gets more exact. It starts above one second, and the real difference is three seconds.
    let started_at = Instant::now();
    loop {
        diagnosis_watch.next_view().await;
        let line = diagnosis_watch
            .findings
            .iter()
            .find(|f| crate::common::diagnosis_watch::name_of(f) == "clock")
            .unwrap()
            .line()
            .to_string();
        let difference: f64 = line.split(' ').find_map(|w| w.parse().ok()).unwrap();
        assert!(difference <= 3.05, "the estimate is larger than the real difference: {line}");
        if difference > 2.2 {
            return;
        }
        assert!(started_at.elapsed() < wait_timeout(), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trouble_since_the_start_is_marked_until_a_run_shows_a_quiet_day() {
    let now = jiff::Timestamp::now();
    let body = format!(
        "process_start_time_seconds {}\netcd_server_leader_changes_seen_total 70\n",
        now.as_second() - 166 * 3_600
    );
    let server = FixedReplyServer::at("127.0.0.1:0", move || http("200 OK", "", body.as_bytes())).await;
    let etcd = member().await;
    let job = JobHost::new(etcd.address.clone());
    let diagnose = ["diagnose", "--for", "0s", "--metrics-url", &format!("http://{}", server.address)];
    let mark = "unusual  leader changes: 69 since start on ";
    let first = job.expect_exit(0, &diagnose).await;
    assert!(first.out.contains(mark), "{}", first.out);

    // Makes the first run a day old.
    let files = std::fs::read_dir(job.directory().join("state/etcdtop/clusters")).unwrap();
    let file =
        files.map(|f| f.unwrap().path()).find(|f| f.extension().is_some_and(|e| e == "totals")).unwrap();
    let mut totals: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    totals[0][1][0]["at"] = (now - jiff::SignedDuration::from_hours(24)).to_string().into();
    std::fs::write(&file, serde_json::to_vec(&totals).unwrap()).unwrap();
    let second = job.expect_exit(0, &diagnose).await;
    assert!(!second.out.contains("leader changes"), "{}", second.out);

    std::fs::write(&file, "damaged").unwrap();
    assert!(job.expect_exit(0, &diagnose).await.out.contains(mark));
}
