//! The preflight checks of a restore.

use std::os::unix::fs::MetadataExt;

use itertools::Itertools;

use super::target::MemberRestore;
use crate::host::Etcdutl;
use crate::host::data_dir::RestoreStage;
use crate::host::static_pods::{API_SERVER, ETCD, MANIFESTS};
use crate::model::Bytes;
use crate::model::known_defects::{Release, minor_release};
use crate::ops::plan::CheckResult::{self, Block, Pass, Warn};
use crate::ops::plan::PreflightCheck;
use crate::snapshot::{Platform, RESTORE_WAL_SIZE, Snapshot, Verification, check_directory, stored_members};

pub struct RestoreChecks {
    pub all: Vec<PreflightCheck>,
    /// It is `None` if etcdutl is missing or no longer needed.
    pub(super) etcdutl: Option<Etcdutl>,
}

impl RestoreChecks {
    /// Changes nothing, except that it may mount the image of etcd for a moment. `warn` reports an image that stays mounted.
    pub async fn new(restore: &MemberRestore, warn: impl Fn(&str)) -> Self {
        let all = restore.request.survivor.iter().flat_map(|survivor| survivor.checks.clone()).collect();
        let mut checks = Self { all, etcdutl: None };
        checks.check_snapshot(restore);
        checks.check_id(restore);
        checks.check_static_pods(restore);
        if restore.stage < RestoreStage::Replaced {
            checks.check_etcd_is_stopped(restore);
            checks.check_data_dir(restore);
            checks.check_same_cluster(restore);
        }
        if restore.stage == RestoreStage::NotPrepared {
            let (directory, size) =
                (&restore.data.path, Bytes(restore.size.0.saturating_add(RESTORE_WAL_SIZE.0)));
            match check_directory(directory).and_then(|space| space.check(directory, size, "the restore")) {
                Ok(()) => checks.add(Pass, format!("the disk has space for {size}")),
                Err(reason) if restore.data.restore_ids().next().is_some() => {
                    checks.add(
                        Block,
                        format!(
                            "{reason}. You can delete restore-*/partial-* there, which interrupted runs leave"
                        ),
                    );
                }
                Err(reason) => checks.add(Block, reason),
            }
            checks.find_etcdutl(restore, warn).await;
        }
        checks
    }

    pub fn add(&mut self, result: CheckResult, line: impl Into<String>) {
        self.all.push(PreflightCheck::new(result, line));
    }

    pub fn first(&self, result: CheckResult) -> Option<&str> {
        self.all.iter().find(|check| check.result == result).map(|check| check.line.as_str())
    }

    fn check_snapshot(&mut self, restore: &MemberRestore) {
        let source = if restore.request.survivor.is_some() { "db" } else { "snapshot" };
        match &restore.damage {
            None => self.add(Pass, format!("the {source} is verified")),
            Some(damage) => self.add(Block, format!("the {source} is not valid: {damage}")),
        }
        if matches!(restore.platform, Platform::K3s | Platform::OpenShift) {
            self.add(
                Block,
                "k3s, RKE2 and OpenShift have their own restore: see etcdtop snapshot restore-plan",
            );
        }
        if restore.metadata.as_ref().is_some_and(|metadata| metadata.verified == Verification::DrillFailed) {
            self.add(Warn, "a restore drill of this snapshot has failed: use another one if you can");
        }
        if restore.request.survivor.is_some() {
            return;
        }
        if restore.file.starts_with(restore.data.member()) {
            self.add(Block, "the file is part of the data that is replaced: restore a copy of it");
        }
        let former = restore.former_members.iter().map(|member| member.name.raw().to_owned());
        let missing = former.filter(|name| !name.is_empty() && !restore.names.contains(name)).join(", ");
        if !missing.is_empty() {
            self.add(Warn, format!("not in the new cluster: {missing}. Stop etcd there, or clients can still use the old cluster"));
        }
    }

    /// Member ids change with each restore, so this compares peer URLs.
    fn check_same_cluster(&mut self, restore: &MemberRestore) {
        let old = Snapshot::open(&restore.data.database()).ok().and_then(|old| stored_members(&old).ok());
        let urls = old.iter().flatten().flat_map(|member| &member.peer_urls).collect_vec();
        let mut saved = restore.former_members.iter().flat_map(|member| &member.peer_urls);
        if !urls.is_empty() && !saved.any(|url| urls.contains(&url)) {
            self.add(Warn, "the snapshot may be of another cluster: it shares no peer URL with the old data");
        }
    }

