//! The address that a distribution has chosen for its member, against the member list and the host.

use super::urls::find_lost_listener;
use crate::diagnose::evidence::Evidence;
use crate::diagnose::finding::MemberKey;
use crate::diagnose::rule::FindingCollector;
use crate::model::installation::Procedure;
use crate::model::local_etcd::LocalEtcd;
use crate::model::next_step::{Means, NextStep};
use crate::model::text::printable;
use crate::model::{ClusterView, Endpoint, MemberView, Severity};

pub const RESTART_AT_ADDRESS: &str =
    "give the host that address again; or restart the service, and diagnose again";

pub fn address_differs(input: &Evidence<'_>, found: &mut FindingCollector) {
    let view = input.view;
    let Some(etcd) = view.local_etcd.as_deref() else { return };
    let row = view.row_of(etcd).filter(|m| m.state.is_healthy() && view.outage().is_none());
    let Some((m, launcher)) = row.zip(etcd.installation.kind.layout().launcher.as_ref()) else { return };
    let lost = find_lost_listener(&etcd.settings.settings).filter(|lost| etcd.has_process && !lost.may_float);
    let (text, next) = match (etcd.address_change(m), lost) {
        (Some((old, new)), _) => describe_move(view, etcd, m, &old, &new),
        (None, Some(lost)) => (lost.text, NextStep::parse(RESTART_AT_ADDRESS)),
        (None, None) => return,
    };
    let is_needed = launcher.checks_peer_url || view.member_count() > 1;
    let severity = if is_needed { Severity::Warning } else { Severity::Note };
    let f = found.add(severity, m.id, format!("{} {text}", m.label()), next);
    f.members = vec![MemberKey::of(m)];
    f.evidence.push(format!("{} chooses the address", launcher.address_setting));
}

/// Returns the words after the name of the member, and the next step.
pub fn describe_move(
    view: &ClusterView,
    etcd: &LocalEtcd,
    m: &MemberView,
    old: &Endpoint,
    new: &Endpoint,
) -> (String, NextStep) {
    let (from, to) = (printable(old.host()), printable(new.host()));
    let back = match &etcd.installation.kind.layout().launcher {
        Some(launcher) if !etcd.settings.settings.lacks_address_of(old) => {
            format!("set {} to {from}", launcher.address_setting)
        }
        _ => format!("give the host {from} again"),
    };
    let back = format!("{back}, and restart {}", etcd.installation.row().name);
    let next = if view.voter_count() == 1 {
        let text = "or save a snapshot, and restore it here";
        etcd.installation.repair_step(Procedure::Restore, text, Means::Advice)
    } else {
        view.replace_step("or let it join again", m)
    };
    (format!("is at {to} now, but the member list has {from}"), next.after(back))
}
