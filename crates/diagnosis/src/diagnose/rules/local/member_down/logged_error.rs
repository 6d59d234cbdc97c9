//! Explains an error in the log of the member whose condition this host has not tested.

use std::time::Duration;

use super::cause::LocalCause;
use super::data::advise_on_lost_data;
use crate::advice::change::{Change, harmless};
use crate::advice::installation::Procedure;
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::repair::advise_on_unknown_cluster;
use crate::diagnose::rules::local::start_advice::{advise_on_untested_error, diagnose_again};
use crate::diagnose::rules::settings::proxy;
use crate::model::host::local_etcd::LocalEtcd;
use crate::model::log::{Cause, LogError};
use crate::model::units::time_between;
use crate::model::{ClusterEvidence, Part, Revision, sentence};

/// Returns the time since the last exit with an error. The end of a log that the user has named is not now.
pub(super) fn error_age(evidence: &ClusterEvidence, etcd: &LocalEtcd) -> Option<Duration> {
    evidence.row_of(etcd)?;
    Some(time_between(etcd.log.as_ref()?.failed_at()?, evidence.at))
}

/// Explains a logged error. `symptom` starts the text, for example "does not start".
pub(super) fn explain_error(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
    symptom: &str,
    error: &LogError,
) -> LocalCause {
    let Some(known) = error.known else {
        let source = etcd.log.as_ref().map_or_default(|log| log.source.to_string());
        let next = harmless!("read the lines before it in {}: etcdtop does not know this error", source);
        // The quote is all that is known about the cause.
        let quote = Part::Quote(error.quote.clone());
        return LocalCause::new(sentence!("{symptom}. Its log says: {quote}"), next);
    };
    if let Some((text, next)) = describe_proxy(evidence, etcd, error) {
        let text = format!("{symptom}: it {text}");
        return LocalCause::new(text, next.then(diagnose_again()))
            .with_quote(error)
            .with_known(Cause::PeerProxy);
    }
    let text = describe_known_error(etcd, known);
    LocalCause::new(format!("{symptom}: {text}"), advise_on_known_error(evidence, etcd, error, known))
        .with_quote(error)
}

pub(super) fn describe_proxy(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
    error: &LogError,
) -> Option<(String, NextStep)> {
    if !matches!(error.known, Some(Cause::NoPeerToJoin | Cause::PeerProxy)) {
        return None;
    }
    proxy::describe_proxy(evidence, etcd)
}

fn describe_known_error(etcd: &LocalEtcd, known: Cause) -> &'static str {
    // A failed start creates an empty db in the place of a missing one.
    let db = etcd.storage.report.as_ref().and_then(|report| report.db);
    let has_db = db.is_some_and(|db| db.revision > Revision(1));
    if known == Cause::DbBehindWal && has_db {
        return "its db is older than its WAL";
    }
    if known == Cause::AlreadyBootstrapped && etcd.installation.unmounted_data_dir.is_some() {
        return "its container was created again, and no volume has kept its data";
    }
    &known.row().text
}

fn advise_on_known_error(
    evidence: &ClusterEvidence,
    etcd: &LocalEtcd,
    error: &LogError,
    known: Cause,
) -> NextStep {
    if let Some(advice) = advise_on_untested_error(etcd, error) {
        return advice;
    }
    // The other errors are about the data or the membership, and have no fixed advice.
    if known == Cause::Removed && evidence.members.is_empty() {
        let help = Means::Offline("member add --help".into());
        let add = etcd
            .installation
            .repair_step(Procedure::Replace, "add it again", help)
            .only_if("if you still need it");
        return add.after(harmless!("keep etcd stopped"));
    }
    if known.row().remedy.needs_new_data() {
        return advise_on_lost_data(evidence, etcd);
    }
    // The members belong to different clusters.
    if let Some(restore) = &etcd.restores.last
        && !restore.other_members.is_empty()
    {
        let id = &restore.id;
        let restore = Change::new(format!("restore them too, with --restore-id={id}"));
        return restore.only_if("if the other members still have the data from before the restore");
    }
    if !etcd.installation.row().can_inspect_host {
        return advise_on_unknown_cluster(evidence, None);
    }
    harmless!("find the member with the wrong data").by_shell("etcdtop diagnose").on("the other hosts")
}
