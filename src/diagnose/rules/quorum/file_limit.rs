//! Members that look hung, because etcd accepts no more clients. Its open connections go on.

use itertools::Itertools;

use crate::advice::next_step::NextStep;
use crate::diagnose::evidence::Evidence;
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
    pub fn find(input: &Evidence<'a>) -> Option<Self> {
        let view = input.view;
        // The limit does not explain why a member that responds has no leader.
        if view.outage().is_some_and(|outage| outage != Outage::Unreachable) {
            return None;
        }
        let mut shortage = Self { full: Vec::new(), hung: Vec::new() };
        for m in &view.members {
            match file_use(view, m) {
                Some(files) if files.is_full() => shortage.full.push((m, files)),
                Some(_) => continue,
                None => {}
            }
            // A busy disk or CPU only delays a response, but a suspended process gives none.
            let is_stalled = input.stall_of(m).is_some_and(|stall| stall.signal.layer == Layer::Process);
            // A member that has responded before had a connection, which the limit does not close.
            if m.state == MemberState::Hung && m.status.is_none() && m.has_peers != Some(false) && !is_stalled
            {
                shortage.hung.push(m);
            }
        }
        // The limit must not hide members that are really down.
        if view.outage().is_some() && shortage.hung.len() < view.members.len() {
            return None;
        }
        (!shortage.full.is_empty() && !shortage.hung.is_empty()).then_some(shortage)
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
        let limit = evidence.installation().row().file_limit;
        let mut next = NextStep::shell("find the client with many connections, and stop it", "ss -tnp")
            .on(sentence!("the host of {}", full[0]))
            .then(format!("if the client needs its connections, raise {limit}"));
        if !unmeasured.is_empty() {
            next = next.then(sentence!("check the open files of {} too", &unmeasured));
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

/// A member at its limit answers no scrape, but its host still shows the numbers.
fn file_use(evidence: &ClusterEvidence, m: &MemberView) -> Option<FileUse> {
    if let Some(files) = evidence.known_host(m).and_then(|host| host.files) {
        return Some(files);
    }
    let metrics = m.metrics.as_ref().filter(|_| m.state.can_be_measured())?;
    Some(FileUse { open: metrics.open_fds?, limit: metrics.max_fds? })
}
