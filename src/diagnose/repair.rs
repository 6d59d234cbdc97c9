//! Chooses the repair that loses least, for a member or a cluster that has lost its quorum or its data. No I/O.
//!
//! Findings print the choice. A restore and `recover quorum` compare their request with it. `member replace` does that if it
//! runs on the host of the member, because only that host has the evidence.

mod advice;
mod choice;
mod copies;
mod request;
mod sides;
mod stop_order;
#[cfg(test)]
mod tests;

pub(super) use advice::{REMOVE_FORCE_FLAG, describe_cause};
pub use advice::{advise, advise_on_two_clusters, alternatives};
pub use choice::{Repair, RepairChoice, choose_repair};
pub use copies::{copy_first, list_copies, needs_private_copy};
pub use request::{ClusterRequest, Objection, ObjectionKind, check_new_cluster};
pub(super) use sides::{old_members, started_members};

use super::DiagnosisInput;
use crate::model::endpoint::Address;
use crate::model::installation::Procedure;
use crate::model::local_etcd::LocalEtcd;
use crate::model::next_step::{Means, NextStep};
use crate::model::repair::RepairEvidence;
use crate::model::text::quoted_path;
use crate::model::{ClusterView, Endpoint, MemberView, UntrustedText};

/// Returns the evidence of this host, with the newest poll. It is `None` while the member needs no repair, and on other hosts.
pub fn repair_evidence(view: &ClusterView) -> Option<RepairEvidence> {
    let etcd = view.local_etcd.as_deref()?;
    let mut evidence = etcd.repair.clone()?;
    evidence.merge_view(view, etcd);
    Some(evidence)
}

/// Returns the step for a host that has no member, so its data directory is unknown.
pub(super) fn advise_remote_restore(input: &DiagnosisInput<'_>) -> NextStep {
    let installation = input.view.installation();
    // Without a known file, the hosts may have a better copy.
    if let Some(manual) = installation.manual(Procedure::Restore)
        && (input.backup_file.is_some() || !installation.row().can_inspect_host)
    {
        let file = input.backup_file.map(|file| format!(", {}", quoted_path(file))).unwrap_or_default();
        return NextStep::from(format!("restore the last good snapshot{file}")).then(manual);
    }
    let compare = copies::diagnose_on("the host of a member", "compare the copies of the data");
    match input.backup_file {
        file if !installation.row().can_inspect_host => NextStep::new(
            "get the steps to restore the last good snapshot",
            Means::Etcdtop(format!(
                "snapshot restore --dry-run {}",
                file.map_or_else(|| "FILE".into(), quoted_path)
            )),
        ),
        Some(file) => compare.then(NextStep::new(
            "if it finds no newer data, copy the last good snapshot there, and read the plan",
            Means::Offline(format!("snapshot restore --dry-run {}", quoted_path(file))),
        )),
        None => compare,
    }
}

/// `etcd` has been restored, and the member `name` must get the same snapshot.
pub(super) fn advise_restore_of(etcd: &LocalEtcd, name: &UntrustedText) -> NextStep {
    let Some(restore) = &etcd.restore else { return "restore the same snapshot".into() };
    let stop = if etcd.installation.is_active_static_pod() { "" } else { ", and stop etcd" };
    let restore = match restore.other_members.iter().find(|(member, _)| member == name) {
        Some((_, arguments)) => NextStep::new("restore it", Means::Offline(arguments.to_string())),
        None => format!("restore it with --restore-id={}", restore.id).into(),
    };
    restore.after(format!("get a copy of the same snapshot{stop}")).on(name)
}

/// The advertised URLs come first, because the endpoint may be a tunnel. A loopback address comes last.
pub(super) fn host_of(m: &MemberView) -> Option<UntrustedText> {
    let advertised =
        m.peer_urls.iter().chain(&m.client_urls).filter_map(|url| Endpoint::parse(&url.to_string()).ok());
    let has_host =
        |e: &Endpoint| matches!(e.address(), Address::Tcp { .. }) && !["0.0.0.0", "::"].contains(&e.host());
    let best = advertised.chain(m.endpoint.clone()).filter(has_host).min_by_key(Endpoint::is_loopback)?;
    Some(best.host().into())
}
