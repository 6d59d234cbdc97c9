//! The keys of the v2 API, which a new cluster does not get: etcdutl takes only the db.
//!
//! A restore names them in its plan. `recover quorum` is refused without `--skip-v2-keys`, because etcd's own
//! `--force-new-cluster` keeps them. etcd 3.6 and later cannot have such keys.

use super::check_list::RestoreChecks;
use super::request::RecoveryFlags;
use super::target::MemberRestore;
use super::wal_writes::WalWrites;
use crate::advice::change::Change;
use crate::model::text::list_first;
use crate::model::units::quantity;
use crate::snapshot::{Snapshot, V2Keys, needed_release, read_v2_keys};

impl MemberRestore {
    pub(super) fn find_v2_keys(&mut self) {
        let (data, wal) = self.old_files();
        if !self.has_old_data() || !data.member().is_dir() {
            return;
        }
        let has_only_v3 = Snapshot::open(&data.database()).is_ok_and(|db| needed_release(&db).is_some());
        let keys =
            if has_only_v3 { V2Keys::default() } else { read_v2_keys(&data.member().join("snap"), &wal) };
        self.v2_keys = Some(keys);
    }

    /// Returns the line of the plan. A host without old data has only the word of the snapshot.
    pub(super) fn describe_v2_loss(&self) -> Option<String> {
        if let Some(keys) = self.describe_v2_keys() {
            return Some(format!("Left behind in the old data: {keys}."));
        }
        if !self.metadata.as_ref()?.lacks_v2_keys {
            return None;
        }
        Some("The snapshot lacks the keys of the v2 API that its cluster had.".into())
    }

    /// Returns a text such as `20 keys of the v2 API (/app, /service)`, or `None` without such keys.
    fn describe_v2_keys(&self) -> Option<String> {
        let keys = self.v2_keys.as_ref()?;
        if keys.count == 0 {
            return None;
        }
        Some(format!("{} of the v2 API ({})", quantity(keys.count, "key"), list_first(&keys.roots)))
    }
}

impl RestoreChecks {
    /// It must follow the checks of the other members: `--force-new-cluster` checks nothing.
    pub(super) fn check_v2_loss(&mut self, restore: &MemberRestore) {
        let request = &restore.request;
        let Some(survivor) = &request.survivor else { return };
        if request.recovery.skips_v2_keys || self.has_block() {
            return;
        }
        let Some(keys) = restore.describe_v2_keys() else { return };
        let mut reason = format!("the recovery would lose {keys}");
        let flags = RecoveryFlags { skips_v2_keys: true, ..request.recovery };
        let skip = Change::new("recover without them").by_etcdtop(restore.arguments_with(flags));
        let mut next = skip.only_if("if you do not need the v2 keys");
        // etcd does not start with a WAL that is damaged or missing.
        if !matches!(&restore.wal_writes, WalWrites::Lost(loss) if loss.is_minimum) {
            reason += ". etcd's own --force-new-cluster keeps them, but can drop the last writes";
            let keep = self.old_cluster.force_new_cluster.clone().then(survivor.next_steps());
            next = next.then(keep.continue_only_if("you need the v2 keys"));
        }
        self.block(reason, next.with_flags(&request.connection));
    }
}
