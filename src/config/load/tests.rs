//! Precedence, files of distributions, and errors.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;

use super::*;
use crate::config::{Flags, HostFiles, SETTINGS, ThemeName};
use crate::host::other_member_urls;

mod target;

/// A config file, an environment and the files of a host, in a temporary directory.
struct ConfigCase {
    dir: TempDir,
    env: HashMap<String, String>,
    flags: Flags,
    context: Option<String>,
}

impl ConfigCase {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let env = HashMap::from([("HOME".to_owned(), dir.path().display().to_string())]);
        Self { dir, env, flags: Flags::new(), context: None }
    }

    fn file(self, text: &str) -> Self {
        self.host_file(".config/etcdtop/config.toml", text)
    }

    fn host_file(self, path: &str, text: &str) -> Self {
        let path = self.dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        self
    }

    fn process(self, pid: u32, name: &str, cmdline: &str) -> Self {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw";
        let case = self
            .host_file("proc/self/net/dev", "")
            .host_file("proc/self/mountinfo", mounts)
            .host_file(&format!("proc/{pid}/mountinfo"), mounts)
            .host_file(&format!("proc/{pid}/comm"), name)
            .host_file(&format!("proc/{pid}/stat"), &format!("{pid} ({name}) S{}", " 0".repeat(49)))
            .host_file(&format!("proc/{pid}/status"), "Uid: 0\nThreads: 8")
            .host_file(&format!("proc/{pid}/cmdline"), cmdline);
        std::os::unix::fs::symlink("../self/net", case.dir.path().join(format!("proc/{pid}/net"))).unwrap();
        case
    }

    fn env(mut self, name: &str, value: &str) -> Self {
        self.env.insert(name.into(), value.into());
        self
    }

    fn flag(mut self, name: &'static str, value: &str) -> Self {
        self.flags.insert(name, value.into());
        self
    }

    fn context(mut self, name: &str) -> Self {
        self.context = Some(name.into());
        self
    }

    fn load(&self) -> Result<Settings, ConfigError> {
        load(&Inputs {
            flags: self.flags.clone(),
            context: self.context.clone(),
            config: None,
            env: &|name| self.env.get(name).cloned(),
            host: HostFiles::tree(self.dir.path(), "node1"),
        })
    }
}

