//! The settings of etcd on a host: the manifest of a static pod, environment files, and flags and config file of a
//! process.
#![no_main]

use std::fs;
use std::path::Path;

use etcdtop::host::{ClientAccess, HostFiles};
use etcdtop_fuzz::{choose, directory, write_seeds};
use libfuzzer_sys::fuzz_target;

const SEEDS: [&str; 5] = [
    "[Service]\nEnvironment=A=1\nEnvironmentFile=-/etc/default/%p\nExecStart=/bin/etcd $A \\\n --name=${A}\n",
    "spec:\n  containers:\n  - command:\n    - etcd\n    - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379\n    - --trusted-ca-file=/ca.crt\n",
    "ETCD_LISTEN_CLIENT_URLS=\"https://0.0.0.0:2379\"\nETCD_CERT_FILE='/ca.crt'\nETCD_KEY_FILE=/ca.crt\n",
    "listen-client-urls: https://[::]:2379\nclient-transport-security:\n  cert-file: /ca.crt\n  key-file: /ca.crt\n",
    "--listen-client-urls\0http://127.0.0.1:2379\0--config-file=/etcd.yaml\0",
];

fn write(root: &Path, name: &str, data: &[u8]) {
    let file = root.join(name);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, data).unwrap();
}

fuzz_target!(init: write_seeds("host", SEEDS.map(Into::into)), |data: &[u8]| {
    let (control_plane, package, process) =
        (directory().join("control-plane"), directory().join("package"), directory().join("process"));
    write(&control_plane, "etc/kubernetes/pki/etcd/ca.crt", b"");
    write(&control_plane, "etc/kubernetes/manifests/etcd.yaml", data);
    write(&package, "etc/default/etcd", data);
    write(&process, "proc/7/cmdline", &[b"etcd\0--config-file=/etcd.yaml\0", data].concat());
    write(&package, "etc/systemd/system/etcd.service", data);
    write(&process, "proc/7/comm", b"etcd");
    write(&process, "proc/7/stat", format!("7 (etcd) S{}", " 0".repeat(49)).as_bytes());
    write(&process, "proc/7/status", b"Uid: 0");
    write(&process, "proc/7/environ", data);
    write(&process, "etcd.yaml", data);
    write(&process, "ca.crt", b"");
    let root = choose(&[control_plane, package, process], data).clone();
    let _ = ClientAccess::find(&HostFiles::tree(root, "host"));
});
