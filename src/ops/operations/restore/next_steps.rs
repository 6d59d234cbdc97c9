//! What the user does after a restore: restore the other members, start etcd, check it, and start the clients.

use itertools::Itertools;

use super::target::{MemberRestore, UntouchedMember};
use super::wal::WalSetting;
use crate::advice::change::{Change, harmless};
use crate::advice::installation::Procedure;
use crate::advice::next_step::{Means, NextStep};
use crate::diagnose::repair::diagnose_on;
use crate::host::{HostFiles, container_endpoint};
use crate::model::installation::{Installation, InstallationKind};
use crate::model::text::quoted_path;
use crate::model::{AlarmKind, ConnectionFlags, Endpoint, Sentence};
use crate::snapshot::Platform;

impl MemberRestore {
    /// Returns the steps with which the plan ends. Empty unless etcd uses another directory.
    pub(super) fn steps_to_use_copy(&self) -> NextStep {
        let Some(member) = &self.untouched_member else { return NextStep::default() };
        stop_for_copy(&member.setup.installation()).then(self.point_at_copy(member))
    }

    /// Returns the steps after the restore of all members.
    /// The old cluster has the members `left_out`, and the new one does not.
    pub(super) fn steps_after(&self, left_out: &Sentence) -> NextStep {
        let start = match &self.untouched_member {
            Some(member) => {
                let installation = member.setup.installation();
                if installation.kind.is_managed() {
                    return stop_for_copy(&installation);
                }
                let start = self.on_new_hosts(installation.stopped().start_advice());
                self.steps_to_use_copy().then_start(start)
            }
            None => self.start_in_place(),
        };
        let next = start.then(self.check_result()).then(self.clear_alarms()).then(self.restart_kubernetes());
        next.then(self.add_others(left_out)).with_flags(&self.connection_after())
    }

    /// Returns the command for the host of another member.
    pub(super) fn command_for(&self, member: &str) -> String {
        format!("etcdtop {}", self.arguments_for(member))
    }

    /// Returns the steps that restore the members of the other hosts.
    pub(super) fn restore_others(&self) -> NextStep {
        let mut next = NextStep::default();
        if self.members.len() > 1 {
            next = harmless!(
                "copy the snapshot to the other hosts, and check that they have the paths of this host"
            );
        }
        for name in self.other_names() {
            let restore = Change::new("restore it").by_shell(self.command_for(name));
            next = next.then(restore.only_if("if it is not restored yet").on(name.as_str()));
        }
        next
    }

    fn point_at_copy(&self, member: &UntouchedMember) -> NextStep {
        let installation = member.setup.installation();
        if installation.kind.is_managed() {
            return NextStep::default();
        }
        let mut steps = Change::default();
        if self.data.owner().ok().map(|owner| owner.uid) != member.data.owner().ok().map(|owner| owner.uid) {
            let [old, new] = [&member.data.path, &self.data.path].map(|path| quoted_path(path));
            // The directory `restore-ID` must keep its owner, or etcdtop no longer trusts it.
            let command = format!("chown --reference={old} {new} && chown -R --reference={old} {new}/member");
            steps = Change::new("give the directory to the user of etcd").by_shell(command);
        }
        steps = steps.then(Change::new(installation.data_dir_advice(&quoted_path(&self.data.path))));
        // With its old WAL, etcd 3.5 starts as the old cluster, without the keys of the snapshot.
        if let Some(wal) = &self.wal_dir {
            steps = steps.then(Change::new(format!("set its --wal-dir to {}", quoted_path(wal))));
        } else if member.wal != member.data.wal() {
            steps = steps.then(Change::new("remove --wal-dir from its settings"));
        }
        self.on_new_hosts(steps.measured())
    }

    fn on_new_hosts(&self, steps: NextStep) -> NextStep {
        steps.on(if self.members.len() > 1 { "each restored host" } else { "this host" })
    }

    fn start_in_place(&self) -> NextStep {
        if self.request.moves_pods {
            return NextStep::default();
        }
        let mut start = self.installation().stopped().start_advice();
        if self.members.len() > 1 {
            start = self.on_new_hosts(start);
        }
        if self.wal_setting != WalSetting::Unknown || self.request.wal_dir.is_some() {
            return start;
        }
        Change::new("move the old *.wal files out of there, and those of member/wal in")
            .only_if("if etcd has a --wal-dir")
            .then(start)
    }

