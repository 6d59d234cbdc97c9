//! etcdtop must accept the certificates that etcdctl accepts, and refuse those that it refuses.

use etcdtop::host::binaries::Binaries;

use crate::host::{HostBuilder, Network};
use crate::wait_for;

const SERVER: &str =
    "--cert-file server.crt --key-file server.key --trusted-ca-file ca.crt --client-cert-auth";
/// Older releases of etcd 3.4 and 3.5 have no TLS 1.3.
const OLD_SERVER: &str =
    "--cert-file server.crt --key-file server.key --trusted-ca-file ca.crt --tls-max-version TLS1.2";
const CLIENT: &str = "--cacert ca.crt --cert client.crt --key client.key";
const SKIP: &str = "--insecure-skip-tls-verify";

/// Each case has the commands that make the files, the flags of etcd, the flags of the clients, and whether they connect.
const CASES: &[(&str, &str, &str, bool)] = &[
    (":", "--auto-tls", SKIP, true),
    (":", "--auto-tls", "--cacert data/fixtures/client/cert.pem", true),
    (":", "--auto-tls --tls-max-version TLS1.2", SKIP, true),
    ("all rsa", OLD_SERVER, CLIENT, true),
    ("all P-521", OLD_SERVER, CLIENT, true),
    ("all P-256; issue server P-256 ca $address $authority", SERVER, CLIENT, true),
    (
        "all P-256; issue server P-256 ca $address $authority extendedKeyUsage=clientAuth",
        SERVER,
        CLIENT,
        false,
    ),
    ("all P-256; issue server P-256 ca subjectAltName=IP:192.0.2.7 $authority", SERVER, CLIENT, false),
    (
        "all P-256; issue server P-256 ca $address $authority; root ca P-256; issue client P-256 ca",
        SERVER,
        CLIENT,
        false,
    ),
    ("all rsa", SERVER, CLIENT, true),
    ("all rsa-pkcs1", SERVER, CLIENT, true),
    ("all ed25519", SERVER, CLIENT, true),
    ("all prime256v1", SERVER, CLIENT, true),
    ("all P-384", SERVER, CLIENT, true),
    ("all P-521", SERVER, CLIENT, true),
    ("all secp521r1", SERVER, CLIENT, true),
    ("all P-256; issue client rsa ca", SERVER, CLIENT, true),
    (
        "all P-256; issue server P-256 ca",
        SERVER,
        "--insecure-skip-tls-verify --cert client.crt --key client.key",
        true,
    ),
    (
        "root ca P-256 $address; for name in server client; do cp ca.crt $name.crt; cp ca.key $name.key; done",
        SERVER,
        CLIENT,
        true,
    ),
    (
        "all P-256; issue middle P-256 ca $authority; issue server P-256 middle $address; cat middle.crt >>server.crt",
        SERVER,
        CLIENT,
        true,
    ),
    (
        "all P-256; cat client.key client.crt >both.pem",
        SERVER,
        "--cacert ca.crt --cert both.pem --key both.pem",
        true,
    ),
    (
        "all P-256; issue middle P-256 ca $authority; issue server P-256 middle $address",
        SERVER,
        CLIENT,
        false,
    ),
    ("all P-256; issue server P-256 ca", SERVER, CLIENT, false),
    ("all P-256; issue server P-256 ca $address extendedKeyUsage=clientAuth", SERVER, CLIENT, false),
    ("all P-256; issue client P-256 ca extendedKeyUsage=serverAuth", SERVER, CLIENT, false),
    ("all P-521; key client P-521", SERVER, CLIENT, false),
    (
        "all P-521; cp ca.crt old.crt; all P-521",
        SERVER,
        "--cacert old.crt --cert client.crt --key client.key",
        false,
    ),
    (
        "root server P-256 subjectAltName=IP:192.0.2.7",
        "--cert-file server.crt --key-file server.key",
        "--cacert server.crt",
        false,
    ),
];

#[test]
fn etcdtop_connects_exactly_where_etcdctl_does() {
    let (network, binaries) =
        (Network::start(), Binaries::find(Some("3.7")).unwrap_or_else(|e| panic!("{e}")));
    let host = HostBuilder::new("m", 1).program(&binaries.etcd).program(&binaries.etcdctl).start(&network);
    host.write("/root/certificates.sh", include_str!("tls/certificates.sh"));
    for (number, (files, server, client, connects)) in CASES.iter().enumerate() {
        let url = format!("https://127.0.0.1:{}", 3_000 + number);
        host.run(&format!(
            "mkdir {number}; cd {number}; . ../certificates.sh; {files}
             etcd --data-dir data --listen-client-urls {url} --advertise-client-urls {url} {server} \
               --unsafe-no-fsync --heartbeat-interval 20 --election-timeout 200 \
               --listen-peer-urls http://127.0.0.1:{} </dev/null >etcd.log 2>&1 &
             echo $! >pid",
            4_000 + number
        ));
        wait_for(files, || host.find_in_file(&format!("{number}/etcd.log"), "serving client traffic"));
        // etcdctl repeats a refused handshake until its timeout.
        let timeout = if *connects { "60s" } else { "1s" };
        let run = |command: &str, timeout: &str| {
            host.try_run(&format!("cd {number}; {command} --endpoints {url} {client} --dial-timeout {timeout} --command-timeout {timeout}"))
        };
        for output in [run("etcdctl member list", timeout), run("etcdtop status", "60s")] {
            assert_eq!(output.code == Some(0), *connects, "{files}: {output}");
            assert_ne!(output.code, Some(101), "a panic is no refusal: {output}");
        }
        host.run(&format!("kill -KILL $(cat {number}/pid)"));
    }
}
