//! The thresholds that etcdtop shares with etcd's mixin: `contrib/mixin/alerts/alerts.libsonnet` of etcd
//! 3.6.10.

use super::history::{found, history_of, severities};
use crate::model::metrics::{GrpcMethod, Histogram, MethodStats};
use crate::model::{Bytes, MemberView, Severity};

/// Makes a member report a value, after it has run for some seconds.
type SetValue = fn(&mut MemberView, u64, u64);

/// Ten observations per second whose p99 is just below `milliseconds`.
fn histogram(milliseconds: u64, seconds: u64) -> Histogram {
    let bound = std::time::Duration::from_millis(milliseconds).as_secs_f64();
    let count = seconds * 10;
    Histogram { buckets: vec![(bound - 0.001, 0), (bound, count), (f64::INFINITY, count)] }
}

fn set_calls(member: &mut MemberView, handled: u64, failed: u64, handling: Option<Histogram>) {
    let calls = MethodStats { handled, failed, handling, stream: false, errors: Vec::new() };
    member.metrics_mut().methods = vec![(GrpcMethod("KV/Put".into()), calls)];
}

fn set_sizes(member: &mut MemberView, db_size: u64, in_use: u64) {
    let status = member.status.as_mut().unwrap();
    status.db_size = Some(Bytes(db_size << 20));
    status.db_size_in_use = Some(Bytes(in_use << 20));
    status.db_quota = Some(Bytes(1_000 << 20));
}

#[test]
fn findings_start_at_the_thresholds_of_the_mixin() {
    use Severity::{Critical, Warning};
    let fsync: SetValue = |m, ms, s| m.metrics_mut().wal_fsync = Some(histogram(ms, s));
    let commit: SetValue = |m, ms, s| m.metrics_mut().backend_commit = Some(histogram(ms, s));
    let request: SetValue = |m, ms, s| set_calls(m, s * 10, 0, Some(histogram(ms, s)));
    let failed: SetValue = |m, per_mille, s| set_calls(m, s * 1_000, s * per_mille, None);
    let proposals: SetValue = |m, per_second, s| m.metrics_mut().proposals_failed = Some(s * per_second);
    let elections: SetValue = |m, count, s| m.metrics_mut().leader_changes = Some(1 + (s / 200).min(count));
    let db_size: SetValue = |m, mib, _| set_sizes(m, mib, mib);
    let free: SetValue = |m, mib, _| set_sizes(m, 600, 600 - mib);
    // The mixin needs more than 100 MiB in use, so its smallest file has 200 MiB.
    // etcdtop also warns if less is in use.
    let file: SetValue = |m, mib, _| set_sizes(m, mib, 99);
    // The alert of the mixin, the rule, its severity, the highest value without it, and the lowest value with
    // it.
    for (alert, rule, severity, set_value, below, above) in [
        // The mixin warns from 500 ms on. etcdtop warns earlier if most fsyncs are slow.
        ("etcdHighFsyncDurations", "fsync_median", Warning, fsync, 100, 101),
        ("etcdHighFsyncDurations", "fsync", Critical, fsync, 1_000, 1_001),
        ("etcdHighCommitDurations", "commit", Warning, commit, 250, 251),
        // The limit of the mixin, 150 ms, gives only a mark.
        ("etcdGRPCRequestsSlow", "call_time", Warning, request, 1_000, 1_001),
        ("slow writes in OpenShift", "call_time", Critical, request, 5_000, 5_001),
        ("etcdHighNumberOfFailedGRPCRequests", "failed_calls", Warning, failed, 10, 11),
        ("etcdHighNumberOfFailedGRPCRequests", "failed_calls", Critical, failed, 50, 51),
        ("etcdHighNumberOfFailedProposals", "failed_proposals", Warning, proposals, 5, 6),
        ("etcdHighNumberOfLeaderChanges", "leader_changes", Warning, elections, 3, 4),
        ("etcdDatabaseQuotaLowSpace", "quota_nearly_full", Critical, db_size, 950, 951),
        ("etcdDatabaseHighFragmentationRatio", "fragmented", Warning, free, 300, 301),
        ("etcdDatabaseHighFragmentationRatio", "fragmented", Warning, file, 200, 201),
    ] {
        for (value, is_expected) in [(below, false), (above, true)] {
            let history =
                history_of(900, 15, |s, view| set_value(&mut view.members[1], value, s.unsigned_abs()));
            let found: Vec<_> = found(&history).iter().flat_map(|f| f.parts().to_vec()).collect();
            assert_eq!(
                severities(&found, rule).contains(&severity),
                is_expected,
                "{alert} at {value}: {found:#?}"
            );
        }
    }
}
