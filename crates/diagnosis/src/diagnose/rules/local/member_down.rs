//! Says why the member of this host does not serve. The rule needs no response from that member.
//!
//! The finding is critical, and has one cause. For a member that **does not respond**, and for files that the
//! user has named, that is the first of:
//!
//! 1. One of its files is on a mount that hangs.
//! 2. A restore was interrupted (`data.rs`).
//! 3. Its data is missing or wrong, so it must not start as it is (`data.rs`).
//! 4. Its container is paused, dead or cannot start, or Docker is stopped.
//! 5. Its manifest, a file of its unit, or a config file of its distribution cannot be used.
//! 6. Another process has its port or its lock. This does not count if its db was deleted while it runs.
//! 7. It has exited with an error, or its db or WAL is damaged (`exit.rs`).
//! 8. It was OOM-killed (`exit.rs`).
//! 9. A setting keeps it from its clients or its peers (`joining.rs`).
//! 10. It cannot join its peers (`joining.rs`). If 11 applies too, this counts only for a static pod.
//! 11. It has no process, and it refuses connections, has a container, or awaits its first start
//!     (`no_process.rs`).
//!
//! For a member that responds **without a leader**, the order is 6, 3, 9, 10, 2.
//! For a member that is **healthy**, or not known to fail, it is 6, 2. Without a cause, there is no finding.
//! The steps end with the start of the member, where that is safe (`start.rs`).
//!
//! Example: m1 refuses connections, nginx has its port, and its log ends with "address already in use".
//! Both 6 and 7 apply, so the finding is "m1 does not start: process 812 (nginx, ...) holds its port 2379".
//! If its data disk is not mounted either, the finding is about that disk (3).

mod cause;
mod data;
mod exit;
mod joining;
mod logged_error;
mod no_process;
mod start;

use super::start_advice::{describe_setting_files, diagnose_again, settings_in_error};
use crate::advice::change::{Change, harmless};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Finding, Layer, MemberKey, OutageRole, Pane, RuleId};
use crate::diagnose::repair::{copy_first, repair_evidence, started_members};
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, local_member};
use crate::diagnose::rules::space::disk::add_large_files;
use crate::model::host::WAL_SEGMENT;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::log::{Cause, LogReport};
use crate::model::{
    ClusterEvidence, ClusterView, MemberState, MemberView, NamedMember, Part, Sentence, Severity, sentence,
};
use cause::LocalCause;
use data::{LocalRepair, interrupted_restore, wrong_data};
use exit::{failed_start, oom_kill};
use joining::{failed_join, wrong_setting};
use no_process::explain_missing_process;
use start::{needs_care, then_start};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::LocalMemberDown,
    label: "unstable",
    meaning: "A member that exits at its start cannot say why to a client. etcdtop reads the evidence on \
        its host, and changes nothing. Errors of the host or of the settings leave the data intact. A \
        member with damaged or lost data needs new data: from the other members if they have a quorum, \
        else from the newest copy that this host knows.",
    past: Past::OfMembers("did not run, or could not join"),
    pane: Pane::Log,
    find: member_down,
    role: Some(OutageRole::LocalCause),
    layer: Some(Layer::Process),
    explains,
    ..Rule::DEFAULT
}];

fn explains(cause: &Finding, effect: &Finding, _: &ClusterView) -> bool {
    match effect.key.rule {
        RuleId::Unreachable => effect.members.is_empty() || cause.is_about_any(&effect.members),
        RuleId::QuorumRecovery => cause.next.steps().ends_with(effect.next.steps()),
        RuleId::MemberNotServing
        | RuleId::StrayEndpoint
        | RuleId::PeerUrlDiffers
        | RuleId::TlsSetting
        | RuleId::UrlUnusable => cause.is_about_all(&effect.members),
        _ => false,
    }
}

