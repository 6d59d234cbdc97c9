//! Finds etcd on a control-plane host: the client certificates of known distributions, and the flags of a running
//! etcd. Used only if the user names no endpoint.
//!
//! The order is kubeadm, kubespray, RKE2, k3s, k0s, OpenShift, a running etcd process, the environment files of
//! packages. The first one with a CA file wins, because a host belongs to one distribution. The process comes later,
//! because its flags name server certificates, which may not work for clients, and because it may belong to another
//! cluster.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::settings::Origin;

/// The root of the file system, or a folder that a test has filled.
#[derive(Clone, Debug)]
pub struct HostFiles {
    root: PathBuf,
    name: String,
}

#[derive(Debug, Default)]
pub struct HostSettings {
    pub(super) values: BTreeMap<&'static str, (String, Origin)>,
    /// Files that exist but cannot be used, each with the reason.
    pub unusable: Vec<String>,
}

/// Where a distribution keeps the client certificates.
struct Distribution {
    name: &'static str,
    folder: &'static str,
    /// Below the folder.
    cacert: &'static str,
    /// Below the folder, the best first. `{host}` stands for the host name.
    certs: &'static [&'static str],
}

const OPENSHIFT_CERTS: &[&str] =
    &["secrets/etcd-all-certs/etcd-peer-{host}.crt", "secrets/etcd-all-serving/etcd-serving-{host}.crt"];

const DISTRIBUTIONS: &[Distribution] = &[
    Distribution {
        name: "kubeadm",
        folder: "etc/kubernetes/pki",
        cacert: "etcd/ca.crt",
        certs: &["etcd/healthcheck-client.crt", "apiserver-etcd-client.crt", "etcd/server.crt"],
    },
    Distribution {
        name: "kubespray",
        folder: "etc/ssl/etcd/ssl",
        cacert: "ca.pem",
        certs: &["admin-{host}.pem", "member-{host}.pem", "node-{host}.pem"],
    },
    Distribution {
        name: "RKE2",
        folder: "var/lib/rancher/rke2/server/tls/etcd",
        cacert: "server-ca.crt",
        certs: &["client.crt", "server-client.crt"],
    },
    Distribution {
        name: "k3s",
        folder: "var/lib/rancher/k3s/server/tls/etcd",
        cacert: "server-ca.crt",
        certs: &["client.crt", "server-client.crt"],
    },
    Distribution {
        name: "k0s",
        folder: "var/lib/k0s/pki",
        cacert: "etcd/ca.crt",
        certs: &["apiserver-etcd-client.crt", "etcd/server.crt"],
    },
    // One CA bundle since 4.16. Before that, the CA of etcd.
    Distribution {
        name: "OpenShift",
        folder: "etc/kubernetes/static-pod-resources/etcd-certs",
        cacert: "configmaps/etcd-all-bundles/server-ca-bundle.crt",
        certs: OPENSHIFT_CERTS,
    },
    Distribution {
        name: "OpenShift",
        folder: "etc/kubernetes/static-pod-resources/etcd-certs",
        cacert: "configmaps/etcd-serving-ca/ca-bundle.crt",
        certs: OPENSHIFT_CERTS,
    },
];

/// The static pod of kubeadm.
const MANIFEST: &str = "etc/kubernetes/manifests/etcd.yaml";

const ENV_FILES: &[(&str, &str)] = &[
    ("kubespray", "etc/etcd.env"),
    ("Debian's etcd-server", "etc/default/etcd"),
    ("Fedora's etcd", "etc/etcd/etcd.conf"),
];

enum FileAccess {
    Readable,
    Missing,
    Denied(String),
}

impl HostFiles {
    pub fn this() -> Self {
        let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
        Self { root: PathBuf::from("/"), name }
    }

    /// For tests: a folder with the files of a host.
    pub fn tree(root: impl Into<PathBuf>, name: impl Into<String>) -> Self {
        Self { root: root.into(), name: name.into() }
    }

