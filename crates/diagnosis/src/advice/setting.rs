//! The values that a step tells the user to give etcd, as flags, as variables or in a config file.
//!
//! `tests/clusters/host/advised_settings.rs` starts each version of etcd with each of them, in each form.

use crate::model::text::shell_quoted;

/// Settings of etcd that one step sets together.
///
/// A retention always comes with its mode. Before 3.6, a config file has no default for the mode: a duration
/// then stops the start of etcd, and a number turns nothing on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdvisedSetting {
    /// The user replaces the value `BYTES`.
    Quota,
    /// A duration of Go, such as `1h`.
    RetentionPeriod(String),
    RetentionCount(u64),
    /// URLs with commas between them.
    ClientListeners(String),
}

impl AdvisedSetting {
    /// Returns the name of each flag, without dashes, and its value.
    pub fn values(&self) -> Vec<(&'static str, String)> {
        const MODE: &str = "auto-compaction-mode";
        const RETENTION: &str = "auto-compaction-retention";
        match self {
            Self::Quota => vec![("quota-backend-bytes", "BYTES".into())],
            Self::RetentionPeriod(time) => vec![(MODE, "periodic".into()), (RETENTION, time.clone())],
            Self::RetentionCount(count) => vec![(MODE, "revision".into()), (RETENTION, count.to_string())],
            Self::ClientListeners(urls) => vec![("listen-client-urls", urls.clone())],
        }
    }

    /// Returns texts such as `--quota-backend-bytes=BYTES`.
    pub fn flags(&self) -> Vec<String> {
        self.spell(|name, value| format!("--{name}={}", shell_quoted(value)))
    }

    /// Returns texts such as `ETCD_QUOTA_BACKEND_BYTES=BYTES`.
    pub fn variables(&self) -> Vec<String> {
        self.spell(|name, value| {
            format!("ETCD_{}={}", name.to_uppercase().replace('-', "_"), shell_quoted(value))
        })
    }

    /// Returns lines of YAML. etcd does not start with a quota in quotes, or with a count without them.
    pub fn config_lines(&self) -> Vec<String> {
        if *self == Self::Quota {
            return self.spell(|name, value| format!("{name}: {value}"));
        }
        self.string_entries()
    }

    /// Returns the entries of a YAML map whose values are all strings.
    pub(super) fn string_entries(&self) -> Vec<String> {
        self.spell(|name, value| format!("{name}: \"{value}\""))
    }

    /// Returns the flags without their dashes.
    pub(super) fn arguments(&self) -> Vec<String> {
        self.spell(|name, value| format!("{name}={}", shell_quoted(value)))
    }

    fn spell(&self, form: impl Fn(&str, &str) -> String) -> Vec<String> {
        self.values().iter().map(|(name, value)| form(name, value)).collect()
    }
}
