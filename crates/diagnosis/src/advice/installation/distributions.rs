//! The rows of Kubernetes distributions that manage the members themselves. docs/reference/compatibility.md
//! names the sources.

use super::manuals;
use super::row::{InstallationRow, Repairs, correct_error};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Means, StepId};

pub(super) const K3S: InstallationRow = InstallationRow {
    name: "k3s",
    data_dir: Some("/var/lib/rancher/k3s/server/db/etcd"),
    can_inspect_host: true,
    repairs: Repairs::Manual(&manuals::K3S),
    read_log: || harmless!("read etcd's log").by_shell("journalctl -u k3s -n 100 --no-pager"),
    print_log: Some("journalctl -u k3s -n 5000 -o short-iso"),
    find_stopper: || {
        harmless!("read the last lines before each start, because etcd ends with k3s")
            .by_shell("journalctl -u k3s -n 100 --no-pager")
            .then(correct_error())
    },
    stop: || Change::new("stop k3s").by_shell("systemctl stop k3s"),
    start: || harmless!("start k3s").by_shell("systemctl start k3s").with_id(StepId::StartUnit),
    check_kubelet: None,
    set_flag: "add {arguments} to etcd-arg in {config}",
    rejoin: &[],
    rejoin_variables: None,
    may_start_empty: true,
    remove_member: Some("turn its service off, and run kubectl delete node NODE"),
    renew_certificates: || {
        Change::new("renew the certificate as the manual says")
            .by(Means::Link("https://docs.k3s.io/cli/certificate"))
    },
    file_limit: "LimitNOFILE of etcd's service",
    metrics_url: Some("http://*:2381"),
    embedded_in: Some("k3s"),
    hidden_members: None,
};

pub(super) const RKE2: InstallationRow = InstallationRow {
    name: "RKE2",
    data_dir: Some("/var/lib/rancher/rke2/server/db/etcd"),
    repairs: Repairs::Manual(&manuals::RKE2),
    // `systemctl stop rke2-server` leaves etcd running.
    stop: || Change::new("stop RKE2 and all its pods").by_shell("{data_dir_variable}rke2-killall.sh"),
    start: || harmless!("start RKE2").by_shell("systemctl start rke2-server").with_id(StepId::StartUnit),
    read_log: || {
        harmless!("read /var/log/pods/kube-system_etcd-*, and the log of RKE2")
            .by_shell("journalctl -u rke2-server -n 100 --no-pager")
    },
    print_log: Some("cat $(ls -tr /var/log/pods/kube-system_etcd-*/etcd/*.log)"),
    find_stopper: || {
        harmless!("look for failed probes in the log of the kubelet")
            .then(harmless!("read the log of RKE2").by_shell("journalctl -u rke2-server -n 100 --no-pager"))
            .then(correct_error())
    },
    renew_certificates: || {
        Change::new("renew the certificate as the manual says")
            .by(Means::Link("https://docs.rke2.io/security/certificates"))
    },
    embedded_in: None,
    ..K3S
};

pub(super) const K0S: InstallationRow = InstallationRow {
    name: "k0s",
    data_dir: Some("/var/lib/k0s/etcd"),
    repairs: Repairs::Manual(&manuals::K0S),
    read_log: || harmless!("read etcd's log").by_shell("journalctl -u k0scontroller -n 100 --no-pager"),
    print_log: Some("journalctl -u k0scontroller -n 5000 -o short-iso"),
    find_stopper: || {
        harmless!("read the last lines before each start")
            .by_shell("journalctl -u k0scontroller -n 100 --no-pager")
            .then(correct_error())
    },
    stop: || Change::new("stop k0s").by_shell("systemctl stop k0scontroller"),
    start: || harmless!("start k0s").by_shell("systemctl start k0scontroller").with_id(StepId::StartUnit),
    renew_certificates: || {
        Change::new("restart k0s, which renews the certificate").by_shell("systemctl restart k0scontroller")
    },
    set_flag: "set {entries} under spec.storage.etcd.extraArgs in {config}",
    remove_member: Some("run k0s etcd leave --peer-address {host}, and then k0s stop and k0s reset there"),
    metrics_url: None,
    embedded_in: None,
    hidden_members: Some("with k0s, a member serves only its own host"),
    ..K3S
};

pub(super) const OPENSHIFT: InstallationRow = InstallationRow {
    name: "OpenShift",
    data_dir: Some("/var/lib/etcd"),
    repairs: Repairs::Manual(&manuals::OPENSHIFT),
    file_limit: "etcd's limit of open files",
    read_log: || harmless!("read its log in /var/log/pods/openshift-etcd_etcd-*"),
    print_log: Some("cat $(ls -tr /var/log/pods/openshift-etcd_etcd-*/etcd/*.log)"),
    find_stopper: || {
        harmless!("look for failed probes and new revisions")
            .by_shell("oc get events -n openshift-etcd")
            .then(correct_error())
    },
    stop: || Change::new("stop etcd").by_shell("/usr/local/bin/disable-etcd.sh"),
    start: || {
        harmless!("start etcd")
            .by_shell("mv /home/core/assets/manifests-stopped/etcd-pod.yaml /etc/kubernetes/manifests/")
    },
    check_kubelet: Some(|| harmless!("check that the kubelet runs, which starts etcd within 5 min")),
    renew_certificates: || {
        Change::new("find out why the operator does not renew it")
            .by_shell("oc describe clusteroperator etcd")
    },
    set_flag: "set {arguments} in the resource etcd/cluster, if it has that field",
    may_start_empty: false,
    remove_member: Some("run oc delete machine -n openshift-machine-api MACHINE"),
    metrics_url: Some("https://*:2381"),
    embedded_in: None,
    ..K3S
};

pub(super) const TALOS: InstallationRow = InstallationRow {
    name: "Talos",
    data_dir: Some("/var/lib/etcd"),
    repairs: Repairs::Manual(&manuals::TALOS),
    can_inspect_host: false,
    file_limit: "etcd's limit of open files",
    read_log: || harmless!("read etcd's log").by_shell("talosctl -n {host} logs etcd"),
    print_log: Some("talosctl -n {host} logs etcd"),
    find_stopper: || {
        harmless!("read the events of the service")
            .by_shell("talosctl -n {host} service etcd")
            .then(correct_error())
    },
    stop: || Change::new("shut down its node").by_shell("talosctl -n {host} shutdown --force"),
    start: || harmless!("start its node, or reboot it").by_shell("talosctl -n {host} reboot"),
    renew_certificates: || {
        Change::new("reboot the node, which renews the certificate").by_shell("talosctl -n {host} reboot")
    },
    // From 1.15 on, the change restarts etcd at once. An upgraded node can still have `cluster.etcd`.
    set_flag: "set {entries} in extraArgs of EtcdMemberConfig or cluster.etcd, one node at a time",
    may_start_empty: false,
    remove_member: Some("run talosctl -n {host} reset. For a dead node, use talosctl etcd remove-member"),
    metrics_url: Some("https://*:2383"),
    embedded_in: None,
    ..K3S
};
