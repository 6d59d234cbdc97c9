//! Compares `RevisionRange`, which says which revisions can be read and watched, with all versions of etcd.

use std::time::Duration;

use etcd_client::{Client, CompactionOptions, GetOptions, WatchOptions};
use etcdtop::model::Revision;
use etcdtop::model::keys::revisions::{RevisionRange, RevisionZone};
use etcdtop::sandbox::SandboxOptions;

use crate::common::wait_timeout;
use crate::support::cluster::{TestCluster, test_each_version};

/// Starts a watch at the revision `from`. Returns the revisions of the first events, or the compact revision if etcd cancels
/// the watch. The result is empty if no event arrives within `wait`.
async fn watch_result(client: &mut Client, from: i64, wait: Duration) -> Result<Vec<i64>, i64> {
    let options = WatchOptions::new().with_prefix().with_start_revision(from);
    let mut stream = client.watch("k", Some(options)).await.unwrap();
    assert!(stream.message().await.unwrap().unwrap().created());
    match tokio::time::timeout(wait, stream.message()).await {
        Err(_) => Ok(Vec::new()),
        Ok(response) => {
            let response = response.unwrap().unwrap();
            if response.canceled() {
                return Err(response.compact_revision());
            }
            Ok(response.events().iter().filter_map(|e| Some(e.kv()?.mod_revision())).collect())
        }
    }
}

async fn check_revision_limits(version: &str) {
    let spec = SandboxOptions { members: 1, version: Some(version.into()), ..SandboxOptions::default() };
    let cluster = TestCluster::start(spec).await;
    let mut client = Client::connect([cluster.endpoints_text()], None).await.unwrap();
    let empty = client.get("k0", None).await.unwrap().header().unwrap().revision();
    assert_eq!(empty, 1, "{version}: the revision of an empty store");
    for i in 0..9 {
        client.put(format!("k{}", i % 3), "v", None).await.unwrap();
    }
    let current_revision = client.get("k0", None).await.unwrap().header().unwrap().revision();
    let all_events = watch_result(&mut client, 1, wait_timeout()).await;
    assert_eq!(
        all_events,
        Ok((2..=current_revision).collect()),
        "{version}: all revisions but 1 have an event"
    );
    let compact_revision = current_revision - 4;
    client.compact(compact_revision, Some(CompactionOptions::new().with_physical())).await.unwrap();
    let range = RevisionRange {
        compact_revision: Some(Revision(compact_revision)),
        current_revision: Revision(current_revision),
    };
    for r in [
        1,
        compact_revision - 1,
        compact_revision,
        compact_revision + 1,
        current_revision,
        current_revision + 1,
    ] {
        let zone = range.zone(Revision(r));
        let read = client.get("k", Some(GetOptions::new().with_prefix().with_revision(r))).await;
        let expected_error = range.describe_read(zone).strip_prefix("fails: ");
        match (&read, expected_error) {
            (Ok(_), None) => {}
            (Err(e), Some(reason)) => assert!(e.to_string().contains(reason), "{version}: read at {r}: {e}"),
            _ => panic!("{version}: read at {r}: {read:?}, expected error: {expected_error:?}"),
        }
        // Only a future revision gives no event.
        let wait = if zone == RevisionZone::Future { Duration::from_millis(300) } else { wait_timeout() };
        let events = watch_result(&mut client, r, wait).await;
        let expected = match zone {
            RevisionZone::Compacted => Err(compact_revision),
            RevisionZone::Readable => Ok((r..=current_revision).collect()),
            RevisionZone::Future => Ok(Vec::new()),
        };
        assert_eq!(
            events, expected,
            "{version}: watch from {r}, compact revision {compact_revision}, current revision {current_revision}"
        );
    }
}

test_each_version!(revision_limits_match_etcd, check_revision_limits);
