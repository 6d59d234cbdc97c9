//! The checks before an upgrade. A check that lacks data says so, and never counts as passed.
//!
//! - **Health:** each finding of `diagnose` above a note.
//! - **Versions:** a member is critical if it is newer than the target, or would skip a minor version. A
//!   patch release that is too old for the upgrade, or an earlier upgrade that is not complete,
//!   is a warning or critical.
//! - **Backup:** a warning without a recent, verified snapshot.
//! - **Flags** of the members on this host: critical if the target does not start with one,
//!   a warning if it ignores one. An ignored `--peer-skip-client-san-verification` is critical too.
//! - **Data:** see `from_3_5.rs` and `from_3_6.rs`.
//!
//! Example: all members run 3.5.30, and the target is 3.7.
//! That is critical, and the step is to upgrade to 3.6 first.

mod check;
mod evidence;
mod from_3_5;
mod from_3_6;

use itertools::Itertools;

use self::from_3_5::MIN_3_5;
use super::diagnoser::Diagnoser;
use super::evidence::{LatestSnapshot, Sources};
use super::finding::{Finding, FindingKind};
use crate::advice::change::{Change, harmless};
use crate::advice::next_step::{Action, Means, NextStep};
use crate::model::cluster::upgrade::{cluster_version, downgrade_target, minor_of, release_of};
use crate::model::version::flags::{ConfigKey, FlagInUse, SettingForm, unsupported_flags};
use crate::model::version::known_defects::{
    KNOWN_ON, UPGRADE_TO_3_6, defects_of, is_supported, last_fix_for,
};
use crate::model::version::{MinorVersion, Release, V3_5, V3_7};
use crate::model::{ClusterEvidence, ClusterView, Part, Severity};

pub use self::check::UpgradeCheck;
pub use self::evidence::UpgradeEvidence;
pub use self::from_3_5::{MemberLists, MemberStores, members_to_read};

/// The release that etcd's upgrade guide asks for.
const MIN_3_6: Release = Release(3, 6, 11);

fn add_finding(check: &mut UpgradeCheck, evidence: &ClusterEvidence, f: Finding) {
    let name = if f.kind == FindingKind::Downgrade { "downgrade" } else { f.key.rule.as_str() };
    let line = itertools::join([f.line()].into_iter().chain(f.all_observations()), "; ");
    check.add(name, f.severity, line, f.next.with_flags(&evidence.connection)).kind = f.kind;
}

/// The minor version after that of the oldest member. `None` if no member has reported a version.
pub fn default_target(view: &ClusterView) -> Option<MinorVersion> {
    view.members.iter().filter_map(release_of).min().map(|oldest| MinorVersion::from(oldest).next())
}

/// Runs the checks of `upgrade-check`. Without a `target`, only those of health, versions and backup.
pub fn check_upgrade(
    evidence: &ClusterEvidence,
    sources: &Sources<'_>,
    target: Option<MinorVersion>,
    upgrade: &UpgradeEvidence,
) -> Vec<UpgradeCheck> {
    let mut health = check_voters(evidence);
    let mut versions = check_versions(evidence, target, upgrade);
    let mut backup = UpgradeCheck::new("backup", "a verified snapshot of the last 26 h on this host");
    if sources.backup == LatestSnapshot::Unknown {
        backup.not_checked.push("the cluster id is unknown, or the snapshot directory cannot be read".into());
    }
    // An upgrade needs a newer snapshot than the user may accept on other days.
    let findings = Diagnoser::once(evidence, &Sources { max_backup_age: None, ..*sources }).findings;

    for f in findings {
        match f.kind {
            // The note about a restore drill has a subject.
            FindingKind::Backup if f.key.subject.is_none() => {
                let next = harmless!("save a snapshot").by_action(Action::SaveSnapshot);
                add_finding(&mut backup, evidence, Finding { severity: Severity::Warning, next, ..f });
            }
            _ => add_problem(&mut health, &mut versions, evidence, f),
        }
    }
    add_release_notes(&mut versions, evidence);
    let mut checks = vec![health, versions, backup];
    if let Some(target) = target {
        checks.extend(check_members(evidence, target, upgrade));
    }
    pause_running_upgrade(&mut checks);
    checks
}

