//! Reads the files that the releases have stored, on a host with etcd 3.6. Do not write these files again.
//! Each release has only the kinds of files that it has added or changed.
//!
//! `tests/it/recording/stored_formats.rs` has the journal of 0.2.0, and `src/recording/tests.rs` its recording.
//! `format.rs` and `index.rs` in `src/ops/journal` check each line of the journals, and the index.

mod release_0_3_0;

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::config::{Flags, Inputs, Settings, load};
use crate::host::data::directory::DataDir;
use crate::host::data::restore::RestoreStage;
use crate::host::{HostFiles, SeenProcess};
use crate::lab::course::{CourseProgress, lessons};
use crate::model::installation::InstallationKind;
use crate::model::metrics::totals::ClusterTotals;
use crate::model::{Bytes, ClusterId, MemberId, Revision};
use crate::ops::lock::announcement::AnnouncedState;
use crate::ops::lock::value::LockValue;
use crate::os::{files, stored};
use crate::poll::known_members::KnownMembers;
use crate::poll::memory::{Memory, find_file};
use crate::snapshot::{DataLoss, Hold, SnapshotMetadata, list};

const PROD: ClusterId = ClusterId(0xcdf8_1819_4e3a_8c32);
const OWN_MEMBER: MemberId = MemberId(0xb71f_7532_0dc0_6a6c);
const RESTORE: &str = "1799137039560-0011630b2947";

#[test]
fn each_kind_of_file_of_release_0_2_0_is_read() {
    let copy = tempfile::tempdir().unwrap();
    let root = copy.path();
    copy_directory("tests/data/release-0.2.0".as_ref(), root);
    check_config_and_selected_clusters(root);
    check_this_host(&root.join("state"));
    check_holds(&root.join("snapshots"));
    check_restore(&DataDir { path: root.join("data") });
    check_course(&root.join("state/course.json"));
    check_lock(&fs::read_to_string(root.join("lock.json")).unwrap());
}

/// Git stores neither the owner nor the mode of a directory, and etcdtop checks both.
fn copy_directory(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            DirBuilder::new().mode(0o700).create(&target).unwrap();
            copy_directory(&entry.path(), &target);
        } else {
            files::write(target, fs::read(entry.path()).unwrap()).unwrap();
        }
    }
}

/// Fails if a value of the file is missing when this release writes it again.
fn read_whole<T: Serialize + DeserializeOwned>(file: &Path) -> T {
    let value = stored::read(file).unwrap().unwrap_or_else(|| panic!("{} cannot be read", file.display()));
    let sample = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    assert_contains(&stored::with_version(&value).unwrap(), &sample);
    value
}

fn assert_contains(new: &Value, old: &Value) {
    match old {
        Value::Object(fields) => {
            // The reads of another process are dropped on purpose.
            for (name, old) in fields.iter().filter(|(name, _)| *name != "own_reads") {
                assert_contains(&new[name], old);
            }
        }
        Value::Array(items) => items.iter().enumerate().for_each(|(i, old)| assert_contains(&new[i], old)),
        _ => assert_eq!(new, old),
    }
}

fn settings(root: &Path, context: Option<&str>, flags: Flags) -> Settings {
    let config = Some(root.join("config.toml"));
    let host = HostFiles::tree("/nonexistent", "cp1");
    load(&Inputs { flags, context: context.map(Into::into), config, env: &|_| None, host }).unwrap()
}

fn check_config_and_selected_clusters(root: &Path) {
    let pay = settings(root, Some("pay"), Flags::new());
    assert_eq!((pay.endpoints.value.len(), pay.read_only.value), (2, true));
    assert_eq!(pay.command_timeout.value.as_secs(), 9);
    assert_eq!(pay.snapshot_dir.unwrap().value, Path::new("/var/backups/etcd"));

    // With another name, an upgrade would forget the cluster.
    let memory = |settings| read_whole::<Memory>(&find_file(&root.join("state/clusters"), &settings));
    let prod = memory(settings(root, Some("prod"), Flags::new()));
    assert_eq!((prod.record.cluster_id, prod.record.revision), (PROD, Revision(36)));
    assert_eq!(prod.changed_into.unwrap().revision, Revision(1));
    let typed = memory(settings(root, None, [("endpoints", "127.0.0.1:2379".into())].into()));
    assert_eq!((typed.record.revision, typed.changed_into), (Revision(31), None));
}

