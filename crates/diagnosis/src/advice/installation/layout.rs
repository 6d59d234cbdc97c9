//! The columns that say where each kind keeps the files of etcd on a host.

use std::path::{Path, PathBuf};

use crate::model::installation::InstallationKind;

/// The kubelet's `staticPodPath`, as kubeadm sets it.
pub const MANIFEST_DIRECTORY: &str = "/etc/kubernetes/manifests";
/// The kubelet keeps one directory for each pod there.
pub const POD_LOG_DIRECTORY: &str = "/var/log/pods";
/// The default of kubeadm. The packages of Debian and Fedora use a directory in it.
pub const USUAL_DATA_DIR: &str = "/var/lib/etcd";
/// The command of Bitnami's image.
pub const BITNAMI_SCRIPT: &str = "/opt/bitnami/scripts/etcd/run.sh";
pub const BITNAMI_DATA_DIR: &str = "/bitnami/etcd/data";

/// The default paths of one kind of installation.
#[derive(Debug)]
pub struct HostLayout {
    pub credentials: &'static [Credentials],
    /// Each entry has a label for messages, and the path of an environment file or a config file.
    pub settings_files: &'static [(&'static str, &'static str)],
    pub static_pod: Option<StaticPodFiles>,
    pub launcher: Option<Launcher>,
    /// The systemd unit whose journal says why etcd does not start.
    pub unit: Option<&'static str>,
    pub log_files: &'static [&'static str],
    /// The start of the name of a directory in `/var/log/pods`.
    pub pod_logs: Option<&'static str>,
    /// The name of a process that runs etcd inside itself.
    pub embedding_process: Option<&'static str>,
    /// The distribution saves its own snapshots there.
    pub snapshot_dir: Option<&'static str>,
}

/// The files with which a client connects.
#[derive(Debug)]
pub struct Credentials {
    pub name: &'static str,
    /// The paths of `cacert` and `certs` are relative to this one.
    pub directory: &'static str,
    pub cacert: &'static str,
    /// The best client certificate comes first. `{host}` stands for the host name.
    pub certs: &'static [&'static str],
    /// An environment file that names further certificates.
    pub env_file: Option<&'static str>,
}

/// The places of a manifest.
#[derive(Debug)]
pub struct StaticPodFiles {
    /// The file name in [`MANIFEST_DIRECTORY`].
    pub name: &'static str,
    /// The path after the user has stopped etcd.
    pub moved: &'static str,
    /// Whether the distribution writes a shell script that starts etcd.
    pub has_script: bool,
}

/// A program that makes the settings of etcd at each start.
#[derive(Debug)]
pub struct Launcher {
    /// The default of its own `--data-dir`.
    pub data_dir: &'static str,
    /// The other paths are relative to this one, unless they are absolute.
    pub directory: &'static str,
    /// etcd's config file. It is lost together with the data.
    pub config_file: Option<&'static str>,
    /// The flags of etcd that name a file.
    pub files: &'static [(&'static str, &'static str)],
    /// Only a server has this file. An agent has not, and neither has a pod that mounts the certificates.
    pub marker: &'static str,
    /// `--cluster-reset` creates this file, and the next start removes it.
    pub reset_flag: Option<&'static str>,
    /// The token that encrypts the certificates and keys in the data. A restore needs it.
    pub token: Option<&'static str>,
    /// The default of its own `--config`.
    pub config: &'static str,
    /// Set if its flags can also be variables, and keys of its config file.
    pub variable_prefix: Option<&'static str>,
    /// The file in which its installer stores variables.
    pub env_file: Option<&'static str>,
    /// Settings of etcd that it writes for any version, and that the user cannot remove.
    pub fixed_settings: &'static [&'static str],
    /// The host has no etcd if one of these settings is on.
    pub without_etcd: &'static [&'static str],
    /// The database of a server that has no etcd.
    pub sqlite: &'static str,
    /// The setting that chooses the address of the member.
    pub address_setting: &'static str,
    /// Whether it refuses to work while the member list has another peer URL.
    pub checks_peer_url: bool,
}

impl Launcher {
    /// Returns where a default path is with another `--data-dir`.
    pub fn moved_to(&self, data_dir: &Path, default: &str) -> PathBuf {
        match Path::new(default).strip_prefix(self.data_dir) {
            Ok(below) => data_dir.components().chain(below.components()).collect(),
            Err(_) => default.into(),
        }
    }
}

