//! A real control plane: kubeadm, the kubelet and containerd run etcd 3.6 and Kubernetes as static pods.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use etcdtop::host::binaries::Binaries;

use crate::host::{Host, HostBuilder, Network, downloaded, repository_file};
use crate::wait_for;

/// Only one control plane runs at a time, because its start takes all the CPU of a small machine.
static MACHINE: Mutex<()> = Mutex::new(());

pub struct ControlPlane {
    /// The nodes have the names cp1, cp2 and so on. On each of them, kubectl uses the API server of cp1.
    pub nodes: Vec<Host>,
    network: Network,
    _machine: MutexGuard<'static, ()>,
}

impl ControlPlane {
    /// Returns when all nodes and their static pods are ready.
    pub fn start(node_count: u8) -> Self {
        crate::allow_slow_programs();
        let machine = MACHINE.lock().unwrap_or_else(PoisonError::into_inner);
        let network = Network::start();
        let nodes: Vec<_> = (1..=node_count).map(|number| start_node(&network, number)).collect();
        let join = init(&nodes[0]);
        for node in &nodes[1..] {
            node.run(&format!(
                "{join} --skip-phases preflight --apiserver-advertise-address {}",
                node.address
            ));
        }
        for node in &nodes {
            wait_until_ready(node);
        }
        Self { nodes, network, _machine: machine }
    }

    /// Runs `kubeadm upgrade` on each node. The versions stay, but a patch makes kubeadm renew etcd's certificates and replace its pod.
    pub fn upgrade(&self) {
        for node in &self.nodes {
            let read_certificate = "cat /etc/kubernetes/pki/etcd/peer.crt";
            let old_certificate = node.run(read_certificate);
            node.write("/root/patches/etcd.yaml", "metadata: {annotations: {upgraded: once}}");
            node.run("kubeadm upgrade node phase control-plane --patches /root/patches");
            assert_ne!(node.run(read_certificate), old_certificate, "kubeadm has skipped etcd");
            wait_until_ready(node);
        }
    }

    /// Starts a host that has only kubectl, the plugin and the kubeconfig of the administrator.
    pub fn start_laptop(&self) -> Host {
        let laptop = HostBuilder::new("laptop", 9)
            .program(downloaded("kubernetes/bin/kubectl"))
            .mount(env!("CARGO_BIN_EXE_etcdtop"), "/usr/local/bin/kubectl-etcdtop")
            .start(&self.network);
        laptop.write("/root/.kube/config", self.nodes[0].run("cat /etc/kubernetes/admin.conf"));
        laptop
    }
}

/// Returns the command line of kubectl for the API server of this node.
pub fn kubectl(node: &Host, arguments: &str) -> String {
    format!("kubectl --server https://{}:6443 {arguments}", node.address)
}

/// Waits until the API server of this node is ready, and reports that the node and its static pods are ready.
pub fn wait_until_ready(node: &Host) {
    let name = &node.name;
    let pods = format!("pod/{{etcd,kube-apiserver,kube-controller-manager,kube-scheduler}}-{name}");
    for arguments in [
        "get --raw /readyz",
        &format!("-n kube-system wait --for condition=Ready --timeout 10s node/{name} {pods}"),
    ] {
        wait_for("a ready node", || node.try_run(&kubectl(node, arguments)).into_result());
    }
}

fn start_node(network: &Network, number: u8) -> Host {
    let scripts = repository_file("tests/hosts/kubeadm");
    let mut builder = HostBuilder::new("cp", number)
        .wrapper(scripts.join("cgroups.sh"))
        .service("containerd", downloaded("containerd/bin/containerd"))
        .service("kubelet", scripts.join("kubelet.sh"))
        .mount(scripts, "/opt/kubeadm")
        .mount(images(), "/opt/images")
        .mount(etcd_binaries().etcdctl, "/opt/etcdctl")
        .mount(downloaded("containerd/cni"), "/opt/cni/bin")
        .mount(repository_file("assets/kubernetes"), "/root/assets/kubernetes");
    for name in ["containerd-shim-runc-v2", "ctr", "runc"] {
        builder = builder.program(downloaded("containerd/bin").join(name));
    }
    for name in ["kubeadm", "kubectl", "kubelet"] {
        builder = builder.program(downloaded("kubernetes/bin").join(name));
    }
    let node = builder.start(network);
    node.run("/opt/kubeadm/prepare-node.sh");
    wait_for("containerd", || node.try_run("ctr version").into_result());
    node.run("for image in /opt/images/*.tar; do ctr --namespace k8s.io images import $image; done");
    node
}

/// Creates the cluster, and returns the command that joins another control-plane node.
fn init(node: &Host) -> String {
    let key = node.run("kubeadm certs certificate-key");
    let config = include_str!("kubeadm/kubeadm.yaml")
        .replace("{address}", &node.address)
        .replace("{certificate_key}", &key)
        .replace("{version}", &node.run("kubeadm version -o short"));
    node.write("/root/kubeadm.yaml", config);
    node.run("kubeadm init --config kubeadm.yaml --upload-certs");
    node.run(&format!("kubeadm token create --print-join-command --certificate-key {key}"))
}

fn etcd_binaries() -> Binaries {
    Binaries::find(Some("3.6")).unwrap_or_else(|e| panic!("{e}"))
}

/// Returns the directory with the images. They are built once in each run, because they contain the etcdtop under test.
fn images() -> &'static Path {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    DIRECTORY.get_or_init(|| {
        assert!(
            downloaded("kubernetes").is_dir() && downloaded("containerd").is_dir(),
            "Kubernetes is missing: run tools/scripts/fetch-hosts-tools kubernetes"
        );
        let etcd = etcd_binaries().etcd;
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("node-images");
        let output = Command::new(repository_file("tests/hosts/kubeadm/build-images.sh"))
            .args([&directory, &downloaded(""), &std::path::absolute(etcd.parent().unwrap()).unwrap()])
            .args([env!("CARGO_MANIFEST_DIR"), env!("CARGO_PKG_VERSION")])
            .output()
            .unwrap();
        assert!(output.status.success(), "build-images.sh: {}", String::from_utf8_lossy(&output.stderr));
        directory
    })
}
