//! A restore of a `StatefulSet`, whose volumes etcdtop cannot reach. It checks the request, fills in the guide, and
//! checks the result.

mod backup;
mod result;

use std::path::{Path, PathBuf};

use itertools::Itertools;

use super::checks::RestoreChecks;
use super::report::RestoreReport;
use crate::model::installation::{Guide, Installation};
use crate::model::revisions::format_revision;
use crate::model::text::quoted_path;
use crate::model::{ClusterView, MemberView, Revision};

pub use result::ExpectedCluster;

/// The installation, and the data for its new cluster.
pub struct GuidedRequest {
    pub installation: Installation,
    pub guide: Guide,
    pub file: PathBuf,
    /// The first member of the new cluster.
    pub name: Option<String>,
}

/// A checked request.
pub struct GuidedRecovery {
    pub checks: RestoreChecks,
    pub expected: ExpectedCluster,
    request: GuidedRequest,
}

impl GuidedRecovery {
    /// Reads the whole snapshot. `view` has no members if the cluster cannot be asked.
    pub fn new(request: GuidedRequest, view: &ClusterView) -> Self {
        let mut recovery =
            Self { checks: RestoreChecks::default(), expected: ExpectedCluster::new(view), request };
        let urls = view.members.iter().flat_map(|m| &m.peer_urls).cloned().collect_vec();
        recovery.check_backup(&recovery.request.file.clone(), &urls);
        recovery.check_members(view);
        if view.healthy_voter_count() > 0 {
            recovery.checks.warn("the cluster works: save a snapshot of it first");
        }
        recovery
    }

    fn check_members(&mut self, view: &ClusterView) {
        let revision = |m: &MemberView| m.status.as_ref().map(|status| status.revision);
        let newest = view.responding().max_by_key(|m| (revision(m), !m.learner));
        let chosen = match &self.request.name {
            Some(name) => view.members.iter().find(|m| m.name.raw() == name),
            None => newest,
        };
        let kind = self.request.installation.kind;
        // Commands of kubectl need their context, also if no pod responds.
        if view.connection.pods.is_some() {
            let found = view.members.first().map_or_else(|| view.installation(), |m| view.installation_of(m));
            self.request.installation = Installation { kind, ..found };
        }
        if let Some(m) = chosen {
            self.request.installation = Installation { kind, ..view.installation_of(m) };
            self.request.name = Some(m.name.raw().into());
        }
        let Some((newest, highest)) = newest.and_then(|m| Some((m, revision(m)?))) else {
            return self.checks.warn("no member responds to etcdtop, so the cluster may still work, or have newer data. Check that first, and replace the words in capitals in the steps");
        };
        if chosen.is_none() {
            self.checks.block("no member has that name", "correct --name, or remove it");
        }
        let place = format!("{} has revision {}", newest.name, format_revision(highest));
        self.checks.losses = (self.expected.revision < Some(highest)).then_some(place);
        let silent = view.voters().filter(|m| !m.state.is_responding()).map(|m| &m.name).join(", ");
        if !silent.is_empty() {
            self.checks.warn(format!("no response from {silent}, where etcd may have newer data, or still accept writes. Make sure that it is gone for good"));
        }
    }

    /// Describes the plan, without its guide.
    pub fn report(&self) -> RestoreReport {
        let GuidedRequest { installation, file, name, .. } = &self.request;
        let source = quoted_path(file);
        let describe = |revision: Revision| format!("revision {}", format_revision(revision));
        let kept = self.expected.revision.map_or_else(|| "the data".into(), describe);
        let notes = vec![
            format!("Kept: {kept} of {source}."),
            self.checks.describe_loss(),
            format!(
                "You run the steps for {}. etcdtop changes no file, and checks the result.",
                installation.row().name
            ),
        ];
        let member =
            name.clone().filter(|name| !name.is_empty()).unwrap_or_else(|| installation.kind.to_string());
        RestoreReport::of_plan(member, Path::new(""), notes, &self.checks)
    }

    /// Returns the steps for the user. They must not be shown if a check blocks.
    pub fn guide(&self) -> Vec<String> {
        let file = self.request.file.to_string_lossy();
        self.request.installation.guide(self.request.guide, &[("file", &file)])
    }
}
