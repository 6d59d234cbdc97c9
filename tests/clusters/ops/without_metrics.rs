//! Calls whose response is lost, on a cluster without `/metrics`. No counter shows their outcome.

use etcd_client::{AlarmAction, AlarmType, Client};
use etcdtop::sandbox::SandboxOptions;

use crate::common::held_call::HeldCall;
use crate::common::job::JobHost;
use crate::common::proxy::{ProxyFault, endpoints_of};
use crate::common::wait_for_async;
use crate::support::cluster::{behind_proxies, test_each_version};
use crate::support::operate::fill;
use crate::support::stalled_defragmentation::StalledDefragmentation;

async fn restart_during_defragmentation(version: &str) {
    let options = SandboxOptions { version: Some(version.into()), ..SandboxOptions::default() };
    let (mut cluster, proxies) = behind_proxies(options).await;
    fill(&cluster, 16, 1, 512);
    let job = JobHost::new(endpoints_of(&proxies));
    let call = HeldCall::new(&proxies, "Defragment");
    let follower = cluster.follower();
    let name = cluster.members()[follower].name.clone();
    let command = ["defrag", "--yes", "--member", &name, "--metrics-interval=0"];
    let running = job.start(&command);
    let stalled = StalledDefragmentation::from_call(&cluster, call).await;
    // etcdtop relies on this: a member does not respond during its defragmentation.
    let error = cluster.try_etcdctl(&["endpoint", "status", "--command-timeout=2s"]).unwrap_err();
    let endpoint = cluster.members()[follower].client.raw();
    assert!(error.contains(&format!("{endpoint} (context deadline exceeded)")), "{error}");
    cluster.restart(follower).unwrap();
    drop(stalled);
    let (code, last, err) = running.wait_for_exit().await;
    assert!(code == 5 && err.contains(&format!("{name} responds again")), "{last}\n{err}");
    // The cluster lock must not block the next run, on any host.
    JobHost::new(endpoints_of(&proxies)).expect_exit(0, &command).await;
}

test_each_version!(wait_ends_when_the_restarted_member_responds, restart_during_defragmentation, slow);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-all: slow"]
async fn compaction_has_not_failed_if_etcd_refuses_only_the_second_call() {
    let (cluster, proxies) = behind_proxies(SandboxOptions { members: 1, ..SandboxOptions::default() }).await;
    fill(&cluster, 1, 5, 1);
    let job = JobHost::new(endpoints_of(&proxies));
    let mut call = HeldCall::new(&proxies, "Compact");
    let mut running = job.start(&["compact", "--keep=1", "--yes", "--metrics-interval=0"]);
    running.while_running(call.wait()).await;
    proxies[0].set(ProxyFault::DropResponses);
    drop(call);
    let read_error = || cluster.try_etcdctl(&["get", "key", "--rev=1"]).err();
    wait_for_async("the compaction", || read_error().filter(|error| error.contains("compacted"))).await;
    let mut client = Client::connect([cluster.endpoints()[0].raw()], None).await.unwrap();
    client.alarm(AlarmAction::Activate, AlarmType::Corrupt, None).await.unwrap();
    proxies[0].set(ProxyFault::Cut);
    running.wait_for_event("the lost response", |e| e.to_string().contains("for the outcome")).await;
    proxies[0].set(ProxyFault::Pass);
    let (code, last, err) = running.wait_for_exit().await;
    assert!(code == 5 && err.contains("corrupt"), "{last}\n{err}");
}