/// Adds a finding above a note to the check that it belongs to.
fn add_problem(
    health: &mut UpgradeCheck,
    versions: &mut UpgradeCheck,
    evidence: &ClusterEvidence,
    mut f: Finding,
) {
    if f.severity == Severity::Note {
        return;
    }
    if f.kind == FindingKind::Downgrade {
        f.severity = Severity::Critical;
    }
    match f.kind {
        FindingKind::Downgrade | FindingKind::Upgrade | FindingKind::Defect => {
            add_finding(versions, evidence, f);
        }
        _ => add_finding(health, evidence, f),
    }
}

/// The finding about a running upgrade knows nothing of the other checks, and may advise to go on.
fn pause_running_upgrade(checks: &mut [UpgradeCheck]) {
    let next = if checks.iter().any(|check| check.severity() == Some(Severity::Critical)) {
        "resolve the critical findings before you upgrade another member"
    } else if checks.iter().any(|check| !check.not_checked.is_empty()) {
        "complete the checks before you upgrade another member"
    } else {
        return;
    };
    for f in checks.iter_mut().flat_map(|c| &mut c.findings).filter(|f| f.kind == FindingKind::Upgrade) {
        f.next = Change::new(next).measured();
    }
}

/// Checks whether `target` can start with the flags and the data of each member.
fn check_members(view: &ClusterView, target: MinorVersion, evidence: &UpgradeEvidence) -> Vec<UpgradeCheck> {
    let mut checks: Vec<_> = check_flags(view, target, evidence).into_iter().collect();
    if !evidence.stores.is_empty() {
        checks.extend([from_3_5::check_member_lists(&evidence.stores), from_3_5::check_v2(&evidence.stores)]);
    }
    if target == V3_7 {
        checks.extend(from_3_6::check_wal(view, evidence));
    }
    checks
}

fn check_voters(view: &ClusterView) -> UpgradeCheck {
    let mut check = UpgradeCheck::new("health", "members, quorum, alarms, space, lag");
    match view.voter_count() {
        0 => check.not_checked.push("the member list is unknown, so there may be more members".into()),
        1 | 2 => {
            let line = "with fewer than 3 voters, the cluster stops while one restarts".into();
            check.add(
                "restart_stops_cluster",
                Severity::Note,
                line,
                Change::new("plan a downtime").measured(),
            );
        }
        _ => {}
    }
    check
}

fn check_versions(
    evidence: &ClusterEvidence,
    target: Option<MinorVersion>,
    upgrade: &UpgradeEvidence,
) -> UpgradeCheck {
    let mut check =
        UpgradeCheck::new("versions", "upgrade path, defects, support, cluster version, downgrade");
    let members = evidence.members.iter().filter(|m| !evidence.is_unmatched_endpoint(m));
    let unknown = members.clone().filter(|m| release_of(m).is_none());
    check.not_checked.extend(unknown.map(|m| format!("the version of {} is unknown", m.label())));
    let Some(target) = target else { return check };
    if !(V3_5..=V3_7).contains(&target) {
        check.not_checked.push(format!("etcdtop knows the upgrades to 3.5, 3.6 and 3.7, not to {target}"));
    }
    for release in members.clone().filter_map(release_of).sorted().dedup() {
        let labels = Part::members(members.clone().filter(|m| release_of(m) == Some(release)));
        check_release(&mut check, evidence, release, &labels, target);
    }
    check_cluster_version(&mut check, evidence, target);
    if upgrade.has_auth && members.filter_map(minor_of).any(|minor| minor < V3_5) {
        let line =
            "authentication is on, and etcd does not support a rolling upgrade from 3.4 with it (etcd#11943)";
        let next = Change::new("plan a downtime: stop all members, and start them with 3.5").measured();
        check.add("auth_from_3_4", Severity::Warning, line.into(), next);
    }
    check
}

