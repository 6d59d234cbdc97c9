//! The leases on the Internals screen, on real clusters.

use etcd_client::PutOptions;
use etcdtop::sandbox::SandboxOptions;
use futures_util::{StreamExt, stream};

use crate::common::pty::Pty;
use crate::support::cluster::{TestCluster, stable_leader_args, test_each_version};
use crate::support::writes::client;

async fn start(members: usize, version: Option<&str>) -> TestCluster {
    let (version, extra_args) = (version.map(Into::into), stable_leader_args());
    TestCluster::start(SandboxOptions { members, version, extra_args, ..SandboxOptions::default() }).await
}

async fn grant(cluster: &TestCluster, ttl: i64, keys: impl IntoIterator<Item = String>) -> i64 {
    let mut client = client(cluster).await;
    let lease = client.lease_grant(ttl, None).await.unwrap().id();
    for key in keys {
        client.put(key, "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    }
    lease
}

fn open_internals(endpoints: &str) -> Pty {
    let mut p = Pty::etcdtop(120, 40, &["--endpoints", endpoints]);
    p.wait("leader m");
    p.keys("7");
    p
}

test_each_version!(leases_come_from_the_leader_in_the_order_of_their_expiry, check_list, slow);

async fn check_list(version: &str) {
    let mut cluster = start(3, Some(version)).await;
    let follower = cluster.follower();
    let p = open_internals(&cluster.members()[follower].client.to_string());
    p.wait("There is no lease");
    grant(&cluster, 9_000, ["late/\x1b[2J".into()]).await;
    // Together these keys are larger than one response.
    grant(&cluster, 6_000, (0..5).map(|i| i.to_string().repeat(1 << 20))).await;
    let first = grant(&cluster, 3_000, ["b".into(), "a".into()]).await;
    let screen = p.wait("2 keys: a, b");
    let places = ["2 keys: a, b", "too many keys to list", "late/\\x1b[2J"].map(|text| screen.find(text));
    assert!(places[0] < places[1] && places[1] < places[2], "{screen}");
    client(&cluster).await.lease_revoke(first).await.unwrap();
    p.wait_until("the end of the lease", |screen| !screen.contains("2 keys"));
    (0..3).filter(|member| *member != follower).for_each(|member| cluster.kill(member));
    p.wait("unknown: no leader responds");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn list_of_50_000_leases_is_bounded() {
    let cluster = start(1, None).await;
    let leases = client(&cluster).await.lease_client();
    let grant_one = |_| {
        let mut leases = leases.clone();
        async move { leases.grant(90_000, None).await.unwrap() }
    };
    stream::iter(1..50_000).map(grant_one).buffer_unordered(128).count().await;
    grant(&cluster, 3_000, ["next".into()]).await;
    let p = open_internals(&cluster.endpoints_text());
    assert!(p.wait("of 50,000, the next to expire").contains("  next"));
    drop(p);
    let url = format!("{}/metrics", cluster.endpoints_text());
    let metrics = std::process::Command::new("curl").args(["-s", &url]).output().unwrap().stdout;
    let metrics = String::from_utf8(metrics).unwrap();
    let calls = |method: &str| -> u64 {
        let start = format!("grpc_server_started_total{{grpc_method=\"{method}\"");
        metrics
            .lines()
            .find(|line| line.starts_with(&start))
            .unwrap()
            .rsplit(' ')
            .next()
            .unwrap()
            .parse()
            .unwrap()
    };
    let (lists, reads) = (calls("LeaseLeases"), calls("LeaseTimeToLive"));
    // The dashboard also makes this call to check the lease path. One call for each poll is allowed for that.
    let limit = 20 * lists + calls("Status");
    assert!((1..=limit).contains(&reads), "{reads} reads for {lists} lists");
}
