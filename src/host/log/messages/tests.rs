use itertools::Itertools;
use strum::IntoEnumIterator;

use super::*;
use crate::model::log::Cause;

#[test]
fn each_line_is_an_entry_and_each_cause_has_one() {
    let lines = SOURCE.lines().filter(|line| !line.is_empty() && !line.starts_with(['#', '[']));
    assert_eq!(entries().count(), lines.count());
    assert_eq!(entries().map(|entry| entry.cause).dedup().collect_vec(), Cause::iter().collect_vec());
}

#[test]
fn no_message_is_hidden_by_another() {
    let is_found = |entry: &Entry| {
        let message = entry.text.replace('*', "7");
        TABLE
            .find(&message)
            .is_some_and(|found| (found.entry.cause, found.entry.role) == (entry.cause, entry.role))
    };
    let hidden = entries().filter(|entry| !entry.is_error && !is_found(entry)).collect_vec();
    assert!(hidden.is_empty(), "{hidden:#?}");
}

#[test]
fn cause_of_an_error_depends_on_who_speaks() {
    let error = "tls: failed to verify certificate: x509: certificate has expired or is not yet valid";
    for (message, cause) in [
        ("prober detected unhealthy status", Cause::PeerCertificateInvalid),
        ("rejected connection on peer endpoint", Cause::ClientCertificate),
        ("rejected connection on client endpoint", Cause::ClientCertificate),
        ("retrying of unary invoker failed", Cause::OwnCertificateInvalid),
    ] {
        assert_eq!(classify(message, error), Some(cause), "{message}");
    }
    assert_eq!(classify("rejected connection on peer endpoint", "EOF"), Some(Cause::Noise));
}

#[test]
fn rejected_client_has_the_cause_of_its_error() {
    for (error, cause) in [
        ("tls: first record does not look like a TLS handshake", Cause::ClientScheme),
        ("remote error: tls: bad certificate", Cause::ClientDistrusts),
        ("tls: client didn't provide a certificate", Cause::ClientWithoutCertificate),
        ("x509: certificate signed by unknown authority", Cause::ClientOfOtherCa),
        ("x509: certificate has expired", Cause::ClientCertificate),
        ("x509: certificate specifies an incompatible key usage", Cause::ClientKeyUsage),
        ("tls: client offered only unsupported versions: [301]", Cause::ClientProtocol),
    ] {
        assert_eq!(classify("rejected connection on client endpoint", error), Some(cause), "{error}");
    }
}

#[test]
fn exit_has_the_cause_of_its_message() {
    for (message, cause) in [
        ("no space left on device", Cause::DiskFull),
        ("error listing data dir: /d", Cause::FileError),
        ("couldn't find local name a", Cause::NotInInitialCluster),
        ("flag provided but not defined: -b", Cause::UnknownFlag),
        ("listen tcp 10.9.9.9:2380: bind: cannot assign requested address", Cause::AddressMissing),
        ("open /k: no such file or directory", Cause::MissingFile),
    ] {
        assert_eq!(classify_exit(message, ""), Some(cause), "{message}");
    }
}

#[test]
fn message_is_found_after_a_package_or_an_id_and_if_it_is_cut() {
    for (message, cause) in [
        ("wal: sync duration of 2s, expected less than 1s", Cause::SlowDisk),
        ("raft: 3fa1 is starting a new election at term 9", Cause::NoLeader),
        ("health check for peer 3fa1 could not connect: connection refused", Cause::PeerRefuses),
        ("auth: ignoring common name in gRPC-gateway proxy request m1", Cause::Noise),
        ("panic: page 7 already freed [recovered]", Cause::SuspectData),
        ("leader failed to send out heartbeat on ti", Cause::LateHeartbeats),
    ] {
        assert_eq!(classify(message, ""), Some(cause), "{message}");
    }
    assert_eq!(classify("failed to", ""), None);
}

#[test]
fn only_clear_damage_needs_new_data() {
    for (message, error, cause) in [
        ("failed to open WAL", "open 0.wal: too many open files", Cause::TooFewFiles),
        ("failed to open WAL", "open /data/wal: not a directory", Cause::WrongPath),
        ("failed to open WAL", "wal: file not found", Cause::DamagedWal),
        ("failed to open WAL", "open 0.wal: permiss", Cause::SuspectData),
        ("discovery failed", "wal: max entry size limit exceeded", Cause::TornWal),
        ("checkInitialHashKV failed", "3fa1 failed to fetch hash (mvcc: compacted)", Cause::Internal),
        ("checkInitialHashKV failed", "3fa1 found data inconsistency with peers", Cause::DataDiffers),
        ("failed to open database", "timeout", Cause::Internal),
        ("failed to open database", "invalid database", Cause::DamagedDb),
        ("discovery failed", "open /data/wal: no such file or directory", Cause::MissingFile),
        ("panic: runtime error: index out of range [7]", "", Cause::Internal),
    ] {
        assert_eq!(classify(message, error), Some(cause), "{message}: {error}");
    }
}

#[test]
fn similar_errors_have_their_own_causes() {
    for (message, cause) in [
        ("flag provided but not defined: -debug", Cause::UnknownFlag),
        // This is a word without dashes, such as a second `etcd` in the command of a container.
        ("error verifying flags, 'etcd' is not a valid flag. See 'etcd --help'.", Cause::InvalidSetting),
        ("membership: too many learner members in cluster", Cause::OlderData),
        ("unmarshal should never fail (proto: cannot parse invalid wire-format data)", Cause::OldWalEntry),
        ("ETCD join failed: etcdserver: too many learner members in cluster", Cause::ChangeRefused),
    ] {
        assert_eq!(classify_exit(message, ""), Some(cause), "{message}");
    }
}

#[test]
fn text_of_a_client_never_changes_the_cause() {
    let lines = [
        ("etcdserver: read-only range request KEY with result \"\" took too long (1s) to execute", ""),
        ("failed to apply request KEY with response \"\" took (1s) to execute, err is lease not found", ""),
        ("embed: rejected connection from \"a\" (error \"EOF\", ServerName KEY)", ""),
        (
            "rejected connection on peer endpoint",
            "tls: client requested unsupported application protocols ([KEY])",
        ),
        ("auth: invalid user name KEY for permission checking", ""),
        ("Putting key KEY failed: key too large", ""),
        ("a new message about KEY", "KEY"),
    ];
    for (message, error) in lines {
        for entry in entries() {
            let key = format!("{:?}", entry.text);
            let cause = classify(&message.replace("KEY", &key), &error.replace("KEY", &key));
            assert_eq!(cause, classify(&message.replace("KEY", "\"a\""), error), "{message}: {key}");
        }
    }
}
