//! Versions of etcd.

pub mod flags;
pub mod known_defects;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::text::UntrustedText;

pub const V3_5: MinorVersion = MinorVersion(3, 5);
pub const V3_6: MinorVersion = MinorVersion(3, 6);
pub const V3_7: MinorVersion = MinorVersion(3, 7);

/// Major, minor and patch version of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub u32, pub u32, pub u32);

impl Release {
    /// Reads a version such as `3.6.5`. A pre-release counts as its release.
    pub fn parse(version: &str) -> Option<Self> {
        let mut parts = version.split(['-', '+']).next()?.split('.').map(|part| part.parse().ok());
        let release = Self(parts.next()??, parts.next()??, parts.next()??);
        parts.next().is_none().then_some(release)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

/// Returns the first two numbers, `3.6` of `3.6.0`, or `None` for any other text, because a file can contain
/// anything.
pub fn minor_release(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.').map(|part| part.parse().ok());
    Some((parts.next()??, parts.next()??))
}

/// The first two numbers of a version of etcd, such as `3.6`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MinorVersion(pub u32, pub u32);

impl MinorVersion {
    /// Reads the start of a version such as `3.6.0`.
    pub(super) fn of_version(version: &UntrustedText) -> Option<Self> {
        minor_release(version.raw()).map(|(major, minor)| Self(major, minor))
    }

    /// Returns 3.7 for 3.6.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0, self.1.saturating_add(1))
    }
}

impl From<Release> for MinorVersion {
    fn from(release: Release) -> Self {
        Self(release.0, release.1)
    }
}

impl FromStr for MinorVersion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (major, minor) = text.split_once('.').unwrap_or_default();
        match (major.parse(), minor.parse()) {
            (Ok(major), Ok(minor)) => Ok(Self(major, minor)),
            _ => Err("use a minor version such as 3.6"),
        }
    }
}

impl fmt::Display for MinorVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}
