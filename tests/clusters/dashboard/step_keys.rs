//! The key that the header names does its step on a real cluster.

use std::sync::Arc;

use etcdtop::sandbox::SandboxOptions;

use crate::common::pty::Pty;
use crate::support::cluster::TestCluster;
use crate::support::slow_disk::SlowDisk;
use crate::support::writes::{BackgroundPuts, client};

/// With two members, the advice does not depend on which follower has the faster disk at the moment.
#[test]
#[ignore = "make test-guards: slow"]
fn key_moves_the_leader_to_the_advised_member_and_not_to_the_selected_one() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    let options = SandboxOptions { members: 2, ..SandboxOptions::default() };
    let cluster = Arc::new(runtime.block_on(TestCluster::start_with_fsync(options)));
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let [from, to] = [leader, follower].map(|index| cluster.members()[index].name.clone());
    let mut p = Pty::etcdtop(80, 24, &["--endpoints", &cluster.endpoints_text()]);
    p.wait_until("both members", |screen| screen.contains("m1 ") && screen.contains("m2 "));
    p.keys(if leader == 0 { "g" } else { "G" });
    p.wait(&format!("▸{from}"));

    let writer = BackgroundPuts::start(&runtime.block_on(client(&cluster)), 2);
    let disk = SlowDisk::start(&cluster, leader);
    let step = format!("move the leader to {to}");
    p.wait_until(&step, |screen| screen.lines().any(|row| row.contains("press L: ") && row.contains(&step)));
    p.open_plan("L", &format!("move leader {from} to {to}"));
    drop((disk, writer));

    // A member that is still suspended blocks the plan, and a blocked plan takes no name.
    p.wait_until("a plan that can start", |screen| screen.contains("enter start"));
    p.keys(&format!("{}\r", cluster.short_name()));
    p.wait_for("the new leader", || (cluster.leader() == follower).then_some(()));
}
