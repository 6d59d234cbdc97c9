//! The rule about the member of this host. It needs no response from that member.

use std::time::Duration;

use itertools::Itertools;

use super::start_advice::{
    DIAGNOSE_AGAIN, ask_other_hosts, describe_denied_file, describe_setting_files, describe_unmounted_file,
    fit_to_host, settings_in_error,
};
use crate::advice::causes::more_memory_advice;
use crate::advice::installation::{Procedure, Repairs};
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::{Finding, Layer, MemberKey, OutageRole, Pane, RuleId};
use crate::diagnose::repair::{
    ClusterRequest, ObjectionKind, REMOVE_FORCE_FLAG, Repair, RepairChoice, advise,
    advise_on_uncompared_member, advise_on_unknown_cluster, advise_revert, check_new_cluster, choose_repair,
    copy_first, describe_cause, needs_choice_before_start, repair_evidence, started_members,
};
use crate::diagnose::rules::data::split;
use crate::diagnose::rules::network::peer_ports::{has_certificate_cause, has_unknown_name};
use crate::diagnose::rules::quorum::missing_voters;
use crate::diagnose::rules::rule::{FindingCollector, Past, Rule, local_member};
use crate::diagnose::rules::settings::configured::is_served;
use crate::diagnose::rules::settings::{identity, proxy, tls};
use crate::model::host::WAL_SEGMENT;
use crate::model::host::local_etcd::{
    CertificateFile, CertificateRole, DataReport, LocalEtcd, SupervisorReport,
};
use crate::model::host::peer_probe::PortState;
use crate::model::host::repair::{DataOrigin, OwnData, OwnSetup, RepairEvidence};
use crate::model::log::{Cause, LogError, LogEvent, LogReport};
use crate::model::text::quoted_path;
use crate::model::units::{age, time_between};
use crate::model::{
    ClusterEvidence, ClusterView, MemberState, MemberView, NamedMember, Part, Revision, Sentence, Severity,
    sentence,
};

