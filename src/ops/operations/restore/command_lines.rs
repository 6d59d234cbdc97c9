//! The command lines of a restore: for etcdutl, for the other hosts, and for a run without `--static-pods`.

use std::path::Path;

use super::request::RecoveryFlags;
use super::target::{MemberRestore, format_members};
use crate::advice::change::Change;
use crate::advice::next_step::NextStep;
use crate::host::data::restore::resolve;
use crate::host::static_pods::{API_SERVER, ETCD, MANIFEST_DIRECTORY};
use crate::model::text::{quoted_path, shell_quoted};

impl MemberRestore {
    /// The caller adds `--data-dir`.
    pub(super) fn etcdutl_flags(&self) -> Vec<String> {
        let mut flags = vec![
            format!("--name={}", self.name),
            format!("--initial-cluster={}", self.initial_cluster),
            format!("--initial-cluster-token={}", self.token()),
            format!("--initial-advertise-peer-urls={}", self.peer_urls),
        ];
        if self.request.is_raw {
            flags.push("--skip-hash-check".into());
        }
        if let Some(bump) = self.bump() {
            flags.extend([format!("--bump-revision={bump}"), "--mark-compacted".into()]);
        }
        flags
    }

    /// The arguments of etcdtop name all members, so that the other host needs no metadata file.
    /// `--etcdutl` is left out: on the other host, any user could own that path.
    pub(super) fn arguments_for(&self, member: &str) -> String {
        self.arguments(member, vec![format!("--restore-id={}", self.id)], &self.members)
    }

    /// Returns the arguments that continue this recovery.
    pub(super) fn recovery_arguments(&self, flags: RecoveryFlags) -> String {
        let mut words = vec![format!("recover quorum --data-dir={}", quoted_path(&self.data.path))];
        if let Some(wal) = &self.request.wal_dir {
            words.push(format!("--wal-dir={}", quoted_path(&resolve(wal))));
        }
        words.extend(self.decisions(flags));
        words.join(" ")
    }

    /// Returns the flags with which the user has decided what the new data lacks.
    fn decisions(&self, flags: RecoveryFlags) -> Vec<String> {
        let mut words = Vec::new();
        if flags.accepts_wal_loss {
            words.push("--accept-wal-loss".into());
        }
        if flags.skips_v2_keys {
            words.push("--skip-v2-keys".into());
        }
        if let Some(choice) = flags.uncommitted_deletes {
            words.push(format!("--uncommitted-deletes={choice}"));
        }
        if self.request.keeps_revision {
            words.push("--bump-revision=0".into());
        }
        words
    }

    /// Returns all arguments of this recovery, with other `flags`.
    pub(super) fn arguments_with(&self, flags: RecoveryFlags) -> String {
        let mut words = vec![self.recovery_arguments(flags), format!("--name={}", shell_quoted(&self.name))];
        if self.request.pods.running != Path::new(MANIFEST_DIRECTORY) {
            words.push(format!("--manifest-dir={}", quoted_path(&self.request.pods.running)));
        }
        words.extend(self.request.etcdutl.as_ref().map(|path| format!("--etcdutl={}", quoted_path(path))));
        words.join(" ")
    }

    /// Returns the command for this host and a new cluster without its first member.
    pub(super) fn command_without_first_member(&self) -> String {
        self.own_command(Vec::new(), &self.members[1..])
    }

    /// Returns this command with the id of a restore that starts now.
    pub(super) fn command_with_new_id(&self) -> String {
        let mut flags = vec![format!("--restore-id={}", self.new_id)];
        if !self.request.moves_pods && self.is_of_static_pod() {
            flags.push("--static-pods".into());
        }
        self.own_command(flags, &self.members)
    }

    /// Returns the step that restores the member of this host alone, if the restore may be only a copy.
    pub(super) fn advice_for_inspection(&self) -> NextStep {
        if self.untouched_member.is_none() || self.members.len() == 1 {
            return NextStep::default();
        }
        let alone = self.members.iter().filter(|(name, _)| *name == self.name).cloned().collect::<Vec<_>>();
        Change::new("restore it as the only member")
            .by_shell(self.own_command(Vec::new(), &alone))
            .only_if("if you only want a copy for inspection")
    }

    fn own_command(&self, mut flags: Vec<String>, members: &[(String, Vec<String>)]) -> String {
        flags.extend(self.request.etcdutl.as_ref().map(|path| format!("--etcdutl={}", quoted_path(path))));
        format!("etcdtop {}", self.arguments(&self.name, flags, members))
    }

    fn arguments(&self, member: &str, extra_flags: Vec<String>, members: &[(String, Vec<String>)]) -> String {
        let mut words = vec![
            format!("snapshot restore {}", quoted_path(&self.file)),
            format!("--name={}", shell_quoted(member)),
        ];
        words.extend(extra_flags);
        words.push(format!("--initial-cluster={}", shell_quoted(&format_members(members))));
        if let Some(kind) = self.request.installation {
            words.push(format!("--installation={kind}"));
        }
        if self.request.data_dir.is_some() {
            words.push(format!("--data-dir={}", quoted_path(&self.data.path)));
        }
        if let Some(wal) = &self.request.wal_dir {
            words.push(format!("--wal-dir={}", quoted_path(&resolve(wal))));
        }
        if self.request.pods.running != Path::new(MANIFEST_DIRECTORY) {
            words.push(format!("--manifest-dir={}", quoted_path(&self.request.pods.running)));
        }
        if self.request.moves_pods {
            words.push("--static-pods".into());
        }
        if self.request.is_raw {
            words.push("--raw".into());
        }
        words.extend(self.decisions(self.request.recovery));
        words.join(" ")
    }

    /// Returns the next step if etcdtop cannot stop the static pods.
    /// It ends with the same restore, without `--static-pods`.
    pub(super) fn advice_to_stop_pods(&self, before_start: Option<&str>) -> NextStep {
        let manifests = self.request.pods.running.display();
        Change::new(format!("move {API_SERVER} and {ETCD} from {manifests} into its parent"))
            .measured()
            .then(
                Change::new("restore")
                    .by_shell(self.command_without_static_pods())
                    .only_if("when both pods have stopped"),
            )
            .then(before_start.map_or_default(|text| Change::new(text).measured()))
            .then(Change::new(format!("move {ETCD} back, and {API_SERVER} when all members run")).measured())
    }

    /// Names all that the manifest would have provided.
    fn command_without_static_pods(&self) -> String {
        let request = &self.request;
        let mut words = Vec::new();
        if request.is_recovery() {
            words.push("etcdtop recover quorum".to_owned());
        } else {
            words.push(format!("etcdtop snapshot restore {}", quoted_path(&self.file)));
            words.push(format!("--initial-cluster={}", shell_quoted(&self.initial_cluster)));
        }
        words.push(format!("--name={}", shell_quoted(&self.name)));
        words.push(format!("--data-dir={}", quoted_path(&self.data.path)));
        words.push(format!("--manifest-dir={}", quoted_path(&request.pods.running)));
        if let Some(wal) = &self.wal_dir {
            words.push(format!("--wal-dir={}", quoted_path(wal)));
        }
        if let Some(etcdutl) = &request.etcdutl {
            words.push(format!("--etcdutl={}", quoted_path(etcdutl)));
        }
        if let Some(id) = &request.restore_id {
            words.push(format!("--restore-id={id}"));
        }
        words.extend(self.decisions(request.recovery));
        if request.is_raw && !request.is_recovery() {
            words.push("--raw".into());
        }
        words.join(" ")
    }
}