/// Checks whether the `members` that run `release` can go to `target` in one step.
fn check_release(
    check: &mut UpgradeCheck,
    evidence: &ClusterEvidence,
    release: Release,
    members: &Part,
    target: MinorVersion,
) {
    let minor = MinorVersion::from(release);
    let subject = format!("{release} on {members}");
    if minor > target {
        let line = format!("{subject} is newer than {target}");
        let manual = Means::Link("https://etcd.io/docs/latest/downgrades/");
        let next = Change::new("correct --to")
            .measured()
            .then(Change::new("follow the manual").by(manual).only_if(format!("to go back to {target}")));
        check.add("version_too_new", Severity::Critical, line, next);
        return;
    }
    if minor.next() < target {
        let line = format!("{subject} cannot skip a minor version");
        let command = evidence.connection.etcdtop(&format!("upgrade-check --to {}", minor.next()));
        let next = Change::new(format!("upgrade to {} first", minor.next())).by_shell(command).measured();
        check.add("version_skipped", Severity::Critical, line, next);
        return;
    }
    if let Some(required) = required_release(target)
        && release < required
    {
        // From 3.5.26 on, only the tools for v2 data are missing.
        let can_fail = target == V3_7 || defects_of(release).any(|d| d.condition == UPGRADE_TO_3_6);
        let severity = if can_fail { Severity::Critical } else { Severity::Warning };
        let line = format!("{subject} is too old: etcd's upgrade guide asks for {required}");
        let next =
            Change::new(format!("update to the newest {minor} patch release first, one member at a time"))
                .measured();
        check.add("patch_too_old", severity, line, next);
    }
}

/// Returns the oldest release from which etcd's guide allows the upgrade to `target`.
fn required_release(target: MinorVersion) -> Option<Release> {
    [MIN_3_5, MIN_3_6].into_iter().find(|release| MinorVersion::from(*release).next() == target)
}

fn add_release_notes(check: &mut UpgradeCheck, view: &ClusterView) {
    for release in view.members.iter().filter_map(release_of).sorted().dedup() {
        if let Some(fixed) = last_fix_for(release) {
            let line = format!("etcd {release} has known defects; {}", describe_last_fix(fixed));
            let next =
                Change::new(format!("update to the newest {} patch release", MinorVersion::from(release)))
                    .measured();
            let f = check.add("known_defects", Severity::Note, line, next);
            f.evidence = defects_of(release).map(|d| d.describe(release)).collect();
        } else {
            check.what = format!("{}; {}", check.what, describe_last_fix(release));
        }
        if !is_supported(release, view.at) {
            let line = format!("etcd {release} is out of support");
            check.add(
                "version_unsupported",
                Severity::Note,
                line,
                Change::new("upgrade, one minor version at a time").measured(),
            );
        }
    }
}

/// Names the date, because etcd's later releases will fix more.
fn describe_last_fix(release: Release) -> String {
    let limit = if defects_of(release).next().is_some() { " that a patch release fixes" } else { "" };
    format!("{release} has no defect known on {KNOWN_ON}{limit}")
}

/// The last upgrade is complete only when the leader has raised the cluster version.
fn check_cluster_version(check: &mut UpgradeCheck, evidence: &ClusterEvidence, target: MinorVersion) {
    let Some(oldest) = evidence.members.iter().filter_map(minor_of).min() else { return };
    match cluster_version(evidence) {
        None => check
            .not_checked
            .push("the cluster version is unknown without /metrics: use --metrics-url".into()),
        Some(version) if version < oldest && downgrade_target(evidence).is_none() => {
            let severity = if target > oldest { Severity::Critical } else { Severity::Warning };
            let line =
                format!("the cluster version is still {version}, so the upgrade to {oldest} is not complete");
            let next =
                Change::new("start each member that is down, also a learner, or remove it if it is gone")
                    .by_shell(evidence.connection.etcdtop("member list"))
                    .only_if("if it stays so")
                    .after(harmless!("wait a few seconds"));
            check.add("cluster_version_old", severity, line, next);
        }
        Some(_) => {}
    }
}

