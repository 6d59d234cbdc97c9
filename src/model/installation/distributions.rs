//! The rows of Kubernetes distributions that manage the members themselves. docs/reference/compatibility.md names the sources.

use super::recovery;
use super::row::{BackupFormat, InstallationRow, MemberOwner, Recovery};

pub(super) const MOVE_DATA: &str =
    "  test ! -e {data_dir} || mv -T --backup=numbered {data_dir} {data_dir}.old";

pub(super) const K3S: InstallationRow = InstallationRow {
    name: "k3s",
    data_dir: Some("/var/lib/rancher/k3s/server/db/etcd"),
    can_inspect_host: true,
    owner: MemberOwner::Distribution,
    read_log: "read journalctl -u k3s",
    print_log: Some("journalctl -u k3s -n 5000 -o short-iso"),
    find_stopper: "etcd ends with k3s: read the last lines before each start in journalctl -u k3s",
    stop: "systemctl stop k3s",
    start: "start it (systemctl start k3s)",
    check_kubelet: None,
    set_flag: "add {flag}={value} to etcd-arg in /etc/rancher/{kind}/config.yaml",
    set_version: "install a release of {kind} that has etcd {version}",
    rejoin: &[
        "Stop k3s, and move its data aside:",
        "  systemctl stop k3s",
        MOVE_DATA,
        "/etc/rancher/k3s/config.yaml must have the token (/var/lib/rancher/k3s/server/token of a healthy server), and this line. Without it, k3s starts an empty cluster:",
        "  server: https://{healthy_host}:6443",
        "Start k3s. It joins under a new name:",
        "  systemctl start k3s",
    ],
    rejoin_variables: None,
    may_start_empty: true,
    remove_member: Some("turn its service off, and run kubectl delete node NODE"),
    renew_certificates: "renew it: systemctl stop k3s && k3s certificate rotate && systemctl start k3s",
    new_cluster: "make a new cluster with --cluster-reset",
    file_limit: "LimitNOFILE of its service",
    backup_format: BackupFormat::SnapshotOrZip,
    recover_quorum: Recovery::Guided(recovery::K3S_QUORUM),
    restore: Recovery::Guided(recovery::K3S_RESTORE),
    metrics_url: Some("http://*:2381"),
    embedded_in: Some("k3s"),
    run_alone: Some("run a separate etcd of the same version (etcd --config-file {data_dir}/config)"),
    hidden_members: None,
};

pub(super) const RKE2: InstallationRow = InstallationRow {
    name: "RKE2",
    data_dir: Some("/var/lib/rancher/rke2/server/db/etcd"),
    // `systemctl stop rke2-server` leaves etcd running.
    stop: "stop RKE2 and all its pods (rke2-killall.sh)",
    start: "start it (systemctl start rke2-server)",
    read_log: "read /var/log/pods/kube-system_etcd-* and journalctl -u rke2-server",
    print_log: Some("cat $(ls -tr /var/log/pods/kube-system_etcd-*/etcd/*.log)"),
    find_stopper: "look for failed probes in the log of the kubelet, and read journalctl -u rke2-server",
    renew_certificates: "renew it: systemctl stop rke2-server && rke2 certificate rotate && systemctl start rke2-server",
    rejoin: &[
        "If Rancher has made this cluster, replace the machine in Rancher instead.",
        "Stop RKE2 and all its pods, and move its data aside:",
        "  rke2-killall.sh",
        MOVE_DATA,
        "/etc/rancher/rke2/config.yaml must have the token (/var/lib/rancher/rke2/server/token of a healthy server), and this line. Without it, RKE2 starts an empty cluster:",
        "  server: https://{healthy_host}:9345",
        "Start RKE2. It joins under a new name:",
        "  systemctl start rke2-server",
    ],
    recover_quorum: Recovery::Guided(recovery::RKE2_QUORUM),
    restore: Recovery::Guided(recovery::RKE2_RESTORE),
    embedded_in: None,
    run_alone: None,
    ..K3S
};

