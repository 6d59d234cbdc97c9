//! Writes for the load of the lab.
//! The lab starts its own cluster, so this code never reaches a configured cluster.

use std::time::Duration;

use etcd_client::{
    Compare, CompareOp, GetOptions, KeyValue, ResponseHeader, Txn, TxnOp, WatchClient, WatchOptions,
    WatchStream,
};

use super::connection::Connection;
use super::error::EtcdError;
use super::permit::Permit;
use super::stream::Dialer;
use crate::model::{Endpoint, Revision, UntrustedText};

/// Time limit for one call of the lab.
pub(crate) const LIMIT: Duration = Duration::from_secs(2);

/// A linearizable read needs a quorum. A serializable one uses the own copy of the member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Consistency {
    Linearizable,
    Serializable,
}

impl Connection {
    /// Returns the new revision.
    pub(crate) async fn put(&self, permit: &Permit, key: &str, value: &[u8]) -> Result<Revision, EtcdError> {
        let client = self.unlock(permit)?;
        let reply = self.call(LIMIT, || async { client.kv_client().put(key, value, None).await }).await?;
        Ok(Revision(reply.header().map_or(0, ResponseHeader::revision)))
    }

    /// Works like [`Self::put`], and waits until etcd itself gives up.
    pub(crate) async fn put_with_long_timeout(
        &self,
        permit: &Permit,
        key: &str,
        value: &str,
    ) -> Result<(), EtcdError> {
        let client = self.unlock(permit)?;
        self.call(Duration::from_secs(30), || async { client.kv_client().put(key, value, None).await })
            .await
            .map(drop)
    }

    /// Returns false, and writes nothing, if the key has another `mod_revision`.
    pub(crate) async fn put_if_unchanged(
        &self,
        permit: &Permit,
        key: &str,
        value: &str,
        mod_revision: Revision,
    ) -> Result<bool, EtcdError> {
        let client = self.unlock(permit)?;
        let is_unchanged = Compare::mod_revision(key, CompareOp::Equal, mod_revision.0);
        let txn = Txn::new().when([is_unchanged]).and_then([TxnOp::put(key, value, None)]);
        Ok(self
            .call(Duration::from_secs(30), || async { client.kv_client().txn(txn.clone()).await })
            .await?
            .succeeded())
    }

    /// Returns the value and the revision of its put, or `None` if the key does not exist.
    pub(crate) async fn read_text(
        &self,
        key: &str,
        consistency: Consistency,
    ) -> Result<Option<(UntrustedText, Revision)>, EtcdError> {
        let options = if consistency == Consistency::Serializable {
            Some(GetOptions::new().with_serializable())
        } else {
            None
        };
        Ok(self
            .call(LIMIT, || async { self.client.kv().get(key, options.clone()).await })
            .await?
            .kvs()
            .first()
            .map(text_and_revision))
    }

    /// Returns the new revision.
    pub(crate) async fn delete(&self, permit: &Permit, key: &str) -> Result<Revision, EtcdError> {
        let client = self.unlock(permit)?;
        let reply = self.call(LIMIT, || async { client.kv_client().delete(key, None).await }).await?;
        Ok(Revision(reply.header().map_or(0, ResponseHeader::revision)))
    }

    /// Reads all keys with this prefix and their values in one call, only to cause load.
    pub(crate) async fn read_and_discard(&self, prefix: &str) -> Result<(), EtcdError> {
        self.call(LIMIT, || async {
            self.client.kv().get(prefix, Some(GetOptions::new().with_prefix())).await
        })
        .await
        .map(drop)
    }
}

fn text_and_revision(kv: &KeyValue) -> (UntrustedText, Revision) {
    (String::from_utf8_lossy(kv.value()).into_owned().into(), Revision(kv.mod_revision()))
}

/// Progress or end of a [`LabWatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LabWatchEvent {
    /// The watcher has received all events up to this value and its revision.
    UpTo(UntrustedText, Revision),
    /// etcd cancelled the watch, because its revision is below this compact revision.
    Compacted(i64),
    /// The watch ended for another reason.
    Ended,
}

/// A watch on its own connection.
pub(crate) struct LabWatch {
    // The watch ends when its client is dropped.
    _client: WatchClient,
    stream: WatchStream,
}

impl LabWatch {
    /// Watches the keys with a prefix, starting at `revision`.
    pub(crate) async fn from(
        dialer: &Dialer,
        endpoint: &Endpoint,
        prefix: &str,
        revision: i64,
    ) -> Result<Self, EtcdError> {
        let connection = dialer.connect(endpoint).await?;
        let client = connection.client.watch();
        let options = WatchOptions::new().with_prefix().with_start_revision(revision);
        let stream = connection
            .call(LIMIT, || async { client.clone().watch(prefix, Some(options.clone())).await })
            .await?;
        Ok(Self { _client: client, stream })
    }

    /// Waits without a time limit. Of several events in one response, it returns the last.
    pub(crate) async fn next(&mut self) -> LabWatchEvent {
        while let Ok(Some(reply)) = self.stream.message().await {
            if reply.compact_revision() > 0 {
                return LabWatchEvent::Compacted(reply.compact_revision());
            }
            if reply.canceled() {
                break;
            }
            if let Some((value, revision)) = reply.events().last().and_then(|e| e.kv()).map(text_and_revision)
            {
                return LabWatchEvent::UpTo(value, revision);
            }
        }
        LabWatchEvent::Ended
    }
}
