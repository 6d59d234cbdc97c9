//! A restore reads the manifests of static pods as the kubelet and etcd do.

use std::fs;

use super::{ALONE, POD, RestoreHost};

const NAME: &str = "    - --name=m1\n";

fn pod(host: &RestoreHost, from: &str, to: &str) -> String {
    assert!(POD.contains(from), "{from}");
    POD.replace(from, to).replace("HOST_PATH", host.path("data").to_str().unwrap())
}

fn expect(host: &RestoreHost, code: i32, text: &str) {
    host.expect(&format!("{ALONE} --name=m1 --static-pods --dry-run"), code, text);
}

#[test]
#[ignore = "make test-all: slow"]
fn each_way_to_write_the_data_directory_passes() {
    let host = RestoreHost::without_cluster();
    let flags = "    - --data-dir=/var/lib/etcd\n    - --name=m1\n";
    for (from, to) in [
        ("--data-dir=/var/lib/etcd", "--data-dir=/var/lib/etcd # ssd"),
        ("--data-dir=/var/lib/etcd", "--data-dir\n    - '/var/lib/etcd'"),
        (flags, "    args: [--data-dir=/var/lib/etcd]\n"),
        (flags, "    env: [{name: ETCD_DATA_DIR, value: /var/lib/etcd}]\n"),
        (flags, "    - --data-dir=$(DIR)\n    env: [{name: DIR, value: /var/lib/etcd}]\n"),
        (NAME, "    # - --wal-dir=/wal\n    env: [{name: ETCD_WAL_DIR, value: ''}]\n"),
        (
            "  containers:\n",
            "  containers:\n  - {name: backup, image: 'backup:3.4.0', args: [--wal-dir=/wal]}\n",
        ),
    ] {
        fs::write(host.path("manifests/etcd.yaml"), pod(&host, from, to)).unwrap();
        expect(&host, 0, "swap old and new data");
    }
}

#[test]
#[ignore = "make test-guards: slow"]
fn each_way_to_set_a_wal_directory_blocks() {
    let host = RestoreHost::without_cluster();
    fs::write(host.path("data/config"), "data-dir: /var/lib/etcd\nwal-dir: /wal\n").unwrap();
    for (from, to, text) in [
        (NAME, "    args: [\"--wal-dir=/wal\"]\n", "--wal-dir"),
        (NAME, "    env:\n    - name: ETCD_WAL_DIR\n      value: /wal\n", "--wal-dir"),
        (NAME, "    env: [{name: ETCD_WAL_DIR, valueFrom: {fieldRef: {}}}]\n", "--wal-dir"),
        (NAME, "    - --config-file=/var/lib/etcd/config\n", "--wal-dir"),
        (NAME, "    - --config-file=/in/the/image\n", "no hostPath contains it"),
        ("    - etcd\n", "    - sh\n    - -c\n    - etcd --wal-dir=/wal $@\n", "through a script"),
        (
            "mountPath: /etc/kubernetes/pki/etcd",
            "mountPath: /var/lib/etcd/member/wal",
            "volume at /var/lib/etcd/member/wal",
        ),
        ("hostPath", "nfs", "no --data-dir in a hostPath"),
        (
            "    - etcd\n",
            "    - sh\n    - -ec\n    - exec etcd --wal-dir=/wal --data-dir=/var/lib/etcd\n",
            "through a script",
        ),
        ("    - etcd\n", "    - /start.sh\n", "through a script"),
        (NAME, "    args: [\n", "is not valid"),
    ] {
        fs::write(host.path("manifests/etcd.yaml"), pod(&host, from, to)).unwrap();
        expect(&host, 3, text);
        host.expect(&format!("{ALONE} --name=m1 --dry-run"), 3, text);
    }
}

#[test]
fn name_that_only_the_kubelet_knows_is_a_warning() {
    let host = RestoreHost::without_cluster();
    let text = pod(&host, NAME, "    env: [{name: ETCD_NAME, valueFrom: {fieldRef: {}}}]\n");
    fs::write(host.path("manifests/etcd.yaml"), text).unwrap();
    expect(&host, 0, "--name of etcd's static pod is unknown");
}

#[test]
fn manifest_of_etcd_with_another_file_name_blocks() {
    let host = RestoreHost::without_cluster();
    let flags = format!("{ALONE} --name=m1 --dry-run");
    fs::write(host.path("manifests/kube-apiserver.yml"), "metadata: {name: kube-apiserver}").unwrap();
    host.expect(&flags, 0, "swap old and new data");
    fs::write(host.path("manifests/etcd.yml"), pod(&host, NAME, NAME)).unwrap();
    host.expect(&flags, 3, "the kubelet also reads");
    fs::write(host.path("manifests/etcd.yaml"), pod(&host, "HOST_PATH", "/other")).unwrap();
    host.expect(&flags, 3, "the kubelet also reads");
}

#[test]
fn each_copy_that_the_kubelet_would_run_blocks() {
    let host = RestoreHost::without_cluster();
    let original = pod(&host, NAME, NAME);
    fs::write(host.path("manifests/etcd.yaml"), &original).unwrap();
    for (copy, code) in [
        (POD.replace("\n  name: etcd\n  namespace", "\n    name: etcd\n    namespace"), 3),
        (r#"{"metadata": {"name": "kube-apiserver"}}"#.into(), 3),
        (original.replace("\n  name: etcd\n", "\n  name: etcd-old\n"), 3),
        (format!("{original}\t["), 3),
        (POD.replace("\n  name: etcd\n", "\n  name: etcd-events\n"), 0),
    ] {
        fs::write(host.path("manifests/etcd.yaml.bak"), copy).unwrap();
        expect(&host, code, if code == 0 { "swap old and new data" } else { "the kubelet also reads" });
    }
}
