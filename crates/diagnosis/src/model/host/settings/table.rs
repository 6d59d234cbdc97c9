//! All settings of etcd 3.4 to 3.7, and what each is compared with.
//! A test compares the names with `etcd --help`.

use self::Treatment::{Compared, Skipped};

#[derive(Clone, Copy)]
pub enum Treatment {
    /// With this part of the state.
    Compared(&'static str),
    /// For this reason.
    Skipped(&'static str),
}

/// The names lack the prefix `experimental-`.
#[rustfmt::skip]
pub const SETTINGS: &[(&str, Treatment)] = &[
    ("name", Compared("the member list, and the names of the other members")),
    ("data-dir wal-dir", Compared("the mounted disks, the member in the WAL, and the data of earlier runs")),
    ("initial-advertise-peer-urls", Compared("the member list, the addresses of the host, and DNS")),
    ("advertise-client-urls", Compared("the member list, and whether other hosts can use them")),
    ("listen-peer-urls listen-client-urls listen-client-http-urls", Compared("the URLs in the member list, \
        and the addresses of the host")),
    ("listen-metrics-urls", Compared("the addresses of the host")),
    ("initial-cluster initial-cluster-token", Compared("the cluster id of a member that runs alone. Other \
        differences from the member list are normal")),
    ("force-new-cluster", Compared("the number of members")),
    ("unsafe-no-fsync", Compared("its default: any other value risks the data")),
    ("heartbeat-interval election-timeout", Compared("the round trips to the other members")),
    ("quota-backend-bytes", Compared("the quota in use, that of the other members, and the size of the disk")),
    ("auto-compaction-mode auto-compaction-retention", Compared("the kept revisions, the quota, and the \
        API server")),
    ("cert-file peer-cert-file peer-client-cert-file", Compared("the URLs in the member list, and the key \
        usage that etcd needs")),
    ("key-file peer-key-file peer-client-key-file", Compared("their certificates")),
    ("trusted-ca-file peer-trusted-ca-file", Compared("the issuers of the API server's certificate and of \
        the peer certificate")),
    ("client-cert-auth peer-client-cert-auth", Compared("the listeners: one without TLS asks for no \
        certificate")),
    ("peer-cert-allowed-cn", Compared("the peer certificate")),
    ("client-cert-file client-key-file client-crl-file peer-crl-file", Compared("the files of the host")),
    ("max-concurrent-streams", Compared("the open streams")),
    ("max-request-bytes max-txn-ops", Compared("the writes that etcd has rejected")),
    ("config-file", Compared("the flags and variables, which etcd then ignores, and the start of the process")),
    ("initial-cluster-state discovery discovery-cacert discovery-cert discovery-dial-timeout \
        discovery-endpoints discovery-fallback discovery-insecure-skip-tls-verify \
        discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout discovery-key \
        discovery-password discovery-proxy discovery-request-timeout discovery-srv discovery-srv-name \
        discovery-token discovery-user",
        Skipped("count only at a start without data")),
    ("auth-token auth-token-ttl auto-tls cipher-suites client-cert-allowed-hostname cors enable-grpc-gateway \
      grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout host-whitelist \
      peer-auto-tls peer-cert-allowed-hostname peer-skip-client-san-verification \
      raft-read-timeout raft-write-timeout tls-max-version tls-min-version",
        Skipped("can disagree only with a client or a peer, whose requests then fail")),
    ("enable-v2 enable-v2v3 feature-gates max-learners v2-deprecation",
        Skipped("are checked by etcd at its start")),
    ("proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval \
        proxy-write-timeout",
        Skipped("are for the v2 proxy, which is not a member")),
    ("debug distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate \
        distributed-tracing-service-name enable-distributed-tracing enable-log-rotation enable-pprof \
        log-format log-level log-outputs log-package-levels log-rotation-config-json logger metrics \
        warning-apply-duration warning-unary-request-duration",
        Skipped("change only what etcd reports")),
    ("backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost \
        bootstrap-defrag-threshold-megabytes compact-hash-check-enabled compact-hash-check-time \
        compaction-batch-limit compaction-sleep-interval corrupt-check-time downgrade-check-time \
        enable-lease-checkpoint enable-lease-checkpoint-persist initial-corrupt-check \
        initial-election-tick-advance max-snapshots max-wals memory-mlock pre-vote \
        self-signed-cert-validity snapshot-catchup-entries snapshot-count socket-reuse-address \
        socket-reuse-port stop-grpc-service-on-defrag strict-reconfig-check \
        txn-mode-write-with-shared-buffer watch-progress-notify-interval",
        Skipped("tune the process, and etcd stores no second value for them")),
];

/// Returns the names of all settings, without dashes and without the prefix `experimental-`.
pub fn names() -> impl Iterator<Item = &'static str> {
    SETTINGS.iter().flat_map(|(names, _)| names.split_whitespace())
}

/// Returns the names of the settings whose values the rules may read.
pub fn compared_names() -> impl Iterator<Item = &'static str> {
    let compared = SETTINGS.iter().filter(|(_, treatment)| matches!(treatment, Compared(_)));
    compared.flat_map(|(names, _)| names.split_whitespace())
}

/// Where a config file has a setting, from `configYAML` in etcd's `server/embed/config.go`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKey {
    /// The name of the flag, at the top level.
    Top,
    InSection {
        section: &'static str,
        key: &'static str,
    },
    /// It works only as a flag or a variable.
    Missing,
}

/// `name` is one of [`names`].
pub fn file_key(name: &'static str) -> FileKey {
    let (section, key) = match name.strip_prefix("peer-") {
        Some(key) => ("peer-transport-security", key),
        None => ("client-transport-security", name),
    };
    let (section, key) = match key {
        "cert-file"
        | "key-file"
        | "client-cert-file"
        | "client-key-file"
        | "trusted-ca-file"
        | "client-cert-auth"
        | "auto-tls"
        | "skip-client-san-verification" => (section, key),
        "cert-allowed-cn" => (section, "allowed-cn"),
        "cert-allowed-hostname" | "client-cert-allowed-hostname" => (section, "allowed-hostname"),
        "socket-reuse-address" => ("socket-options", "reuse-address"),
        "socket-reuse-port" => ("socket-options", "reuse-port"),
        "client-crl-file" | "crl-file" | "raft-read-timeout" | "raft-write-timeout" => {
            return FileKey::Missing;
        }
        _ => return FileKey::Top,
    };
    FileKey::InSection { section, key }
}

/// Returns the setting that etcd reads from this key of a section in a config file.
pub fn name_in_section(section: &str, key: &str) -> Option<&'static str> {
    names().find(|name| match file_key(name) {
        FileKey::InSection { section: its_section, key: its_key } => its_section == section && its_key == key,
        FileKey::Top | FileKey::Missing => false,
    })
}
