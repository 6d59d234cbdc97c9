//! The preflight checks of a restore.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use itertools::Itertools;

use super::check_list::RestoreChecks;
use super::target::{EtcdPod, MemberRestore};
use super::wal::{WalSetting, has_foreign_link};
use crate::advice::next_step::NextStep;
use crate::host::Etcdutl;
use crate::host::data::directory::{is_wal_in_use, wal_files};
use crate::host::data::restore::RestoreStage;
use crate::host::static_pods::{API_SERVER, ETCD, MANIFESTS};
use crate::model::Bytes;
use crate::model::text::quoted_path;
use crate::model::version::{Release, minor_release};
use crate::ops::plan::conditions::WAIT;
use crate::os::is_mount_root;
use crate::snapshot::{IntegrityCheck, RESTORE_WAL_SIZE, SnapshotMetadata, spare_space, writable_space};

/// Only a running member keeps those without data from starting an empty cluster.
const STOP_OTHERS_FIRST: &str =
    "first stop etcd on each host where it seems down, so that it starts no empty cluster";
const MAKE_WRITABLE: &str = "check the path, run as root, or mount its disk read-write";

impl RestoreChecks {
    /// Changes nothing, except that it may mount the image of etcd for a moment.
    /// `warn` reports an image that stays mounted.
    pub(super) async fn new(restore: &MemberRestore, warn: impl Fn(&str)) -> Self {
        let mut checks = Self::default();
        if restore.request.survivor.is_none() {
            checks.check_snapshot(restore);
        }
        checks.check_peer_urls(restore);
        checks.check_id(restore);
        if restore.stage < RestoreStage::Finished || restore.request.pods.has_stopped_pods() {
            checks.check_cluster(restore).await;
        }
        // A member with a damaged db needs no recovery if the others have a quorum, so that refusal comes
        // first.
        if restore.request.survivor.is_some() {
            checks.check_snapshot(restore);
        }
        checks.check_static_pods(restore);
        if restore.stage < RestoreStage::Replaced {
            checks.check_etcd_is_stopped(restore);
            checks.check_data_dir(restore);
            checks.check_wal_dir(restore);
            if restore.request.survivor.is_none() {
                checks.check_same_cluster(restore);
            }
        }
        checks.check_write_access(restore);
        if restore.stage == RestoreStage::NotPrepared {
            checks.check_space(restore, &restore.data.path, restore.snapshot.size());
            checks.find_etcdutl(restore, warn).await;
        }
        checks
    }

    fn check_snapshot(&mut self, restore: &MemberRestore) {
        let file = &restore.file;
        let is_db = restore.request.survivor.is_some();
        if let Err(reason) = restore.data.path_rule().check(&restore.request.file) {
            self.warn(format!("{reason}: that user can choose the data that you restore"));
        }
        let source = if is_db { "db" } else { "snapshot" };
        if let Some(damage) = &restore.damage {
            let remedy = match damage.check {
                _ if is_db => NextStep::shell("find the repair that loses least", "etcdtop diagnose"),
                IntegrityCheck::Metadata => NextStep::from(format!(
                    "if the snapshot is the right one, move {} away, and name the members with \
                     --initial-cluster",
                    SnapshotMetadata::path_of(&restore.request.file).display()
                )),
                _ => NextStep::shell(
                    "find another snapshot",
                    format!("etcdtop snapshot list {}", quoted_path(file.parent().unwrap_or(file))),
                ),
            };
            self.block(format!("the {source} is not valid: {damage}"), remedy);
        } else {
            self.pass(format!("the {source} is verified"));
        }
        if restore.platform.manager_of(&restore.data.path).is_some() {
            self.block(
                "a distribution of Kubernetes manages this data directory",
                "use --installation KIND to get the manual of that distribution",
            );
        }
        self.check_metadata(file, restore.metadata.as_ref());
        for line in restore.state.warnings(restore.source()) {
            self.warn(line);
        }
        if !is_db && file.starts_with(restore.data.member()) {
            self.block("the file is part of the data that is replaced", "restore a copy of it");
        }
    }

