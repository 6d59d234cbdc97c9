//! Clients that write large values. Each member receives and stores them, so they load all disks and links.

use std::time::Duration;

use super::{Chart, DiagnosisInput, FindingCollector, FlapPolicy, Rule, RuleId};
use crate::model::member::join_labels;
use crate::model::next_step::{Action, NextStep};
use crate::model::{Bytes, MemberView, Severity};

pub(super) const RULES: &[Rule] = &[Rule {
    id: RuleId::LargeWrites,
    meaning: "The leader sends each write to all members, and each member stores it in its WAL and its db. Other \
        requests wait behind a large one, so disks and network can look slow. Old values stay until a compaction.",
    flap_policy: FlapPolicy::DelayShow,
    chart: Chart::StorageScreen,
    find: large_writes,
}];

const SPAN: Duration = Duration::from_secs(30);
/// Most objects of Kubernetes have less than a tenth of this.
const MIN_SIZE: u64 = 100 << 10;
const MIN_RATE: u64 = 256 << 10;
const MIN_WRITES: u64 = 3;
/// etcd counts the bytes of all requests together. Other requests have little more than a key.
const OTHER_REQUEST_SIZE: u64 = 512;

#[derive(Clone, Copy, Debug)]
pub(super) struct WriteLoad {
    count: u64,
    bytes: u64,
    bytes_per_second: u64,
}

impl WriteLoad {
    /// Returns `None` if the clients of this member write ordinary values.
    fn of_member(input: &DiagnosisInput<'_>, m: &MemberView) -> Option<Self> {
        let window = input.undisturbed_window(m, SPAN)?;
        let calls = |is_write: bool| {
            window.increase(|s| {
                let methods =
                    s.methods.iter().filter(|(name, _)| matches!(&*name.0, "KV/Put" | "KV/Txn") == is_write);
                Some(methods.map(|(_, calls)| calls.handled).fold(0, u64::saturating_add))
            })
        };
        let (count, other_bytes) = (calls(true)?, calls(false)?.saturating_mul(OTHER_REQUEST_SIZE));
        let bytes = window.increase(|s| s.client_received)?.saturating_sub(other_bytes);
        let bytes_per_second =
            bytes.saturating_mul(1_000).checked_div(window.span().as_millis().try_into().ok()?)?;
        let is_large =
            bytes.checked_div(count)? >= MIN_SIZE || bytes_per_second >= super::slowness::HIGH_TRAFFIC.0;
        let is_stored =
            !input.view.has_no_space() && window.increase(|s| s.invalid_writes).unwrap_or(0) <= count / 2;
        (is_large && is_stored).then_some(Self { count, bytes, bytes_per_second })
    }

    /// Returns `None` unless the large writes of the whole cluster can explain delays.
    pub(super) fn find(input: &DiagnosisInput<'_>) -> Option<Self> {
        let sum = input.view.members.iter().filter_map(|m| Self::of_member(input, m)).reduce(|a, b| Self {
            count: a.count.saturating_add(b.count),
            bytes: a.bytes.saturating_add(b.bytes),
            bytes_per_second: a.bytes_per_second.saturating_add(b.bytes_per_second),
        });
        sum.filter(|sum| sum.count >= MIN_WRITES && sum.bytes_per_second >= MIN_RATE)
    }

    pub(super) fn describe(self) -> String {
        let (rate, size) = (Bytes(self.bytes_per_second), Bytes(self.bytes / self.count));
        format!("clients write {rate} a second, about {size} per write")
    }
}

fn large_writes(input: &DiagnosisInput<'_>, found: &mut FindingCollector) {
    let Some(load) = WriteLoad::find(input) else { return };
    let next = "see who writes: this load delays other requests, and fills the db";
    let f =
        found.add(Severity::Note, None, load.describe(), NextStep::with_action(next, Action::ShowWriters));
    let members = input.view.members.iter().filter(|m| WriteLoad::of_member(input, m).is_some());
    f.evidence.push(format!("these clients use {}", join_labels(members)));
}