impl InstallationKind {
    /// The kinds that have files on a host.
    /// Those whose files often remain from an earlier installation come last.
    pub const ON_HOSTS: [Self; 7] =
        [Self::OpenShift, Self::Rke2, Self::K3s, Self::K0s, Self::Talos, Self::Kubeadm, Self::Systemd];

    /// Returns the paths of this kind.
    pub const fn layout(self) -> &'static HostLayout {
        match self {
            Self::Kubeadm => &KUBEADM,
            Self::Systemd => &SYSTEMD,
            Self::K3s => &K3S,
            Self::Rke2 => &RKE2,
            Self::K0s => &K0S,
            Self::OpenShift => &OPENSHIFT,
            Self::Talos => &TALOS,
            Self::Process | Self::Unknown => &PROCESS,
            Self::StatefulSet | Self::Bitnami | Self::Operator | Self::Docker | Self::Podman => &NO_FILES,
        }
    }
}

/// Returns whether Talos has made up this host name, such as `talos-4k2-x9f`.
/// Talos has no shell and no pod of etcd to look at.
pub fn is_name_of_talos(name: &str) -> bool {
    let random = name.strip_prefix("talos-").and_then(|rest| rest.split_once('-'));
    random.is_some_and(|(first, second)| first.len() == 3 && second.len() == 3)
}

const NO_FILES: HostLayout = HostLayout {
    credentials: &[],
    settings_files: &[],
    static_pod: None,
    launcher: None,
    unit: None,
    log_files: &[],
    pod_logs: None,
    embedding_process: None,
    snapshot_dir: None,
};

const PROCESS: HostLayout =
    HostLayout { log_files: &["/var/log/etcd.log", "/var/log/etcd/etcd.log"], ..NO_FILES };

const KUBEADM: HostLayout = HostLayout {
    credentials: &[Credentials {
        name: "kubeadm",
        directory: "/etc/kubernetes/pki",
        cacert: "etcd/ca.crt",
        certs: &["etcd/healthcheck-client.crt", "apiserver-etcd-client.crt", "etcd/server.crt"],
        env_file: None,
    }],
    static_pod: Some(StaticPodFiles {
        name: "etcd.yaml",
        moved: "/etc/kubernetes/etcd.yaml",
        has_script: false,
    }),
    pod_logs: Some("kube-system_etcd-"),
    ..NO_FILES
};

const SYSTEMD: HostLayout = HostLayout {
    credentials: &[Credentials {
        name: "kubespray",
        directory: "/etc/ssl/etcd/ssl",
        cacert: "ca.pem",
        certs: &["admin-{host}.pem", "member-{host}.pem", "node-{host}.pem"],
        env_file: Some("/etc/etcd.env"),
    }],
    settings_files: &[
        ("kubespray", "/etc/etcd.env"),
        ("Debian's etcd-server", "/etc/default/etcd"),
        ("Fedora's etcd", "/etc/etcd/etcd.conf"),
        ("etcd's config file", "/etc/etcd/etcd.conf.yml"),
        ("etcd's config file", "/etc/etcd/etcd.conf.yaml"),
    ],
    unit: Some("etcd"),
    ..PROCESS
};

const K3S_CREDENTIALS: Credentials = Credentials {
    name: "k3s",
    directory: "/var/lib/rancher/k3s/server/tls/etcd",
    cacert: "server-ca.crt",
    certs: &["client.crt", "server-client.crt"],
    env_file: None,
};

const K3S_LAUNCHER: Launcher = Launcher {
    data_dir: "/var/lib/rancher/k3s",
    directory: "/var/lib/rancher/k3s/server",
    config_file: Some("db/etcd/config"),
    files: &[
        ("trusted-ca-file", "tls/etcd/server-ca.crt"),
        ("cert-file", "tls/etcd/server-client.crt"),
        ("peer-trusted-ca-file", "tls/etcd/peer-ca.crt"),
        ("peer-cert-file", "tls/etcd/peer-server-client.crt"),
        ("peer-key-file", "tls/etcd/peer-server-client.key"),
    ],
    marker: "token",
    reset_flag: Some("db/reset-flag"),
    token: Some("token"),
    config: "/etc/rancher/k3s/config.yaml",
    variable_prefix: Some("K3S"),
    env_file: Some("/etc/systemd/system/k3s.service.env"),
    fixed_settings: &["experimental-initial-corrupt-check", "experimental-watch-progress-notify-interval"],
    without_etcd: &["datastore-endpoint", "disable-etcd"],
    address_setting: "node-ip",
    checks_peer_url: true,
    sqlite: "db/state.db",
};

