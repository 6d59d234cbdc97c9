//! The checks before an upgrade. A check that lacks data says so, and never counts as passed.

mod from_3_5;
#[cfg(test)]
mod tests;

use itertools::Itertools;
use serde::Serialize;

pub use self::from_3_5::{MemberLists, MemberStores, V2Store, members_to_read};
use super::{DiagnosisInput, Finding, LatestSnapshot, RuleId, findings};
use crate::model::known_defects::{Release, UPGRADE_TO_3_6, defects_of};
use crate::model::member::join_labels;
use crate::model::next_step::{Action, NextStep, Reader};
use crate::model::upgrade::{MinorVersion, release_of};
use crate::model::{ClusterView, Severity};

const V3_6: MinorVersion = MinorVersion(3, 6);
const V3_7: MinorVersion = MinorVersion(3, 7);
/// The releases that etcd's upgrade guides ask for.
const MIN_3_5: Release = Release(3, 5, 32);
const MIN_3_6: Release = Release(3, 6, 11);

/// All texts are escaped.
#[derive(Debug, Serialize)]
pub struct UpgradeCheck {
    pub name: &'static str,
    pub what: &'static str,
    pub findings: Vec<UpgradeFinding>,
    /// Why the check is incomplete.
    pub not_checked: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct UpgradeFinding {
    pub name: &'static str,
    pub severity: Severity,
    pub line: String,
    pub next: String,
}

impl UpgradeCheck {
    const fn new(name: &'static str, what: &'static str) -> Self {
        Self { name, what, findings: Vec::new(), not_checked: Vec::new() }
    }

    fn add(&mut self, name: &'static str, severity: Severity, line: String, next: impl Into<String>) {
        self.findings.push(UpgradeFinding { name, severity, line, next: next.into() });
    }

    fn add_finding(&mut self, view: &ClusterView, f: Finding) {
        self.add(f.key.rule.as_str(), f.severity, f.line, f.next.print(Reader::Shell, &view.connection));
    }

