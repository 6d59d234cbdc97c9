//! The rules. Each is a pure function of the evidence and the signals, and reads no other rule.
//!
//! A rule is an entry in `RULES` of its file and a variant of `RuleId`.
//! The tracker, the incident, plans, screens and `docs/reference/findings.md` read that entry,
//! and name no rule.

mod data;
mod keys;
mod local;
mod log;
mod network;
mod quorum;
mod rule;
pub(super) mod settings;
mod space;
mod tls;
mod top_writer;
mod unusual;
mod versions;

use self::rule::Rule;
use super::finding::{Finding, FindingKind};
use super::signals::all_signals;

/// The rules of one file, and their heading in `docs/reference/findings.md`.
#[derive(Debug)]
pub struct RuleGroup {
    pub title: &'static str,
    pub rules: &'static [Rule],
}

/// Findings of the same severity are sorted by this order.
/// Neighbours with the same title share a section of the documentation.
pub static RULE_GROUPS: &[RuleGroup] = &[
    RuleGroup { title: "Lost data and split clusters", rules: data::lost_data::RULES },
    RuleGroup { title: "Lost data and split clusters", rules: data::separate_cluster::RULES },
    RuleGroup { title: "Lost data and split clusters", rules: data::restore::RULES },
    RuleGroup { title: "The member of this host", rules: local::restarts::RULES },
    RuleGroup { title: "The member of this host", rules: local::member_down::RULES },
    RuleGroup { title: "The member of this host", rules: settings::unsafe_settings::RULES },
    RuleGroup { title: "Outage", rules: network::peer_ports::RULES },
    RuleGroup { title: "Outage", rules: quorum::outage::RULES },
    RuleGroup { title: "Outage", rules: quorum::unhealthy_member::RULES },
    RuleGroup { title: "Outage", rules: quorum::recovery::RULES },
    RuleGroup { title: "Defragmentation", rules: space::defragmentation::RULES },
    RuleGroup { title: "Data that differs", rules: data::differences::RULES },
    RuleGroup { title: "Endpoints", rules: network::endpoints::RULES },
    RuleGroup { title: "Alarms and space", rules: space::alarms::RULES },
    RuleGroup { title: "Alarms and space", rules: space::quota::RULES },
    RuleGroup { title: "Alarms and space", rules: space::disk::RULES },
    RuleGroup { title: "Settings of etcd", rules: settings::RULES },
    RuleGroup { title: "Certificates", rules: tls::RULES },
    RuleGroup { title: "Membership", rules: quorum::membership::RULES },
    RuleGroup { title: "The way to the leader", rules: network::lease_path::RULES },
    RuleGroup { title: "Signals and logs", rules: unusual::RULES },
    RuleGroup { title: "Signals and logs", rules: log::RULES },
    RuleGroup { title: "Fragmentation", rules: space::fragmentation::RULES },
    RuleGroup { title: "Revisions", rules: space::revisions::RULES },
    RuleGroup { title: "Keys and writers", rules: keys::RULES },
    RuleGroup { title: "Versions", rules: versions::RULES },
    RuleGroup { title: "Durability", rules: data::durability::RULES },
    RuleGroup { title: "Backup", rules: data::backup::RULES },
    RuleGroup { title: "Metrics", rules: network::metrics::RULES },
];

pub(super) fn all_rules() -> impl Iterator<Item = &'static Rule> {
    RULE_GROUPS.iter().flat_map(|group| group.rules)
}

impl Finding {
    /// Returns the row of its rule.
    pub fn rule(&self) -> &'static Rule {
        all_rules().find(|rule| rule.id == self.key.rule).unwrap_or(&Rule::DEFAULT)
    }

    /// Returns the problem in at most 13 characters, such as `slow disk`. It is shown as the state of a member.
    pub fn label(&self) -> &'static str {
        if let Some((name, _)) = self.signal
            && let Some(signal) = all_signals().find(|signal| signal.name == name)
        {
            return signal.problem;
        }
        let logged = self.cause.filter(|_| self.kind == FindingKind::Log);
        if self.kind == FindingKind::NearQuota && self.measurement.as_ref().is_some_and(|m| m.value > 1.0) {
            return "over quota";
        }
        logged.and_then(|cause| cause.row().label.as_deref()).unwrap_or_else(|| self.rule().label)
    }
}