    fn check_result(&self) -> NextStep {
        // diagnose finds the member of this host by its peer URL, and each host has the same loopback URLs.
        let is_loopback =
            self.peer_urls.split(',').all(|url| Endpoint::parse(url).is_ok_and(|url| url.is_loopback()));
        let (command, proof) = if is_loopback {
            ("status", format!("id {}", self.cluster_id()))
        } else {
            ("diagnose", format!("{} runs with the restored data", self.name))
        };
        let check = harmless!("check that this says \"{proof}\"").by_etcdtop(command);
        if self.members.len() > 1 { check.only_if("when all members run") } else { check }
    }

    /// Up to etcd 3.5, disarming one alarm allows writes, whatever else is raised.
    fn clear_alarms(&self) -> NextStep {
        let mut steps = Change::default();
        if self.state.has_alarm(AlarmKind::Corrupt) {
            steps =
                Change::new("disarm the CORRUPT alarm of the snapshot: all members now have the same data")
                    .by_etcdtop("alarms disarm");
        }
        if self.state.has_alarm(AlarmKind::NoSpace) {
            let recover =
                Change::new("free space, and disarm the NOSPACE alarm that came back with the data");
            steps = steps.then(recover.by_etcdtop("recover nospace"));
        }
        steps.measured()
    }

    /// Returns the restarts that clear the caches of Kubernetes, except those that the restore has done itself.
    fn restart_kubernetes(&self) -> NextStep {
        const RESTART_ALL: &str = "restart API server, controller-manager, scheduler and every kubelet";
        let is_kubeadm_copy = self
            .untouched_member
            .as_ref()
            .is_some_and(|m| m.setup.installation().kind == InstallationKind::Kubeadm);
        let steps = if self.request.moves_pods {
            Change::new("restart every kubelet")
        } else if is_kubeadm_copy {
            let keep = format!(
                "set dataDir to {} in the ConfigMap kubeadm-config, or an upgrade returns to the old data",
                quoted_path(&self.data.path)
            );
            Change::new(RESTART_ALL).then(Change::new(keep))
        } else if self.platform == Platform::Other {
            Change::default()
        } else if self.moved_manifest.is_some() || self.untouched_member.is_some() {
            Change::new(RESTART_ALL)
        } else {
            Change::new("only then start the API servers")
                .then(Change::new("restart controller-manager, scheduler and every kubelet"))
        };
        steps.measured()
    }

    fn add_others(&self, left_out: &Sentence) -> NextStep {
        let (names, add) = match &self.request.survivor {
            Some(survivor) => {
                (survivor.others.iter().map(|m| &m.name).join(", ").into(), survivor.next_steps())
            }
            None => (left_out.clone(), diagnose_on(left_out, "get the steps to join the new cluster")),
        };
        if names.is_empty() {
            return NextStep::default();
        }
        harmless!("keep etcd stopped on {}", names).then(add)
    }

    /// Without an endpoint, etcdtop finds the containers of Docker, but not those of Podman.
    fn connection_after(&self) -> ConnectionFlags {
        let given = &self.request.connection;
        if self.installation().kind == InstallationKind::Podman
            && given.etcdtop.is_empty()
            && let Some(endpoint) = container_endpoint(&HostFiles::this(), &self.data.path)
            && !endpoint.is_default_client_url()
        {
            return ConnectionFlags {
                is_sudo: given.is_sudo,
                ..ConnectionFlags::of_endpoints(endpoint.raw())
            };
        }
        given.clone()
    }
}

/// A distribution chooses its data directory itself, so it cannot use the copy.
#[expect(clippy::disallowed_methods, reason = "the user decides whether the copy replaces the cluster")]
fn stop_for_copy(installation: &Installation) -> NextStep {
    if let Some(manual) = installation.manual(Procedure::Restore) {
        let restore = Change::new(format!("restore it with the tools of {}", installation.row().name));
        return restore.only_if("to use the snapshot in this cluster").then(manual);
    }
    let stop = installation.stop_advice().measured();
    let means = stop.steps().first().map(|step| step.means.clone());
    Change::new("first stop etcd on every host").by(means.unwrap_or(Means::Advice)).only_if("to use it")
}