    /// etcdutl has these rules (`types.NewURLs` and `VerifyBootstrap`).
    fn check_peer_urls(&mut self, restore: &MemberRestore) {
        let urls = restore.members.iter().flat_map(|(_, urls)| urls);
        if let Some(url) = urls.clone().find(|url| !is_peer_url(url)) {
            self.block(
                format!("{url} is not a peer URL"),
                if url.contains("://***@") {
                    "replace *** with the user and the password of that URL"
                } else {
                    "write it in --initial-cluster like https://10.0.0.1:2380"
                },
            );
        } else if let Some(url) = urls.duplicates().next() {
            self.block(
                format!("{url} is listed twice"),
                "give each member its own peer URL in --initial-cluster",
            );
        }
    }

    /// The real run would find these problems only in the middle of its steps.
    fn check_write_access(&mut self, restore: &MemberRestore) {
        let data = &restore.data;
        let pods = &restore.request.pods;
        let moves_pods = restore.request.moves_pods && pods.running.exists();
        let mut directories = vec![&data.path];
        directories.extend(&restore.wal_dir);
        if moves_pods {
            directories.extend([&pods.running, &pods.stopped]);
        }
        for directory in directories {
            if let Err(reason) = writable_space(directory) {
                return self.block(reason.to_string(), MAKE_WRITABLE);
            }
        }
        if moves_pods && device_of(&pods.running) != device_of(&pods.stopped) {
            let from = pods.running.display();
            let to = pods.stopped.display();
            self.block(
                format!(
                    "{from} and {to} are on different file systems, so a rename cannot move the manifests"
                ),
                restore.advice_to_stop_pods(None),
            );
        }
        match data.check_start(&restore.id.to_string()) {
            Ok(()) => {}
            Err(e) if e.kind() == ErrorKind::WouldBlock => self.block(Self::LOCKED, WAIT),
            Err(e) => self.block(format!("{}: {e}", data.path.display()), MAKE_WRITABLE),
        }
    }

    /// A restore can be the last way to a working cluster, so only a lack of the space that it really needs
    /// blocks it.
    fn check_space(&mut self, restore: &MemberRestore, directory: &Path, size: Bytes) {
        // `recover quorum` reads the old data.
        let alternative = match restore.request.survivor {
            Some(_) => "",
            None => ", or stop etcd and move the old data to another disk",
        };
        // `check_write_access` reports the error.
        let Ok(space) = writable_space(directory) else { return };
        let directory = directory.display();
        let free = space.free;
        let needed = Bytes(size.0.saturating_add(RESTORE_WAL_SIZE.0));
        match free.0.checked_sub(needed.0).map(Bytes) {
            None => {
                let reason = format!(
                    "{directory} has {free} free, and the restore needs {needed}, of which the WAL takes \
                     {RESTORE_WAL_SIZE}"
                );
                let next =
                    NextStep::from(format!("free {} on that disk{alternative}", Bytes(needed.0 - free.0)));
                self.block(
                    reason,
                    next.then("look for files of failed restores in restore-*/partial-* there"),
                );
            }
            Some(left) if left < spare_space(needed) => {
                self.warn(format!(
                    "only {left} stay free in {directory}, and etcd stops when its disk is full: free \
                     space soon"
                ));
            }
            Some(_) => self.pass(format!("the disk of {directory} has space for {needed}")),
        }
    }

