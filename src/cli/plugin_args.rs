//! The flags that only `kubectl etcdtop` has.

use clap::{Args, ValueHint};

pub(super) const DEFAULT_DEBUG_IMAGE: &str = "busybox:1.37";

// The comments of fields are the help texts of flags.
#[allow(clippy::doc_markdown)]
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Flags of the plugin for Kubernetes")]
pub struct PluginArgs {
    /// Read this kubeconfig; in the plugin, --context names one of its contexts
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub kubeconfig: Option<String>,
    /// Labels of the pods of etcd, such as app=etcd [default: the control plane, or with -n the StatefulSet of etcd]
    #[arg(long, short = 'l', global = true, value_name = "LABELS", value_hint = ValueHint::Other)]
    pub selector: Option<String>,
    /// Secret with the certificates for etcd, such as ca.crt, tls.crt and tls.key
    #[arg(long, global = true, value_name = "[NAMESPACE/]NAME", value_hint = ValueHint::Other)]
    pub secret: Option<String>,
    /// On kubeadm, create the short-lived pod that reads the certificates, and do not ask first
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub debug_pod: Option<bool>,
    /// Image of that pod; it needs sleep and cat [default: busybox:1.37]
    #[arg(long, global = true, value_name = "IMAGE", value_hint = ValueHint::Other)]
    pub debug_image: Option<String>,
    /// The program was started as `kubectl etcdtop`, and no flag or command selects the cluster in another way.
    #[arg(skip)]
    pub is_active: bool,
}

/// The names of these flags, and of `--namespace`, with `_` for `-`.
pub(super) const PLUGIN_FLAGS: [&str; 6] =
    ["kubeconfig", "namespace", "selector", "secret", "debug_pod", "debug_image"];
