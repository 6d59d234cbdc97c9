//! etcdtop reads the config file of a running etcd as etcd does.

use std::process::Stdio;

use etcdtop::host::ClientAccess;
use etcdtop::sandbox::free_ports;

use crate::common::host_files::host;
use crate::common::wait_for;
use crate::support::cluster::{NEWEST, binaries};

#[tokio::test]
async fn config_file_of_a_real_etcd_wins_over_its_flags_and_environment() {
    let ports = free_ports(3).unwrap();
    let [client, peer, ignored] = [0, 1, 2].map(|i| format!("http://127.0.0.1:{}", ports[i]));
    let config =
        format!("listen-client-urls: {client}\nadvertise-client-urls: {client}\nlisten-peer-urls: {peer}\n");
    let (root, host) = host(&[("config", &config), ("proc/other", "")]);
    let mut etcd = tokio::process::Command::new(binaries(NEWEST).etcd);
    etcd.current_dir(root.path()).args(["--config-file", "config", "--listen-client-urls", &ignored]);
    etcd.env("ETCD_LISTEN_CLIENT_URLS", &ignored).stderr(Stdio::null()).kill_on_drop(true);
    let etcd = etcd.spawn().unwrap();
    wait_for("etcd to listen", || std::net::TcpStream::connect(("127.0.0.1", ports[0])).ok());
    let process = format!("proc/{}", etcd.id().unwrap());
    std::os::unix::fs::symlink(format!("/{process}"), root.path().join(&process)).unwrap();
    std::os::unix::fs::symlink("/proc/self", root.path().join("proc/self")).unwrap();
    assert_eq!(ClientAccess::find(&host).values["endpoints"], client);
}