const FILE: &str = "\
theme = \"light\"
current_context = \"prod\"
[contexts.prod]
endpoints = [\"https://ctx:2379\"]
theme = \"mono\"
read_only = true
[contexts.dev]
endpoints = \"dev:2379\"
";

#[test]
fn stronger_layer_wins() {
    let shown = |case: &ConfigCase| {
        let s = case.load().unwrap();
        (s.endpoints.value[0].raw().to_owned(), s.endpoints.origin.to_string())
    };
    let case = ConfigCase::new();
    assert_eq!(shown(&case), ("127.0.0.1:2379".into(), "default".into()));
    let case = case.host_file("etc/default/etcd", "ETCD_LISTEN_CLIENT_URLS=\"http://0.0.0.0:4001\"\n");
    assert_eq!(shown(&case).0, "http://127.0.0.1:4001");
    let case = case.file("endpoints = \"file:2379\"\n");
    assert_eq!(shown(&case), ("file:2379".into(), "line 1 of the config file".into()));
    let case = case.file(FILE);
    assert_eq!(shown(&case), ("https://ctx:2379".into(), "context prod, line 4 of the config file".into()));
    let mut case = case.context("dev");
    assert_eq!(shown(&case).0, "dev:2379");
    // The environment wins over `current_context`.
    case.context = None;
    let case = case.env("ETCDCTL_ENDPOINTS", "ctl:2379");
    assert_eq!(shown(&case), ("ctl:2379".into(), "ETCDCTL_ENDPOINTS".into()));
    let case = case.env("ETCDTOP_ENDPOINTS", "top:2379");
    assert_eq!(shown(&case), ("top:2379".into(), "ETCDTOP_ENDPOINTS".into()));
    let case = case.flag("endpoints", "flag:2379");
    assert_eq!(shown(&case), ("flag:2379".into(), "--endpoints".into()));
}

#[test]
fn each_setting_is_resolved_separately() {
    let settings = ConfigCase::new().file(FILE).env("ETCDCTL_DIAL_TIMEOUT", "7s").load().unwrap();
    assert_eq!(settings.theme.value, ThemeName::Mono);
    assert_eq!(settings.dial_timeout.value.as_secs(), 7);
    assert_eq!(settings.command_timeout.origin, Origin::Default);
    assert!(settings.read_only.value);
    for setting in SETTINGS {
        let times = settings.rows.iter().filter(|r| r.setting == setting.name).count();
        assert_eq!(times, 1, "`read_all` in src/config/load.rs must read {} once", setting.name);
    }
    assert_eq!(settings.rows.len(), SETTINGS.len(), "`read_all` reads a setting that is not in SETTINGS");
}

#[test]
fn passwords_of_all_sources_are_hidden() {
    let exposed = |case: &ConfigCase| {
        let s = case.load().unwrap();
        assert!(!format!("{s:?}").contains("s3cret"), "{s:?}");
        (s.user.unwrap().value, s.password.map(|p| p.value.expose().to_owned()))
    };
    let secret = Some("s3cret:1".to_owned());
    assert_eq!(
        exposed(&ConfigCase::new().env("ETCDCTL_USER", "root:s3cret:1")),
        ("root".into(), secret.clone())
    );
    assert_eq!(
        exposed(&ConfigCase::new().flag("user", "ro:ot").env("ETCDTOP_PASSWORD", "s3cret:1")),
        ("ro:ot".into(), secret.clone())
    );
    let file = ConfigCase::new()
        .file("user = \"root\"\npassword_file = \"pw\"\n")
        .host_file(".config/etcdtop/pw", "s3cret:1\n");
    assert_eq!(exposed(&file), ("root".into(), secret));
    assert_eq!(exposed(&ConfigCase::new().flag("user", "root")), ("root".into(), None));
    let settings = file.load().unwrap();
    assert!(settings.warnings.iter().any(|w| w.contains("chmod 600")), "{:?}", settings.warnings);
}

#[test]
fn error_names_setting_origin_and_solution() {
    let message = |case: ConfigCase| case.load().unwrap_err().to_string();
    for (case, words) in [
        (ConfigCase::new().flag("interval", "10ms"), ["interval \"10ms\" (--interval)", "250ms and 1m"]),
        (ConfigCase::new().env("ETCDCTL_ENDPOINTS", "ftp://x"), ["(ETCDCTL_ENDPOINTS)", "host:port"]),
        (ConfigCase::new().file(FILE).context("prd"), ["no context \"prd\"", "dev, prod"]),
        (ConfigCase::new().flag("cacert", "/no/such"), ["cacert /no/such (--cacert)", "no such file"]),
        (
            ConfigCase::new().flag("insecure_transport", "false").flag("endpoints", "http://a:1"),
            ["http://a:1", "use https://"],
        ),
        (ConfigCase::new().file("version = 9\n"), ["line 1", "version"]),
    ] {
        let said = message(case);
        for word in words {
            assert!(said.contains(word), "{said}");
        }
    }
}

#[test]
fn control_plane_hosts_are_detected() {
    let rancher = ["server-ca.crt", "client.crt", "client.key"];
    let openshift = "etc/kubernetes/static-pod-resources/etcd-certs";
    let (cert, key) =
        ("secrets/etcd-all-certs/etcd-peer-node1.crt", "secrets/etcd-all-certs/etcd-peer-node1.key");
    for (name, directory, files) in [
        (
            "kubeadm",
            "etc/kubernetes/pki/etcd",
            ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"],
        ),
        ("kubespray", "etc/ssl/etcd/ssl", ["ca.pem", "admin-node1.pem", "admin-node1-key.pem"]),
        ("RKE2", "var/lib/rancher/rke2/server/tls/etcd", rancher),
        ("k3s", "var/lib/rancher/k3s/server/tls/etcd", rancher),
        ("k0s", "var/lib/k0s/pki", ["etcd/ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key"]),
        ("OpenShift", openshift, ["configmaps/etcd-all-bundles/server-ca-bundle.crt", cert, key]),
        ("OpenShift", openshift, ["configmaps/etcd-serving-ca/ca-bundle.crt", cert, key]),
    ] {
        let files = files.map(|file| format!("{directory}/{file}"));
        let case = files.iter().fold(ConfigCase::new(), |case, file| case.host_file(file, "x"));
        let s = case.load().unwrap();
        let below = |p: &Option<Sourced<PathBuf>>| {
            p.as_ref().unwrap().value.strip_prefix(case.dir.path()).unwrap().display().to_string()
        };
        assert_eq!([below(&s.cacert), below(&s.cert), below(&s.key)], files, "{name}");
        assert_eq!(s.endpoints.value[0].raw(), "https://127.0.0.1:2379", "{name}");
        assert!(s.access_line().starts_with(&format!("found {name}: /")), "{}", s.access_line());
        // With a typed endpoint, no certificate of this host is used.
        let s = case.flag("endpoints", "http://elsewhere:2379").load().unwrap();
        assert!(s.cacert.is_none() && s.cert.is_none(), "{name}");
    }
}

#[test]
fn endpoint_is_read_from_kubeadm_manifest_and_kubespray_env() {
    let manifest = "spec:\n  \
        containers:\n  \
        - command:\n    \
        - etcd\n    \
        - --listen-client-urls=https://10.0.0.7:2379,https://127.0.0.1:12379\n";
    let case = ConfigCase::new()
        .host_file("etc/kubernetes/pki/etcd/ca.crt", "x")
        .host_file("etc/kubernetes/manifests/etcd.yaml", manifest);
    assert_eq!(case.load().unwrap().endpoints.value[0].raw(), "https://127.0.0.1:12379");
    let case = ConfigCase::new()
        .host_file("etc/ssl/etcd/ssl/ca.pem", "x")
        .host_file("etc/etcd.env", "ETCD_LISTEN_CLIENT_URLS=https://10.0.0.8:2379\n");
    assert_eq!(case.load().unwrap().endpoints.value[0].raw(), "https://10.0.0.8:2379");
}

#[test]
fn kubeadms_manifest_names_the_other_members() {
    let manifest = "spec:\n  \
        containers:\n  \
        - command:\n    \
        - etcd\n    \
        - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.2:2379\n    \
        - --name=cp2\n    \
        - \
        --initial-cluster=cp1=https://10.0.0.1:2380,cp2=https://10.0.0.2:2380,cp3=https://[fd00::3]:2380\n";
    let host = |case: &ConfigCase| HostFiles::tree(case.dir.path(), "cp2");
    let case = ConfigCase::new().host_file("etc/kubernetes/manifests/etcd.yaml", manifest);
    assert_eq!(other_member_urls(&host(&case)), ["https://10.0.0.1:2379", "https://[fd00::3]:2379"]);
    assert_eq!(other_member_urls(&host(&ConfigCase::new())), Vec::<String>::new());
}

/// The files of the packages of Fedora, RHEL and Debian.
#[test]
fn endpoint_and_certificates_are_read_from_package_env_files() {
    for path in ["etc/etcd/etcd.conf", "etc/default/etcd"] {
        let lines = "#[Member]\n#ETCD_LISTEN_PEER_URLS=\"http://localhost:2380\"\nETCD_LISTEN_CLIENT_URLS=\"https://10.0.0.9:2379\"\nETCD_TRUSTED_CA_FILE=\"/pki/ca\"\n";
        let s = ConfigCase::new().host_file(path, lines).host_file("pki/ca", "x").load().unwrap();
        assert_eq!(s.endpoints.value[0].raw(), "https://10.0.0.9:2379", "{path}");
        assert!(s.cacert.is_some() && s.access_line().ends_with(&format!("/{path}")), "{}", s.access_line());
    }
}

#[test]
fn flags_are_read_from_a_running_etcd() {
    let case = ConfigCase::new()
        .process(12, "bash", "/usr/bin/bash\0-c\0etcd")
        .process(77, "etcd", "/usr/bin/etcd\0--listen-client-urls\0https://0.0.0.0:2399\0--trusted-ca-file=/pki/ca\0--cert-file=/pki/c")
        .host_file("proc/77/environ", "PATH=/bin\0ETCD_KEY_FILE=/pki/k\0")
        .host_file("pki/ca", "x")
        .host_file("pki/c", "x")
        .host_file("pki/k", "x");
    let s = case.load().unwrap();
    assert_eq!(s.endpoints.value[0].raw(), "https://127.0.0.1:2399");
    assert!(s.key.is_some() && s.cert.is_some() && s.cacert.is_some());
    assert!(s.access_line().contains("the etcd process 77"), "{}", s.access_line());
    let config = ConfigCase::new()
        .process(5, "etcd", "etcd\0--config-file=/etc/etcd.yml")
        .host_file("etc/etcd.yml", "name: m1\nlisten-client-urls: http://127.0.0.1:2377\n");
    assert_eq!(config.load().unwrap().endpoints.value[0].raw(), "http://127.0.0.1:2377");
}

#[test]
fn unused_package_does_not_hide_the_tls_of_the_etcd_at_its_address() {
    let case = ConfigCase::new()
        .process(77, "etcd", "etcd\0--listen-client-urls=https://0.0.0.0:2379")
        .host_file("etc/etcd/etcd.conf", "ETCD_LISTEN_CLIENT_URLS=http://localhost:2379");
    assert_eq!(case.load().unwrap().endpoints.value[0].raw(), "https://127.0.0.1:2379");
}

#[test]
fn stored_settings_come_before_a_process_and_both_are_named() {
    let unit = "lib/systemd/system/etcd.service";
    for (path, text, endpoint, has_warning) in [
        (
            "etc/etcd/etcd.conf.yml",
            "listen-client-urls: http://127.0.0.1:4001",
            "http://127.0.0.1:4001",
            true,
        ),
        (
            "etc/etcd/etcd.conf.yml",
            "listen-client-urls: http://localhost:4002",
            "http://localhost:4002",
            false,
        ),
        (unit, "Environment=ETCD_DATA_DIR=/other", "127.0.0.1:2379", true),
        // A script or a variable hides the URL of the same etcd.
        (unit, "Environment=ETCD_DATA_DIR=/data", "http://127.0.0.1:4002", false),
        (unit, "ExecStart=etcd --listen-client-urls=http://${IP}:4002", "http://127.0.0.1:4002", false),
    ] {
        let case = ConfigCase::new().process(
            77,
            "etcd",
            "etcd\0--data-dir=/data\0--listen-client-urls=http://0.0.0.0:4002",
        );
        let settings = case.host_file(path, text).load().unwrap();
        assert_eq!(settings.endpoints.value[0].raw(), endpoint, "{text}");
        assert_eq!(
            settings.warnings.concat().contains("also runs the etcd process 77"),
            has_warning,
            "{text}"
        );
    }
}

#[test]
fn unreadable_certificates_are_reported() {
    let case = ConfigCase::new().host_file("etc/kubernetes/pki/etcd/ca.crt", "x");
    let locked = case.dir.path().join("etc/kubernetes/pki/etcd/ca.crt");
    fs::set_permissions(&locked, fs::Permissions::from_mode(0o000)).unwrap();
    let warnings = case.load().unwrap().warnings;
    // Root can read every file, so there is no warning.
    if fs::File::open(&locked).is_err() {
        assert!(
            warnings[0].contains("found kubeadm, but /etc/kubernetes/pki/etcd/ca.crt cannot be read"),
            "{warnings:?}"
        );
    } else {
        assert!(warnings.is_empty(), "{warnings:?}");
    }
}

#[test]
fn discovery_overrides_endpoints_of_the_same_or_a_weaker_layer() {
    let load = |case: ConfigCase| case.load().unwrap();
    let s = load(ConfigCase::new().flag("discovery_srv", "example.com").env("ETCDCTL_ENDPOINTS", "a:1"));
    assert!(s.endpoints.value.is_empty(), "the flag is stronger");
    assert_eq!((s.access_line(), s.selector()), ("from --discovery-srv".into(), "example.com".into()));
    let s = load(ConfigCase::new().env("ETCDCTL_DISCOVERY_SRV", "example.com").flag("endpoints", "a:1"));
    assert_eq!(s.endpoints.value.len(), 1, "the flag is stronger");
    assert_eq!((s.access_line(), s.selector()), ("from --endpoints".into(), "a:1".into()));
}

#[test]
fn cluster_is_named_after_the_context_only_if_the_context_selects_it() {
    let file = "current_context = \"prod\"\n[contexts.prod]\nendpoints = \"p:1\"\n";
    assert_eq!(ConfigCase::new().file(file).load().unwrap().selector(), "prod");
    let elsewhere = ConfigCase::new().file(file).flag("endpoints", "lab:1,lab:2").load().unwrap();
    assert_eq!(elsewhere.selector(), "lab:1 +1");
}

#[test]
fn only_a_flag_disables_read_only() {
    let file = "current_context = \"prod\"\n[contexts.prod]\nendpoints = \"p:1\"\nread_only = true\n";
    let mode = |case: ConfigCase| case.load().unwrap().read_only.value;
    assert!(mode(ConfigCase::new().file(file)));
    assert!(mode(ConfigCase::new().file(file).env("ETCDTOP_READ_ONLY", "false")));
    assert!(!mode(ConfigCase::new().file(file).flag("read_only", "false")));
    assert!(mode(ConfigCase::new().env("ETCDTOP_READ_ONLY", "true")));
}

#[test]
fn password_file_of_a_stronger_layer_wins() {
    let file = |case: ConfigCase| case.host_file("pw", "from-file\n");
    let s = file(ConfigCase::new().flag("user", "root").env("ETCDCTL_PASSWORD", "from-env"));
    let path = s.dir.path().join("pw").display().to_string();
    let s = s.flag("password_file", &path).load().unwrap();
    assert_eq!(s.password.unwrap().value.expose(), "from-file");
    for case in [
        ConfigCase::new().env("ETCDCTL_USER", "root:s3cret"),
        ConfigCase::new().env("ETCDCTL_USER", "root:s3cret").env("ETCDCTL_PASSWORD", "other"),
    ] {
        let rows = case.load().unwrap().rows;
        assert!(rows.iter().all(|r| !r.value.as_deref().unwrap_or_default().contains("s3cret")), "{rows:?}");
        let password = rows.iter().find(|r| r.setting == "password").unwrap();
        assert_eq!(password.value.as_deref(), Some("***"));
    }
    let error =
        ConfigCase::new().flag("endpoints", "http://root:s3cret@m1:2379").load().unwrap_err().to_string();
    assert!(!error.contains("s3cret") && error.contains("--user"), "{error}");
}

#[test]
fn locale_without_utf_8_selects_ascii() {
    let ascii = |case: ConfigCase| case.load().unwrap().ascii.value;
    assert!(ascii(ConfigCase::new().env("LC_ALL", "C").env("LANG", "en_US.UTF-8")));
    assert!(!ascii(ConfigCase::new().env("LANG", "C.UTF-8")));
    assert!(!ascii(ConfigCase::new()), "nothing said");
    assert!(!ascii(ConfigCase::new().env("LC_ALL", "C").flag("ascii", "false")), "the flag wins");
}