    pub fn severity(&self) -> Option<Severity> {
        self.findings.iter().map(|f| f.severity).max()
    }
}

/// The minor version after that of the oldest member. `None` if no member has reported a version.
pub fn default_target(view: &ClusterView) -> Option<MinorVersion> {
    view.members.iter().filter_map(release_of).min().map(|oldest| MinorVersion::from(oldest).next())
}

/// `stores` has one entry for each of [`members_to_read`], and for the upgraded members beside them.
pub fn check_upgrade(
    input: &DiagnosisInput<'_>,
    target: Option<MinorVersion>,
    stores: &[MemberStores],
) -> Vec<UpgradeCheck> {
    let mut health = check_voters(input.view);
    let mut versions = check_versions(input.view, target);
    let mut backup = UpgradeCheck::new("backup", "a verified snapshot of the last 24 h on this host");
    if input.backup == LatestSnapshot::Unknown {
        backup.not_checked.push("the cluster id is unknown, or the snapshot directory cannot be read".into());
    }
    for f in findings(input) {
        match f.key.rule {
            RuleId::NoBackup => {
                let next = NextStep::with_action("save a snapshot", Action::SaveSnapshot);
                backup.add_finding(input.view, Finding { severity: Severity::Warning, next, ..f });
            }
            _ if f.severity == Severity::Note => {}
            RuleId::Downgrade => {
                versions.add_finding(input.view, Finding { severity: Severity::Critical, ..f });
            }
            RuleId::VersionsDiffer | RuleId::VersionKnownBad => versions.add_finding(input.view, f),
            _ => health.add_finding(input.view, f),
        }
    }
    let mut checks = vec![health, versions, backup];
    if !stores.is_empty() {
        checks.extend([from_3_5::check_member_lists(stores), from_3_5::check_v2(stores)]);
    }
    // The rule `versions_differ` knows nothing of the other checks, and may advise to go on.
    let next = if checks.iter().any(|check| check.severity() == Some(Severity::Critical)) {
        "resolve the critical findings before you upgrade another member"
    } else if checks.iter().any(|check| !check.not_checked.is_empty()) {
        "complete the checks before you upgrade another member"
    } else {
        return checks;
    };
    for f in
        checks.iter_mut().flat_map(|c| &mut c.findings).filter(|f| f.name == RuleId::VersionsDiffer.as_str())
    {
        f.next = next.into();
    }
    checks
}

fn check_voters(view: &ClusterView) -> UpgradeCheck {
    let mut check = UpgradeCheck::new("health", "members, quorum, alarms, space, lag");
    match view.voter_count() {
        0 => check.not_checked.push("the member list is unknown, so there may be more members".into()),
        1 | 2 => {
            let line = "with fewer than 3 voters, the cluster stops while one restarts".into();
            check.add("restart_stops_cluster", Severity::Note, line, "plan a downtime");
        }
        _ => {}
    }
    check
}

fn check_versions(view: &ClusterView, target: Option<MinorVersion>) -> UpgradeCheck {
    let mut check = UpgradeCheck::new("versions", "upgrade path, patch release, running downgrade");
    let members = || view.members.iter().filter(|m| !view.is_unmatched_endpoint(m));
    let unknown = members().filter(|m| release_of(m).is_none());
    check.not_checked.extend(unknown.map(|m| format!("the version of {} is unknown", m.label())));
    let Some(target) = target else { return check };
    if !(MinorVersion(3, 5)..=V3_7).contains(&target) {
        check.not_checked.push(format!("etcdtop knows the upgrades to 3.5, 3.6 and 3.7, not to {target}"));
    }
    for release in members().filter_map(release_of).sorted().dedup() {
        let labels = join_labels(members().filter(|m| release_of(m) == Some(release)));
        let (minor, subject) = (MinorVersion::from(release), format!("{release} on {labels}"));
        let required = [MIN_3_5, MIN_3_6].into_iter().find(|r| MinorVersion::from(*r).next() == target);
        if minor > target {
            let line = format!("{subject} is newer than {target}");
            let next = "correct --to, or follow etcd's downgrade guide";
            check.add("version_too_new", Severity::Critical, line, next);
        } else if minor.next() < target {
            let line = format!("{subject} cannot skip a minor version");
            let command = view.connection.etcdtop(&format!("upgrade-check --to {}", minor.next()));
            let next = format!("upgrade to {} first: {command}", minor.next());
            check.add("version_skipped", Severity::Critical, line, next);
        } else if let Some(required) = required.filter(|required| release < *required) {
            // From 3.5.26 on, only the tools for v2 data are missing.
            let can_fail = target == V3_7 || defects_of(release).any(|d| d.condition == UPGRADE_TO_3_6);
            let severity = if can_fail { Severity::Critical } else { Severity::Warning };
            let line = format!("{subject} is too old: etcd's upgrade guide asks for {required}");
            let next = format!("update to the newest {minor} patch release first, one member at a time");
            check.add("patch_too_old", severity, line, next);
        }
    }
    check
}

/// What the user must check, because no member reports it.
pub fn not_visible(view: &ClusterView, target: Option<MinorVersion>) -> Vec<&'static str> {
    let mut list = vec![
        "flags and config files: etcd does not start with a flag that was removed; see its upgrade guide",
        "whether your clients, Kubernetes version and alerts work with the new version",
        "free disk space of the members, and backups on other hosts",
    ];
    if !members_to_read(view, target).is_empty() {
        list.extend([
            "v2 data while the v2 API is off, hidden v2 keys, v2 users, v2 writes in the WAL: on each host, run \
             etcdutl check v2store --data-dir DIR (etcdutl 3.5.32 or a later 3.5)",
            "a downgrade that was enabled on 3.5",
        ]);
    }
    list
}