pub const RULES: &[Rule] = &[Rule {
    id: RuleId::LocalMemberDown,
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

/// Returns whether a row stands for the member of this host.
/// A member that has never joined has a second row, for its endpoint.
fn is_row_of(input: &Evidence<'_>, etcd: &LocalEtcd, m: &MemberView) -> bool {
    m.has_endpoint_of(etcd)
        || etcd.peering.old_url.as_ref().is_some_and(|url| m.peer_urls.contains(url))
        || input.view.row_of(etcd).is_some_and(|row| std::ptr::eq(row, m))
        || !m.listed && has_no_other_members(input)
}

/// The settings can still name the members from before a recovery. If they start, the old cluster returns.
fn has_no_other_members(input: &Evidence<'_>) -> bool {
    repair_evidence(input.view).is_some_and(|evidence| started_members(&evidence).next().is_none())
}

fn member_down(input: &Evidence<'_>, found: &mut FindingCollector) {
    let Some(etcd) = input.view.local_etcd.as_deref() else { return };
    let Some(cause) = find_cause(input, etcd).or_else(|| interruption(input, etcd)) else {
        return;
    };
    let row = input.view.row_of(etcd);
    // The repair of any cause ends with a start.
    let next = match choose(input) {
        Some((evidence, choice)) => copy_first(&evidence, &choice.repair, cause.next),
        None => cause.next,
    };
    let line = sentence!("{} {}", local_member(input.view, etcd), cause.text);
    let f = found.add(Severity::Critical, row.and_then(|m| m.id), line, next);
    f.members = input.view.members.iter().filter(|m| is_row_of(input, etcd, m)).map(MemberKey::of).collect();
    f.members.extend(row.is_none().then(|| MemberKey::Label(input.view.label_of_name(etcd.name.raw()))));
    f.observations = etcd.error_context.iter().map(Sentence::from).collect();
    f.extend_evidence(row.map(MemberView::state_with_detail));
    f.settings = cause.settings;
    if let Some(log) = &etcd.log {
        f.cause =
            cause.known.or(etcd.obstacles.blocker.as_ref().map(|blocker| blocker.cause)).or(log.cause());
        f.settings.extend(log.exit_error.iter().flat_map(|error| settings_in_error(etcd, error)));
        if f.settings.is_empty()
            && matches!(f.cause, Some(Cause::InvalidSetting | Cause::UnknownFlag | Cause::MissingFile))
        {
            f.observations.extend(describe_setting_files(etcd));
        }
        f.add_evidence(format!("log: {}", log.source));
        f.extend_evidence(log.exit_error.iter().map(|error| format!("last error: {}", error.quote)));
        f.extend_evidence(log.restarts.map(|count| format!("restarts: {count}")));
    } else {
        f.add_evidence("no log of etcd was found");
    }
    f.extend_evidence(etcd.supervisor().map(SupervisorReport::describe));
    f.extend_evidence(etcd.storage.report.iter().flat_map(DataReport::describe));
    f.extend_evidence(
        input.view.peer_probes.iter().map(|probe| format!("peer URL {}: {}", probe.url, probe.state)),
    );
    f.extend_evidence(
        etcd.obstacles.oom_kills.map(|kills| format!("OOM kills of etcd since the boot: {}", kills.count)),
    );
    for (name, arguments) in etcd.restores.last.iter().flat_map(|restore| &restore.other_members) {
        let command = Part::Command(format!("etcdtop {arguments}"));
        f.add_evidence(sentence!(
            "to restore {}, run on its host: {}",
            NamedMember::from_name(name),
            command
        ));
    }
    let undo = etcd.restores.interrupted.as_ref().and_then(|restore| restore.undo_command.as_ref());
    if let Some(command) = undo.cloned().map(Part::Command) {
        f.add_evidence(sentence!("to start the stopped control plane after the repair: {}", command));
    }
    f.extend_evidence(etcd.storage.disk_free.map(|free| format!("free disk space: {free}")));
}

struct LocalCause {
    /// The text follows the name of the member.
    text: Sentence,
    next: NextStep,
    /// Set if the host shows another cause than the log.
    known: Option<Cause>,
    settings: Vec<String>,
}

impl LocalCause {
    fn new(text: impl Into<Sentence>, next: impl Into<NextStep>) -> Self {
        Self { text: text.into(), next: next.into(), known: None, settings: Vec::new() }
    }

    fn with_settings(self, names: &[&str]) -> Self {
        Self { settings: names.iter().map(ToString::to_string).collect(), ..self }
    }
}

fn find_cause(input: &Evidence<'_>, etcd: &LocalEtcd) -> Option<LocalCause> {
    // Files that the user has named have no row.
    let state = input.view.row_of(etcd).map(|m| m.state);
    if state.is_some_and(|state| !state.has_problem() || state.is_healthy()) {
        return blockage(etcd);
    }
    let is_down = !state.is_some_and(MemberState::is_responding);
    let cause = if is_down {
        hung_file(etcd)
            .or_else(|| interruption(input, etcd))
            .or_else(|| displacement(input, etcd))
            .or_else(|| container_problem(etcd))
            .or_else(|| invalid_definition(etcd))
            .or_else(|| blockage(etcd))
            .or_else(|| exit_cause(input, etcd))
            .or_else(|| oom_kill(input, etcd))
    } else {
        blockage(etcd).or_else(|| displacement(input, etcd))
    };
    if cause.is_some() {
        return cause;
    }
    if let Some(cause) = settings_cause(input.view, etcd) {
        return Some(cause);
    }
    // During `kubeadm join`, the kubelet starts the new member by itself.
    let needs_first_start =
        state == Some(MemberState::Unstarted) && !etcd.installation.is_active_static_pod();
    // A container that does not run has no address that could refuse a connection.
    let is_closed = state == Some(MemberState::Refused) || is_down && !etcd.containers.is_empty();
    let is_absent = !etcd.has_process() && (is_closed || needs_first_start);
    // The kubelet stops a pod that does not become ready, and starts it again minutes later.
    let tries_to_join = !is_absent || etcd.installation.is_active_static_pod();
    if tries_to_join && let Some(cause) = join_cause(input, etcd, state) {
        return Some(cause);
    }
    is_absent.then(|| absence(input, etcd))
}

fn choose(input: &Evidence<'_>) -> Option<(RepairEvidence, RepairChoice)> {
    let evidence = repair_evidence(input.view)?;
    let choice = choose_repair(&evidence);
    Some((evidence, choice))
}

/// Returns whether a start would fail, or would make an empty cluster.
fn needs_data(evidence: &RepairEvidence, choice: &RepairChoice) -> bool {
    match choice.repair {
        Repair::Start => false,
        // Only a member that has started empty has good data, no peers, and another repair than a start.
        _ if evidence.peers.iter().all(|peer| !peer.is_listed) => true,
        _ => !evidence.own.data.may_start(),
    }
}

/// Returns whether the files of the member of this host show that a start cannot help.
pub fn needs_repair(input: &Evidence<'_>) -> bool {
    input.view.local_etcd.as_deref().is_some_and(|etcd| {
        etcd.restores.interrupted.is_some()
            || etcd.obstacles.hung_file.is_some()
            || etcd.obstacles.container_problem.is_some()
            || etcd.definition_error().is_some()
            || etcd.storage.report.as_ref().is_some_and(|data| data.damage().is_some())
            || displacement(input, etcd).is_some()
            || !etcd.has_process()
                && choose(input).is_some_and(|(evidence, choice)| needs_data(&evidence, &choice))
    })
}

#[expect(clippy::disallowed_methods, reason = "the data stays, and diagnose::repair gives the next step")]
fn advise_on_lost_data(input: &Evidence<'_>, etcd: &LocalEtcd) -> NextStep {
    if let Some((evidence, choice)) = choose(input) {
        return advise(&evidence, &choice);
    }
    let help = match etcd.installation.manual(Procedure::Replace) {
        Some(manual) => Means::Link(manual.url),
        None => Means::Shell("etcdtop member replace --help".into()),
    };
    let replace = NextStep::new("if the other members have a quorum and your keys, replace it there", help);
    if etcd.installation.row().repairs != Repairs::Etcdtop {
        let new_cluster =
            etcd.installation.new_cluster_step("if they have no quorum", "the host with the newest data");
        return replace.then(new_cluster);
    }
    let stop = etcd.installation.stop_advice();
    let is_cluster_intact = input.view.outage().is_none() && input.view.alarming_change().is_none();
    if let Some(m) = input.view.row_of(etcd).filter(|m| m.listed && is_cluster_intact) {
        return advise_on_uncompared_member(input.view, m).after(stop);
    }
    if let Some(advice) = etcd.installation.volume_advice() {
        if let Some(next) = ask_other_hosts(input.view, etcd) {
            return next;
        }
        let first = NextStep::from("continue only if the other members have no quorum")
            .then("do the next steps for each member: etcdtop can compare only data in volumes");
        return first.then(advice).then(DIAGNOSE_AGAIN);
    }
    if let Some(previous) = etcd.storage.report.as_ref().and_then(|data| data.previous_db) {
        let (data_dir, installation) = (etcd.storage.data_dir.clone(), etcd.installation.clone());
        let revert = advise_revert(&OwnSetup { data_dir, installation, ..OwnSetup::default() }, previous);
        return replace.then("continue only if the other members have no quorum").then(revert);
    }
    let path = etcd.storage.data_dir.as_deref().map(quoted_path);
    let command = format!("recover quorum --dry-run --data-dir={}", path.as_deref().unwrap_or("DIR"));
    NextStep::offline("keep its data, and compare it with the other copies beside it", command)
        .after(replace.then(stop.after("continue only if the other members have no quorum")))
}

fn interruption(input: &Evidence<'_>, etcd: &LocalEtcd) -> Option<LocalCause> {
    let restore = etcd.restores.interrupted.as_ref()?;
    let members: Vec<_> = restore.other_members.iter().map(|name| (name.clone(), Vec::new())).collect();
    let request = ClusterRequest {
        is_recovery: restore.is_recovery,
        revision: Revision(i64::MAX),
        name: etcd.name.raw(),
        members: &members,
        former_names: &[],
    };
    let objections = repair_evidence(input.view).map(|evidence| check_new_cluster(&evidence, &request));
    let objection = objections.into_iter().flatten().find(|objection| objection.kind.is_blocking());
    let text = "is not fully restored: its restore was interrupted";
    let undo = restore.undo_command.as_ref().map(|command| {
        LocalCause::new(
            "and its control plane were stopped by a restore, which is no longer needed",
            NextStep::shell("put the manifests back", command),
        )
    });
    match (&restore.arguments, objection) {
        (None, _) => undo,
        (_, Some(objection)) if objection.kind == ObjectionKind::ClusterIsBack && undo.is_some() => undo,
        (_, Some(objection)) => {
            Some(LocalCause::new(sentence!("{text}, and {}", objection.reason), objection.next))
        }
        (Some(arguments), None) => {
            Some(LocalCause::new(text, NextStep::offline("resume the restore", arguments.to_string())))
        }
    }
}

/// The member must not start as it is: its data is missing or wrong, or another cluster has taken the place
/// of its own.
fn displacement(input: &Evidence<'_>, etcd: &LocalEtcd) -> Option<LocalCause> {
    if split::is_left_behind(input.view) {
        return None;
    }
    let (evidence, choice) = choose(input)?;
    let known = etcd.log.as_ref().and_then(|log| log.exit_error.as_ref()?.known);
    let is_misleading = choice.repair.has_data_to_save()
        || matches!(evidence.own.origin, DataOrigin::CopyOf(_))
        || matches!((known, &choice.repair), (Some(Cause::MemberListDiffers), Repair::Join(_)));
    // The finding for such an error has the same step, and quotes the log.
    if known.is_some_and(|known| known.row().remedy.needs_new_data()) && !is_misleading {
        return None;
    }
    Some(LocalCause::new(describe_cause(&evidence, &choice.repair)?, advise(&evidence, &choice)))
}

fn hung_file(etcd: &LocalEtcd) -> Option<LocalCause> {
    Some(LocalCause::new(
        format!("is down, and it needs {}", etcd.obstacles.hung_file.as_ref()?),
        NextStep::from("repair that mount, or the server behind it").then(DIAGNOSE_AGAIN),
    ))
}

fn container_problem(etcd: &LocalEtcd) -> Option<LocalCause> {
    let (text, next) = etcd.installation.explain_container(etcd.obstacles.container_problem.as_ref()?);
    Some(LocalCause::new(text, next))
}

fn invalid_definition(etcd: &LocalEtcd) -> Option<LocalCause> {
    let text = format!("does not run: {}", etcd.definition_error()?);
    let next = match etcd.installation.unit {
        Some(_) => NextStep::from("correct that file").then(etcd.installation.start_advice()),
        None => "correct that file, and etcd starts by itself".into(),
    };
    Some(LocalCause::new(text, next))
}

fn blockage(etcd: &LocalEtcd) -> Option<LocalCause> {
    // The holder may have the last copy of a deleted db.
    if etcd.has_deleted_db() {
        return None;
    }
    let blocker = etcd.obstacles.blocker.as_ref()?;
    let then = match blocker.cause {
        Cause::DbLocked => "wait until etcd continues".into(),
        _ if etcd.installation.is_active_static_pod() => "wait: etcd starts within 5 min".into(),
        _ => etcd.installation.start_advice(),
    };
    Some(LocalCause::new(format!("does not start: {blocker}"), blocker.advice().then(then)))
}

/// An error of the host comes first: its repair keeps the data, and the damage may be its result.
fn exit_cause(input: &Evidence<'_>, etcd: &LocalEtcd) -> Option<LocalCause> {
    let mut error = etcd.log.as_ref().and_then(|log| log.exit_error.clone());
    // A full disk leaves an incomplete entry in the WAL.
    // etcd needs space for a copy to repair it, and blames the WAL if there is none.
    if let Some(LogError { known: Some(known), .. }) = &mut error
        && *known == Cause::WalNotRepaired
        && etcd.storage.disk_free.is_some_and(|free| free < WAL_SEGMENT)
    {
        *known = Cause::DiskFull;
    }
    let is_of_host = error.as_ref().and_then(|e| e.known).is_some_and(Cause::rules_out_damage);
    match etcd.storage.report.as_ref().and_then(DataReport::damage) {
        Some(damage) if !is_of_host => {
            Some(LocalCause::new(format!("does not start: {damage}"), advise_on_lost_data(input, etcd)))
        }
        _ => Some(from_log(input, etcd, "does not start", &error?)),
    }
}

/// A host can have other processes with the name `etcd`, so a kill does not count if the log continues long
/// after it. In a crash loop, the log already has the next start.
fn oom_kill(input: &Evidence<'_>, etcd: &LocalEtcd) -> Option<LocalCause> {
    /// The kubelet waits up to five minutes before it starts a container again.
    const MAX_RESTART_DELAY: Duration = Duration::from_secs(360);
    let last_at = etcd.obstacles.oom_kills?.last_at;
    let log = etcd.log.as_ref().filter(|log| !log.is_stopped)?;
    let ago = age(time_between(last_at, input.view.at));
    let text = format!("was OOM-killed {ago} ago");
    (time_between(last_at, log.last_line_at?) < MAX_RESTART_DELAY).then(|| LocalCause {
        known: Some(Cause::OutOfMemory),
        ..LocalCause::new(text, more_memory_advice())
    })
}

fn from_log(input: &Evidence<'_>, etcd: &LocalEtcd, state: &str, error: &LogError) -> LocalCause {
    if let Some((text, next)) =
        describe_denied_file(etcd, Some(error)).or_else(|| describe_unmounted_file(etcd, error))
    {
        return LocalCause::new(format!("{state}: {text}. Its log says: {}", error.quote), next);
    }
    let Some(known) = error.known else {
        let source = etcd.log.as_ref().map(|log| log.source.to_string()).unwrap_or_default();
        let next = format!("etcdtop does not know this error: read the lines before it in {source}");
        return LocalCause::new(format!("{state}. Its log says: {}", error.quote), next);
    };
    if matches!(known, Cause::NoPeerToJoin | Cause::PeerProxy)
        && let Some((text, next)) = proxy::describe_proxy(input.view, etcd)
    {
        let text = format!("{state}: it {text}. Its log says: {}", error.quote);
        return LocalCause {
            known: Some(Cause::PeerProxy),
            ..LocalCause::new(text, next.then(DIAGNOSE_AGAIN))
        };
    }
    let next = match (known.advice(&etcd.installation), &etcd.restores.last) {
        (Some(advice), _) => fit_to_host(advice, etcd, known),
        _ if known == Cause::Removed && input.view.members.is_empty() => etcd
            .installation
            .repair_step(
                Procedure::Replace,
                "if you still need it, add it again",
                Means::Offline("member add --help".into()),
            )
            .after("keep etcd stopped"),
        _ if known.row().remedy.needs_new_data() => advise_on_lost_data(input, etcd),
        (None, Some(restore)) if !restore.other_members.is_empty() => {
            format!("this member is restored: restore the others too, with --restore-id={}", restore.id)
                .into()
        }
        _ if !etcd.installation.row().can_inspect_host => advise_on_unknown_cluster(input.view, None),
        _ => NextStep::shell("find the member with the wrong data", "etcdtop diagnose").on("the other hosts"),
    };
    // A failed start creates an empty db in the place of a missing one.
    let has_db =
        etcd.storage.report.as_ref().and_then(|data| data.db).is_some_and(|db| db.revision > Revision(1));
    let text = if known == Cause::DbBehindWal && has_db {
        "its db is older than its WAL"
    } else if known == Cause::AlreadyBootstrapped && etcd.installation.unmounted_data_dir.is_some() {
        "its container was created again, and no volume has kept its data"
    } else {
        &known.row().text
    };
    LocalCause::new(format!("{state}: {text}. Its log says: {}", error.quote), next)
}

fn absence(input: &Evidence<'_>, etcd: &LocalEtcd) -> LocalCause {
    if let Some((evidence, choice)) = choose(input).filter(|(evidence, choice)| needs_data(evidence, choice))
    {
        let text = match (&choice.repair, evidence.own.data) {
            (Repair::StartAsNew(_), _) => "was added, and has not started yet",
            (Repair::RebuildDb, _) => "does not run, and has no db",
            (_, OwnData::DbOnly(_)) => "does not run: its db is valid, but it has no WAL",
            _ => "does not run, and lacks its data",
        };
        let failing = etcd.supervisor().into_iter().filter(|unit| !unit.errors.is_empty());
        let text = [text.into()].into_iter().chain(failing.map(SupervisorReport::describe)).join("; ");
        return LocalCause::new(text, advise(&evidence, &choice));
    }
    if let Some((text, next)) = describe_denied_file(etcd, None) {
        return LocalCause::new(format!("cannot start: {text}"), next);
    }
    let unit = etcd.supervisor().filter(|unit| {
        unit.is_started() || !unit.errors.is_empty() || etcd.installation.is_active_static_pod()
    });
    let of_unit = unit.map(|unit| format!("does not run: {}", unit.describe())).unwrap_or_default();
    let has_errors = unit.is_some_and(|unit| !unit.errors.is_empty());
    if !has_errors
        && let Some((evidence, choice)) = choose(input)
        && needs_choice_before_start(&evidence)
    {
        let text = "does not run, and a snapshot may have data that its db lacks";
        return LocalCause::new(text, advise(&evidence, &choice));
    }
    let start = match unit {
        Some(unit) if !etcd.installation.is_manifest_moved => unit.advice(),
        _ => etcd.installation.start_advice(),
    };
    let stopped = etcd.log.as_ref().map(describe_stop).unwrap_or_default();
    let (text, next) = match &etcd.log {
        _ if etcd.installation.is_manifest_moved => ("was stopped", start),
        log if has_errors || unit.is_some() && log.as_ref().is_none_or(|log| log.is_stopped) => {
            (&*of_unit, start)
        }
        Some(log) if log.is_stopped => (&*stopped, start),
        // etcd logs a signal only after it has become ready.
        Some(log) if log.has_leader != Some(true) && missing_voters::find(input.view).is_some() => {
            ("does not run: it was probably stopped while it waited for a quorum", start)
        }
        Some(_) => (
            "does not run, and its log has no error: it was killed, or stopped before it was ready",
            NextStep::shell("look for the OOM killer", "dmesg").then(start),
        ),
        None => (
            "does not run, and etcdtop has found no log",
            start.then(input.view.give_log_advice(&etcd.installation).only_if("if it exits")),
        ),
    };
    let next = if etcd.has_force_new_cluster { next.after(REMOVE_FORCE_FLAG) } else { next };
    LocalCause::new(text, next)
}

/// A member also counts as stopped if its files have changed since its last error.
fn describe_stop(log: &LogReport) -> String {
    let last_end =
        log.events.iter().rfind(|(_, event)| matches!(event, LogEvent::Stopped | LogEvent::Failed));
    match (last_end, &log.last_failure) {
        (Some((_, LogEvent::Failed)), Some(error)) => {
            format!("does not run. Its last error, which may no longer apply: {}", error.quote)
        }
        _ => "was stopped".into(),
    }
}

fn join_cause(input: &Evidence<'_>, etcd: &LocalEtcd, state: Option<MemberState>) -> Option<LocalCause> {
    if input.view.row_of(etcd).is_some_and(|m| has_certificate_cause(input.view, m)) {
        return None;
    }
    let peer = etcd.certificates.iter().find(|file| file.role == CertificateRole::Peer);
    // A single member does not use its peer certificate.
    if input.view.member_count() != 1
        && let Some(cause) = peer.and_then(|file| peer_certificate_problem(input, file))
    {
        return Some(cause);
    }
    // If the credentials of etcdtop are wrong, the member may be healthy, and the warning may be about one
    // dead peer.
    let is_unknown = matches!(state, Some(MemberState::Auth | MemberState::Tls));
    if !is_unknown
        && let Some(log) = &etcd.log
        && let Some(error) = &log.join_error
    {
        // The finding of the probes says which names fail.
        let is_of_name = matches!(error.known, Some(Cause::PeerNameUnknown | Cause::PeerCertificateAddress));
        if !is_of_name || !has_unknown_name(input.view) {
            // A part of a log can be of a member that has joined long ago.
            let is_waiting = state.is_some()
                || log.has_leader == Some(false)
                || log.times_of(LogEvent::Started).next().is_some();
            return Some(from_log(
                input,
                etcd,
                if is_waiting { "cannot join" } else { "logs a problem" },
                error,
            ));
        }
    }
    closed_peer_port(input, etcd)
}

fn closed_peer_port(input: &Evidence<'_>, etcd: &LocalEtcd) -> Option<LocalCause> {
    // A host behind NAT may not reach its own public address, so only a refusal counts for it.
    let refused =
        input.view.peer_probes.iter().find(|probe| probe.is_own && probe.state == PortState::Refused);
    let url = match &etcd.peering.old_url {
        Some(url) => url.to_string(),
        None if etcd.peering.listens_at_peer_url => return None,
        None => refused?.url.to_string(),
    };
    let change = etcd
        .installation
        .by_owner("put that address into --listen-peer-urls", "give the host that address again");
    let text = format!("cannot join: it does not listen at its peer URL {url}");
    let next =
        NextStep::from("save a snapshot if it responds").then(format!("then {change}, and restart it"));
    Some(LocalCause::new(text, next).with_settings(&["listen-peer-urls"]))
}

/// etcd reads the file for each connection, so a new certificate needs no restart.
fn peer_certificate_problem(input: &Evidence<'_>, file: &CertificateFile) -> Option<LocalCause> {
    let installation = input.view.installation();
    let (problem, next) = if let Some(host) = &file.missing_host {
        (format!("lacks its address {host}"), installation.peer_certificate_advice(file, host))
    } else if file.not_after <= input.view.at {
        (format!("expired on {}", file.not_after.strftime("%F")), installation.file_renewal_advice(file))
    } else if file.not_before > input.view.at {
        (format!("is not valid before {}", file.not_before), "correct the clock of this host".into())
    } else {
        return None;
    };
    let text = format!("cannot join: its peer certificate {} {problem}", file.path);
    Some(LocalCause::new(text, next))
}

fn settings_cause(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<LocalCause> {
    let pending = &etcd.settings.pending;
    let listeners = etcd.settings.settings.urls("listen-client-urls");
    let serves_stored_url = etcd.client_url.as_ref().is_some_and(|url| is_served(url, &listeners));
    // etcdtop has connected to the stored URL.
    // With another directory, a restart could start an empty cluster.
    if pending.contains(&"listen-client-urls") && !serves_stored_url {
        let mut next = NextStep::from(DIAGNOSE_AGAIN).after("restart it");
        if pending.iter().any(|name| name.ends_with("-dir")) {
            next = next.after("check that its new directory has the data that you want");
        }
        let is_reached = evidence.row_of(etcd)?.state.is_responding();
        let cause = LocalCause::new("still runs with its former settings, at another URL", next);
        return (!is_reached).then(|| cause.with_settings(&["listen-client-urls"]));
    }
    if let Some((text, next)) = identity::describe_new_address(evidence, etcd) {
        return Some(
            LocalCause::new(text, next).with_settings(&["initial-advertise-peer-urls", "listen-peer-urls"]),
        );
    }
    let (setting, text, next) = tls::describe_peer_problem(evidence, etcd)?;
    Some(LocalCause::new(text, next).with_settings(&[setting]))
}