const K3S: HostLayout = HostLayout {
    credentials: &[K3S_CREDENTIALS],
    launcher: Some(K3S_LAUNCHER),
    unit: Some("k3s"),
    log_files: &["/var/log/k3s.log"],
    embedding_process: Some("k3s-server"),
    snapshot_dir: Some("/var/lib/rancher/k3s/server/db/snapshots"),
    ..NO_FILES
};

const RKE2: HostLayout = HostLayout {
    credentials: &[Credentials {
        name: "RKE2",
        directory: "/var/lib/rancher/rke2/server/tls/etcd",
        ..K3S_CREDENTIALS
    }],
    launcher: Some(Launcher {
        data_dir: "/var/lib/rancher/rke2",
        directory: "/var/lib/rancher/rke2/server",
        config: "/etc/rancher/rke2/config.yaml",
        variable_prefix: Some("RKE2"),
        env_file: None,
        ..K3S_LAUNCHER
    }),
    unit: Some("rke2-server"),
    pod_logs: KUBEADM.pod_logs,
    snapshot_dir: Some("/var/lib/rancher/rke2/server/db/snapshots"),
    ..NO_FILES
};

const K0S: HostLayout = HostLayout {
    credentials: &[Credentials {
        name: "k0s",
        directory: "/var/lib/k0s/pki",
        cacert: "etcd/ca.crt",
        certs: &["apiserver-etcd-client.crt", "etcd/server.crt"],
        env_file: None,
    }],
    launcher: Some(Launcher {
        data_dir: "/var/lib/k0s",
        directory: "/var/lib/k0s",
        config_file: None,
        files: &[
            ("trusted-ca-file", "pki/etcd/ca.crt"),
            ("cert-file", "pki/etcd/server.crt"),
            ("peer-trusted-ca-file", "pki/etcd/ca.crt"),
            ("peer-cert-file", "pki/etcd/peer.crt"),
            ("peer-key-file", "pki/etcd/peer.key"),
        ],
        marker: "bin/etcd",
        reset_flag: None,
        token: None,
        config: "/etc/k0s/k0s.yaml",
        variable_prefix: None,
        env_file: None,
        fixed_settings: &[],
        without_etcd: &[],
        address_setting: "spec.storage.etcd.peerAddress",
        checks_peer_url: false,
        sqlite: "db/state.db",
    }),
    unit: Some("k0scontroller"),
    log_files: &["/var/log/k0scontroller.log"],
    ..NO_FILES
};

const OPENSHIFT_CREDENTIALS: Credentials = Credentials {
    name: "OpenShift",
    directory: "/etc/kubernetes/static-pod-resources/etcd-certs",
    cacert: "configmaps/etcd-all-bundles/server-ca-bundle.crt",
    certs: &[
        "secrets/etcd-all-certs/etcd-peer-{host}.crt",
        "secrets/etcd-all-serving/etcd-serving-{host}.crt",
    ],
    env_file: None,
};

const OPENSHIFT: HostLayout = HostLayout {
    // OpenShift has one CA bundle since 4.16. Earlier releases have the CA of etcd.
    credentials: &[
        OPENSHIFT_CREDENTIALS,
        Credentials { cacert: "configmaps/etcd-serving-ca/ca-bundle.crt", ..OPENSHIFT_CREDENTIALS },
    ],
    static_pod: Some(StaticPodFiles {
        name: "etcd-pod.yaml",
        moved: "/home/core/assets/manifests-stopped/etcd-pod.yaml",
        has_script: true,
    }),
    pod_logs: Some("openshift-etcd_etcd-"),
    ..NO_FILES
};

/// Only a pod that mounts these files can read them.
const TALOS: HostLayout = HostLayout {
    credentials: &[Credentials {
        name: "Talos",
        directory: "/system/secrets/etcd",
        cacert: "ca.crt",
        certs: &["admin.crt", "server.crt"],
        env_file: None,
    }],
    ..NO_FILES
};