/// What the user must check, because no member reports it.
pub fn not_visible(view: &ClusterView, target: Option<MinorVersion>) -> Vec<&'static str> {
    let mut list = vec![
        "flags of members on other hosts: etcd does not start with a removed flag; run upgrade-check on \
         each host",
        "whether your clients, Kubernetes version and alerts work with the new version",
        "free disk space of the members, and backups on other hosts",
    ];
    if target == Some(V3_5) {
        list.push(
            "authentication by client certificates: with it, etcd supports no rolling upgrade from 3.4",
        );
    }
    if !members_to_read(view, target).is_empty() {
        list.extend([
            "v2 data while the v2 API is off, hidden v2 keys, v2 users, v2 writes in the WAL: on each \
             host, run etcdutl check v2store --data-dir DIR (etcdutl 3.5.32 or a later 3.5)",
            "a downgrade that was enabled on 3.5",
        ]);
    }
    list
}

/// Returns `None` if no member that must change its version runs on this host.
fn check_flags(view: &ClusterView, target: MinorVersion, evidence: &UpgradeEvidence) -> Option<UpgradeCheck> {
    if evidence.local.is_empty() {
        return None;
    }
    let mut check = UpgradeCheck::new("flags", "flags of members on this host that the new version lacks");
    for (id, local) in &evidence.local {
        let name = view.name_of(*id);
        let from = view.member(*id).and_then(minor_of);
        if let Some(from) = from.filter(|from| unsupported_flags(*from, target).is_empty()) {
            check
                .not_checked
                .push(format!("etcdtop does not know which flags of {from} are missing in {target}"));
        } else if let Err(reason) = local {
            check.not_checked.push(format!("the flags of {name} are unknown: {reason}"));
        }
        let Ok(local) = local else { continue };
        for flag in &local.flags {
            add_unsupported_flag(&mut check, &name, flag, target);
        }
    }
    Some(check)
}

fn add_unsupported_flag(check: &mut UpgradeCheck, member: &str, used: &FlagInUse, target: MinorVersion) {
    let flag = &used.flag;
    let text = match flag.value {
        Some(value) => format!("{}={value}", flag.name),
        None => flag.name.clone(),
    };
    let without_dashes = flag.replacement.as_deref().and_then(|text| text.strip_prefix("--"));
    let change = match (&flag.replacement, without_dashes, used.form) {
        (_, Some(text), SettingForm::ConfigKey) if flag.config_key == ConfigKey::Same => {
            format!("write {} in the config file", text.replacen('=', ": ", 1))
        }
        (_, Some(text), SettingForm::Argument) => format!("use {text} in etcd-arg"),
        (Some(replacement), ..) => format!("use {replacement}"),
        (None, ..) => "remove it".to_owned(),
    };
    let next = Change::new(format!(
        "{change} on each member, and restart them with the same version, one at a time"
    ))
    .measured();
    if used.prevents_start {
        let line = format!("{member} runs with --{text}, and {target} does not start with it");
        check.add("flag_removed", Severity::Critical, line, next);
    } else if flag.name.ends_with("peer-skip-client-san-verification") {
        let line =
            format!("{member} has {text}, and {target} ignores it, so it can refuse the other members");
        check.add(
            "setting_ignored",
            Severity::Critical,
            line,
            with_config_key(next, flag.config_key, target),
        );
    } else {
        let line = format!("{member} has {text} in its environment or config file, and {target} ignores it");
        check.add("setting_ignored", Severity::Warning, line, with_config_key(next, flag.config_key, target));
    }
}

fn with_config_key(next: NextStep, key: ConfigKey, target: MinorVersion) -> NextStep {
    let text = match key {
        ConfigKey::Same => return next,
        ConfigKey::Other(key) => format!("in a config file, the key is {key}"),
        ConfigKey::InSection { section, key } => {
            format!("in a config file, the key is {key} below {section}")
        }
        ConfigKey::Missing => {
            format!("use flags instead of a config file, in which {target} has no key for it")
        }
    };
    next.then(Change::new(text).measured())
}

#[cfg(test)]
mod tests;
