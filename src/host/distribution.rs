//! The paths at which distributions and packages keep the files of etcd.

pub(super) struct Distribution {
    pub(super) name: &'static str,
    /// The paths of `cacert` and `certs` are relative to this one.
    pub(super) directory: &'static str,
    pub(super) cacert: &'static str,
    /// The best client certificate comes first. `{host}` stands for the host name.
    pub(super) certs: &'static [&'static str],
    /// A distribution with an environment file starts etcd as a systemd service.
    pub(super) env_file: Option<&'static str>,
}

const KUBESPRAY_ENV_FILE: &str = "/etc/etcd.env";

const OPENSHIFT_CERTS: &[&str] =
    &["secrets/etcd-all-certs/etcd-peer-{host}.crt", "secrets/etcd-all-serving/etcd-serving-{host}.crt"];

/// The first distribution whose CA file exists is that of the host.
pub(super) const DISTRIBUTIONS: &[Distribution] = &[
    Distribution {
        name: "kubeadm",
        directory: "/etc/kubernetes/pki",
        cacert: "etcd/ca.crt",
        certs: &["etcd/healthcheck-client.crt", "apiserver-etcd-client.crt", "etcd/server.crt"],
        env_file: None,
    },
    Distribution {
        name: "kubespray",
        directory: "/etc/ssl/etcd/ssl",
        cacert: "ca.pem",
        certs: &["admin-{host}.pem", "member-{host}.pem", "node-{host}.pem"],
        env_file: Some(KUBESPRAY_ENV_FILE),
    },
    Distribution {
        name: "RKE2",
        directory: "/var/lib/rancher/rke2/server/tls/etcd",
        cacert: "server-ca.crt",
        certs: &["client.crt", "server-client.crt"],
        env_file: None,
    },
    Distribution {
        name: "k3s",
        directory: "/var/lib/rancher/k3s/server/tls/etcd",
        cacert: "server-ca.crt",
        certs: &["client.crt", "server-client.crt"],
        env_file: None,
    },
    Distribution {
        name: "k0s",
        directory: "/var/lib/k0s/pki",
        cacert: "etcd/ca.crt",
        certs: &["apiserver-etcd-client.crt", "etcd/server.crt"],
        env_file: None,
    },
    // OpenShift has one CA bundle since 4.16. Earlier releases have the CA of etcd.
    Distribution {
        name: "OpenShift",
        directory: "/etc/kubernetes/static-pod-resources/etcd-certs",
        cacert: "configmaps/etcd-all-bundles/server-ca-bundle.crt",
        certs: OPENSHIFT_CERTS,
        env_file: None,
    },
    Distribution {
        name: "OpenShift",
        directory: "/etc/kubernetes/static-pod-resources/etcd-certs",
        cacert: "configmaps/etcd-serving-ca/ca-bundle.crt",
        certs: OPENSHIFT_CERTS,
        env_file: None,
    },
];

/// Each entry has a label for messages, and the path of an environment file or a config file.
pub(super) const SETTINGS_FILES: &[(&str, &str)] = &[
    ("kubespray", KUBESPRAY_ENV_FILE),
    ("Debian's etcd-server", "/etc/default/etcd"),
    ("Fedora's etcd", "/etc/etcd/etcd.conf"),
    ("etcd's config file", "/etc/etcd/etcd.conf.yml"),
    ("etcd's config file", "/etc/etcd/etcd.conf.yaml"),
];

pub(super) const DATA_DIRECTORIES: &[&str] = &[
    "/var/lib/etcd",
    "/var/lib/rancher/k3s/server/db",
    "/var/lib/rancher/rke2/server/db",
    "/var/lib/k0s/etcd",
];

/// k3s and RKE2 save their own snapshots there, by default every 12 hours.
pub(super) const SNAPSHOT_DIRECTORIES: &[&str] =
    &["/var/lib/rancher/k3s/server/db/snapshots", "/var/lib/rancher/rke2/server/db/snapshots"];
