//! Why kubectl failed, and what still works.

use thiserror::Error;

use crate::model::host::pods::KubeContext;
use crate::model::text::printable;

/// On the node of a `StatefulSet`, etcdtop would find the etcd of the control plane.
const ON_HOST: &[&str] = &["for the control plane, run etcdtop as root on its host", "else use --endpoints"];

/// Reason why a call of kubectl failed. The text is safe to print.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KubectlError {
    #[error("kubectl does not start ({0})")]
    NotStarted(String),
    #[error("the API server {0}")]
    ApiServer(&'static str),
    /// kubectl has not ended in time, and has given no reason.
    #[error("kubectl timed out: the API server or your login does not respond")]
    NoResponse,
    /// The text is a verb and a resource of RBAC, such as `create pods/portforward`.
    #[error("your Kubernetes user is not allowed to {}", printable(.0))]
    Forbidden(String),
    #[error("the API server does not accept your login")]
    Login,
    #[error("the API server cannot reach the kubelet of the pod")]
    Kubelet,
    #[error("its pod is not running")]
    PodDown,
    #[error("nothing listens on localhost in its pod")]
    NotListening,
    /// The text is the message of kubectl.
    #[error("kubectl failed: {}", printable(.0))]
    Other(String),
}

impl From<std::io::Error> for KubectlError {
    fn from(error: std::io::Error) -> Self {
        Self::NotStarted(printable(&error.to_string()).into_owned())
    }
}

impl KubectlError {
    /// Reads the standard error of kubectl, which has no other way to report a reason.
    /// The texts are those of kubectl 1.34.
    pub(super) fn from_stderr(stderr: &str) -> Self {
        let last_line = stderr.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("no reason given");
        let is_forwarding = stderr.contains("an error occurred forwarding");
        if let Some(right) = missing_right(stderr) {
            Self::Forbidden(right)
        } else if contains_any(stderr, LOGIN) {
            Self::Login
        } else if is_forwarding && stderr.contains("refused") {
            Self::NotListening
        } else if is_forwarding {
            Self::Other("the forwarded connection broke".into())
        } else if stderr.contains("error dialing backend") {
            Self::Kubelet
        } else if contains_any(stderr, POD_DOWN) {
            Self::PodDown
        } else if contains_any(stderr, &["was refused", "connection refused"]) {
            Self::ApiServer("refuses connections")
        } else if contains_any(stderr, &["no such host", "no route to host", "network is unreachable"]) {
            Self::ApiServer("cannot be reached")
        } else if contains_any(stderr, NOT_READY) {
            Self::ApiServer("is not ready")
        } else if contains_any(stderr, NO_RESPONSE) {
            Self::ApiServer("does not respond")
        } else {
            Self::Other(last_line.trim_start_matches("error: ").to_owned())
        }
    }

    /// Returns whether this error shows that the member does not run.
    /// Any other error says nothing about etcd.
    pub const fn is_member_down(&self) -> bool {
        matches!(self, Self::PodDown | Self::NotListening)
    }

    /// Returns the next steps, which the message does not contain.
    pub const fn remedy(&self) -> &'static [&'static str] {
        match self {
            Self::NotStarted(_) => &["install kubectl where no other user can change it, or use --endpoints"],
            Self::Forbidden(_) => {
                &["ask for this right", "for the control plane, you can also run etcdtop as root on its host"]
            }
            Self::Login => &["log in again, until kubectl get pods works"],
            Self::PodDown | Self::NotListening => &["read the events and the log of the pod"],
            Self::ApiServer(_) | Self::NoResponse | Self::Kubelet | Self::Other(_) => ON_HOST,
        }
    }
}

const LOGIN: &[&str] = &["(Unauthorized)", "must be logged in", "getting credentials", ": Unauthorized"];
const POD_DOWN: &[&str] = &[
    "(NotFound): pods",
    "pod is not running",
    "pod does not exist",
    "pod not found",
    "failed to find sandbox",
];
const NOT_READY: &[&str] =
    &["etcdserver: request timed out", "(Timeout)", "(ServiceUnavailable)", "unable to return a response"];
const NO_RESPONSE: &[&str] = &[
    "timeout",
    "Timeout exceeded",
    "deadline exceeded",
    "EOF",
    "connection reset",
    "lost connection to pod",
];

fn contains_any(stderr: &str, texts: &[&str]) -> bool {
    texts.iter().any(|text| stderr.contains(text))
}

/// Reads `User "bob" cannot list resource "pods" in API group`.
fn missing_right(stderr: &str) -> Option<String> {
    let (verb, rest) = stderr.split_once("\" cannot ")?.1.split_once(" resource \"")?;
    Some(format!("{verb} {}", rest.split_once('"')?.0))
}

/// Reason why etcdtop cannot start to use an etcd in Kubernetes, and what to do next.
/// The text is safe to print.
#[derive(Debug, Error)]
pub enum PluginError {
    /// The kubeconfig or a flag is wrong, or a flag is missing.
    #[error("{}", printable(.0))]
    Usage(String),
    /// The user or read-only mode has not allowed the pod for the certificates.
    #[error("{}", printable(.0))]
    Refused(String),
    #[error("{}", printable(.0))]
    Unreachable(String),
}

impl PluginError {
    pub(super) fn from_kubectl(context: &KubeContext, error: &KubectlError) -> Self {
        let detail = match error {
            KubectlError::Forbidden(_) => format!(" in the namespace {}", context.namespace),
            KubectlError::ApiServer(_) | KubectlError::NoResponse => {
                format!(" ({}), so the state of etcd is unknown", context.server)
            }
            _ => String::new(),
        };
        Self::Unreachable(format!("context {}: {error}{detail}; {}", context.name, error.remedy().join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::KubectlError::*;
    use super::*;

    #[test]
    fn only_errors_from_the_pod_mean_that_the_member_is_down() {
        for (stderr, expected) in [
            (
                "E1226 portforward.go:424] \"Unhandled Error\" err=\"an error occurred forwarding 4444 -> \
                 2379: IPv4: dial tcp4 127.0.0.1:2379: connect: connection refused\"\n\
                 error: lost connection to pod\n",
                NotListening,
            ),
            ("Error from server (NotFound): pods \"etcd-0\" not found", PodDown),
            ("error: unable to forward port because pod is not running. Current status=Pending", PodDown),
            (
                "error: error upgrading connection: error dialing backend: dial tcp 10.77.0.3:10250: \
                 connect: connection refused",
                Kubelet,
            ),
            (
                "The connection to the server 10.77.0.1:6443 was refused - did you specify the right host \
                 or port?",
                ApiServer("refuses connections"),
            ),
            (
                "Unable to connect to the server: net/http: TLS handshake timeout",
                ApiServer("does not respond"),
            ),
            ("Error from server: etcdserver: request timed out", ApiServer("is not ready")),
            (
                "Error from server (Forbidden): pods is forbidden: User \"bob\" cannot list resource \
                 \"pods\" in API group \"\"",
                Forbidden("list pods".into()),
            ),
            ("error: You must be logged in to the server (Unauthorized)", Login),
            ("warning\nerror: something new\n", Other("something new".into())),
        ] {
            assert_eq!(KubectlError::from_stderr(stderr), expected, "{stderr}");
        }
    }
}
