//! The findings for every combination of quota, db size and size in use.

use itertools::iproduct;

use super::{changed, diagnosed, quota, size};
use crate::advice::next_step::Action;
use crate::diagnose::RuleId;
use crate::diagnose::RuleId::{Fragmented, QuotaNearlyFull};
use crate::model::{ClusterEvidence, Severity};

const MIB: u64 = 1 << 20;

fn cluster(limit: u64, sizes: [u64; 3], in_use: u64) -> ClusterEvidence {
    changed(|view| {
        for (i, db_size) in sizes.into_iter().enumerate() {
            quota(view, i, limit);
            size(view, i, db_size, in_use);
        }
    })
}

fn rules(evidence: &ClusterEvidence) -> Vec<(RuleId, Severity)> {
    diagnosed(evidence).iter().map(|f| (f.key.rule, f.severity)).collect()
}

#[test]
fn finding_depends_on_the_share_of_the_quota_and_the_share_in_use() {
    // A row is a share of the quota: 5, 30, 55, 72, 85 and 97%.
    // A column is a share in use: 1, 30, 49, 60, 80 and 100%. F is a warning about fragmentation, f a note.
    // Q is a warning about the quota, and ! is critical.
    let small = ["......", "......", "FFF...", "FFF...", "QQQQQQ", "!!!!!!"];
    for (limit, table) in [
        (16 * MIB, small),
        (64 * MIB, small),
        (2_048 * MIB, ["......", "FFFf..", "FFFf..", "FFFf..", "QQQQQQ", "!!!!!!"]),
        (8_192 * MIB, ["FFF...", "FFFf..", "FFFf..", "FFFf..", "QQQQQQ", "!!!!!!"]),
    ] {
        let found = [5, 30, 55, 72, 85, 97].map(|of_quota| {
            let db_size = limit * of_quota / 100;
            let row = [1, 30, 49, 60, 80, 100]
                .map(|used| rules(&cluster(limit, [db_size; 3], db_size * used / 100)));
            String::from_iter(row.map(|rules| match rules[..] {
                [] => '.',
                [(Fragmented, Severity::Note)] => 'f',
                [(Fragmented, Severity::Warning)] => 'F',
                [(QuotaNearlyFull, Severity::Warning)] => 'Q',
                [(QuotaNearlyFull, Severity::Critical)] => '!',
                _ => '?',
            }))
        });
        assert_eq!(found, table, "quota {limit}");
    }
}

#[test]
fn free_pages_give_one_warning_until_the_last_member_is_defragmented() {
    for (mib, of_quota, used) in iproduct!([16, 64, 2_048, 8_192], [55, 72, 85, 97], [1, 3, 30, 49]) {
        let limit = mib * MIB;
        let db_size = limit * of_quota / 100;
        let in_use = db_size * used / 100;
        let mut sizes = [db_size; 3];
        for member in 0..3 {
            let found = diagnosed(&cluster(limit, sizes, in_use));
            let advice: Vec<_> =
                found.iter().map(|f| (f.severity > Severity::Note, f.next.action())).collect();
            assert_eq!(advice, [(true, Some(&Action::Defragment))], "{found:#?}");
            sizes[member] = in_use;
        }
        assert_eq!(rules(&cluster(limit, sizes, in_use)), []);
    }
}