    fn check_id(&mut self, restore: &MemberRestore) {
        let MemberRestore { id, new_id, stage, data, .. } = restore;
        let (first, has_id) = (&restore.names[0], restore.request.restore_id.is_some());
        let again = format!("To restore the whole cluster again, use --restore-id={new_id} on all hosts");
        let is_later =
            |other: &String| *other > id.to_string() && data.stage(other) >= RestoreStage::Replaced;
        if !has_id && restore.name != *first {
            self.add(Block, format!("all members need the same --restore-id: restore {first} first, which prints the command for this host"));
        } else if !has_id && *stage == RestoreStage::Finished {
            self.add(
                Block,
                format!("this snapshot was already restored here, with --restore-id={id}. {again}"),
            );
        } else if let Some(later) = data.restore_ids().find(is_later).filter(|_| has_id) {
            self.add(Block, format!("the later restore {later} has replaced the data. {again}"));
        } else if *stage >= RestoreStage::Prepared {
            match data.restored_name(&id.to_string()) {
                Some(name) if name == restore.name => {}
                Some(name) => self.add(Block, format!("this host was restored as {name}, not as {}. {again}", restore.name)),
                None => self.add(Block, format!("the restored data is no longer in place. If the restored cluster works, replace this member. {again}")),
            }
        }
    }

    fn check_etcd_is_stopped(&mut self, restore: &MemberRestore) {
        match restore.data.is_in_use() {
            Ok(false) => self.add(Pass, "no etcd uses the data directory"),
            Ok(true) if restore.request.survivor.is_some() && !restore.request.moves_pods => {
                self.add(Block, "etcd runs on this data directory: stop it (systemctl stop etcd)");
            }
            Ok(true) if restore.request.moves_pods => {
                self.add(Warn, "etcd runs on this data directory, and will be stopped. If only this member is broken, run etcdtop member replace on the host of a healthy member instead");
            }
            Ok(true) => self.add(Block, "etcd runs on this data directory: stop it on every host, or use --static-pods on a kubeadm host"),
            Err(e) => self.add(Block, format!("cannot check whether etcd uses {}: {e}", restore.data.path.display())),
        }
    }

    fn check_data_dir(&mut self, restore: &MemberRestore) {
        let (data, member) = (&restore.data.path, restore.data.member());
        let directory = data.display();
        let device = data.metadata().map(|stat| stat.dev()).ok();
        for path in [member.clone(), member.join("wal"), member.join("snap")] {
            if path.symlink_metadata().is_ok_and(|stat| !stat.is_dir() || Some(stat.dev()) != device) {
                self.add(
                    Block,
                    format!(
                        "{} is a link or a mount point, which a rename cannot replace: restore by hand",
                        path.display()
                    ),
                );
            }
        }
        if data.join("snap/db").exists() {
            self.add(Block, format!("{directory} is inside a data directory: use its parent as --data-dir"));
        } else if !data.parent().is_some_and(std::path::Path::exists) {
            self.add(
                Block,
                format!(
                    "the parent of {directory} does not exist: check the path, and that its disk is mounted"
                ),
            );
        } else if !data.exists() {
            self.add(Warn, format!("{directory} does not exist, and gets the owner of its parent: check the path. If etcd runs as another user, first create the directory for that user"));
        } else if !member.exists() {
            if restore.stage == RestoreStage::NotPrepared {
                self.add(
                    Warn,
                    format!("{directory} has no data of etcd: check that it is etcd's --data-dir"),
                );
            }
        } else if !member.join("wal").exists() {
            self.add(Warn, "the old data has no WAL. If etcd runs with --wal-dir: before you start it, move the old *.wal files out of that directory, and those of member/wal into it");
        }
        if let Ok(owner) = restore.data.owner() {
            let (uid, gid) = (owner.uid(), owner.gid());
            if [0, uid].contains(&rustix::process::geteuid().as_raw()) {
                self.add(Pass, format!("the new data will belong to user {uid} and group {gid}"));
            } else {
                self.add(Block, format!("the data must belong to user {uid}: run as that user or as root"));
            }
        }
    }

