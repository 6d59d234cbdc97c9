//! Collects what the checks of an upgrade need beyond a poll: the files of this host, and the member lists
//! and v2 stores of 3.5 members.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;

use crate::diagnose::upgrade::{MemberLists, MemberStores, UpgradeEvidence, members_to_read};
use crate::etcd::v2::read_v2_store;
use crate::etcd::{Dialer, EtcdError};
use crate::host::inspect_for_upgrade;
use crate::keys::{KeyReader, KeysError, MemberReader, TempDirectories, read_temporary_snapshot};
use crate::model::cluster::upgrade::{minor_of, release_of};
use crate::model::host::{HostValue, TIMED_OUT};
use crate::model::membership::MemberRecord;
use crate::model::text::printable;
use crate::model::version::flags::LocalMember;
use crate::model::version::{MinorVersion, Release, V3_5};
use crate::model::{Bytes, ClusterView, ListedMember, MemberId, MemberView, V2Store};
use crate::os::activity::{Activity, unless_stalled};
use crate::os::task::spawn_blocking;
use crate::snapshot::stored_members;

/// A disk that reads nothing for this time hangs.
const WAL_TIMEOUT: Duration = Duration::from_secs(120);

/// Without `directories`, no snapshot is read.
pub(super) async fn collect(
    reader: &KeyReader,
    view: &ClusterView,
    target: MinorVersion,
    directories: Option<&TempDirectories>,
) -> UpgradeEvidence {
    let _activity = Activity::new("checking the members");
    UpgradeEvidence {
        local: read_local_members(reader, target).await,
        has_auth: target == V3_5 && has_auth(reader).await,
        stores: Box::pin(read_stores(reader, &members_to_read(view, Some(target)), directories)).await,
    }
}

async fn read_local_members(
    reader: &KeyReader,
    target: MinorVersion,
) -> BTreeMap<MemberId, HostValue<LocalMember>> {
    let view = reader.poll.read_host(reader.poll.view()).await;
    let mut local = BTreeMap::new();
    for m in &view.members {
        let from = minor_of(m).filter(|from| *from != target);
        let (Some(id), Some(from), Some(host)) = (m.id, from, view.of(m).host.as_deref()) else { continue };
        let member = match host.as_ref().map(|host| host.pid) {
            Ok(pid) => {
                let reading = spawn_blocking(move || inspect_for_upgrade(pid, from, target));
                unless_stalled(WAL_TIMEOUT, reading).await.and_then(Result::ok).unwrap_or(Err(TIMED_OUT))
            }
            Err(reason) => Err(*reason),
        };
        local.insert(id, member);
    }
    local
}

/// etcd 3.4 has no call that reports this.
/// It refuses a login while authentication is off, and a read without a user while it is on.
async fn has_auth(reader: &KeyReader) -> bool {
    let Ok(member) = reader.connect().await else { return false };
    reader.dialer.options().user.is_some()
        || matches!(
            member.connection.get_key(b"health", member.timeout).await,
            Err(EtcdError::Auth { .. } | EtcdError::PermissionDenied)
        )
}

/// Without `directories`, no snapshot is read.
async fn read_stores(
    reader: &KeyReader,
    members: &[&MemberView],
    directories: Option<&TempDirectories>,
) -> Vec<MemberStores> {
    let sizes = members.iter().filter_map(|m| m.db_size());
    if let Some(largest) = directories.and(sizes.clone().max()) {
        note!(
            "each 3.5 member will send a snapshot, one at a time: {} in total, up to {largest} in a \
             temporary file. Ctrl-C stops this; upgrade-check --no-snapshots skips it",
            Bytes(sizes.map(|size| size.0).fold(0, u64::saturating_add))
        );
    }
    let mut stores = Vec::new();
    for m in members {
        let label = m.label();
        let lists = if !m.state.is_responding() {
            Err(m.describe_state().to_string())
        } else if let Some(directories) = directories {
            read_lists(reader, m, directories).await.map_err(|e| e.to_string())
        } else {
            let size = m.db_size().map_or_default(|size| format!(" ({size})"));
            Err(format!("--no-snapshots skips the snapshot of {label}{size}"))
        };
        stores.push(MemberStores { label, is_upgraded: false, lists, v2: read_v2(&reader.dialer, m).await });
    }
    let Some(current) = stores.iter().find_map(|m| Some(m.lists.as_ref().ok()?.current.clone())) else {
        return stores;
    };
    // The rule `member_lists_differ` does not find a wrong list of an upgraded member in one poll.
    let view = reader.poll.view();
    for m in view.responding().filter(|m| release_of(m) >= Some(Release(3, 6, 0))) {
        let own = async { current_list(&reader.connect_to(m).await?, &view).await }.await;
        let lists =
            own.map(|stored| MemberLists { current: current.clone(), stored }).map_err(|e| e.to_string());
        stores.push(MemberStores { label: m.label(), is_upgraded: true, lists, v2: Ok(V2Store::ApiOff) });
    }
    stores
}

async fn read_lists(
    reader: &KeyReader,
    m: &MemberView,
    directories: &TempDirectories,
) -> Result<MemberLists, KeysError> {
    let member = reader.connect_to(m).await?;
    let current = current_list(&member, &reader.poll.view()).await?;
    note!("reading a snapshot of {}", member.name);
    let progress = watch::Sender::default();
    let stored = read_temporary_snapshot(&member, directories.clone(), &progress, stored_members).await?;
    if current != current_list(&member, &reader.poll.view()).await? {
        return Err(KeysError::Snapshot("the member list changed meanwhile; run the check again".into()));
    }
    Ok(MemberLists { current, stored })
}

/// Asks the member itself, because the list in the view may be the wrong list of a 3.6 member.
/// A learner refuses the call.
async fn current_list(member: &MemberReader, view: &ClusterView) -> Result<Vec<MemberRecord>, KeysError> {
    let is_learner =
        view.member(member.id).is_some_and(|m| m.listed && m.status.as_ref().is_some_and(|s| s.is_learner));
    let list = if is_learner {
        view.members.iter().filter_map(MemberView::list_entry).collect()
    } else {
        member.connection.members(member.timeout).await.map_err(|e| member.error(e))?
    };
    let records = list.into_iter().map(|m: ListedMember| MemberRecord {
        is_learner: m.learner || (is_learner && m.id == member.id),
        ..m.into()
    });
    Ok(records.collect())
}

async fn read_v2(dialer: &Dialer, m: &MemberView) -> Result<V2Store, String> {
    match &m.endpoint {
        Some(endpoint) if m.state.is_responding() => {
            let store = read_v2_store(dialer, endpoint).await;
            store.map_err(|e| format!("GET /v2/keys on {}: {}", m.label(), printable(&e.to_string())))
        }
        _ => Err(m.describe_state().to_string()),
    }
}