    pub fn find(&self) -> HostSettings {
        let mut found = HostSettings::default();
        let processes = self.processes();
        if DISTRIBUTIONS.iter().any(|d| self.add_certificates(d, &processes, &mut found)) {
            return found;
        }
        if let Some((pid, flags)) = processes.first() {
            let path = format!("/proc/{pid}/cmdline");
            self.add_flags(&format!("the etcd process {pid}"), Path::new(&path), flags, &mut found);
        }
        for (what, path) in ENV_FILES {
            if found.values.is_empty()
                && let Ok(text) = fs::read_to_string(self.path(path))
            {
                self.add_flags(what, &Path::new("/").join(path), &env_file(&text), &mut found);
            }
        }
        found
    }

    /// Adds the client certificate of a distribution. Returns false if this host does not belong to it.
    fn add_certificates(
        &self,
        d: &Distribution,
        processes: &[(u32, EtcdFlags)],
        found: &mut HostSettings,
    ) -> bool {
        let folder = self.path(d.folder);
        let cacert = folder.join(d.cacert);
        let access = check_access(&cacert);
        if matches!(access, FileAccess::Missing) {
            return false;
        }
        let origin = Origin::Host {
            what: d.name.into(),
            path: self.real_path(&cacert).parent().map(Path::to_owned).unwrap_or_default(),
        };
        let mut put = |name, value: String| found.values.insert(name, (value, origin.clone()));
        put("endpoints", self.endpoint_of(processes, d));
        if let FileAccess::Denied(reason) = access {
            found.unusable.push(unusable(d.name, &self.real_path(&cacert), &reason));
            return true;
        }
        put("cacert", cacert.display().to_string());
        let mut denied = None;
        for cert in d.certs {
            // `client.crt` and `client.key`, or `admin.pem` and `admin-key.pem`.
            let key = cert.replace(".crt", ".key").replace(".pem", "-key.pem");
            let file = |name: &str| folder.join(name.replace("{host}", &self.name));
            let (cert, key) = (file(cert), file(&key));
            match (check_access(&cert), check_access(&key)) {
                (FileAccess::Readable, FileAccess::Readable) => {
                    put("cert", cert.display().to_string());
                    put("key", key.display().to_string());
                    return true;
                }
                (FileAccess::Denied(reason), _) | (_, FileAccess::Denied(reason)) => {
                    denied = denied.or(Some((key, reason)));
                }
                _ => {}
            }
        }
        found.unusable.extend(denied.map(|(key, reason)| unusable(d.name, &self.real_path(&key), &reason)));
        true
    }

    /// The client endpoint of this host: from the distribution's configuration, else from a running etcd with the
    /// same CA, else the default port. Always with TLS, because certificates exist.
    fn endpoint_of(&self, processes: &[(u32, EtcdFlags)], d: &Distribution) -> String {
        let read = |path| fs::read_to_string(self.path(path)).ok();
        let env = read("etc/etcd.env").filter(|_| d.name == "kubespray").map(|t| env_file(&t));
        let manifest = read(MANIFEST).map(|t| manifest_flags(&t));
        let authority = fs::read(self.path(d.folder).join(d.cacert)).unwrap_or_default();
        // A pod may run an etcd with its own files under the same paths.
        let has_same_authority = |(pid, flags): &&(u32, EtcdFlags)| {
            let file = flags.get("trusted-ca-file").map(|file| format!("proc/{pid}/root/{file}"));
            file.and_then(|file| fs::read(self.path(&file)).ok()).is_some_and(|theirs| theirs == authority)
        };
        let running = processes.iter().filter(has_same_authority).map(|(_, flags)| flags.clone());
        let mut urls = env.into_iter().chain(manifest).chain(running).filter_map(|flags| client_url(&flags));
        urls.find(|url| url.starts_with("https://")).unwrap_or_else(|| "https://127.0.0.1:2379".into())
    }

    /// Client URLs of the other members that the manifest of kubeadm names. Some of them may have been removed since.
    pub fn other_members(&self) -> Vec<String> {
        let manifest = fs::read_to_string(self.path(MANIFEST)).unwrap_or_default();
        let flags = manifest_flags(&manifest);
        let own_name = flags.get("name").map(String::as_str);
        let port = client_url(&flags).and_then(|url| Some(url.rsplit_once(':')?.1.to_owned()));
        let port = port.unwrap_or_else(|| "2379".into());
        let members = flags.get("initial-cluster").into_iter().flat_map(|members| members.split(','));
        members
            .filter_map(|member| member.split_once('='))
            .filter(|(name, url)| Some(*name) != own_name && url.starts_with("https://"))
            .filter_map(|(_, peer_url)| Some(format!("{}:{port}", peer_url.rsplit_once(':')?.0)))
            .collect()
    }

