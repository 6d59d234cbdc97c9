//! `kubectl etcdtop` on a host that has only a kubeconfig.

use super::{MIB, fragment, text_after};
use crate::host::Host;
use crate::kubeadm::wait_until_ready;
use crate::terminal::HostTerminal;
use crate::{column, wait_for};

const CONTEXT: &str = "kubernetes-admin@kubernetes";

pub(super) fn check_operations(nodes: &[Host], laptop: &Host) {
    fragment(&nodes[0]);
    let terminal = open_dashboard(laptop);
    // The dashboard keeps its cluster.
    laptop
        .run("cp .kube/config saved; kubectl config set-cluster kubernetes --server https://10.77.0.99:6443");

    terminal.type_text("D");
    let plan = terminal.wait("can interrupt etcdtop's connection");
    terminal.confirm(text_after(&plan, "Type ").split(' ').next().unwrap());
    terminal.wait("Rolling defragmentation  done");
    for node in nodes {
        let size: u64 = node.run("stat -c %s /var/lib/etcd/member/snap/db").parse().unwrap();
        assert!(size < 150 * MIB, "{} still has {size} bytes", node.name);
    }
    save_snapshot(&terminal);
    // The defragmentation has saved a snapshot too.
    let newest = laptop.run("ls -t /var/lib/etcdtop/snapshots/*.db | sed -n 1p");
    laptop.run(&format!(
        "mv saved .kube/config; kubectl etcdtop snapshot get {newest} /registry/namespaces/default"
    ));
    quit(&terminal, laptop);

    assert_eq!(laptop.run("kubectl get pods -A -l app.kubernetes.io/name=etcdtop-debug -o name"), "");
    let key = nodes[0].run("sed -n 2p /etc/kubernetes/pki/etcd/healthcheck-client.key");
    laptop.try_run(&format!("grep -r -l -F -e '{key}' /root /tmp /var /run")).expect_code(1);
    nodes[0].try_run(&format!("grep -r -l -F -e '{key}' /var/log /var/lib/etcd")).expect_code(1);

    let plan = laptop.try_run("kubectl etcdtop --debug-pod defrag --member cp2 --dry-run -o json").json();
    let etcdctl = laptop.run(plan["steps"][0]["etcdctl"].as_str().unwrap());
    assert!(etcdctl.contains("Finished defragmenting"), "{etcdctl}");
}

pub(super) fn check_outages(nodes: &[Host], laptop: &Host) {
    let [cp1, cp2, cp3] = nodes else { unreachable!() };
    let terminal = open_dashboard(laptop);

    cp3.run("mv /etc/kubernetes/manifests/etcd.yaml .");
    terminal.wait("cp3 refuses connections");
    cp3.run("mv etcd.yaml /etc/kubernetes/manifests/");
    terminal.wait_healthy(3);

    for (stop, start) in [
        ("pkill -STOP -x kube-apiserver", "pkill -CONT -x kube-apiserver || true"),
        (
            "mv /etc/kubernetes/manifests/kube-apiserver.yaml .; pkill -KILL -x kube-apiserver",
            "mv kube-apiserver.yaml /etc/kubernetes/manifests/",
        ),
    ] {
        cp1.run(stop);
        terminal.wait("the state of etcd is unknown");
        let refused = laptop.try_run("kubectl etcdtop status").expect_code(4);
        assert!(refused.err.contains("so the state of etcd is unknown"), "{refused}");
        cp1.run(&format!("etcdtop status; {start}"));
        terminal.wait_healthy(3);
    }
    assert!(!terminal.output().contains("QUORUM"));

    // Without a quorum the API server opens no new connection, so the snapshot needs the open one.
    nodes.iter().for_each(wait_until_ready);
    for node in [cp2, cp3] {
        node.run("systemctl stop kubelet; pkill -KILL -x etcd");
    }
    terminal.wait("QUORUM LOST");
    save_snapshot(&terminal);
    for node in [cp2, cp3] {
        node.run("systemctl start kubelet");
    }
    terminal.wait_healthy(3);
    quit(&terminal, laptop);
    nodes.iter().for_each(wait_until_ready);
}

