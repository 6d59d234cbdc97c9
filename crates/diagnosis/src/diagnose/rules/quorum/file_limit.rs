//! Finds members that only look hung, because etcd is at its limit of open files and accepts no new client.
//! Its open connections still work.
//!
//! The limit is the cause if all of this is true:
//! 1. A member was measured at its limit.
//! 2. A member is hung, has never responded to etcdtop, and was not measured below its limit.
//!    See `may_be_hung_at_limit` for the exceptions.
//! 3. The cluster works. Or no member responds, and all of them are hung as in 2.
//!
//! Example: m1 runs on this host and is at its limit. m1, m2 and m3 have been hung since etcdtop started.
//! One finding covers all three. If m3 refuses connections instead, the limit is not the cause.

use itertools::Itertools;

use crate::advice::change::harmless;
use crate::advice::open_files::{find_client, raise_limit, repair_client};
use crate::diagnose::evidence::RuleInput;
use crate::diagnose::finding::{Layer, MemberKey, Pane};
use crate::diagnose::rules::rule::{FindingCollector, details};
use crate::model::host::clients::ClientOrder;
use crate::model::host::{FileUse, RESERVED_FILES};
use crate::model::log::Cause;
use crate::model::units::thousands;
use crate::model::{ClusterEvidence, MemberState, MemberView, Outage, Part, Severity, sentence};

/// The members that were seen at their limit of open files, and those that may be hung for that reason.
pub struct FileShortage<'a> {
    full: Vec<(&'a MemberView, FileUse)>,
    hung: Vec<&'a MemberView>,
}

impl<'a> FileShortage<'a> {
    pub fn find(input: &RuleInput<'a>) -> Option<Self> {
        let evidence = input.evidence;
        // The limit does not explain why a member that responds has no leader.
        if evidence.outage().is_some_and(|outage| outage != Outage::Unreachable) {
            return None;
        }
        let mut shortage = Self { full: Vec::new(), hung: Vec::new() };
        for m in &evidence.members {
            if let Some(files) = file_use(evidence, m) {
                if !files.is_full() {
                    continue;
                }
                shortage.full.push((m, files));
            }
            if may_be_hung_at_limit(input, m) {
                shortage.hung.push(m);
            }
        }
        if shortage.full.is_empty() || shortage.hung.is_empty() {
            return None;
        }
        // The limit must not hide members that are really down.
        if evidence.outage().is_some() && shortage.hung.len() < evidence.members.len() {
            return None;
        }
        Some(shortage)
    }

    pub fn covers(&self, m: &MemberView) -> bool {
        self.hung.contains(&m)
    }

    pub fn report(&self, evidence: &ClusterEvidence, found: &mut FindingCollector) {
        let full = self.full.iter().map(|(m, _)| *m).collect_vec();
        let unmeasured = Part::members(self.hung.iter().copied().filter(|m| !full.contains(m)));
        let place = Part::members(full.iter().copied());
        let line = sentence!(
            "etcd is at its limit of open files on {}; new clients get no response from {}",
            place.clone(),
            Part::members(self.hung.iter().copied())
        );
        let repairs = evidence.installation().steps(repair_client().then(raise_limit()), &[]);
        let mut next = find_client().on(sentence!("the host of {}", full[0])).then(repairs);
        if !unmeasured.is_empty() {
            next = next.then(harmless!("check the open files of {} too", &unmeasured));
        }
        let f = found.add(Severity::Critical, None, line, next);
        f.past_statement = sentence!("etcd was at its limit of open files on {}", place);
        f.members = full.iter().chain(&self.hung).map(|m| MemberKey::of(m)).unique().collect();
        f.cause = Some(Cause::TooFewFiles);
        f.layer = Some(Layer::Process);
        f.pane = Pane::Clients(ClientOrder::Connections);
        f.evidence = details(self.hung.iter().copied());
        for (m, files) in &self.full {
            f.observations.push(sentence!(
                "{}: {} of {} files open, {RESERVED_FILES} are reserved",
                m,
                thousands(files.open),
                thousands(files.limit)
            ));
        }
        f.observations.push("the limit closes no open connection, so writes may still work".into());
    }
}

fn may_be_hung_at_limit(input: &RuleInput<'_>, m: &MemberView) -> bool {
    if m.state != MemberState::Hung {
        return false;
    }
    // The limit closes no connection: neither that of etcdtop, nor those of the other members.
    if m.status.is_some() || m.has_peers == Some(false) {
        return false;
    }
    // A busy disk or CPU only delays a response, but a suspended process gives none.
    let is_suspended = input.stall_of(m).is_some_and(|stall| stall.signal.layer == Layer::Process);
    !is_suspended
}

/// A member at its limit answers no scrape, but its host still shows the numbers.
fn file_use(evidence: &ClusterEvidence, m: &MemberView) -> Option<FileUse> {
    if let Some(files) = evidence.known_host(m).and_then(|host| host.files) {
        return Some(files);
    }
    if !m.state.can_be_measured() {
        return None;
    }
    let metrics = m.metrics.as_ref()?;
    Some(FileUse { open: metrics.open_fds?, limit: metrics.max_fds? })
}
