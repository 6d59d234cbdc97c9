//! An etcd cluster whose members run in Kubernetes pods. etcdtop reaches it through kubectl.

use std::fmt;

use crate::model::endpoint::{DEFAULT_CLIENT_PORT, parse_urls};
use crate::model::host::liveness::LivenessProbe;
use crate::model::installation::{Installation, InstallationKind};
use crate::model::log::LogReport;
use crate::model::{Endpoint, UntrustedText};

/// The values of the kubeconfig when etcdtop started.
/// A later `kubectl config use-context` does not change them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KubeContext {
    /// Absolute path from `--kubeconfig`, or from `KUBECONFIG` if that names one file.
    pub kubeconfig: Option<String>,
    pub name: String,
    /// URL of the API server.
    pub server: String,
    pub tls_server_name: Option<String>,
    /// The pods of etcd are in this namespace.
    pub namespace: String,
}

impl KubeContext {
    /// Returns whether this is the name that kubeadm, kubespray, k3s, RKE2 or OpenShift gives to the context
    /// of every cluster.
    pub fn has_default_name(&self) -> bool {
        ["kubernetes-admin@kubernetes", "kubernetes-admin@cluster.local", "default", "admin"]
            .contains(&self.name.as_str())
    }
}

/// A pod that runs one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdPod {
    pub name: String,
    pub node: String,
    /// Name of the container that runs etcd.
    pub container: String,
    /// etcd listens for clients on this port.
    pub port: u16,
    /// IP addresses of the pod when etcdtop started.
    pub addresses: Vec<String>,
    pub is_ready: bool,
    /// `true` on RKE2, and if etcd's first client URL in the manifest is https.
    pub has_tls: bool,
    /// Each pair is a flag of etcdctl and a file in the container, such as `("cacert", "/pki/ca.crt")`.
    pub tls_files: Vec<(&'static str, String)>,
    pub liveness_probe: Option<LivenessProbe>,
    /// Names of the variables in the container.
    pub variables: Vec<String>,
    /// The names that the pods of one `StatefulSet` have in common. Its kind is not set.
    pub installation: Installation,
}

impl EtcdPod {
    fn has_host(&self, host: &str) -> bool {
        host.split('.').next() == Some(&self.name) || self.addresses.iter().any(|address| address == host)
    }

    /// Returns `pod/NAME:PORT`.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint::pod(&self.name, self.port)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodCluster {
    /// Name of the context for the etcd of the control plane, and `CONTEXT/NAMESPACE/STATEFULSET` for any
    /// other.
    pub name: String,
    pub context: KubeContext,
    /// Pods that existed when etcdtop started, sorted by name.
    pub pods: Vec<EtcdPod>,
    /// The pods are static pods, so the API server stores its objects in this etcd.
    pub is_control_plane: bool,
    pub kind: InstallationKind,
}

impl PodCluster {
    /// Returns [`Self::name`] with the URL of the API server instead of the context.
    /// All clusters of kubeadm have contexts with the same name.
    pub fn address(&self) -> String {
        format!("{}{}", self.context.server, self.name.strip_prefix(&self.context.name).unwrap_or_default())
    }

    /// Returns the endpoint of the member with this name and these peer URLs.
    /// If no known pod fits, the member has joined later, and its pod is expected to have the usual name.
    /// The result is `None` if that is not a valid name.
    pub fn endpoint_of(&self, member: &str, peer_urls: &[UntrustedText]) -> Option<Endpoint> {
        let usual_name = if self.is_control_plane { format!("etcd-{member}") } else { member.to_owned() };
        let urls = parse_urls(peer_urls);
        let by_name = self.pods.iter().find(|pod| pod.name == usual_name);
        let by_url = self.pods.iter().find(|pod| urls.iter().any(|url| pod.has_host(url.host())));
        let known = by_name.or(by_url);
        let port = self.pods.first().map_or(DEFAULT_CLIENT_PORT, |pod| pod.port);
        known.map(EtcdPod::endpoint).or_else(|| Endpoint::parse(&format!("pod/{usual_name}:{port}")).ok())
    }

