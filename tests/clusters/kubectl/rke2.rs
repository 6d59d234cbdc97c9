//! The plugin with a pod as `pkg/podtemplate` of RKE2 writes it, and a real etcd with the ports of RKE2.

use std::os::unix::fs::symlink;

use etcdtop::sandbox::{SandboxOptions, SandboxTls};
use serde_json::{Value, json};

use super::Laptop;
use crate::common::certs::TestCerts;
use crate::common::proxy::free_port;
use crate::support::cluster::TestCluster;

/// `data-dir` of RKE2 is `/data`.
const TLS: &str = "/data/server/tls/etcd";

/// The pod does not have the name of its member, so only its address leads to the member.
fn pod() -> Value {
    let files = ["peer-server-client.crt", "server-client.crt", "server-client.key", "server-ca.crt"];
    let container = json!({
        "name": "etcd",
        "command": ["etcd"],
        "args": ["--config-file=/data/server/db/etcd/config"],
        "volumeMounts": files.map(|file| json!({"mountPath": format!("{TLS}/{file}")})),
    });
    json!({
        "metadata": {
            "name": "etcd-node",
            "labels": {"component": "etcd", "tier": "control-plane"},
            "annotations": {"etcd.k3s.io/initial": "{}", "kubernetes.io/config.mirror": "1"},
        },
        "spec": {"nodeName": "node", "containers": [container]},
        "status": {"podIPs": [{"ip": "127.0.0.1"}]},
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_come_from_the_node_and_metrics_from_port_2381() {
    let certs = TestCerts::new();
    let pair = certs.issue("server", &["127.0.0.1"], 2099);
    let tls =
        SandboxTls { ca: certs.ca(), cert: pair.cert.clone(), key: pair.key.clone(), client_auth: true };
    let metrics_port = free_port();
    // With a port of its own for HTTP, the client URL has no /metrics.
    let extra_args = vec![
        format!("--listen-client-http-urls=https://127.0.0.1:{}", free_port()),
        format!("--listen-metrics-urls=http://127.0.0.1:{metrics_port}"),
    ];
    let options = SandboxOptions { members: 1, tls: Some(tls), extra_args, ..SandboxOptions::default() };
    let cluster = TestCluster::start(options).await;
    let laptop = Laptop::for_cluster(&cluster);
    laptop.write("pods.json", &json!({"items": [pod()]}).to_string());
    laptop.write("port-etcd-node", &laptop.read("port-etcd-m1"));
    laptop.write("port-etcd-node:2381", &metrics_port.to_string());
    for (file, name) in
        [(&certs.ca(), "server-ca.crt"), (&pair.cert, "client.crt"), (&pair.key, "client.key")]
    {
        symlink(file, laptop.home().join(name)).unwrap();
    }

    laptop.expect("plugin status", 3, &[TLS, "server-ca.crt, client.crt, client.key", "Add --debug-pod"]);
    let report = laptop.try_run("plugin --debug-pod diagnose --for 2s -o json 2>/dev/null").1;
    let report: Value = serde_json::from_str(&report).unwrap();
    // Only /metrics count the reads.
    assert!(report["hosts"][0]["load"]["reads_per_second"].is_number(), "{report:#}");
    assert!(laptop.read("calls").contains(&format!("cat {TLS}/client.key")));
    let flags = format!(
        "--endpoints=https://localhost:2379 --cacert={TLS}/server-ca.crt --cert={TLS}/server-client.crt \
         --key={TLS}/server-client.key"
    );
    let plan = laptop.try_run("plugin --debug-pod defrag --member m1 --dry-run -o json").1;
    assert!(plan.contains(&flags), "{plan}");
}