fn member_down(input: &RuleInput<'_>, found: &mut FindingCollector) {
    let evidence = input.evidence;
    let Some(etcd) = evidence.local_etcd.as_deref() else { return };
    let Some(cause) = find_cause(evidence, etcd) else { return };
    // The repair of any cause ends with a start, and the leader can then overwrite the data.
    let next = match LocalRepair::choose(evidence) {
        Some(repair) => copy_first(&repair.evidence, &repair.choice.repair, cause.next),
        None => cause.next,
    };
    let row = evidence.row_of(etcd);
    let line = sentence!("{} {}", local_member(evidence, etcd), cause.text);
    let f = found.add(Severity::Critical, row.and_then(|m| m.id), line, next);
    f.members = evidence.members.iter().filter(|m| is_row_of(evidence, etcd, m)).map(MemberKey::of).collect();
    f.observations.extend(cause.observation);
    f.observations.extend(etcd.error_context.iter().map(Sentence::from));
    f.settings = cause.settings;
    match row {
        Some(row) => f.add_evidence(row.state_with_detail()),
        None => f.members.push(MemberKey::Label(evidence.label_of_name(etcd.name.raw()))),
    }
    match &etcd.log {
        Some(log) => {
            let of_blocker = etcd.obstacles.blocker.as_ref().map(|blocker| blocker.cause);
            f.cause = cause.known.or(of_blocker).or(log.cause());
            add_log_evidence(f, etcd, log);
        }
        None => f.add_evidence("no log of etcd was found"),
    }
    add_host_evidence(f, evidence, etcd);
    let is_disk_full = f.cause == Some(Cause::DiskFull);
    add_large_files(
        f,
        etcd.storage.full_disks.first().filter(|disk| is_disk_full || disk.free < WAL_SEGMENT),
    );
}

fn find_cause(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let Some(row) = evidence.row_of(etcd) else {
        // Files that the user has named have no row.
        return cause_without_response(evidence, etcd);
    };
    if !row.state.has_failed() {
        return cause_while_healthy(evidence, etcd);
    }
    if row.state.is_responding() {
        return cause_without_leader(evidence, etcd);
    }
    cause_without_response(evidence, etcd)
}

/// The response can come from another etcd at its port, and a restore can have left the control plane down.
fn cause_while_healthy(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    blocking_process(evidence, etcd).or_else(|| interrupted_restore(evidence, etcd))
}

