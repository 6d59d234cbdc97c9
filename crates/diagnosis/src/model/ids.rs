//! Identifiers and counters of etcd and Raft as separate types, so that the compiler finds a member id in the
//! place of a cluster id.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

macro_rules! hex_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({:x})", stringify!($name), self.0)
            }
        }

        /// The id is written as a hex string, because JSON numbers lose precision above 2^53.
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
                s.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                let text = String::deserialize(d)?;
                u64::from_str_radix(&text, 16).map(Self).map_err(serde::de::Error::custom)
            }
        }
    };
}

hex_id!(
    /// Printed as etcdctl prints it: in lower-case hex without leading zeros.
    MemberId
);
hex_id!(
    /// The header of every response contains this id.
    ClusterId
);

impl MemberId {
    /// Returns `None` for 0, which etcd uses for "none" and "unknown".
    pub const fn non_zero(raw: u64) -> Option<Self> {
        if raw == 0 { None } else { Some(Self(raw)) }
    }
}

impl ClusterId {
    /// Returns the name of a cluster without a context, such as `etcd-d90b`. It is the same on each host.
    /// Two clusters can have the same name, so it must not be used to tell them apart.
    pub fn short_name(self) -> String {
        format!("etcd-{:.4}", self.to_string())
    }
}

/// Returns the name of the context, or else the short name of the cluster, or the endpoints while its id is
/// unknown.
pub fn cluster_name(context: &str, id: Option<ClusterId>, endpoints: &str) -> String {
    if !context.is_empty() {
        return context.to_owned();
    }
    match id {
        Some(id) => id.short_name(),
        None => endpoints.to_owned(),
    }
}

/// Counter of the changes to the store of the whole cluster. An empty store has revision 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Revision(pub i64);

/// Raft term, which grows by at least one with each election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Term(pub u64);

/// Position of an entry in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RaftIndex(pub u64);

impl RaftIndex {
    /// Returns the number of entries between `self` and `ahead`. The result is 0 if `self` is not behind.
    pub const fn behind(self, ahead: Self) -> u64 {
        ahead.0.saturating_sub(self.0)
    }
}

/// A size, displayed with binary units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Bytes(pub u64);

impl Bytes {
    /// Rounds down. A negative value gives 0.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // the cast saturates
    pub const fn from_f64(value: f64) -> Self {
        Self(value as u64)
    }

    /// Returns the number of bytes, exact up to 2^53.
    #[allow(clippy::cast_precision_loss)] // for charts and estimates
    pub const fn as_f64(self) -> f64 {
        self.0 as f64
    }

    /// Returns what a timeout must add for work of etcd on a db of this size: 27 min for 8 GiB.
    /// etcd reports no progress, and reads scattered pages, so this assumes a tenth of a disk with 50 MiB/s.
    pub const fn max_work_time(self) -> std::time::Duration {
        std::time::Duration::from_secs(self.0 / (5 << 20))
    }

    /// Returns `None` for zero and negative values, which mean "unknown": the db of a started member is never
    /// empty, and early releases of 3.6 report a quota of 0.
    pub fn non_zero(raw: i64) -> Option<Self> {
        u64::try_from(raw).ok().filter(|&n| n > 0).map(Self)
    }

    /// Returns 0.0 if `whole` is 0. The share may be above 1.
    #[allow(clippy::cast_precision_loss)] // a share for a bar or a threshold; 2^53 bytes are 8 PiB
    pub fn share_of(self, whole: Self) -> f64 {
        if whole.0 == 0 { 0.0 } else { self.0 as f64 / whole.0 as f64 }
    }

    /// Returns 0 if `other` is larger.
    #[must_use]
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

/// Uses binary units as in etcdctl's tables: `1.28 GiB`, `281 MiB`, `20 KiB`.
impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&super::units::bytes(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_ids_are_exact_in_json() {
        let id = MemberId(0xfedc_ba98_7654_3210);
        let text = serde_json::to_string(&id).unwrap();
        assert_eq!(text, "\"fedcba9876543210\"");
        assert_eq!(serde_json::from_str::<MemberId>(&text).unwrap(), id);
    }

    #[test]
    fn zero_id_and_size_are_none() {
        assert_eq!(MemberId::non_zero(0), None);
        assert_eq!(Bytes::non_zero(0), None);
        assert_eq!(Bytes::non_zero(-5), None);
        assert_eq!(Bytes::non_zero(7), Some(Bytes(7)));
    }

    #[test]
    fn negative_lag_is_zero() {
        assert_eq!(RaftIndex(5).behind(RaftIndex(9)), 4);
        assert_eq!(RaftIndex(9).behind(RaftIndex(5)), 0);
    }
}