    /// Returns whether the API server that kubectl uses may depend on the member in this pod. The API server
    /// of kubeadm uses only the member on its own node. Behind a load balancer, that can be any node.
    pub fn is_needed_by_api_server(&self, pod: &str) -> bool {
        if !self.is_control_plane {
            return false;
        }
        if self.kind != InstallationKind::Kubeadm {
            return true;
        }
        let Ok(server) = Endpoint::parse(&self.context.server) else { return true };
        let own = self.pods.iter().find(|pod| pod.addresses.iter().any(|address| address == server.host()));
        own.is_none_or(|own| own.name == pod)
    }

    /// Returns a pod that was ready at the start, or else any pod.
    pub fn best_pod(&self) -> Option<&EtcdPod> {
        self.pods.iter().min_by_key(|pod| !pod.is_ready)
    }
}

/// What Kubernetes knows about the pod of a member that is not healthy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodReport {
    pub name: String,
    pub container: String,
    /// Empty if the pod has no node.
    pub node: UntrustedText,
    pub state: PodState,
    pub restarts: u64,
    pub last_exit: Option<ContainerExit>,
    /// As the pod has it, such as `64Mi`.
    pub memory_limit: Option<UntrustedText>,
    /// Warnings, newest first.
    pub events: Vec<UntrustedText>,
    /// `None` if no line of etcd was read.
    pub log: Option<LogReport>,
    /// Reason why kubectl has not returned the log.
    pub log_failure: Option<UntrustedText>,
    pub is_log_forbidden: bool,
}

/// State of a pod, and of etcd's container in it. A text is the reason that Kubernetes gives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PodState {
    Missing,
    Terminating,
    Unscheduled(UntrustedText),
    NoImage(UntrustedText),
    /// The container does not start for another reason, such as a volume or an eviction.
    Waiting(UntrustedText),
    /// The container has exited, and waits for its next start.
    Exited,
    /// The container has exited, and was started again some seconds ago.
    Restarted,
    #[default]
    Running,
}

/// The end of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerExit {
    pub code: i64,
    /// A word of Kubernetes, such as `Error` or `OOMKilled`.
    pub reason: UntrustedText,
}

impl fmt::Display for ContainerExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "code {} ({})", self.code, self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(server: &str, is_control_plane: bool) -> PodCluster {
        let pod = |n| EtcdPod {
            name: format!("etcd-{n}"),
            port: 2379,
            addresses: vec![format!("10.0.0.{n}")],
            ..EtcdPod::default()
        };
        let context = KubeContext { server: server.into(), ..KubeContext::default() };
        PodCluster {
            context,
            pods: vec![pod(1), pod(2)],
            is_control_plane,
            kind: if is_control_plane { InstallationKind::Kubeadm } else { InstallationKind::StatefulSet },
            ..PodCluster::default()
        }
    }

    #[test]
    fn member_is_matched_by_name_or_peer_url() {
        for (is_control_plane, member, peer_url, expected) in [
            (true, "2", "https://other:2380", Some("pod/etcd-2:2379")),
            (true, "node-5f3a", "https://10.0.0.2:2380", Some("pod/etcd-2:2379")),
            (true, "10.0.0.3", "https://10.0.0.3:2380", Some("pod/etcd-10.0.0.3:2379")),
            (false, "infra1", "http://etcd-1.etcd.db.svc:2380", Some("pod/etcd-1:2379")),
            (false, "etcd-12", "http://etcd-12.etcd:2380", Some("pod/etcd-12:2379")),
            (false, "x --kubeconfig=/y", "http://other:2380", None),
        ] {
            let found = cluster("", is_control_plane).endpoint_of(member, &[peer_url.into()]);
            assert_eq!(found.as_ref().map(Endpoint::raw), expected, "{member}");
        }
    }

    #[test]
    fn api_server_needs_the_member_of_its_node_or_any_member_behind_a_load_balancer() {
        let needed =
            |cluster: PodCluster| ["etcd-1", "etcd-2"].map(|pod| cluster.is_needed_by_api_server(pod));
        assert_eq!(needed(cluster("https://10.0.0.2:6443", true)), [false, true]);
        assert_eq!(needed(cluster("https://api.example:6443", true)), [true, true]);
        assert_eq!(needed(cluster("https://10.0.0.2:6443", false)), [false, false]);
    }
}
