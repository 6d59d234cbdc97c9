//! Releases of etcd with known defects, from its changelogs, security advisories and source.
//! A new defect is one entry in [`DEFECTS`].

use super::{MinorVersion, Release};

/// [`DEFECTS`] covers etcd's changelogs up to this day.
pub const KNOWN_ON: &str = "2026-12-28";

/// The newest patch releases on [`KNOWN_ON`]. A changelog can list a fix before its release exists.
const NEWEST_RELEASES: &[Release] =
    &[Release(3, 4, 45), Release(3, 5, 37), Release(3, 6, 18), Release(3, 7, 5)];

/// Returns whether this release existed on [`KNOWN_ON`].
pub fn is_released(release: Release) -> bool {
    NEWEST_RELEASES.iter().any(|newest| MinorVersion::from(*newest) == release.into() && release <= *newest)
}

/// A defect does harm under this condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefectCondition {
    Always,
    /// Members can have different data without any further action.
    AlwaysDataLoss,
    Defragmentation,
    /// Any other condition, in words.
    Other(&'static str),
}

impl DefectCondition {
    /// The result is empty if the defect has no condition.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Always | Self::AlwaysDataLoss => "",
            Self::Defragmentation => "during a defragmentation",
            Self::Other(words) => words,
        }
    }
}

/// A defect of etcd, and the releases that have it.
#[derive(Clone, Copy, Debug)]
pub struct Defect {
    pub what: &'static str,
    /// First release with the defect.
    pub since: Release,
    /// For each minor version that got a fix, this has the first release without the defect.
    pub fixed_in: &'static [Release],
    pub condition: DefectCondition,
    /// The advisory, the issue, the changelog, or the release whose code has the fix.
    pub source: &'static str,
}

impl Defect {
    /// Returns whether a release has the defect.
    /// A minor version without a fix has it if a later one got the fix.
    pub fn affects(&self, release: Release) -> bool {
        let fixed = self.fix_for(release).or_else(|| self.fixed_in.iter().max().copied());
        release >= self.since && fixed.is_some_and(|fixed| release < fixed)
    }

    /// Returns the first patch release of the same minor version without the defect.
    fn fix_for(&self, release: Release) -> Option<Release> {
        self.fixed_in.iter().copied().find(|fixed| MinorVersion::from(*fixed) == release.into())
    }

    /// Returns one line with the condition, the source and the fixed release.
    pub fn describe(&self, release: Release) -> String {
        let when = match self.condition.describe() {
            "" => String::new(),
            condition => format!("{condition}: "),
        };
        let fixed = self.fix_for(release).or_else(|| self.fixed_in.iter().min().copied());
        let fixed = match fixed {
            Some(fixed) if is_released(fixed) => format!("; fixed in {fixed}"),
            Some(fixed) => format!("; fix announced for {fixed}"),
            None => String::new(),
        };
        format!("{when}{} ({}{fixed})", self.what, self.source)
    }
}

/// Returns the defects of a release, the most harmful first, whatever their conditions.
pub(crate) fn defects_of(release: Release) -> impl Iterator<Item = &'static Defect> {
    DEFECTS.iter().filter(move |d| d.affects(release))
}

/// Returns the first patch release with all known fixes for the defects of `release`.
/// `None` if no patch release fixes any. An announced fix does not count, because the user cannot install it.
pub(crate) fn last_fix_for(release: Release) -> Option<Release> {
    defects_of(release).filter_map(|d| d.fix_for(release)).filter(|fixed| is_released(*fixed)).max()
}

/// Minor versions without support, and since when (UTC).
/// The etcd project supports the newest two; 3.5 for one year after the release of 3.7.0.
const SUPPORT_ENDS: &[(MinorVersion, &str)] =
    &[(MinorVersion(3, 4), "2026-06-01T00:00:00Z"), (MinorVersion(3, 5), "2027-07-08T00:00:00Z")];

/// Returns whether the etcd project supports a release at this time.
pub fn is_supported(release: Release, at: jiff::Timestamp) -> bool {
    for (minor, end) in SUPPORT_ENDS {
        if MinorVersion::from(release) <= *minor && end.parse::<jiff::Timestamp>().is_ok_and(|end| end <= at)
        {
            return false;
        }
    }
    true
}

/// On these releases, the leader is not moved during its defragmentation.
pub const FORMER_LEADER_REVOKES_LEASES: Defect = Defect {
    what: "a former leader can revoke leases that are alive",
    since: Release(3, 4, 0),
    fixed_in: &[Release(3, 4, 31), Release(3, 5, 13)],
    condition: DefectCondition::Other("with leases"),
    source: "etcd#15247",
};

