//! Reaches an etcd in Kubernetes with the user's kubectl: finds its pods, reads its certificates, and
//! forwards ports.
//!
//! kubectl knows every kind of kubeconfig and login.
//! `docs/ARCHITECTURE.md` compares it with the `kube` crate.

mod certificates;
mod command;
mod discovery;
mod error;
mod evidence;
mod forward;

pub use certificates::{DebugPod, PemFile, PemFiles, read_secrets};
pub use discovery::{PodQuery, find_cluster, read_context};
pub use error::{KubectlError, PluginError};
pub(crate) use evidence::{read_evidence, read_log_since, read_recent_runs};
pub(crate) use forward::{FORWARD_TIMEOUT, check_api_server, forward};