fn cause_without_leader(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    if let Some(cause) = blocking_process(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = wrong_data(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = wrong_setting(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = failed_join(evidence, etcd) {
        return Some(cause);
    }
    interrupted_restore(evidence, etcd)
}

fn cause_without_response(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    if let Some(cause) = hung_file(etcd) {
        return Some(cause);
    }
    // These two come before the causes whose repair is a start: the member must not start with this data.
    if let Some(cause) = interrupted_restore(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = wrong_data(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = container_problem(etcd) {
        return Some(cause);
    }
    if let Some(cause) = invalid_definition(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = blocking_process(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = failed_start(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = oom_kill(evidence, etcd) {
        return Some(cause);
    }
    if let Some(cause) = wrong_setting(evidence, etcd) {
        return Some(cause);
    }
    if !is_known_not_to_run(evidence, etcd) {
        return failed_join(evidence, etcd);
    }
    // The kubelet stops a pod that does not become ready, and starts it again minutes later.
    if etcd.installation.is_active_static_pod()
        && let Some(cause) = failed_join(evidence, etcd)
    {
        return Some(cause);
    }
    Some(explain_missing_process(evidence, etcd))
}

/// For a member that does not respond. etcdtop may not see its process, so a second sign is needed.
fn is_known_not_to_run(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> bool {
    if etcd.has_process() {
        return false;
    }
    // A container that does not run has no address that could refuse a connection.
    if !etcd.containers.is_empty() {
        return true;
    }
    match evidence.row_of(etcd).map(|m| m.state) {
        Some(MemberState::Refused) => true,
        // During `kubeadm join`, the kubelet starts the new member by itself.
        Some(MemberState::Unstarted) => !etcd.installation.is_active_static_pod(),
        _ => false,
    }
}

fn hung_file(etcd: &LocalEtcd) -> Option<LocalCause> {
    let file = etcd.obstacles.hung_file.as_ref()?;
    let next = Change::new("repair that mount, or the server behind it").measured().then(diagnose_again());
    Some(LocalCause::new(format!("is down, and it needs {file}"), next))
}

fn container_problem(etcd: &LocalEtcd) -> Option<LocalCause> {
    let problem = etcd.obstacles.container_problem.as_ref()?;
    let (text, next) = etcd.installation.explain_container(problem);
    Some(LocalCause::new(text, next))
}

fn invalid_definition(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let error = etcd.definition_error()?;
    let correct = Change::new("correct that file").measured();
    let next = if etcd.installation.unit.is_some() {
        then_start(evidence, etcd, correct)
    } else if etcd.installation.kind.is_managed() {
        // A server whose data is missing can start an empty cluster, and its data was not inspected.
        correct.then(diagnose_again())
    } else {
        Change::new("correct that file, and etcd starts by itself").measured()
    };
    Some(LocalCause::new(format!("does not run: {error}"), next))
}

fn blocking_process(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    // The step stops the blocker, which may have the last copy of a deleted db.
    if etcd.has_deleted_db() {
        return None;
    }
    let blocker = etcd.obstacles.blocker.as_ref()?;
    let next = if blocker.cause == Cause::DbLocked && etcd.has_process() {
        blocker.advice().then(harmless!("wait until etcd continues"))
    } else {
        then_start(evidence, etcd, blocker.advice())
    };
    Some(LocalCause::new(format!("does not start: {blocker}"), next))
}

/// Returns whether the member of this host has a problem that a finding about its restarts would hide.
pub fn needs_repair(evidence: &ClusterEvidence) -> bool {
    let Some(etcd) = evidence.local_etcd.as_deref() else { return false };
    find_cause(evidence, etcd).is_some_and(|cause| !cause.is_one_exit || needs_care(evidence, etcd))
}

/// Returns whether the finding covers a row.
/// A member that has never joined has a second row, for its endpoint.
fn is_row_of(evidence: &ClusterEvidence, etcd: &LocalEtcd, m: &MemberView) -> bool {
    let is_own_row = evidence.row_of(etcd).is_some_and(|row| std::ptr::eq(row, m));
    let has_old_url = etcd.peering.old_url.as_ref().is_some_and(|url| m.peer_urls.contains(url));
    if is_own_row || has_old_url || m.has_endpoint_of(etcd) {
        return true;
    }
    // The settings can still name the members from before a recovery. They must get no finding that starts
    // them, because the old cluster would return.
    !m.listed && has_no_other_members(evidence)
}

fn has_no_other_members(evidence: &ClusterEvidence) -> bool {
    repair_evidence(evidence).is_some_and(|facts| started_members(&facts).next().is_none())
}

fn add_log_evidence(f: &mut Finding, etcd: &LocalEtcd, log: &LogReport) {
    f.add_evidence(format!("log: {}", log.source));
    if let Some(error) = &log.exit_error {
        if !f.quotes(&error.quote) {
            f.add_evidence(format!("last error: {}", error.quote));
        }
        f.settings.extend(settings_in_error(etcd, error));
    }
    if let Some(count) = log.restarts {
        f.add_evidence(format!("restarts: {count}"));
    }
    let is_about_setting =
        matches!(f.cause, Some(Cause::InvalidSetting | Cause::UnknownFlag | Cause::MissingFile));
    if is_about_setting && f.settings.is_empty() {
        f.observations.extend(describe_setting_files(etcd));
    }
}

fn add_host_evidence(f: &mut Finding, evidence: &ClusterEvidence, etcd: &LocalEtcd) {
    if let Some(unit) = etcd.supervisor() {
        f.add_evidence(unit.describe());
    }
    if let Some(report) = &etcd.storage.report {
        f.extend_evidence(report.describe());
    }
    for probe in &evidence.peer_probes {
        f.add_evidence(format!("peer URL {}: {}", probe.url, probe.state));
    }
    if let Some(kills) = etcd.obstacles.oom_kills {
        f.add_evidence(format!("OOM kills of etcd since the boot: {}", kills.count));
    }
    if let Some(restore) = &etcd.restores.last {
        for (name, arguments) in &restore.other_members {
            let member = NamedMember::from_name(name);
            let command = Part::Command(format!("etcdtop {arguments}"));
            f.add_evidence(sentence!("to restore {}, run on its host: {}", member, command));
        }
    }
    if let Some(restore) = &etcd.restores.interrupted
        && let Some(undo) = &restore.undo_command
    {
        let command = Part::Command(undo.clone());
        f.add_evidence(sentence!("to start the stopped control plane after the repair: {}", command));
    }
    if let Some(free) = etcd.storage.disk_free {
        f.add_evidence(format!("free disk space: {free}"));
    }
}