pub(super) const K0S: InstallationRow = InstallationRow {
    name: "k0s",
    data_dir: Some("/var/lib/k0s/etcd"),
    new_cluster: "make a new cluster",
    read_log: "read journalctl -u k0scontroller",
    print_log: Some("journalctl -u k0scontroller -n 5000 -o short-iso"),
    find_stopper: "read the last lines before each start in journalctl -u k0scontroller",
    stop: "k0s stop",
    start: "start it (k0s start)",
    renew_certificates: "renew it by a restart: k0s stop && k0s start",
    backup_format: BackupFormat::Archive { command: "k0s backup" },
    set_flag: "set {flag}: \"{value}\" under spec.storage.etcd.extraArgs in /etc/k0s/k0s.yaml",
    rejoin: &[
        "Create a token on {healthy_host}, and copy the file to {host}. Without a token, k0s starts an empty cluster:",
        "  (umask 077; k0s token create --role=controller --expiry=1h >/etc/k0s/join-token)",
        "On {host}, stop k0s if it runs, move its data aside, and join. Add its former flags to k0s install:",
        "  k0s stop",
        MOVE_DATA,
        "  k0s install controller --force --token-file /etc/k0s/join-token",
        "  k0s start",
    ],
    remove_member: Some("run k0s etcd leave --peer-address {host}, and stop k0s there"),
    recover_quorum: Recovery::Guided(recovery::K0S_QUORUM),
    restore: Recovery::Guided(recovery::K0S_RESTORE),
    metrics_url: None,
    embedded_in: None,
    run_alone: None,
    hidden_members: Some("with k0s, a member serves only its own host"),
    ..K3S
};

pub(super) const OPENSHIFT: InstallationRow = InstallationRow {
    name: "OpenShift",
    data_dir: Some("/var/lib/etcd"),
    new_cluster: "make a new cluster",
    file_limit: "its limit of open files",
    read_log: "read its log in /var/log/pods/openshift-etcd_etcd-*",
    print_log: Some("cat $(ls -tr /var/log/pods/openshift-etcd_etcd-*/etcd/*.log)"),
    find_stopper: "look for failed probes and new revisions: oc get events -n openshift-etcd",
    stop: "stop etcd (/usr/local/bin/disable-etcd.sh)",
    start: "start it (mv /home/core/assets/manifests-stopped/etcd-pod.yaml /etc/kubernetes/manifests/)",
    check_kubelet: Some("check that the kubelet runs"),
    renew_certificates: "find out why the operator does not renew it: oc describe clusteroperator etcd",
    backup_format: BackupFormat::Directory {
        command: "cluster-backup.sh",
        resources: "static_kuberesources",
    },
    set_flag: "set {flag} to {value} with oc edit etcd cluster, if your release has a field for it",
    set_version: "get a release that has etcd {version} with oc adm upgrade",
    rejoin: &[
        "Compare these steps with the manual of your release, which also says when to turn off the quorum guard, and which secrets to delete.",
        "A new machine joins by itself. On an old one, stop etcd, and move its data aside:",
        "  /usr/local/bin/disable-etcd.sh",
        "  test ! -e {data_dir}/member || mv -T --backup=numbered {data_dir}/member {data_dir}.old",
        "Let the operator deploy etcd again:",
        r#"  oc patch etcd cluster --type=merge -p '{"spec":{"forceRedeploymentReason":"rejoin-'$(date +%s)'"}}'"#,
    ],
    may_start_empty: false,
    remove_member: Some("run oc delete machine -n openshift-machine-api MACHINE"),
    recover_quorum: Recovery::Guided(recovery::OPENSHIFT_QUORUM),
    restore: Recovery::Guided(recovery::OPENSHIFT_RESTORE),
    metrics_url: Some("https://*:2381"),
    embedded_in: None,
    run_alone: None,
    ..K3S
};

pub(super) const TALOS: InstallationRow = InstallationRow {
    name: "Talos",
    data_dir: Some("/var/lib/etcd"),
    can_inspect_host: false,
    new_cluster: "make a new cluster",
    file_limit: "its limit of open files",
    read_log: "read talosctl -n {host} logs etcd",
    print_log: Some("talosctl -n {host} logs etcd"),
    find_stopper: "read the events of the service: talosctl -n {host} service etcd",
    stop: "switch its node off (talosctl -n {host} shutdown --force)",
    start: "start its node, or reboot it (talosctl -n {host} reboot)",
    renew_certificates: "renew it by a reboot: talosctl -n {host} reboot",
    backup_format: BackupFormat::Snapshot,
    set_flag: "set {flag}: \"{value}\" under cluster.etcd.extraArgs with talosctl -n {host} edit mc",
    set_version: "install a release that has etcd {version} with talosctl upgrade",
    rejoin: &[
        "A new node joins when it gets the configuration of a control plane node. Its type must not be init.",
        "Wipe an old node. That deletes all of the partition EPHEMERAL. If etcd has its own partition, wipe that too:",
        "  talosctl -n {host} reset --graceful=false --reboot --system-labels-to-wipe=EPHEMERAL",
    ],
    may_start_empty: false,
    remove_member: Some("run talosctl -n {host} etcd leave, if that node still works"),
    recover_quorum: Recovery::Guided(recovery::TALOS_QUORUM),
    restore: Recovery::Guided(recovery::TALOS_RESTORE),
    metrics_url: Some("https://*:2383"),
    embedded_in: None,
    run_alone: None,
    ..K3S
};