    fn check_static_pods(&mut self, restore: &MemberRestore) {
        let (pods, moves_pods) = (&restore.request.pods, restore.request.moves_pods);
        let path = pods.running.join(ETCD);
        if moves_pods || restore.stage < RestoreStage::Replaced {
            let must_stop: &[&str] = if moves_pods { &MANIFESTS } else { &[ETCD] };
            for copy in pods.copies(must_stop, &restore.data.path) {
                self.add(
                    Block,
                    format!(
                        "the kubelet also reads {}, so its pod would not stop: move it out of that directory",
                        copy.display()
                    ),
                );
            }
        }
        let pod = match &restore.etcd_pod {
            Ok(Some(pod)) => pod,
            Ok(None) if moves_pods => {
                return self
                    .add(Block, format!("--static-pods needs {}, which does not exist", path.display()));
            }
            Ok(None) => return,
            Err(e) => {
                return self.add(Block, format!("the settings of etcd's static pod are unknown, because {e}. Correct that, or restore by hand, with etcdtop snapshot restore-plan"));
            }
        };
        let Some(directory) = pod.data_directory() else {
            let reason = pod.manifest.mount_in_data(&pod.settings).map_or_else(
                || "has no --data-dir in a hostPath without subPath. Correct that, or restore by hand".into(),
                |at| format!("has a separate volume at {}, which would keep its old files. Replace them too in a restore by hand", at.display()),
            );
            return self
                .add(Block, format!("etcd's static pod {reason}, with etcdtop snapshot restore-plan"));
        };
        if directory != restore.data.path {
            let line = format!(
                "etcd's static pod does not use {}: check its --data-dir and hostPath",
                restore.data.path.display()
            );
            return self.add(if moves_pods { Block } else { Warn }, line);
        }
        if !moves_pods && (pods.has_stopped_pods() || restore.stage < RestoreStage::Replaced) {
            self.add(Block, "etcd is a static pod, which must stop before the restore and start after it: use --static-pods");
        }
        for name in
            MANIFESTS.iter().filter(|n| pods.running.join(n).exists() && pods.stopped.join(n).exists())
        {
            self.add(Block, format!("{name} is also in {}: move the older one away", pods.stopped.display()));
        }
        if pod.settings.get("wal-dir").is_some() {
            self.add(Block, "etcd runs with --wal-dir: restore by hand, with etcdtop snapshot restore-plan");
        }
        for (flag, value, result) in
            [("name", &restore.name, Block), ("initial-advertise-peer-urls", &restore.peer_urls, Warn)]
        {
            let Some(found) = pod.settings.get(flag).filter(|found| found != value) else { continue };
            if found.contains("$(") {
                self.add(Warn, format!("--{flag} of etcd's static pod is unknown, because the kubelet sets {found}: check that it is {value}"));
            } else {
                self.add(result, format!("etcd's static pod has --{flag}={found}, not {value}: check --name and --initial-cluster"));
            }
        }
        let tag = pod.manifest.image().and_then(|image| image.split('@').next()?.rsplit(':').next());
        let written_by = restore.metadata.as_ref().and_then(|m| minor_release(m.etcd_version.as_ref()?));
        if let Some(found) = tag.and_then(|tag| minor_release(tag.trim_start_matches('v')))
            && let Some(needed) = restore.release.or(written_by)
            && found != needed
        {
            let line = format!(
                "the snapshot is of etcd {}.{}, and the static pod runs {}.{}: change its image",
                needed.0, needed.1, found.0, found.1
            );
            self.add(if found < needed { Block } else { Warn }, line);
        }
        if restore.platform == Platform::Other && !matches!(pods.read(API_SERVER), Ok(None)) {
            self.add(Block, "the snapshot has no Kubernetes namespaces, so the kubelets would stop all pods: use another snapshot");
        }
    }

    async fn find_etcdutl(&mut self, restore: &MemberRestore, warn: impl Fn(&str)) {
        // Files of 3.4 and 3.5 have no storage version, and 3.4 has no etcdutl. 3.5.10 added --bump-revision.
        let needed = match restore.release.unwrap_or((3, 5)) {
            (3, 5) if restore.bump().is_some() => Release(3, 5, 10),
            (major, minor) => Release(major, minor, 0),
        };
        let manifest = restore.etcd_pod.iter().flatten().next().map(|pod| &pod.manifest);
        let found = match &restore.request.etcdutl {
            Some(path) => Etcdutl::from_named(path, needed).map_err(|reason| vec![reason]),
            None => Etcdutl::find(needed, &restore.request.cache, &restore.data, manifest, warn).await,
        };
        match found {
            Ok(found) => {
                self.add(Pass, format!("etcdutl is {}", found.label));
                self.etcdutl = Some(found);
            }
            Err(reasons) => {
                let mut lines = vec![format!(
                    "the snapshot needs etcdutl {needed} or a later patch release, and none was found"
                )];
                lines.extend(reasons);
                lines.push("Take it from the release archive of etcd, and use --etcdutl".into());
                self.add(Block, lines.join(". "));
            }
        }
    }
}
