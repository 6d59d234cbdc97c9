//! The liveness probe of kubeadm during a long defragmentation. `docs/runbooks/rolling-defragmentation.md` has the result.

use std::time::Instant;

use serde_json::{Value, json};

use crate::kubeadm::{ControlPlane, wait_until_ready};
use crate::wait_for;

const LOCK_HOLDER: &str = include_str!("../../../tools/staging/services/slow_defrag.c");

#[test]
#[ignore = "make test-kubernetes: Kubernetes"]
fn kubelet_kills_a_member_during_a_long_defragmentation_and_no_data_is_lost() {
    let control_plane = ControlPlane::start(1);
    let node = &control_plane.nodes[0];
    let probe = "kubectl -n kube-system get pod etcd-cp1 -o jsonpath={.spec.containers[0].livenessProbe}";
    let probe: Value = node.try_run(probe).json();
    assert_eq!(probe["httpGet"]["path"], "/livez");
    assert_eq!(
        json!([probe["failureThreshold"], probe["periodSeconds"], probe["timeoutSeconds"]]),
        json!([8, 10, 15])
    );
    node.run("kubectl create namespace shop");
    let process = node.run("pgrep -x etcd");

    // The stall lasts as long as this process of etcd.
    node.write("/root/slow_defrag.c", LOCK_HOLDER);
    node.run(
        "gcc -o slow_defrag slow_defrag.c
         (sleep infinity | ./slow_defrag /var/lib/etcd/member/snap) </dev/null >holder.log 2>&1 &",
    );
    wait_for("the lock holder", || node.find_in_file("holder.log", "ready"));
    node.run("(etcdtop defrag --yes && echo 0 >done || echo $? >done) </dev/null >defrag.log 2>&1 &");
    wait_for("the stall", || node.find_in_file("holder.log", "stalled"));
    let stalled_at = Instant::now();
    wait_for("the probe", || {
        node.try_run("grep 'received signal' /var/log/pods/*_etcd-*/etcd/*.log").into_result()
    });
    println!("SIGTERM after {:.0?}", stalled_at.elapsed());
    wait_for("the end of etcd", || node.try_run(&format!("test ! -e /proc/{process}")).into_result());
    println!("exit after {:.0?}", stalled_at.elapsed());
    wait_until_ready(node);

    let events = "kubectl -n kube-system get events --field-selector involvedObject.name=etcd-cp1";
    wait_for("the event", || node.try_run(&format!("{events} | grep 'failed liveness probe'")).into_result());
    node.run("kubectl get namespace shop");
    assert_eq!(node.run("ls /var/lib/etcd/member/snap | grep -v '[.]snap$'"), "db");
    // etcdtop waits two more minutes, because a lost call can arrive late.
    let code = wait_for("the end of etcdtop", || node.try_run("grep . done").into_result());
    let log = node.run("cat defrag.log");
    assert!(code == "1" && log.contains("cp1 was restarted"), "exit code {code}: {log}");
}
