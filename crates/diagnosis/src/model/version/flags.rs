//! The flags that a neighbouring minor version of etcd does not accept.
//!
//! The sources are etcd's upgrade and downgrade guides, and the programs themselves: the guides lack some
//! flags, such as `--discovery`. `tests/clusters/diagnose/upgrades.rs` compares these tables with the
//! programs.

use super::{MinorVersion, V3_5, V3_6, V3_7};

/// 3.5 has these only with the prefix `experimental-`, 3.6 has both names, and 3.7 has them only without it.
const RENAMED: &[&str] = &[
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "watch-progress-notify-interval",
];

/// 3.6 has these flags and their feature gates, and 3.7 has only the feature gates.
const FEATURE_GATES: &[(&str, &str)] = &[
    ("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    ("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    ("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    ("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    ("experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
];

/// Each entry is a name or `name=value`, and its replacement. The replacement is empty if there is none.
type FlagTable = &'static [(&'static str, &'static str)];

const REMOVED_IN_3_5: FlagTable = &[
    ("debug", "--log-level=debug"),
    ("experimental-backend-bbolt-freelist-type", ""),
    ("log-output", "--log-outputs"),
    ("log-package-levels", "--log-level"),
    ("logger=capnslog", "--logger=zap"),
];

const REMOVED_IN_3_6: FlagTable = &[
    ("discovery-fallback=proxy", "--discovery-fallback=exit"),
    ("enable-v2", ""),
    ("experimental-enable-v2v3", ""),
    ("proxy", ""),
    ("proxy-dial-timeout", ""),
    ("proxy-failure-wait", ""),
    ("proxy-read-timeout", ""),
    ("proxy-refresh-interval", ""),
    ("proxy-write-timeout", ""),
    ("v2-deprecation=not-yet", ""),
];

const REMOVED_IN_3_7: FlagTable = &[
    ("discovery", ""),
    ("discovery-proxy", ""),
    ("experimental-warning-unary-request-duration", "--warning-unary-request-duration"),
];

const ADDED_IN_3_6: FlagTable = &[
    ("discovery-cacert", ""),
    ("discovery-cert", ""),
    ("discovery-dial-timeout", ""),
    ("discovery-endpoints", ""),
    ("discovery-insecure-skip-tls-verify", ""),
    ("discovery-insecure-transport", ""),
    ("discovery-keepalive-time", ""),
    ("discovery-keepalive-timeout", ""),
    ("discovery-key", ""),
    ("discovery-password", ""),
    ("discovery-request-timeout", ""),
    ("discovery-token", ""),
    ("discovery-user", ""),
    ("experimental-warning-unary-request-duration", ""),
    ("feature-gates", "the --experimental flag of each gate"),
    ("log-format", ""),
    ("max-learners", ""),
    ("warning-unary-request-duration", ""),
];

/// The value is the name of a feature gate.
const ADDED_IN_3_7: FlagTable =
    &[("feature-gates=FastLeaseKeepAlive", ""), ("feature-gates=PriorityRequest", "")];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsupportedFlag {
    /// The name has no dashes before it.
    pub name: String,
    /// If this is set, the new version refuses only this value.
    pub value: Option<&'static str>,
    /// The old version accepts the replacement too, so the user can make the change before the new version is
    /// installed.
    pub replacement: Option<String>,
    pub config_key: ConfigKey,
}

/// The key that a replacement has in a config file of the new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigKey {
    /// The name of the flag.
    Same,
    Other(&'static str),
    InSection {
        section: &'static str,
        key: &'static str,
    },
    /// It works only as a flag or a variable.
    Missing,
}

impl UnsupportedFlag {
    /// Returns whether the new version refuses the flag with this value, which can be a list such as
    /// `A=true,B=false`.
    pub fn refuses(&self, value: &str) -> bool {
        self.value.is_none_or(|refused| value.split([',', '=']).any(|part| part.trim() == refused))
    }

    fn replaced(name: String, replacement: String) -> Self {
        Self { name, value: None, replacement: Some(replacement), config_key: ConfigKey::Same }
    }
}

/// What the process of a member on this host shows.
#[derive(Clone, Debug, Default)]
pub struct LocalMember {
    pub flags: Vec<FlagInUse>,
    /// Whether its next start replays a v2 request. It is `None` if the WAL was not read.
    pub has_v2_entries: Option<bool>,
}

/// A setting of a member that the new version does not support.
#[derive(Clone, Debug)]
pub struct FlagInUse {
    pub flag: UnsupportedFlag,
    /// etcd exits at an unknown argument or a wrong value.
    /// It ignores an unknown variable, and an unknown key of a config file.
    pub prevents_start: bool,
    pub form: SettingForm,
}

/// How the user gives a setting to this etcd. Beside a config file, etcd ignores its flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingForm {
    Flag,
    ConfigKey,
    /// `etcd-arg` of k3s or RKE2.
    Argument,
}

/// Returns the flags that work with `from` and not with `to`.
/// The result is empty for versions that are not neighbours.
pub fn unsupported_flags(from: MinorVersion, to: MinorVersion) -> Vec<UnsupportedFlag> {
    let gates = FEATURE_GATES.iter().map(|&(name, gate)| {
        UnsupportedFlag::replaced(name.into(), format!("--feature-gates={gate}=true (or false, as before)"))
    });
    match (from, to) {
        (MinorVersion(3, 4), V3_5) => of_table(REMOVED_IN_3_5).collect(),
        (V3_5, V3_6) => of_table(REMOVED_IN_3_6).collect(),
        (V3_6, V3_7) => of_table(REMOVED_IN_3_7).chain(renamed("experimental-", "")).chain(gates).collect(),
        (V3_6, V3_5) => of_table(ADDED_IN_3_6).chain(renamed("", "experimental-")).collect(),
        (V3_7, V3_6) => of_table(ADDED_IN_3_7).collect(),
        _ => Vec::new(),
    }
}

fn of_table(table: FlagTable) -> impl Iterator<Item = UnsupportedFlag> {
    table.iter().map(|&(flag, replacement)| {
        let (name, value) = flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value)));
        let replacement = (!replacement.is_empty()).then(|| replacement.into());
        UnsupportedFlag { name: name.into(), value, replacement, config_key: ConfigKey::Same }
    })
}

/// Returns the flags of [`RENAMED`] with the prefix `old`, which get the prefix `new`.
fn renamed(old: &str, new: &str) -> impl Iterator<Item = UnsupportedFlag> {
    RENAMED.iter().map(move |name| {
        let flag = format!("{new}{name}");
        UnsupportedFlag {
            config_key: config_key(&flag),
            ..UnsupportedFlag::replaced(format!("{old}{name}"), format!("--{flag}"))
        }
    })
}

/// Returns the key of a flag of [`RENAMED`] in a config file.
pub fn config_key(flag: &str) -> ConfigKey {
    match flag {
        "experimental-snapshot-catchup-entries" => ConfigKey::Other("experimental-snapshot-catch-up-entries"),
        "experimental-peer-skip-client-san-verification" => ConfigKey::Missing,
        "peer-skip-client-san-verification" => {
            ConfigKey::InSection { section: "peer-transport-security", key: "skip-client-san-verification" }
        }
        _ => ConfigKey::Same,
    }
}
