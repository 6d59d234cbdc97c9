//! Runs the steps of a confirmed restore.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use thiserror::Error;

use super::check_list::RestoreChecks;
use super::plan::{ConfirmedRestore, RestoreAction};
use super::survivor::Survivor;
use super::target::MemberRestore;
use super::wal_writes::WalWrites;
use crate::advice::change::Change;
use crate::config::env;
use crate::host::data::restore::RestoreDirectory;
use crate::host::static_pods::{ETCD, MANIFESTS};
use crate::host::{RestoreEntry, RestoreStart, child};
use crate::ops::journal::current_user;
use crate::ops::plan::conditions::{Refusal, wait};
use crate::os::programs;
use crate::poll::memory::expect_restored_cluster;
use crate::snapshot::{Damage, Snapshot, SnapshotError, VerifyDepth, verify_fast, verify_file};

/// The kubelet waits up to five minutes before it starts a container that has failed.
const KUBELET_TIMEOUT: Duration = Duration::from_secs(360);
const KUBELET_INTERVAL: Duration = Duration::from_millis(250);

/// Why a confirmed restore did not start or finish.
#[derive(Debug, Error)]
pub enum RestoreRunError {
    #[error("{}: {}", RestoreChecks::LOCKED, wait())]
    Locked,
    /// A check has failed since the plan was made. `undo` says what has become of the stopped pods.
    #[error("{reason}")]
    Refused { reason: Refusal, undo: Option<String> },
    #[error("{}: {reason}", path.display())]
    DataDirectory { path: PathBuf, reason: io::Error },
    #[error("etcdutl: it was not found")]
    NoEtcdutl,
    #[error("etcdutl: {0}")]
    Etcdutl(child::ChildError),
    #[error("the restored database is damaged: {0}")]
    Damaged(Damage),
    #[error("the restored database has revision {found}, not {expected}")]
    WrongRevision { found: i64, expected: i64 },
    #[error("{0}: check crictl ps -a and the kubelet log")]
    KubeletTimeout(&'static str),
    #[error("etcd runs without the restored data, so no API server was started")]
    OtherData,
    #[error("the member has new writes since the plan was made, so its data was not replaced")]
    NewWrites,
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A restore that holds the lock of the data directory.
pub struct RestoreRun<'a> {
    restore: &'a MemberRestore,
    /// The steps of the confirmed plan that are not done yet. No other step can run.
    steps: VecDeque<RestoreAction>,
    directory: RestoreDirectory<'a>,
    /// Whether the confirmed plan has said that another cluster accepts writes.
    has_quorum_warning: bool,
}

impl<'a> RestoreRun<'a> {
    pub fn start(confirmed: ConfirmedRestore<'a>) -> Result<Self, RestoreRunError> {
        let (restore, steps, checks) = confirmed.into_parts();
        let started = restore.data.start_restore(&restore.id.to_string());
        match started.and_then(|directory| directory.write_journal(&start_entry(restore)).map(|()| directory))
        {
            Ok(directory) => Ok(Self {
                restore,
                steps: steps.into(),
                directory,
                has_quorum_warning: checks.has_quorum_warning,
            }),
            Err(e) if e.kind() == ErrorKind::WouldBlock => Err(RestoreRunError::Locked),
            Err(reason) => Err(RestoreRunError::DataDirectory { path: restore.data.path.clone(), reason }),
        }
    }

    pub fn next_step(&self) -> Option<RestoreAction> {
        self.steps.front().copied()
    }

    /// A step that fails stays the next one.
    pub async fn run_next_step(&mut self) -> Result<(), RestoreRunError> {
        if let Some(step) = self.next_step() {
            Box::pin(self.run_step(step)).await?;
            self.steps.pop_front();
        }
        Ok(())
    }