/// The member has no open transaction after the error, and panics at its next read or write.
pub const FAILED_DEFRAGMENTATION_CRASHES: Defect = Defect {
    what: "the member crashes",
    since: Release(3, 4, 0),
    fixed_in: &[Release(3, 4, 35), Release(3, 5, 17)],
    condition: DefectCondition::Other("when a defragmentation fails, for example on a full disk"),
    source: "etcd#18810",
};

/// The most harmful defect comes first.
pub const DEFECTS: &[Defect] = &[
    Defect {
        what: "members can have different data after a crash",
        since: Release(3, 5, 0),
        // 3.5.3 fixes this issue. Later fixes of lost data are why etcd recommends 3.5.6 for production.
        fixed_in: &[Release(3, 5, 6)],
        condition: DefectCondition::AlwaysDataLoss,
        source: "etcd#13766",
    },
    Defect {
        what: "a member that receives a snapshot from the leader at the same time can corrupt its data",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 38), Release(3, 5, 23), Release(3, 6, 5)],
        condition: DefectCondition::Defragmentation,
        source: "etcd#20271",
    },
    Defect {
        what: "a member that crashes during it can have another revision than the others",
        since: Release(3, 5, 0),
        fixed_in: &[Release(3, 5, 6)],
        condition: DefectCondition::Defragmentation,
        source: "etcd#14733",
    },
    Defect {
        what: "the files of an interrupted defragmentation can corrupt the data",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 4)],
        condition: DefectCondition::Defragmentation,
        source: "etcd#11613",
    },
    Defect {
        what: "a confirmed write can be lost",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 21), Release(3, 5, 5)],
        condition: DefectCondition::Other("at a crash of the only member"),
        source: "etcd#14370",
    },
    Defect {
        what: "members can have different data after a restart",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 8)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "etcd#11652",
    },
    Defect {
        what: "members can have different data after a snapshot from the leader",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 22), Release(3, 5, 6)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "etcd#14571",
    },
    Defect {
        what: "members can have different data after a restart",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 20)],
        condition: DefectCondition::Other("with negative lease ids"),
        source: "etcd#14239",
    },
    Defect {
        what: "a part of the transaction can be applied",
        since: Release(3, 5, 5),
        fixed_in: &[Release(3, 5, 17)],
        condition: DefectCondition::Other("when a transaction with writes fails"),
        source: "etcd#18799",
    },
    Defect {
        what: "the revision can decrease",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 32), Release(3, 5, 14)],
        condition: DefectCondition::Other("at a crash during a compaction"),
        source: "etcd#17780",
    },
    Defect {
        what: "members can have different data",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 7, 0)],
        condition: DefectCondition::Other("with transactions that read at a given revision"),
        source: "etcd#18667",
    },
    Defect {
        what: "the old db file can come back, because its directory is not synced",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 37), Release(3, 6, 18), Release(3, 7, 5)],
        condition: DefectCondition::Other("at a power loss after a defragmentation"),
        source: "etcd#23097",
    },
    Defect {
        what: "the snapshot can be lost, because its directory is not synced",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 35), Release(3, 6, 15), Release(3, 7, 2)],
        condition: DefectCondition::Other("at a power loss after a snapshot from the leader"),
        source: "etcd#22314",
    },
    Defect {
        what: "a request to the HTTP gateway can act as the user in etcd's own certificate",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 38), Release(3, 6, 19), Release(3, 7, 6)],
        condition: DefectCondition::Other("with authentication and --client-cert-auth"),
        source: "etcd#23150",
    },
    Defect {
        what: "a request with an empty range end is checked for one key, and can reach all keys after it",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 37), Release(3, 6, 18), Release(3, 7, 5)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "etcd#22867",
    },
    Defect {
        what: "during a NOSPACE or CORRUPT alarm, requests bypass permissions",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 36)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "etcd#22386",
    },
    Defect {
        what: "connections without a handshake use up the memory; Kubernetes is affected too",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 33), Release(3, 6, 14), Release(3, 7, 1)],
        condition: DefectCondition::Other("with TLS"),
        source: "CVE-2026-73500",
    },
    Defect {
        what: "a user who may read one key can watch all keys after it",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 33), Release(3, 6, 14), Release(3, 7, 1)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "CVE-2026-73499",
    },
    Defect {
        what: "transactions bypass permissions",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 44), Release(3, 5, 30), Release(3, 6, 11)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "CVE-2026-44283",
    },
    Defect {
        what: "several calls, and nested transactions, bypass permissions",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 42), Release(3, 5, 28), Release(3, 6, 9)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "CVE-2026-33413, CVE-2026-33343",
    },
    Defect {
        what: "LeaseTimeToLive returns the names of keys that the user may not read",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 26), Release(3, 5, 9)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "etcd#15815",
    },
    Defect {
        what: "revoked client certificates are accepted",
        since: Release(3, 5, 8),
        fixed_in: &[Release(3, 5, 32), Release(3, 6, 13), Release(3, 7, 0)],
        condition: DefectCondition::Other("with --listen-client-http-urls and a revocation list"),
        source: "GHSA-3wh4-j44w-pg92",
    },
    Defect {
        what: "a process that was suspended can return old data",
        since: Release(3, 4, 20),
        fixed_in: &[Release(3, 4, 42), Release(3, 5, 28), Release(3, 6, 9)],
        condition: DefectCondition::Always,
        source: "changelog 3.6.9",
    },
    Defect {
        what: "a read can return an entry that was just deleted from the db",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 30), Release(3, 5, 12)],
        condition: DefectCondition::Always,
        source: "etcd#17230",
    },
    Defect {
        what: "watchers can miss events around a compaction",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 36), Release(3, 5, 18)],
        condition: DefectCondition::Always,
        source: "etcd#17529, etcd#18089, etcd#19179",
    },
    Defect {
        what: "a progress notification can arrive before earlier events, so watchers can miss them",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 25), Release(3, 5, 8)],
        condition: DefectCondition::Other("when a watcher requests its progress"),
        source: "etcd#15220",
    },
    Defect {
        what: "watchers can get old events again",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 25), Release(3, 5, 8)],
        condition: DefectCondition::Other("after a snapshot from the leader"),
        source: "etcd#15271",
    },
    Defect {
        what: "the watcher can get older events",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 38), Release(3, 5, 22), Release(3, 6, 2)],
        condition: DefectCondition::Other("with a watch from a future revision"),
        source: "etcd#20221",
    },
    Defect {
        what: "other watchers can miss events while they catch up",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 38), Release(3, 5, 24), Release(3, 6, 6)],
        condition: DefectCondition::Other("with a watch from revision -1"),
        source: "etcd#20707",
    },
    Defect {
        what: "a refused watch can close another watch of the client",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 22), Release(3, 5, 6)],
        condition: DefectCondition::Other("with authentication enabled"),
        source: "etcd#14563",
    },
    FAILED_DEFRAGMENTATION_CRASHES,
    FORMER_LEADER_REVOKES_LEASES,
    Defect {
        what: "renewing a revoked lease reports success",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 38), Release(3, 5, 23), Release(3, 6, 5)],
        condition: DefectCondition::Other("with leases"),
        source: "changelog 3.6.5",
    },
    Defect {
        what: "MemberUpdate promotes a learner",
        since: Release(3, 5, 0),
        fixed_in: &[Release(3, 5, 31), Release(3, 6, 12)],
        condition: DefectCondition::Other("with learners"),
        source: "changelog 3.6.12",
    },
    Defect {
        what: "many reads can starve watchers; the fix needs --listen-client-http-urls, too",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 4, 25), Release(3, 5, 8)],
        condition: DefectCondition::Other("in large clusters with TLS"),
        source: "etcd#15402",
    },
    Defect {
        what: "the leader sends entries in reverse order, which slows down writes",
        since: Release(3, 7, 0),
        fixed_in: &[Release(3, 7, 3)],
        condition: DefectCondition::Always,
        source: "etcd#22607",
    },
    Defect {
        what: "the member panics at its start",
        since: Release(3, 7, 0),
        fixed_in: &[Release(3, 7, 4)],
        condition: DefectCondition::Other("with entries of 3.5 in the WAL"),
        source: "etcd#22804",
    },
    Defect {
        what: "no member can be added while another one is down",
        since: Release(3, 5, 0),
        fixed_in: &[Release(3, 5, 30), Release(3, 6, 11)],
        condition: DefectCondition::Other("when you add a member"),
        source: "changelog 3.6.11",
    },
    Defect {
        what: "the member can become unusable",
        since: Release(3, 4, 0),
        fixed_in: &[Release(3, 5, 36), Release(3, 6, 17), Release(3, 7, 4)],
        condition: DefectCondition::Other("when you start a member with --force-new-cluster"),
        source: "etcd#22686",
    },
    Defect {
        what: "removed members can return, and voters become learners",
        since: Release(3, 5, 0),
        fixed_in: &[Release(3, 5, 26)],
        condition: UPGRADE_TO_3_6,
        source: "etcd#20967, etcd#19557, etcd#20793; the upgrade guide asks for 3.5.32",
    },
    Defect {
        what: "the upgrade guide asks for a later 3.6",
        since: Release(3, 6, 0),
        fixed_in: &[Release(3, 6, 11)],
        condition: UPGRADE_TO_3_7,
        source: "etcd's upgrade guide",
    },
];

