//! The recovery from NOSPACE: snapshot, compaction, defragmentation, disarming, and a test write.

pub(super) mod plan;

use crate::glossary::GlossaryEntry;

pub(super) const EXPLANATION: GlossaryEntry = GlossaryEntry {
    term: "step: test write",
    meaning: "Puts a test key and deletes it. This proves that writes work.",
    source: "KV.Put, KV.DeleteRange",
    threshold: "",
    etcdctl: "etcdctl put KEY VALUE; etcdctl del KEY",
    topics: &[],
};