    fn check_wal_dir(&mut self, restore: &MemberRestore) {
        let MemberRestore { data, request, wal_setting, .. } = restore;
        let used = restore.wal();
        let stored = wal_setting.directory().unwrap_or(&data.wal()).to_owned();
        let is_certain = request.moves_pods && *wal_setting == WalSetting::Default;
        let is_named = request.wal_dir.is_some();
        let wal = used.display();
        if let Some(named) = request.wal_dir.as_deref().filter(|named| has_foreign_link(named)) {
            return self.block(
                format!("{} contains a symlink of another user", named.display()),
                "check the target of the symlink, and pass that path as --wal-dir",
            );
        }
        match wal_setting {
            WalSetting::Unresolved(value) if !is_named => {
                return self.block(
                    format!("etcd runs with --wal-dir={value}, whose path on this host is unknown"),
                    "name that path with --wal-dir",
                );
            }
            WalSetting::Default | WalSetting::Directory(_) if stored != used => self.block_or_warn(
                request.moves_pods,
                format!("the settings of etcd have the WAL in {}, not in {wal}", stored.display()),
                "remove --wal-dir, or correct the settings",
            ),
            _ => {}
        }
        if restore.wal_dir.is_none() {
            if data.has_separate_wal(&restore.id.to_string()) {
                self.block(
                    "an earlier run of this restore had a separate WAL directory",
                    "use the same --wal-dir",
                );
            } else if !is_named && !is_certain && data.member().join("snap").exists() && !used.exists() {
                let default = format!("use --wal-dir={} if etcd has no such setting", quoted_path(&used));
                let reason = "the old data has no WAL, so etcd may run with --wal-dir, and would start \
                    with its old WAL";
                self.block(reason, NextStep::from("name that directory with --wal-dir").then(default));
            }
        } else if used.starts_with(data.member()) {
            self.block(
                format!("{wal} is inside the data that is replaced"),
                "remove --wal-dir from the settings of etcd and from this command",
            );
        } else if !used.parent().is_some_and(Path::exists) {
            self.block(
                format!("the parent of {wal} does not exist"),
                "check the path, and that its disk is mounted",
            );
        } else if is_wal_in_use(&used).unwrap_or(false) && !data.is_in_use().unwrap_or(true) {
            self.block(
                format!("an etcd with another data directory uses {wal}"),
                "check --wal-dir, or stop that etcd",
            );
        } else {
            if restore.stage == RestoreStage::NotPrepared && wal_files(&used).unwrap_or_default().is_empty() {
                self.warn(format!("{wal} has no WAL: check that it is etcd's --wal-dir"));
            }
            self.pass(format!("the WAL in {wal} is replaced too"));
            if restore.stage == RestoreStage::NotPrepared {
                self.check_space(restore, &used, Bytes(0));
            }
        }
    }

