//! Refuses a restore or a recovery that a distribution does with its own tools, and says which repair loses
//! least.

use std::path::Path;

use super::check_list::RestoreChecks;
use super::report::{RestoreNotes, RestoreReport};
use crate::advice::change::harmless;
use crate::advice::installation::Manual;
use crate::advice::next_step::NextStep;
use crate::diagnose::repair::{
    Repair, RepairChoice, advise, alternatives, choose_repair, diagnose_on, list_copies,
};
use crate::host::data::directory::DataDir;
use crate::host::data::restore::resolve;
use crate::host::{DataReader, EtcdSetup, HostFiles, MemberFiles, read_repair_evidence};
use crate::model::host::repair::RepairEvidence;
use crate::model::installation::Installation;
use crate::model::{ConnectionFlags, sentence};
use crate::ops::plan::PreflightCheck;
use crate::ops::plan::conditions::Refusal;
use crate::poll::peer_check::PeerCheckOptions;

pub struct ManualRecovery {
    pub installation: Installation,
    pub manual: &'static Manual,
    /// `None` if this host has no member.
    pub setup: Option<EtcdSetup>,
    pub peer_check: PeerCheckOptions,
    pub connection: ConnectionFlags,
}

impl ManualRecovery {
    /// Returns a plan without steps, and the reason why it is blocked.
    pub async fn refuse(&self) -> (RestoreReport, Refusal) {
        let row = self.installation.row();
        let mut checks = RestoreChecks::default();
        let evidence = self.collect_evidence().await;
        checks.copies = evidence.as_ref().map_or_default(list_copies);
        let mut notes = RestoreNotes::default();
        let mut next = NextStep::from(self.manual);
        if let Some(evidence) = &evidence {
            let choice = choose_repair(evidence);
            notes.repairs = self.describe_repairs(evidence, &choice);
            if !matches!(
                choice.repair,
                Repair::NewCluster(_) | Repair::RestoreHere(_) | Repair::RestoreOthers(_)
            ) {
                next = next.only_if("if you still want a new cluster");
            }
        } else {
            let look = if row.can_inspect_host {
                diagnose_on("the host of each member", "check the cluster and the copies of its data")
            } else {
                harmless!("check the cluster").by_etcdtop("diagnose").with_flags(&self.connection)
            };
            checks.warn("etcdtop has not checked the cluster: it may work, and need no such repair");
            next = look.then(next.only_if("if you still want a new cluster"));
        }
        let reason = Refusal::new(format!("etcdtop does not replace the data of {}", row.name), next);
        checks.all.push(PreflightCheck::from_refusal(reason.clone()));
        let member = evidence.map_or_default(|evidence| evidence.own.name.raw().to_owned());
        let data_dir = self.installation.data_dir.as_deref().or(row.data_dir.map(Path::new));
        (RestoreReport::of_plan(member, data_dir.unwrap_or(Path::new("")), notes, &checks), reason)
    }

    fn describe_repairs(&self, evidence: &RepairEvidence, choice: &RepairChoice) -> Vec<Refusal> {
        if choice.repair == Repair::Nothing {
            let save = harmless!("save a snapshot before you replace its data");
            return vec![Refusal::new(
                "the cluster works, and the member of this host needs no repair",
                save,
            )];
        }
        let best = advise(evidence, choice).with_flags(&self.connection);
        let mut repairs = vec![Refusal::new("this repair loses least", best)];
        for other in alternatives(evidence, choice) {
            repairs.push(Refusal::new(
                sentence!("or, {}", other.condition),
                other.next.with_flags(&self.connection),
            ));
        }
        repairs
    }

    async fn collect_evidence(&self) -> Option<RepairEvidence> {
        let setup = self.setup.as_ref()?;
        let data = DataDir { path: resolve(&setup.path("data-dir")?) };
        let wal = setup.path("wal-dir").unwrap_or_else(|| data.wal());
        let mut reader = DataReader::default();
        let is_running = data.is_database_open().unwrap_or(false);
        // The files of a running member can change during the read.
        let report = if is_running { None } else { Some(reader.read(&data.database(), &wal)) };
        let files = MemberFiles {
            data: &data,
            wal: &wal,
            setup: Some(setup),
            report: report.as_ref(),
            is_copy_needed: true,
        };
        let mut evidence =
            read_repair_evidence(&HostFiles::this(), files, &self.peer_check.memory(true), &mut reader);
        evidence.own.setup.installation = self.installation.clone();
        let credentials = setup.peer_credentials();
        if is_running {
            self.peer_check.ask_own_member(&mut evidence, credentials.as_ref()).await;
        }
        self.peer_check.ask_peers(&mut evidence, credentials.as_ref()).await;
        if self.peer_check.has_short_names {
            evidence.shorten_names();
        }
        Some(evidence)
    }
}
