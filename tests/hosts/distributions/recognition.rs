//! etcdtop recognises each distribution on its host, whether etcd runs, is damaged, or has lost its whole directory.

use etcdtop::advice::installation::Procedure;
use etcdtop::model::installation::{Installation, InstallationKind};
use serde_json::Value;

use super::{Distribution, DistributionHosts};
use crate::host::Host;
use crate::wait_for;

fn report(host: &Host, flags: &str) -> Value {
    host.try_run(&format!("etcdtop diagnose --for 0s -o json {flags}")).json()
}

#[track_caller]
fn expect_finding(host: &Host, distribution: Distribution, texts: &[&str]) {
    let report = report(host, "");
    assert_eq!(report["installation"], distribution.name());
    assert!(!report["reason"].to_string().contains("m3 refuses connections"), "{report:#}");
    let findings = report["findings"].to_string();
    assert!(texts.iter().all(|text| findings.contains(text)), "{texts:?}: {report:#}");
    assert!(!findings.contains("on that host"), "{report:#}");
}

/// `log` is a part of the name of the log that has etcd's error.
fn damage_and_loss_are_named(distribution: Distribution, log: &str) {
    let cluster = DistributionHosts::start(distribution);
    let host = &cluster.hosts[0];
    host.write("/etc/default/etcd", "ETCD_DATA_DIR=/var/lib/etcd/default");
    host.write("/etc/kubernetes/pki/etcd/ca.crt", "of an earlier cluster");
    host.run("ctl put key value");
    let healthy = report(host, "");
    assert!(healthy["verdict"] == "healthy" && healthy["installation"] == distribution.name(), "{healthy:#}");

    let (stop, data) = (distribution.stop_command(), distribution.data_dir());
    host.run(&format!("{stop}; mv {data} /root/data"));
    let kind: InstallationKind = distribution.name().parse().unwrap();
    let manual = |procedure| Installation::from(kind).manual(procedure).unwrap().url;
    let replace = manual(Procedure::Replace);
    expect_finding(host, distribution, &["lacks its data", "with the data of m", replace]);

    let service = distribution.service();
    host.run(&format!("mv /root/data {data}; dd if=/dev/zero of={data}/member/snap/db bs=4k count=2 conv=notrunc; systemctl start {service}"));
    wait_for("the second crash", || host.try_run("sed -n 2p /var/log/*.exits | grep .").into_result());
    expect_finding(host, distribution, &["db is damaged", log, replace]);

    let command = format!("etcdtop member replace {} --dry-run", distribution.member_name(host));
    cluster.hosts[1].try_run(&command).expect_code(3).expect_text(replace);
    // The refusal of the wrong repair names the right one.
    host.try_run("etcdtop recover quorum --yes")
        .expect_code(3)
        .expect_text(manual(Procedure::RecoverQuorum))
        .expect_text("this repair loses least")
        .expect_text(replace);
}

#[test]
fn k3s() {
    damage_and_loss_are_named(Distribution::K3s, "journald");
}

#[test]
#[ignore = "make test-all: variant"]
fn rke2() {
    damage_and_loss_are_named(Distribution::Rke2, "kube-system_etcd-m1");
}

#[test]
#[ignore = "make test-all: variant"]
fn k0s() {
    damage_and_loss_are_named(Distribution::K0s, "journald");
}

#[test]
#[ignore = "make test-all: variant"]
fn openshift() {
    damage_and_loss_are_named(Distribution::OpenShift, "openshift-etcd_etcd-m1");
}

#[test]
#[ignore = "make test-all: finding"]
fn flag_wins_for_one_run_and_another_cluster_does_not_get_the_kind_of_the_host() {
    let cluster = DistributionHosts::start_members(Distribution::K3s, 1);
    let [m1, m2, _] = &cluster.hosts;
    assert_eq!(report(m1, "--installation docker")["installation"], "docker");
    assert_eq!(report(m1, "")["installation"], "k3s");

    let tls = "/var/lib/rancher/k3s/server/tls/etcd";
    let other = format!(
        "--endpoints https://10.77.0.1:2379 --cacert {tls}/server-ca.crt --cert {tls}/client.crt --key {tls}/client.key"
    );
    assert_eq!(report(m2, &other)["installation"], "unknown");
    let named = report(m2, &format!("{other} --installation rke2"));
    assert!(named["findings"].to_string().contains("--installation=rke2"), "{named:#}");
    m1.run("systemctl stop k3s");
    assert_eq!(report(m2, &other)["installation"], "unknown");
    m1.run("mv /var/lib/rancher /root/; etcdtop config show | grep 'installation *k3s *remembered'");
}
