//! Injects the faults with which a scenario starts.

use std::os::unix::fs::FileExt;
use std::path::Path;

use super::clients::wait_until;
use super::parts::LabController;
use crate::host::data::directory::DataDir;
use crate::lab::actions::{InjectedFault, MemberSlot};
use crate::lab::clients::fill_data::{self, until_exit};
use crate::lab::clients::load::{Load, LoadKind};
use crate::lab::error::ActionError::Impossible;
use crate::lab::error::ActionResult;
use crate::os::files;
use crate::sandbox::CertValidity;

const FIRST_WAL_FILE: &str = "0000000000000000-0000000000000000.wal";

impl LabController {
    pub(in crate::lab) async fn inject_fault(&mut self, fault: InjectedFault) -> ActionResult {
        match fault {
            InjectedFault::MakeLeader(slot) => self.make_leader(slot).await?,
            InjectedFault::Slow(slot, delay) => drop(self.slow_down(slot, delay).await?),
            InjectedFault::SlowDiskOrNetwork(slot, delay) => {
                // The seed has assigned the slots.
                let wants_disk = self.slots.index(MemberSlot::A) > self.slots.index(MemberSlot::C);
                if !wants_disk || self.slow_down_disk(slot).await.is_err() {
                    self.slow_down(slot, delay).await?;
                }
            }
            InjectedFault::Expire(slot) => {
                self.cluster.issue_cert(self.slots.index(slot), CertValidity::Expired)?;
                self.cluster.restart(self.slots.index(slot))?;
            }
            InjectedFault::FillWithKeys => {
                until_exit(&self.cluster, fill_data::fill_with_keys(&self.connect().await?)).await?;
            }
            InjectedFault::Write { size, per_second } => {
                self.load = Load::start(&self.cluster, LoadKind::Steady { size, per_second });
            }
            InjectedFault::HotLoop(hot) => {
                until_exit(
                    &self.cluster,
                    fill_data::fill_as_operator(&self.connect().await?, self.slots.operator(hot)),
                )
                .await?;
                for slot in [MemberSlot::A, MemberSlot::B, MemberSlot::C] {
                    let name = self.slots.operator(slot);
                    let load = Load::start(&self.cluster, LoadKind::Operator { name, is_hot: slot == hot });
                    self.operators.insert(name, load);
                }
            }
            InjectedFault::ReadLoop(heavy) => self.start_readers(heavy).await?,
            InjectedFault::Seed => {
                until_exit(&self.cluster, fill_data::seed(&self.connect().await?, 100)).await?;
            }
            InjectedFault::AddMistypedLearner => self.add_mistyped_learner().await?,
            InjectedFault::ConsumerSleeps => {
                let consumer = self.consumer.as_ref().ok_or(Impossible("no client watches"))?;
                until_exit(&self.cluster, fill_data::seed(&self.connect().await?, 50)).await?;
                // The client must have read this far, so that it misses enough events later, and not more.
                wait_until("the consumer has received all events so far", || {
                    consumer.view.borrow().next_revision > 50
                })
                .await?;
                consumer.awake.send_replace(false);
                until_exit(&self.cluster, fill_data::seed(&self.connect().await?, 300)).await?;
            }
            InjectedFault::FillWithReports => {
                until_exit(&self.cluster, fill_data::fill_with_reports(&self.connect().await?)).await?;
            }
            InjectedFault::DamageWal(slot) => {
                let index = self.slots.index(slot);
                let name = self.slots.name(slot);
                let wal = DataDir { path: self.cluster.directory().join(name) }.wal();
                wait_until("the WAL has a value", || damage_value(&wal).is_some()).await?;
                self.cluster.restart(index)?;
                wait_until("the member has exited", || !self.cluster.is_running(index)).await?;
            }
            InjectedFault::Run(action) => drop(Box::pin(self.run_action(action)).await?),
            InjectedFault::ShowDiagram(kind) => self.diagrams.show(kind),
        }
        Ok(())
    }
}

/// Changes one byte of the first value that [`InjectedFault::Seed`] wrote.
/// Returns `None` if the WAL does not have it yet.
fn damage_value(wal: &Path) -> Option<()> {
    let file = files::open_writable(&wal.join(FIRST_WAL_FILE)).ok()?;
    let mut start = vec![0; 64 << 10];
    file.read_exact_at(&mut start, 0).ok()?;
    let offset = start.windows(100).position(|bytes| bytes.iter().all(|byte| *byte == b'x'))?;
    file.write_all_at(b"y", offset as u64 + 50).ok()
}