/// Early releases of 3.5 are not ready for this upgrade.
pub(crate) const UPGRADE_TO_3_6: DefectCondition = DefectCondition::Other("when you upgrade to 3.6");
/// Early releases of 3.6 are not ready for this upgrade.
pub(crate) const UPGRADE_TO_3_7: DefectCondition = DefectCondition::Other("when you upgrade to 3.7");

#[cfg(test)]
mod tests {
    use super::*;

    fn sources(version: &str) -> Vec<&'static str> {
        defects_of(Release::parse(version).unwrap()).map(|d| d.source).collect()
    }

    #[test]
    fn release_is_read_from_version() {
        assert_eq!(Release::parse("3.5.16"), Some(Release(3, 5, 16)));
        assert_eq!(Release::parse("3.5.3-rc.1"), Some(Release(3, 5, 3)));
        for junk in ["", "junk", "3.5", "3.5.x", "3.5.1.2"] {
            assert_eq!(Release::parse(junk), None, "{junk}");
        }
    }

    #[test]
    fn defect_ends_with_the_fix_of_its_minor_version() {
        for (version, source, affected) in [
            ("3.5.0", "etcd#13766", true),
            ("3.5.5", "etcd#13766", true),
            ("3.5.6", "etcd#13766", false),
            // Older and newer minor versions never had it.
            ("3.4.5", "etcd#13766", false),
            ("3.6.0", "etcd#13766", false),
            ("3.5.22", "etcd#20271", true),
            ("3.5.23", "etcd#20271", false),
            ("3.6.4", "etcd#20271", true),
            ("3.6.5", "etcd#20271", false),
            ("3.7.0", "etcd#20271", false),
            ("3.4.34", "etcd#18810", true),
            ("3.4.35", "etcd#18810", false),
            ("3.5.16", "etcd#18810", true),
            ("3.5.17", "etcd#18810", false),
            ("3.6.0", "etcd#18810", false),
            // 3.4 was out of support before the fix.
            ("3.4.45", "CVE-2026-73500", true),
            ("3.7.0", "CVE-2026-73500", true),
            ("3.7.1", "CVE-2026-73500", false),
            // The defect came with a patch release.
            ("3.5.4", "etcd#18799", false),
            ("3.5.5", "etcd#18799", true),
            // Only a newer minor version has the fix.
            ("3.6.99", "etcd#18667", true),
        ] {
            assert_eq!(sources(version).contains(&source), affected, "{source} in {version}");
        }
    }

    #[test]
    fn announced_fix_is_listed_but_not_advised() {
        let old = Release(3, 6, 17);
        let gateway = defects_of(old).find(|d| d.source == "etcd#23150").unwrap();
        assert!(gateway.describe(old).ends_with("(etcd#23150; fix announced for 3.6.19)"));
        assert!(!gateway.affects(Release(3, 6, 19)));
        assert_eq!(last_fix_for(old), Some(Release(3, 6, 18)));
    }

    #[test]
    fn newest_releases_get_no_warning_and_no_advice_to_update() {
        for &newest in NEWEST_RELEASES {
            assert_eq!(last_fix_for(newest), None, "{newest}");
            let warns = [DefectCondition::AlwaysDataLoss, DefectCondition::Defragmentation];
            assert!(defects_of(newest).all(|d| !warns.contains(&d.condition)), "{newest}");
        }
    }

    #[test]
    fn support_ends_at_its_date() {
        let at = |text: &str| text.parse().unwrap();
        for (release, time, supported) in [
            (Release(3, 3, 1), "2026-12-01T00:00:00Z", false),
            (Release(3, 4, 45), "2026-12-01T00:00:00Z", false),
            (Release(3, 5, 36), "2027-07-07T00:00:00Z", true),
            (Release(3, 5, 36), "2027-07-09T00:00:00Z", false),
            (Release(3, 6, 0), "2027-07-09T00:00:00Z", true),
        ] {
            assert_eq!(is_supported(release, at(time)), supported, "{release} at {time}");
        }
    }
}