pub(super) fn check_rights_and_secret(nodes: &[Host], laptop: &Host) {
    nodes[0].run(
        "cd /etc/kubernetes/pki/etcd
         kubectl -n kube-system create secret generic etcdtop --from-file=ca.crt --from-file=tls.crt=healthcheck-client.crt --from-file=tls.key=healthcheck-client.key",
    );
    laptop.run("cp .kube/config bob; kubectl --kubeconfig bob config set users.kubernetes-admin.act-as bob");
    // Each message names the next right that is missing.
    for (verb, resource) in
        [("list", "pods"), ("get", "secrets"), ("get", "pods"), ("create", "pods/portforward")]
    {
        wait_for(resource, || {
            let refused =
                laptop.try_run("kubectl etcdtop --kubeconfig bob --read-only --secret etcdtop status");
            refused
                .to_string()
                .contains(&format!("is not allowed to {verb} {resource}"))
                .then_some(())
                .ok_or(refused.to_string())
        });
        let role = format!("{verb}-{}", resource.replace('/', "-"));
        laptop.run(&format!(
            "kubectl -n kube-system create role {role} --verb {verb} --resource {resource}
             kubectl -n kube-system create rolebinding {role} --role {role} --user bob"
        ));
    }
    wait_for("the last right", || {
        laptop
            .try_run("kubectl -n kube-system --as bob auth can-i create pods --subresource portforward")
            .into_result()
    });
    let status =
        laptop.try_run("kubectl etcdtop --kubeconfig bob --read-only --secret etcdtop status -o json").json();
    assert_eq!(status["members_ok"], nodes.len(), "{status:#}");
    let refused = laptop.try_run("kubectl etcdtop --kubeconfig bob --debug-pod status").expect_code(4);
    assert!(refused.err.contains("is not allowed to create pods in the namespace kube-system"), "{refused}");
}

pub(super) fn start_stateful_set(nodes: &[Host]) {
    nodes[0].run(
        r#"image=$(kubectl -n kube-system get pod etcd-cp1 -o jsonpath='{.spec.containers[0].image}')
           kubectl create namespace db
           sed "s|IMAGE|$image|" /opt/kubeadm/stateful-etcd.yaml | kubectl -n db apply -f -
           kubectl -n db rollout status statefulset/store
           until /opt/etcdctl --endpoints 127.0.0.1:4379 endpoint health --cluster; do sleep 1; done"#,
    );
}

pub(super) fn check_stateful_set(nodes: &[Host], laptop: &Host) {
    start_stateful_set(nodes);
    let status = laptop.try_run("kubectl etcdtop -n db -l app=store status -o json").json();
    assert_eq!(column(&status["members"], "name"), ["on-cp1", "on-cp2", "on-cp3"]);
    assert_eq!(status["members_ok"], 3, "{status:#}");

    let terminal = HostTerminal::start(laptop, "kubectl etcdtop -n db");
    terminal.wait(&format!("{CONTEXT}/db/store"));
    terminal.wait_healthy(3);
    laptop.run("kubectl -n db scale statefulset/store --replicas 2");
    terminal.wait("refuses connections: its pod is not running");
    laptop.run("kubectl -n db scale statefulset/store --replicas 3");
    terminal.wait_healthy(3);
    quit(&terminal, laptop);
    laptop.run("kubectl delete namespace db");
}

fn open_dashboard(laptop: &Host) -> HostTerminal<'_> {
    let terminal = HostTerminal::start(laptop, "kubectl etcdtop");
    terminal.wait("Start? [y/N]");
    terminal.type_text("y\r");
    let screen = terminal.wait_healthy(3);
    assert!(screen.contains(&format!("etcdtop {CONTEXT}")), "{screen}");
    terminal
}

fn save_snapshot(terminal: &HostTerminal<'_>) {
    terminal.type_text("s");
    terminal.wait("enter save");
    terminal.type_text("\r");
    terminal.wait("saved and verified");
}

fn quit(terminal: &HostTerminal<'_>, laptop: &Host) {
    terminal.type_text("q");
    terminal.wait("exit code 0");
    wait_for("the end of each kubectl", || laptop.try_run("! pgrep -a -x kubectl").into_result());
}
