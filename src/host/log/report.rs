//! Summarises the log of one member while it is read. No I/O.

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::defragmentations::DefragmentationLog;
use super::entries::RecentEntries;
use super::meaning::Meanings;
use super::member::{Entry, MemberSummary};
use super::parse::stream::LineStream;
use super::parse::time::Calendar;
use super::slow_requests::count_slow_request;
use crate::model::log::LogReport;
use crate::model::log::entry::SlowRequests;

/// The summary of the log of one member, in limited memory. By default, a time without a zone counts as UTC.
#[derive(Debug, Default)]
pub struct LogSummary {
    /// The unit that runs this member, if it is known.
    pub(super) unit: Option<String>,
    stream: LineStream,
    meanings: Meanings,
    calendar: Calendar,
    member: MemberSummary,
    entries: RecentEntries,
    slow_requests: Vec<SlowRequests>,
    defragmentations: DefragmentationLog,
    /// The time of the last line that has one.
    now: Option<Timestamp>,
}

impl LogSummary {
    /// etcd 3.4 writes the time of its host, without the zone.
    pub fn in_zone(zone: fn() -> TimeZone) -> Self {
        Self { calendar: Calendar::new(zone), ..Self::default() }
    }

    /// Reads the next bytes. A line counts when its end has come.
    pub fn push(&mut self, bytes: &[u8]) {
        self.stream.push(bytes, &mut |raw| {
            let prefix = &raw.prefix;
            // The member's own log has no labels, so these words belong to a text that quotes something.
            let Some(line) = raw.parse().filter(|_| prefix.label.is_empty()) else { return };
            let mut entry = Entry::new(prefix, &line, &mut self.meanings, &self.calendar);
            if let Some(unit) = &self.unit {
                entry.read_unit_message(unit, &mut self.meanings);
            }
            let lines_before = self.member.line_count();
            self.member.add(&entry);
            // The journal of k3s also has the lines of Kubernetes.
            if self.member.line_count() > lines_before || prefix.program == "systemd" {
                self.now = entry.at.or(self.now);
                let at = self.now.unwrap_or_default();
                self.entries.add(&entry, at);
                self.defragmentations.add(&entry, at);
                count_slow_request(&mut self.slow_requests, &entry, at);
            }
        });
    }

    /// Reads a whole log.
    pub(super) fn report_text(mut self, source: &str, log: &str) -> Option<LogReport> {
        self.push(log.as_bytes());
        self.push(b"\n");
        self.report(source)
    }

    /// Notes that the next lines were skipped.
    pub(super) fn add_gap(&mut self) {
        self.entries.add_gap(self.now.unwrap_or_default());
    }

    /// Returns `None` if there was no line of etcd.
    pub fn report(&self, source: &str) -> Option<LogReport> {
        let report = self.member.report(source)?;
        Some(LogReport {
            entries: self.entries.to_vec(),
            slow_requests: self.slow_requests.clone(),
            defragmentations: self.defragmentations.finished.clone(),
            ..report
        })
    }
}

/// Returns `None` if this is not a log of etcd.
pub fn report_log(source: &str, log: &str) -> Option<LogReport> {
    LogSummary::default().report_text(source, log)
}

/// Earlier exits do not count for a process that has passed its start.
pub fn without_exit(report: LogReport) -> LogReport {
    LogReport { exit_error: None, is_stopped: false, ..report }
}

#[cfg(test)]
mod tests {
    use crate::model::log::Cause;
    use proptest::prelude::*;

    use super::*;

    fn json(second: u32, level: &str, message: &str, error: &str) -> String {
        let time = format!("2026-01-02T03:{:02}:{:02}.1Z", second / 60, second % 60);
        serde_json::json!({"level": level, "ts": time, "msg": message, "error": error}).to_string()
    }

    fn start() -> String {
        json(0, "info", "Running: ", "")
    }

    fn failure(error: &str) -> String {
        json(1, "fatal", "discovery failed", error)
    }

    fn report(lines: &[String]) -> LogReport {
        report_log("test", &lines.join("\n")).unwrap()
    }

    fn exit_quote(lines: &[String]) -> Option<String> {
        report(lines).exit_error.map(|error| error.quote.to_string())
    }

