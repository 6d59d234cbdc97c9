//! Next steps that depend on the state of the cluster, and on the host where etcdtop runs.

use itertools::Itertools;

use super::change::{Change, harmless};
use super::network::unblock_advice;
use super::next_step::{NextStep, StepId};
use crate::model::endpoint::{is_loopback_url, parse_urls};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::keys::revisions::format_revision;
use crate::model::{
    ClusterEvidence, Conflict, Endpoint, MemberView, Part, Sentence, UntrustedText, sentence,
};

impl MemberView {
    /// Returns the step that opens the way to its client port and its peer port.
    pub(crate) fn unblock_advice(&self) -> NextStep {
        let urls = self.endpoint.iter().cloned().chain(parse_urls(&self.peer_urls));
        unblock_advice(&urls.collect_vec())
    }

    /// Returns what to do about an error of TLS or kubectl, or about an untrusted server.
    pub fn remedy_advice(&self) -> Option<NextStep> {
        self.remedy_steps.iter().map(|step| Change::new(step.to_string()).measured()).reduce(NextStep::then)
    }
}

impl ClusterEvidence {
    /// Returns the installation of the cluster, without the names of one member.
    pub fn installation(&self) -> Installation {
        let local = self.local_etcd.as_ref().map(|etcd| &etcd.installation);
        let base = match self.installation_of_all_pods() {
            Some(of_pods) => of_pods.clone(),
            None => Installation {
                data_dir: local.and_then(Installation::shared_data_dir),
                ..Installation::default()
            },
        };
        Installation {
            kind: local.map_or(self.connection.installation, |local| local.kind),
            unit: local.and_then(Installation::shared_unit),
            launcher_files: local.and_then(|local| local.launcher_files.clone()),
            kubectl: self.connection.pods.as_ref().map(|pods| pods.context.kubectl_with_flags()),
            ..base
        }
    }

    /// Returns the installation of the first pod, unless the selector matches pods of several `StatefulSet`s.
    fn installation_of_all_pods(&self) -> Option<&Installation> {
        let pods = &self.connection.pods.as_ref()?.pods;
        let first = &pods.first()?.installation;
        if pods.iter().any(|pod| pod.installation.stateful_set != first.stateful_set) {
            return None;
        }
        Some(first)
    }

    /// Returns the installation of a member. All members of a cluster are assumed to be of one kind.
    pub fn installation_of(&self, m: &MemberView) -> Installation {
        let local = self
            .local_etcd_of(m)
            .map(|etcd| &etcd.installation)
            .or_else(|| self.container_of(m).map(|c| &c.installation));
        let pod = match (&m.endpoint, self.connection.stateful_set()) {
            (Some(endpoint), _) if endpoint.is_pod() => Some(endpoint.clone()),
            // A member that has never started has no endpoint.
            (_, Some(pods)) => pods.endpoint_of(m.name.raw(), &m.peer_urls),
            (_, None) => None,
        };
        Installation {
            pod: pod.map(|pod| pod.host().to_owned()),
            host: peer_host(m),
            ..local.cloned().unwrap_or_else(|| self.installation())
        }
    }

    /// Names the best copy of the data that is known without the files of a host.
    pub fn describe_newest_member(&self) -> Option<Sentence> {
        let revisions = self.responding().filter_map(|m| Some((m, m.status.as_ref()?.revision)));
        let (m, revision) = revisions.max_by_key(|(m, revision)| (*revision, !m.learner))?;
        let revision = format_revision(revision);
        Some(sentence!("of the members that respond, {} has the newest data (revision {revision})", m))
    }

    /// Returns where and how `diagnose --log` gets the log of a member.
    pub fn log_check_advice(&self, m: &MemberView) -> Sentence {
        let installation = self.installation_of(m);
        let row = if m.is_in_pod() { InstallationKind::StatefulSet.row() } else { installation.row() };
        let place = if row.can_inspect_host { "on the host of" } else { "for" };
        let command = self.log_command(&installation, row.print_log);
        sentence!("{place} {}: {}", m, Part::Command(command))
    }

    /// Returns whether the member seems to be on this host, even if its settings were not found.
    /// Only for the choice of words.
    pub(crate) fn seems_local(&self, m: &MemberView) -> bool {
        // A loopback endpoint can be a tunnel, but only a peer URL can name the other host.
        let is_on_loopback = m.endpoint.as_ref().is_some_and(Endpoint::is_loopback)
            && m.peer_urls.first().is_none_or(is_loopback_url);
        is_on_loopback
            || self.container_of(m).is_some()
            || m.id.is_some_and(|id| self.members_at_own_address.contains(&id))
            || self.local_etcd_of(m).is_some()
    }