fn check_this_host(state: &Path) {
    let memory: Memory = read_whole(&state.join("clusters/this-host.json"));
    assert_eq!(memory.record.members, [(OWN_MEMBER, "m1".into())]);
    assert_eq!((memory.record.revision, memory.restored_revision), (Revision(41), Some(Revision(41))));
    assert_eq!(memory.data_dir.unwrap(), Path::new("/var/lib/etcd"));
    assert_eq!(memory.installation, InstallationKind::Systemd);

    let totals: ClusterTotals = read_whole(&state.join("clusters/this-host.totals"));
    let values = totals.of(OWN_MEMBER).iter().map(|scrape| (scrape.sample.keys, scrape.sample.db_size));
    assert_eq!(values.collect_vec(), [(Some(40), Some(Bytes(40_960))), (Some(0), Some(Bytes(24_576)))]);

    let known: KnownMembers = read_whole(&state.join("members.json"));
    assert!(known.authority.starts_with("-----BEGIN CERTIFICATE-----"));
    assert_eq!(known.members[0].id, OWN_MEMBER);
    assert_eq!(known.members[0].client_urls[0].raw(), "https://127.0.0.1:2379");

    let setup = read_whole::<SeenProcess>(&state.join("process.json")).to_setup();
    assert_eq!(setup.settings.get("data-dir"), Some("/srv/m1"));

    let directories: Vec<PathBuf> = read_whole(&state.join("snapshot-directories.json"));
    assert_eq!(directories, ["/var/backups", "/var/backups/etcd"].map(PathBuf::from));
}

fn check_holds(directory: &Path) {
    let mut holds = Vec::new();
    for saved in list(directory).unwrap().snapshots {
        let hold = saved.hold.unwrap();
        assert_eq!(hold, read_whole(&Hold::path_of(&saved.path)));
        assert_eq!(saved.metadata.unwrap(), read_whole(&SnapshotMetadata::path_of(&saved.path)));
        assert_eq!((hold.cluster_id, hold.cluster_name.as_str()), (Some(PROD), "prod"));
        holds.push((hold.loss_number, hold.revision, hold.loss));
    }
    holds.sort_by_key(|(number, ..)| *number);
    assert_eq!(
        holds,
        [
            (1, Revision(35), DataLoss::Keys { before: 30, after: 0 }),
            (2, Revision(36), DataLoss::Revision { before: Revision(36), after: Revision(1) }),
            (3, Revision(6), DataLoss::History { before: Revision(6), after: Revision(10) }),
        ]
    );
}

fn check_restore(data: &DataDir) {
    // The sample lacks the db, and Git stores no empty directory.
    fs::create_dir(data.member().join("snap")).unwrap();
    fs::write(data.database(), "").unwrap();
    fs::create_dir(data.restore_directory(RESTORE).join("new")).unwrap();

    assert_eq!(data.last_restore(), Some((RESTORE.into(), "m1".into())));
    assert_eq!(data.restored_name(RESTORE).as_deref(), Some("m1"));
    assert_eq!(data.stage(RESTORE), RestoreStage::Finished);
    let start = data.restore_start(RESTORE).unwrap();
    assert_eq!((start.by.as_str(), start.is_recovery), ("root", false));
    assert_eq!(start.cluster_id, Some(ClusterId(0xabe9_5aea_00a5_dc2f)));
    assert!(start.arguments.contains(&format!("/var/backups/good.db --name=m1 --restore-id={RESTORE}")));
}

fn check_course(file: &Path) {
    let progress = CourseProgress::read(file).unwrap();
    let solved = lessons().filter(|(_, lesson)| progress.is_solved(lesson));
    assert_eq!(solved.map(|(_, lesson)| lesson.name).collect_vec(), ["reads"]);
}

fn check_lock(value: &str) {
    let LockValue::Readable(record) = LockValue::parse(value) else { panic!("{value}") };
    assert_eq!((record.holder.cluster, record.holder.host.as_str()), (PROD, "cp1"));
    assert_eq!(record.step.as_deref(), Some("defragment m1"));
    assert_eq!(record.announcement.defragmentations[0].state, AnnouncedState::Running);
}
