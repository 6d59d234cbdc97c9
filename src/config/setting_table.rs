//! The table of all settings.

/// A setting and the layers in which it may appear.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools)] // independent properties
pub struct Setting {
    /// Name in the config file. The flag has `-` for `_`. The variable is upper case after `ETCDTOP_`.
    pub name: &'static str,
    /// etcdctl has the same setting, so `ETCDCTL_...` counts too.
    pub etcdctl: bool,
    /// A context can have the setting.
    pub(super) in_context: bool,
    /// The config file must not have the setting, and its value is never shown.
    pub is_secret: bool,
    /// Whether the setting selects a cluster or its credentials.
    /// A named context brings its own, and the environment adds nothing.
    pub is_of_cluster: bool,
}

impl Setting {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.name == name)
    }
}

const fn setting(name: &'static str) -> Setting {
    Setting { name, etcdctl: false, in_context: true, is_secret: false, is_of_cluster: false }
}

const fn of_etcdctl(name: &'static str) -> Setting {
    Setting { etcdctl: true, ..setting(name) }
}

const fn of_cluster(mut setting: Setting) -> Setting {
    setting.is_of_cluster = true;
    setting
}

const fn global(name: &'static str) -> Setting {
    Setting { in_context: false, ..setting(name) }
}

/// Everything that a flag, a variable or the config file can set. The defaults are in `load.rs`.
pub static SETTINGS: &[Setting] = &[
    of_cluster(of_etcdctl("endpoints")),
    of_cluster(of_etcdctl("discovery_srv")),
    of_cluster(of_etcdctl("discovery_srv_name")),
    of_cluster(of_etcdctl("cacert")),
    of_cluster(of_etcdctl("cert")),
    of_cluster(of_etcdctl("key")),
    of_cluster(setting("server_name")),
    of_etcdctl("insecure_transport"),
    of_cluster(of_etcdctl("insecure_skip_tls_verify")),
    of_cluster(of_etcdctl("user")),
    Setting { in_context: false, is_secret: true, ..of_cluster(of_etcdctl("password")) },
    of_cluster(setting("password_file")),
    of_etcdctl("dial_timeout"),
    of_etcdctl("command_timeout"),
    of_etcdctl("keepalive_time"),
    of_etcdctl("keepalive_timeout"),
    of_cluster(setting("installation")),
    of_cluster(setting("metrics_url")),
    setting("metrics_interval"),
    setting("prometheus"),
    setting("prometheus_selector"),
    setting("prometheus_cluster_labels"),
    setting("prometheus_tenant"),
    setting("prometheus_token_file"),
    setting("prometheus_user"),
    setting("prometheus_password_file"),
    setting("prometheus_cacert"),
    setting("prometheus_cert"),
    setting("prometheus_key"),
    setting("read_only"),
    setting("snapshot_dir"),
    setting("max_snapshot_age"),
    setting("skip_v2_keys"),
    setting("temp_dir"),
    setting("on_hangup"),
    setting("test_key_prefix"),
    setting("interval"),
    setting("theme"),
    global("color"),
    global("ascii"),
    global("mouse"),
    global("notifications"),
    global("log_file"),
    global("output"),
];