    /// Returns whether `etcdtop diagnose` on the host of the member can find more than this run.
    pub fn can_host_tell_more(&self, m: &MemberView) -> bool {
        self.installation().row().can_inspect_host && !self.seems_local(m)
    }

    /// Returns the next step that finds out why a member is not healthy.
    pub fn cause_advice(&self, m: &MemberView) -> NextStep {
        let installation = self.installation_of(m);
        if self.can_host_tell_more(m) && self.may_have_unseen_containers() {
            let as_root =
                harmless!("find the cause as root").by_shell("sudo etcdtop diagnose").on("its host");
            return as_root.then(self.give_log_advice(&installation).only_if("without root"));
        }
        if !installation.row().can_inspect_host || !self.seems_local(m) {
            return installation.diagnose_advice("that host");
        }
        if self.local_etcd_of(m).is_some_and(|etcd| etcd.log.is_some()) {
            installation.log_advice()
        } else {
            self.give_log_advice(&installation)
        }
    }

    /// Returns whether a port of this host leads to an etcd that was not found.
    /// The other members may be beside it.
    fn may_have_unseen_containers(&self) -> bool {
        use InstallationKind::{Docker, Podman, Unknown};
        self.local_etcd.is_none()
            && matches!(self.connection.installation, Docker | Podman | Unknown)
            && self.responding().any(|m| m.endpoint.as_ref().is_some_and(Endpoint::is_loopback))
    }

    /// Returns the next step that lets etcdtop explain a log that it has not read.
    pub(crate) fn give_log_advice(&self, installation: &Installation) -> NextStep {
        harmless!("diagnose its log")
            .by_shell(self.log_command(installation, installation.row().print_log))
            .with_id(StepId::ReadLog)
    }

    fn log_command(&self, installation: &Installation, print: Option<&str>) -> String {
        match print {
            Some(print) => {
                installation.fill(print, &[]) + " | " + &self.connection.offline("diagnose --log -")
            }
            None => self.connection.offline("diagnose --log FILE"),
        }
    }

    /// Returns the `--config-file` of a member on this host.
    pub fn config_file(&self) -> Option<&UntrustedText> {
        let running = self.members.iter().filter_map(|m| self.known_host(m)?.settings.as_deref());
        let stored = self.local_etcd.iter().map(|etcd| &etcd.settings.settings);
        running.chain(stored).next()?.values.get("config-file")
    }

    /// Returns the next step for endpoints of several clusters.
    pub fn other_cluster_advice(&self) -> NextStep {
        let has_same_id = self.conflicts.iter().any(|conflict| match conflict {
            Conflict::OtherCluster { cluster_id, .. } => Some(*cluster_id) == self.cluster_id,
            _ => false,
        });
        if self.member_count() == 1 && has_same_id {
            let diagnose = self.installation().diagnose_advice("each host");
            diagnose
                .only_if("if they should be one cluster")
                .after(harmless!("keep all data: each etcd has started alone, and has its own data"))
        } else {
            harmless!("use --endpoints with the members of one cluster")
        }
    }

    /// Returns a text such as ` (all of k3s)`, which follows a value of the process.
    /// It is empty if etcd has its own process.
    pub(crate) fn process_scope(&self) -> String {
        self.installation().row().embedded_in.map_or_default(|name| format!(" (all of {name})"))
    }
}

fn peer_host(m: &MemberView) -> Option<String> {
    Some(Endpoint::parse(m.peer_urls.first()?.raw()).ok()?.host().to_owned())
}

/// Returns the command for the hosts of hidden voters.
/// Unlike `recover nospace`, it also works after the alarm has ended.
pub fn advise_on_hidden(evidence: &ClusterEvidence) -> Sentence {
    let hidden = evidence.voters().filter(|m| m.is_hidden()).collect_vec();
    let arguments = if evidence.has_no_space() { "defrag --auto-disarm" } else { "defrag" };
    let urls = hidden.iter().filter_map(|m| m.client_urls.first());
    let commands = urls
        .map(|url| evidence.connection.etcdtop_at(&url.to_string(), arguments))
        .unique()
        .map(Part::Command);
    let commands = Sentence::join(commands, ", then ");
    sentence!(
        "this host cannot reach {}. On each of their hosts, one at a time, run: {}",
        Part::members(hidden),
        commands
    )
}