    /// Asks the other members again first: they may have returned since the last step.
    async fn run_step(&self, step: RestoreAction) -> Result<(), RestoreRunError> {
        let MemberRestore { request, data, id, .. } = self.restore;
        let has_old_data = self.restore.has_old_data();
        for objection in self.restore.check_repair().await.objections {
            let mut reason = self.restore.describe(&objection);
            if objection.kind.is_quorum_warning() && !self.has_quorum_warning && has_old_data {
                reason.reason.push(". This is new since the plan");
                reason.next =
                    reason.next.then(Change::new("run the command again").only_if("to restore anyway"));
            } else if !objection.kind.is_blocking() {
                continue;
            }
            return Err(RestoreRunError::Refused {
                reason,
                undo: self.restore.undo_and_describe(objection.kind),
            });
        }
        self.directory
            .write_journal(&RestoreEntry::Step { at: Timestamp::now(), title: step.title().into() })?;
        match step {
            RestoreAction::Prepare => self.prepare().await,
            RestoreAction::StopPods => {
                request.pods.stop()?;
                wait_for_kubelet("etcd still runs", || Ok(!data.is_in_use()?)).await
            }
            RestoreAction::Replace => {
                if let Some(survivor) = &request.survivor {
                    // A static pod was still running when its db was copied.
                    let revision = verify_fast(&Snapshot::open(&survivor.file)?).revision;
                    if revision != self.restore.file_revision || self.restore.has_new_wal_writes() {
                        return Err(RestoreRunError::NewWrites);
                    }
                    survivor.create_link(&self.directory)?;
                }
                // This comes first, because only the old WAL names the cluster that is replaced.
                let wal = self.restore.old_wal_ids().map(|(cluster, _)| cluster);
                expect_restored_cluster(self.restore.cluster_id(), self.restore.revision(), |memory| {
                    self.restore.replaces(memory, wal)
                });
                Ok(self.directory.replace_data(self.restore.wal_dir.as_deref())?)
            }
            RestoreAction::StartEtcd => {
                request.pods.start(&[ETCD])?;
                // An API server must never start on an empty etcd.
                // The revision cannot be read before other hosts complete the quorum.
                wait_for_kubelet("etcd has not opened the restored data", || data.is_database_open()).await
            }
            RestoreAction::StartOtherPods => {
                data.restored_name(&id.to_string()).ok_or(RestoreRunError::OtherData)?;
                Ok(request.pods.start(&MANIFESTS)?)
            }
        }
    }

    /// Records that the user has seen the result.
    pub fn finish(self) -> io::Result<()> {
        self.directory.finish()?;
        if self.restore.request.is_recovery() {
            Survivor::remove_link(&self.directory)?;
        }
        Ok(())
    }

    async fn prepare(&self) -> Result<(), RestoreRunError> {
        let Self { restore, directory, .. } = self;
        let Ok(etcdutl) = &restore.etcdutl else { return Err(RestoreRunError::NoEtcdutl) };
        let partial = directory.unused_name("partial");
        let mut command = child::child_command(Some(&programs::etcdtop()?), &etcdutl.path)?;
        command
            .current_dir(directory.path())
            .args(["snapshot", "restore"])
            .arg(restore.snapshot.database_path());
        command.args(restore.etcdutl_flags()).arg(format!("--data-dir={partial}"));
        child::run_job(command).await.map_err(RestoreRunError::Etcdutl)?;
        let database = Snapshot::open(&directory.path().join(&partial).join("member/snap/db"))?;
        let report = verify_file(&database, VerifyDepth::Full)?;
        if let Some(damage) = report.damages.into_iter().next() {
            return Err(RestoreRunError::Damaged(damage));
        }
        let found = report.status.revision.0;
        let expected = restore.newest_revision().0;
        if found != expected {
            return Err(RestoreRunError::WrongRevision { found, expected });
        }
        Ok(directory.mark_prepared(&partial, &restore.id.to_string(), &restore.name)?)
    }
}

fn start_entry(restore: &MemberRestore) -> RestoreEntry {
    RestoreEntry::Started(RestoreStart {
        at: Timestamp::now(),
        by: current_user(&env),
        arguments: if restore.request.is_recovery() {
            restore.recovery_arguments(restore.request.recovery)
        } else {
            restore.arguments_for(&restore.name)
        },
        other_members: restore
            .other_names()
            .map(|name| (name.clone(), restore.arguments_for(name)))
            .collect(),
        is_recovery: restore.request.is_recovery(),
        cluster_id: Some(restore.cluster_id()),
        replayed_wal: match restore.wal_writes {
            WalWrites::Replayed(replayed) => Some(replayed),
            _ => None,
        },
    })
}

async fn wait_for_kubelet(
    problem: &'static str,
    is_done: impl Fn() -> io::Result<bool>,
) -> Result<(), RestoreRunError> {
    let deadline = Instant::now() + KUBELET_TIMEOUT;
    while !is_done()? {
        if Instant::now() >= deadline {
            return Err(RestoreRunError::KubeletTimeout(problem));
        }
        tokio::time::sleep(KUBELET_INTERVAL).await;
    }
    Ok(())
}