    /// The file systems with data of an etcd on this host. Only root can see those of another user's process, so the usual folders count too.
    pub fn etcd_devices(&self) -> Vec<u64> {
        let mut paths = [
            "var/lib/etcd",
            "var/lib/rancher/k3s/server/db",
            "var/lib/rancher/rke2/server/db",
            "var/lib/k0s/etcd",
        ]
        .map(|folder| self.path(folder))
        .to_vec();
        let entries =
            |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let is_etcd = |process: &PathBuf| {
            fs::read_to_string(process.join("comm"))
                .is_ok_and(|name| name == "etcd\n" || name.starts_with("k3s"))
        };
        let is_data =
            |file: PathBuf| file.ends_with("snap/db") || file.extension().is_some_and(|e| e == "wal");
        let open_files =
            entries(self.path("proc")).filter(is_etcd).flat_map(|process| entries(process.join("fd")));
        paths.extend(open_files.filter(|link| fs::read_link(link).is_ok_and(is_data)));
        paths.iter().filter_map(|path| Some(fs::metadata(path).ok()?.dev())).unique().collect()
    }

    fn add_flags(&self, what: &str, path: &Path, flags: &EtcdFlags, found: &mut HostSettings) {
        let Some(endpoint) = client_url(flags) else { return };
        let origin = Origin::Host { what: what.into(), path: path.to_owned() };
        let tls = endpoint.starts_with("https://");
        found.values.insert("endpoints", (endpoint, origin.clone()));
        if !tls {
            return;
        }
        for (name, flag) in [("cacert", "trusted-ca-file"), ("cert", "cert-file"), ("key", "key-file")] {
            let Some(file) = flags.get(flag) else { continue };
            let file = self.path(file.trim_start_matches('/'));
            match check_access(&file) {
                FileAccess::Readable => {
                    found.values.insert(name, (file.display().to_string(), origin.clone()));
                }
                FileAccess::Missing => {}
                FileAccess::Denied(reason) => found.unusable.push(unusable(what, &file, &reason)),
            }
        }
        // A certificate without its key is useless.
        if !(found.values.contains_key("cert") && found.values.contains_key("key")) {
            found.values.remove("cert");
            found.values.remove("key");
        }
    }

    fn path(&self, below: &str) -> PathBuf {
        self.root.join(below)
    }

    /// The path without the folder of a test.
    fn real_path(&self, path: &Path) -> PathBuf {
        Path::new("/").join(path.strip_prefix(&self.root).unwrap_or(path))
    }

    /// The flags of each etcd process in the network namespace of this host, by process id.
    fn processes(&self) -> Vec<(u32, EtcdFlags)> {
        let network = |process: &str| fs::read_link(self.path(&format!("proc/{process}/ns/net"))).ok();
        let host = network("self");
        let entries = fs::read_dir(self.path("proc")).into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
        // Only root can read the network namespace of another user's process.
        let is_elsewhere = |pid: &u32| network(&pid.to_string()).is_some_and(|n| Some(n) != host);
        let of_pid = |pid: u32| {
            let folder = self.root.join("proc").join(pid.to_string());
            let line = fs::read(folder.join("cmdline")).ok()?;
            let mut args = line.split(|&b| b == 0).map(|a| String::from_utf8_lossy(a).into_owned());
            let program = args.next()?;
            if Path::new(&program).file_name()? != "etcd" || !is_trusted(&folder) {
                return None;
            }
            let mut flags = parse_args(args);
            // The environment sets what the command line does not. A flag wins.
            if let Ok(environ) = fs::read(folder.join("environ")) {
                let text = String::from_utf8_lossy(&environ).replace('\0', "\n");
                flags = env_file(&text).into_iter().chain(flags).collect();
            }
            if let Some(config) = flags.get("config-file").cloned()
                && let Ok(text) = fs::read_to_string(self.path(config.trim_start_matches('/')))
            {
                flags = yaml_pairs(&text).into_iter().chain(flags).collect();
            }
            Some((pid, flags))
        };
        pids.sorted().filter(|pid| !is_elsewhere(pid)).filter_map(of_pid).collect()
    }
}