    #[test]
    fn only_etcd_and_fatal_errors_count_in_the_log_of_a_distribution() {
        let error = |log: &str| Some(report_log("", log)?.exit_error?.quote.raw().to_owned());
        let line = |rest: &str| format!("time=\"2026-01-02 03:04:05\" level={rest}");
        assert_eq!(error(&line(r#"info msg="panic: \"a\"" component=etcd"#)).unwrap(), r#"panic: "a""#);
        assert_eq!(error(&line(r#"fatal msg="duplicate node name""#)).unwrap(), "duplicate node name");
        assert_eq!(error(&line(r#"info msg="panic: a component=etcd" component=kubelet"#)), None);
        assert_eq!(error("E0102 03:04:05.6 7 pod.go:1] a[1]: panic: a\n\ta stderr F panic: a"), None);
    }

    #[test]
    fn exit_error_is_found_behind_each_prefix() {
        let line = failure("walpb: crc mismatch");
        for stored in [
            line.clone(),
            format!("2026-01-02T03:04:04.1Z stderr F {line}"),
            serde_json::json!({"log": format!("{line}\n")}).to_string(),
            format!("Jan 02 03:04:05 m1 etcd[77]: {line}"),
            "2026-01-02 03:04:05.678901 C | walpb: crc mismatch".into(),
        ] {
            let error = report(std::slice::from_ref(&stored)).exit_error.unwrap();
            assert_eq!(error.quote.raw(), "walpb: crc mismatch", "{stored}");
            assert_eq!(error.known.unwrap().row().text, Cause::DamagedWal.row().text);
        }
    }

    #[test]
    fn only_the_last_two_starts_count_and_not_after_etcd_was_ready() {
        let ready = json(2, "info", "ready to serve client requests", "");
        let stop = json(3, "info", "received signal; shutting down", "");
        assert_eq!(exit_quote(&[start(), failure("old"), start(), failure("new")]).unwrap(), "new");
        assert_eq!(exit_quote(&[start(), failure("old"), start()]).unwrap(), "old");
        assert_eq!(exit_quote(&[start(), failure("old"), start(), start()]), None);
        assert_eq!(exit_quote(&[start(), failure("old"), start(), ready]), None);
        let stopped = report(&[start(), failure("old"), start(), stop]);
        assert!(stopped.is_stopped && stopped.exit_error.is_none());
        let waiting = [start(), failure("old"), start()].join("\n");
        assert_eq!(without_exit(report_log("test", &waiting).unwrap()).exit_error, None);
    }

    #[test]
    fn cause_is_found_before_its_result_but_not_in_an_earlier_start() {
        let removed =
            json(1, "warn", "server error", "the member has been permanently removed from the cluster");
        let result = failure("server is stopping");
        assert!(exit_quote(&[start(), removed.clone(), result.clone()]).unwrap().contains("removed"));
        assert_eq!(exit_quote(&[start(), removed, start(), result]).unwrap(), "server is stopping");
    }

    #[test]
    fn error_of_the_system_is_not_damaged_data() {
        let lines = [
            json(1, "panic", "failed to open WAL", "open /data/0.wal: permission denied"),
            "panic: failed to open WAL".into(),
            "goroutine 1 [running]:".into(),
        ];
        assert_eq!(report(&lines).exit_error.unwrap().known, Some(Cause::NoPermission));
    }

    #[test]
    fn join_error_counts_only_if_it_is_recent_and_about_a_peer() {
        let error = "x509: certificate signed by unknown authority";
        let of_peer = json(10, "warn", "prober detected unhealthy status", error);
        assert!(report(&[of_peer.clone(), json(69, "info", "election", "")]).join_error.is_some());
        assert_eq!(report(&[of_peer, json(71, "info", "election", "")]).join_error, None);
        assert_eq!(
            report(&[json(10, "warn", "rejected connection on client endpoint", error)]).join_error,
            None
        );
    }

    #[test]
    fn rejected_caller_at_the_peer_port_is_a_peer_only_with_a_second_sign() {
        use crate::model::log::Cause::{
            ClientCertificate, ClientDistrusts, ClientScheme, PeerCertificateInvalid, PeerDistrust,
            PeerScheme,
        };
        let leader = json(1, "info", "raft.node: 3fa1 elected leader 3fa1 at term 2", "");
        let election = json(1, "info", "3fa1 became pre-candidate at term 2", "");
        for (error, of_caller, of_peer) in [
            ("tls: first record does not look like a TLS handshake", ClientScheme, PeerScheme),
            ("remote error: tls: bad certificate", ClientDistrusts, PeerDistrust),
            ("x509: certificate has expired", ClientCertificate, PeerCertificateInvalid),
        ] {
            let own_call = json(1, "warn", "prober detected unhealthy status", error);
            let other = json(1, "info", "election", "");
            // Each case has the first line, the number of callers, and the seconds between them.
            for (first, count, gap, expected) in [
                (&other, 30, 1, of_caller),
                (&leader, 30, 1, of_caller),
                (&election, 3, 0, of_caller),
                (&election, 30, 10, of_caller),
                (&election, 30, 0, of_caller),
                (&election, 30, 1, of_peer),
                (&start(), 30, 1, of_peer),
                (&own_call, 1, 0, of_peer),
            ] {
                let mut lines = vec![first.clone()];
                let message = "rejected connection on peer endpoint";
                lines.extend((0..count).map(|n| json(2 + n * gap, "warn", message, error)));
                let report = report(&lines);
                assert_eq!(report.warnings[0].cause, Some(expected), "{first}, {count}, {gap}");
                assert_eq!(report.cause(), (expected == of_peer).then_some(of_peer));
            }
        }
    }

    proptest! {
        #![proptest_config(crate::testing::stored_cases(64))]
        #[test]
        fn no_text_causes_a_panic(message in any::<String>(), error in any::<String>()) {
            let log = [json(1, "fatal", &format!("{error}token{message}"), &error.repeat(9)), message];
            let _ = report_log("test", &log.join("\n"));
        }
    }
}
