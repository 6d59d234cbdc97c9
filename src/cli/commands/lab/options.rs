//! The flags of `etcdtop lab`, and the options of its session.

use std::path::Path;

use clap::Args;
use color_eyre::Result;

use crate::config::parse_size;
use crate::lab::LoadKind;
use crate::lab::scenario::{MYSTERY, Scenario};
use crate::lab::scenarios::{TABLE, find, mystery};
use crate::lab::session::SessionOptions;
use crate::model::Bytes;

#[derive(Args, Debug)]
#[allow(clippy::struct_excessive_bools)] // flags of a command line
pub struct LabArgs {
    /// A scenario, `course` or `mystery` [default: a healthy cluster]
    #[arg(conflicts_with_all = ["members", "quota", "load", "fragmented", "no_dashboard"])]
    pub(super) scenario: Option<String>,
    /// List all scenarios
    #[arg(long, exclusive = true)]
    pub(super) list: bool,
    /// Seed for the random choices of a scenario [default: random]
    #[arg(long, value_name = "NUMBER")]
    pub(super) seed: Option<u64>,
    /// Number of members, 1 to 9
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub(super) members: u8,
    /// Version of etcd, such as 3.6 [default: the newest installed one]
    #[arg(long, value_name = "VERSION")]
    pub(super) etcd_version: Option<String>,
    /// Quota of the database, such as 16MiB [default: etcd's own, 2 GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub(super) quota: Option<Bytes>,
    /// Write load on the cluster
    #[arg(long, value_enum, default_value_t = LoadKind::Light)]
    pub(super) load: LoadKind,
    /// Start with old revisions and free pages, and lead through compaction, defragmentation and snapshot
    #[arg(long, conflicts_with = "quota")]
    pub(super) fragmented: bool,
    /// Print the endpoints and wait for Ctrl-C instead of opening the dashboard
    #[arg(long, conflicts_with = "record")]
    pub(super) no_dashboard: bool,
    /// Start a Prometheus that scrapes the lab
    // It hides the global flag with a URL. clap copies the value to that flag, where an empty text means no
    // Prometheus.
    #[arg(long, num_args = 0, default_missing_value = "")]
    pub(super) prometheus: Option<String>,
}

impl LabArgs {
    pub(super) fn session_options(&self, name: &str, seed: u64, launcher: &Path) -> Result<SessionOptions> {
        let scenario = if name == MYSTERY { mystery(seed) } else { find_scenario(name)? };
        let version = self.etcd_version.clone();
        let launcher = Some(launcher.to_owned());
        Ok(SessionOptions { scenario, mystery: name == MYSTERY, seed, version, launcher })
    }
}

pub(super) fn find_scenario(name: &str) -> Result<&'static Scenario> {
    if name == "list" {
        return Err(usage_error!("there is no scenario \"list\"; to see all scenarios: etcdtop lab --list"));
    }
    let names = TABLE.iter().map(|s| s.name);
    let nearest = names.max_by(|a, b| strsim::jaro(name, a).total_cmp(&strsim::jaro(name, b))).unwrap_or("");
    find(name).ok_or_else(|| {
        usage_error!("no scenario {name:?}: did you mean {nearest}? etcdtop lab --list shows all scenarios")
    })
}
