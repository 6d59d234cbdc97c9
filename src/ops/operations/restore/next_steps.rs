//! What the user does after a restore: restore the other members, start etcd, check it, and start the clients.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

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
        let keep_stopped = self.keep_others_stopped(left_out);
        let start = match &self.untouched_member {
            Some(member) => {
                let installation = member.setup.installation();
                if installation.kind.is_managed() {
                    return stop_for_copy(&installation);
                }
                let start = self.on_new_hosts(installation.stopped().start_advice());
                self.steps_to_use_copy().then(keep_stopped).then_start(start)
            }
            None => keep_stopped.then(self.start_in_place()),
        };
        let next = start.then(self.check_result()).then(self.clear_alarms()).then(self.restart_kubernetes());
        next.then(self.add_others(left_out))
            .then(accept_elsewhere())
            .then(self.restart_watchers())
            .with_flags(&self.connection_after())
    }

    /// Returns the command for the host of another member.
    pub(super) fn command_for(&self, member: &str) -> String {
        format!("etcdtop {}", self.arguments_for(member))
    }

    /// Returns the steps that restore the members of the other hosts.
    pub(super) fn restore_others(&self) -> NextStep {
        let mut next = NextStep::default();
        if self.untouched_member.is_some() {
            next = Change::new("skip the other steps").only_if("if you only want a copy for inspection");
        }
        if self.members.len() > 1 {
            next = next.then(harmless!(
                "copy the snapshot to the other hosts, and check that they have the paths of this host"
            ));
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
        let mut path = quoted_path(&self.data.path);
        if let Ok(etcd_user) = member.data.owner()
            && self.data.owner().is_ok_and(|owner| owner.uid != etcd_user.uid)
        {
            let old = quoted_path(&member.data.path);
            if has_closed_parent(&self.data.path, etcd_user.uid) {
                let beside = quoted_path(&member.data.path.with_extension("restored"));
                steps = Change::new("move the directory to where etcd can reach it")
                    .by_shell(format!("mv -T {path} {beside}"));
                path = beside;
            }
            // The directory `restore-ID` must keep its owner, or etcdtop no longer trusts it.
            let command =
                format!("chown --reference={old} {path} && chown -R --reference={old} {path}/member");
            steps = steps.then(Change::new("give the directory to the user of etcd").by_shell(command));
        }
        steps = steps.then(Change::new(installation.data_dir_advice(&path)));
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

    fn restart_watchers(&self) -> NextStep {
        if !self.may_lower_revision() {
            return NextStep::default();
        }
        Change::new("restart all clients that watch keys, or they miss writes without an error").measured()
    }

    /// With their old data, the members that are left out can get a quorum of their own.
    fn keep_others_stopped(&self, left_out: &Sentence) -> NextStep {
        let names = match &self.request.survivor {
            Some(survivor) => survivor.others.iter().map(|m| &m.name).join(", ").into(),
            None => left_out.clone(),
        };
        if names.is_empty() {
            return NextStep::default();
        }
        let keep = harmless!("keep etcd stopped on {}", names);
        // A restart of the kubelet, which is a later step, starts each pod that has a manifest.
        if self.request.moves_pods { keep.by(means_of_stop(&self.installation())) } else { keep }
    }

    fn add_others(&self, left_out: &Sentence) -> NextStep {
        match &self.request.survivor {
            Some(survivor) => survivor.next_steps(),
            None if left_out.is_empty() => NextStep::default(),
            None => diagnose_on(left_out, "get the steps to join the new cluster"),
        }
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

/// This step has no command: each host and each job needs its own flags.
fn accept_elsewhere() -> NextStep {
    Change::new("run etcdtop diagnose --accept-change").only_if("for other hosts and jobs")
}

/// Returns whether `path` is below a directory that is closed to other users, such as `/root`.
fn has_closed_parent(path: &Path, user: u32) -> bool {
    let mut parents = path.ancestors().skip(1).filter_map(|parent| parent.metadata().ok());
    parents.any(|stat| stat.uid() != user && stat.mode() & 0o001 == 0)
}

/// A distribution chooses its data directory itself, so it cannot use the copy.
fn stop_for_copy(installation: &Installation) -> NextStep {
    if let Some(manual) = installation.manual(Procedure::Restore) {
        let restore = Change::new(format!("restore it with the tools of {}", installation.row().name));
        return restore.only_if("to use the snapshot in this cluster").then(manual);
    }
    Change::new("first stop etcd on every host").by(means_of_stop(installation)).only_if("to use it")
}

#[expect(clippy::disallowed_methods, reason = "the user has confirmed a new cluster")]
fn means_of_stop(installation: &Installation) -> Means {
    let stop = installation.stop_advice().measured();
    stop.steps().first().map_or(Means::Advice, |step| step.means.clone())
}