    fn check_id(&mut self, restore: &MemberRestore) {
        let MemberRestore { id, new_id, stage, data, .. } = restore;
        let first = &restore.members[0].0;
        let has_id = restore.request.restore_id.is_some();
        let again = format!("to restore the whole cluster again, use --restore-id={new_id} on all hosts");
        if !has_id && restore.name != *first {
            let without = format!("if the host of {first} is lost, restore the cluster without it");
            let next =
                NextStep::from(format!("restore {first} first, which prints the command for this host"))
                    .then(NextStep::shell(without, restore.command_without_first_member()));
            self.block("all members need the same --restore-id", next);
        } else if !has_id && *stage == RestoreStage::Finished {
            self.block(format!("this snapshot was already restored here, with --restore-id={id}"), again);
        } else if has_id && let Some(later) = find_later_restore(restore) {
            self.block(format!("the later restore {later} has replaced the data"), again);
        } else if *stage >= RestoreStage::Prepared {
            match data.restored_name(&id.to_string()) {
                Some(name) if name == restore.name => {}
                Some(name) => {
                    self.block(
                        format!("this host was restored as {name}, not as {}", restore.name),
                        NextStep::from("check --name and --data-dir").then(again),
                    );
                }
                None => self.block(
                    "the restored data is no longer in place",
                    NextStep::from("if the restored cluster works, replace this member").then(again),
                ),
            }
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the user has asked to restore this member")]
    fn check_etcd_is_stopped(&mut self, restore: &MemberRestore) {
        let process = restore.data.process_id().map(|pid| format!(" (process {pid})")).unwrap_or_default();
        let problem = format!("etcd runs on this data directory{process}");
        let installation = restore.installation();
        let stop = installation.stop_advice();
        let has_others = restore.former_members.len() > 1 || restore.members.len() > 1;
        let first = if has_others { STOP_OTHERS_FIRST.into() } else { NextStep::default() };
        match restore.data.is_in_use() {
            Ok(false) => self.pass("no etcd uses the data directory"),
            Ok(true) if restore.request.survivor.is_some() && !restore.request.moves_pods => {
                self.block(problem, first.then(stop.on("this host")));
            }
            // The checks of a recovery have ruled out a quorum, and have named the members to stop.
            Ok(true) if restore.request.survivor.is_some() => self.pass("etcd runs, and will be stopped"),
            Ok(true) if restore.request.moves_pods => {
                self.warn(
                    "etcd runs on this data directory, and will be stopped. If only this member is broken, \
                     replace it instead: see etcdtop member replace --help",
                );
                if has_others {
                    self.warn(format!("{first}; then confirm this plan"));
                }
            }
            Ok(true) if installation.is_active_static_pod() => self.block(problem, "use --static-pods"),
            Ok(true) => self.block(problem, first.then(stop.on("every host"))),
            Err(e) => self.block(
                format!("cannot check whether etcd uses {}: {e}", restore.data.path.display()),
                "run as root or as the user of etcd",
            ),
        }
    }

    fn check_data_dir(&mut self, restore: &MemberRestore) {
        let data = &restore.data.path;
        let member = restore.data.member();
        let directory = data.display();
        // An interrupted run can leave a file there.
        let is_placeholder = member.symlink_metadata().is_ok_and(|stat| stat.is_file());
        if is_placeholder && restore.stage != RestoreStage::Prepared {
            self.block(
                format!("{} is a file that an interrupted restore has left", member.display()),
                NextStep::shell("to finish that restore, get its command", "etcdtop diagnose")
                    .then("to give it up, keep etcd stopped and remove this file"),
            );
        }
        if !is_placeholder {
            self.check_renames(restore);
        }
        if data.join("snap/db").exists() {
            self.block(format!("{directory} is inside a data directory"), "use its parent as --data-dir");
        } else if !data.parent().is_some_and(Path::exists) {
            self.block(
                format!("the parent of {directory} does not exist"),
                "check the path, and that its disk is mounted",
            );
        } else if !data.exists() {
            self.warn(format!(
                "{directory} does not exist, and gets the owner of its parent: check the path. If etcd \
                 runs as another user, first create the directory for that user"
            ));
        } else if !member.exists() && restore.stage == RestoreStage::NotPrepared {
            self.warn(format!(
                "{directory} has no data of etcd: check that it is etcd's --data-dir. If etcd has a \
                 --wal-dir, this plan must name it"
            ));
        }
        if let Ok(owner) = restore.data.owner() {
            let (uid, gid) = (owner.uid, owner.gid);
            if [0, uid].contains(&rustix::process::geteuid().as_raw()) {
                self.pass(format!("the new data will belong to user {uid} and group {gid}"));
            } else {
                self.block(format!("the data must belong to user {uid}"), "run as that user or as root");
            }
        }
    }

    fn check_renames(&mut self, restore: &MemberRestore) {
        let member = restore.data.member();
        let device = restore.data.path.metadata().map(|stat| stat.dev()).ok();
        for path in [&member, &member.join("wal"), &member.join("snap")] {
            // A bind mount can have the same device.
            if is_mount_root(path)
                || path.symlink_metadata().is_ok_and(|stat| !stat.is_dir() || Some(stat.dev()) != device)
            {
                let reason = format!(
                    "{} is a symlink or a mount point, which a rename cannot replace",
                    path.display()
                );
                let next = NextStep::from("replace it by a directory with a copy of its files")
                    .then("remove a mount from fstab too, or the old files return at the next boot");
                self.block(reason, next);
            }
        }
    }

    async fn find_etcdutl(&mut self, restore: &MemberRestore, warn: impl Fn(&str)) {
        // Files of 3.4 and 3.5 have no storage version, and 3.4 has no etcdutl. 3.5.10 added --bump-revision.
        let needed = match restore.release.unwrap_or((3, 5)) {
            (3, 5) if restore.bump().is_some() => Release(3, 5, 10),
            (major, minor) => Release(major, minor, 0),
        };
        let manifest = restore.etcd_pod.iter().flatten().next().map(|pod| &pod.manifest);
        let manifest = manifest.or(restore.moved_manifest.as_ref());
        let found = match &restore.request.etcdutl {
            Some(path) => Etcdutl::from_named(path, needed).map_err(|reason| vec![reason]),
            None => Etcdutl::find(needed, &restore.request.cache, &restore.data, manifest, warn).await,
        };
        match found {
            Ok(found) => {
                self.pass(format!("etcdutl is {}", found.label));
                self.etcdutl = Some(found);
            }
            Err(reasons) => {
                let mut lines = vec![format!(
                    "etcdutl {needed} or a later patch release must write the new data, and none was found"
                )];
                lines.extend(reasons.iter().map(ToString::to_string));
                lines.extend(restore.release.is_none().then(|| "It also works for etcd 3.4".into()));
                self.block(
                    lines.join(". "),
                    "take etcdutl from the release archive of etcd, and use --etcdutl",
                );
            }
        }
    }

    pub(super) fn check_static_pods(&mut self, restore: &MemberRestore) {
        let pods = &restore.request.pods;
        let moves_pods = restore.request.moves_pods;
        let path = pods.running.join(ETCD);
        if moves_pods || restore.stage < RestoreStage::Replaced {
            let must_stop: &[&str] = if moves_pods { &MANIFESTS } else { &[ETCD] };
            for copy in pods.copies(must_stop, &restore.data.path) {
                self.block(
                    format!("the kubelet also reads {}, so its pod would not stop", copy.display()),
                    "move that file out of the manifest directory",
                );
            }
        }
        let pod = match &restore.etcd_pod {
            Ok(Some(pod)) => pod,
            Ok(None) if moves_pods => {
                return self.block(
                    format!("--static-pods needs {}, which does not exist", path.display()),
                    "remove that flag, or use --manifest-dir",
                );
            }
            Ok(None) if restore.moved_manifest.is_some() => return self.check_api_server(restore),
            Ok(None) => return,
            Err(e) => {
                return self.block_unknown_pod(
                    restore,
                    format!("the settings of etcd's static pod are unknown, because {e}"),
                    restore
                        .advice_to_stop_pods(None)
                        .after("continue only if you cannot correct the manifest of etcd"),
                );
            }
        };
        let Some(directory) = pod.data_directory() else {
            let (reason, next) = match pod.manifest.mount_in_data(&pod.settings) {
                None => (
                    "has no --data-dir in a hostPath without subPath".into(),
                    restore
                        .advice_to_stop_pods(None)
                        .after("continue only if you cannot correct the manifest of etcd"),
                ),
                Some(at) => (
                    format!("has a separate volume at {}, which would keep its old files", at.display()),
                    restore
                        .advice_to_stop_pods(Some("replace the files of that volume by the restored files")),
                ),
            };
            return self.block_unknown_pod(restore, format!("etcd's static pod {reason}"), next);
        };
        if directory != restore.data.path {
            return self.block_or_warn(
                moves_pods,
                format!("etcd's static pod does not use {}", restore.data.path.display()),
                format!("to restore that pod, use --data-dir={}", quoted_path(&directory)),
            );
        }
        if !moves_pods && (pods.has_stopped_pods() || restore.stage < RestoreStage::Replaced) {
            self.block(
                "etcd is a static pod, which must stop before the restore and start after it",
                "use --static-pods",
            );
        }
        for name in
            MANIFESTS.iter().filter(|n| pods.running.join(n).exists() && pods.stopped.join(n).exists())
        {
            self.block(
                format!("{name} is also in {}", pods.stopped.display()),
                "move the older manifest away",
            );
        }
        self.check_flags_and_image(restore, pod);
        self.check_api_server(restore);
    }

    fn block_unknown_pod(&mut self, restore: &MemberRestore, reason: String, next: NextStep) {
        self.block(reason, next);
        // The advice moves the manifest of the API server away, so the next run cannot check it.
        self.check_api_server(restore);
    }

    fn check_flags_and_image(&mut self, restore: &MemberRestore, pod: &EtcdPod) {
        for (flag, value, blocks) in
            [("name", &restore.name, true), ("initial-advertise-peer-urls", &restore.peer_urls, false)]
        {
            let Some(found) = pod.settings.get(flag).filter(|found| found != value) else { continue };
            if found.contains("$(") {
                self.warn(format!(
                    "--{flag} of etcd's static pod is unknown, because the kubelet sets {found}: check \
                     that it is {value}"
                ));
            } else {
                self.block_or_warn(
                    blocks,
                    format!("etcd's static pod has --{flag}={found}, not {value}"),
                    match restore.request.survivor {
                        Some(_) => "correct its manifest",
                        None => "check --name and --initial-cluster",
                    },
                );
            }
        }
        let tag = pod.manifest.image().and_then(|image| image.split('@').next()?.rsplit(':').next());
        let written_by = restore.metadata.as_ref().and_then(|m| minor_release(m.etcd_version.as_ref()?));
        if let Some(found) = tag.and_then(|tag| minor_release(tag.trim_start_matches('v')))
            && let Some(needed) = restore.release.or(written_by)
            && found != needed
        {
            let line = format!(
                "the snapshot is from etcd {}.{}, and the static pod runs {}.{}",
                needed.0, needed.1, found.0, found.1
            );
            self.block_or_warn(found < needed, line, "change the image of the static pod");
        }
    }

    /// An API server that finds no objects tells the kubelets to stop all pods.
    fn check_api_server(&mut self, restore: &MemberRestore) {
        let Some(manifest) = restore.request.pods.read(API_SERVER).transpose() else { return };
        let roots = restore.kubernetes_roots.iter().map(|root| String::from_utf8_lossy(root)).collect_vec();
        let Some(saved) = roots.first() else {
            return self.block(
                "the snapshot has no Kubernetes namespaces, so the kubelets would stop all pods",
                "use another snapshot",
            );
        };
        let Ok(manifest) = manifest else { return };
        let prefix = manifest.flag("etcd-prefix").unwrap_or_else(|| "/registry".into());
        if !prefix.contains("$(")
            && !roots.iter().any(|root| root.trim_matches('/') == prefix.trim_matches('/'))
        {
            self.block(
                format!(
                    "the API server reads {prefix}, and the snapshot has its objects below {saved}, so the \
                     kubelets would stop all pods"
                ),
                format!("use another snapshot, or give the API server --etcd-prefix={saved}"),
            );
        }
    }
}

/// etcdutl has this rule (`types.NewURLs`). A printed command has `***` in the place of credentials.
fn is_peer_url(url: &str) -> bool {
    match url.split_once("://") {
        Some(("http" | "https", host)) => host.rsplit_once(':').is_some_and(|(host, port)| {
            !host.contains(['/', ' ']) && !host.starts_with("***@") && port.parse::<u16>().is_ok()
        }),
        other => matches!(other, Some(("unix" | "unixs", _))),
    }
}

/// Returns the device of the path, or of its nearest parent that exists.
fn device_of(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|p| p.metadata().ok()).map(|stat| stat.dev())
}

/// Returns the id of a later restore that has replaced the data.
fn find_later_restore(restore: &MemberRestore) -> Option<String> {
    let MemberRestore { data, id, .. } = restore;
    data.restore_ids().find(|other| *other > id.to_string() && data.stage(other) >= RestoreStage::Replaced)
}