/// Whether root, this user or a system account owns the process. Any user can start a program named `etcd`, and
/// etcdtop would send its certificates to the URL of that program.
fn is_trusted(process: &Path) -> bool {
    process.metadata().is_ok_and(|m| is_trusted_user(m.uid()))
}

pub(crate) fn is_trusted_user(uid: u32) -> bool {
    const FIRST_USER: u32 = 1_000;
    uid < FIRST_USER || uid == rustix::process::geteuid().as_raw()
}

fn check_access(path: &Path) -> FileAccess {
    match fs::File::open(path).map_err(|e| (e.kind(), e)) {
        Ok(_) => FileAccess::Readable,
        Err((ErrorKind::NotFound | ErrorKind::NotADirectory, _)) => FileAccess::Missing,
        Err((ErrorKind::PermissionDenied, _)) => {
            FileAccess::Denied("permission denied; run as root, or copy the files".into())
        }
        Err((_, e)) => FileAccess::Denied(e.to_string()),
    }
}

fn unusable(what: &str, path: &Path, reason: &str) -> String {
    format!("found {what}, but {} cannot be read: {reason}", path.display())
}

/// etcd's flags without the dashes.
pub(crate) type EtcdFlags = BTreeMap<String, String>;

pub(crate) fn parse_args(args: impl Iterator<Item = String>) -> EtcdFlags {
    let mut flags = EtcdFlags::new();
    let mut args = args.peekable();
    while let Some(arg) = args.next() {
        let Some(name) = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')) else { continue };
        if let Some((name, value)) = name.split_once('=') {
            flags.insert(name.into(), value.into());
        } else if let Some(value) = args.next_if(|next| !next.starts_with('-') || next.parse::<i64>().is_ok())
        {
            flags.insert(name.into(), value);
        }
    }
    flags
}

/// Reads lines such as `ETCD_LISTEN_CLIENT_URLS="..."`. The variable name becomes the flag name.
pub(crate) fn env_file(text: &str) -> EtcdFlags {
    text.lines()
        .filter_map(|line| {
            let (name, value) = line.trim().split_once('=')?;
            let name = name.strip_prefix("ETCD_")?.to_lowercase().replace('_', "-");
            Some((name, value.trim().trim_matches(['"', '\'']).to_owned()))
        })
        .collect()
}

/// Reads the `- --flag=value` lines of a static pod manifest.
pub fn manifest_flags(text: &str) -> EtcdFlags {
    let items = text.lines().filter_map(|line| line.trim().strip_prefix("- "));
    parse_args(items.map(|item| item.trim_matches(['"', '\'']).to_owned()))
}

/// Reads `name: value` lines of etcd's config file. Nested settings (TLS) have their inner name.
pub(crate) fn yaml_pairs(text: &str) -> EtcdFlags {
    let mut section = String::new();
    let mut pairs = EtcdFlags::new();
    for line in text.lines().filter(|l| !l.trim_start().starts_with('#')) {
        let Some((name, value)) = line.split_once(':') else { continue };
        let value = value.split_once(" #").map_or(value, |(value, _comment)| value);
        let indented = name.starts_with(' ');
        let (name, value) = (name.trim().to_owned(), value.trim().trim_matches(['"', '\'']).to_owned());
        if !indented {
            section.clone_from(&name);
        }
        if !value.is_empty() && (!indented || section == "client-transport-security") {
            pairs.insert(name, value);
        }
    }
    pairs
}

/// A listen URL, else an advertised one. A wildcard address becomes loopback.
fn client_url(flags: &EtcdFlags) -> Option<String> {
    let urls = flags.get("listen-client-urls").or_else(|| flags.get("advertise-client-urls"))?;
    let urls = urls.replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//127.0.0.1:");
    let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
    // One endpoint is enough, because the member list contains the others. TLS comes first, then loopback: most certificates
    // include it, and no firewall blocks it.
    urls.min_by_key(|url| (!url.starts_with("https://"), !url.contains("127.0.0.1"))).map(str::to_owned)
}
