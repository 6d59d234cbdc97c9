//! Finds the log of an etcd that may not be running.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use itertools::Itertools;
use jiff::tz::TimeZone;

use super::report::{LogSummary, report_log};
use crate::advice::installation::layout::POD_LOG_DIRECTORY;
use crate::host::discovery::containers::container_with_data;
use crate::host::files::{
    HostFiles, file_name, modified_at, read_end, resolve_unless_hung, responding_entries,
};
use crate::host::process::container_engine::{docker_log_file, timed_log};
use crate::host::process::kernel_log::{MemberCgroup, read_oom_kills};
use crate::host::settings::container::Container;
use crate::host::settings::setup::EtcdSetup;
use crate::model::host::local_etcd::OomKills;
use crate::model::log::LogReport;
use crate::os::runner::ProgramCall;
use crate::os::{PathRule, mounts, programs};

/// A crash of Go can print the stacks of all goroutines after its cause.
const MAX_READ: u64 = 1 << 20;
/// The search in a large journal on a slow disk takes seconds.
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_JOURNAL_LINES: usize = 3_000;
const JOURNAL_DIRECTORY: &str = "/var/log/journal";
const JOURNALCTL: [&str; 3] = ["/usr/local/bin/journalctl", "/usr/bin/journalctl", "/bin/journalctl"];

/// Reads the end of a regular file.
pub(super) fn read_log_file(path: &Path) -> io::Result<String> {
    mounts::check(path)?;
    read_end(path, MAX_READ, None)
}

/// The journal may have the log, but journalctl has not ended in time.
#[derive(Debug)]
pub(crate) struct SlowJournal;

type JournalLines = Result<Option<String>, SlowJournal>;

/// Returns the newest lines that `filter` selects, for example `_PID=7`, or `None` on a host without a journal.
pub(super) fn journal(filter: &[&str]) -> JournalLines {
    newest_lines(filter, &call_journalctl)
}

/// With `--since`, systemd 252 counts `--lines` from the oldest line. If the period has that many lines,
/// the same call without `--since` gives its newest ones.
fn newest_lines(filter: &[&str], call: &dyn Fn(&[&str]) -> JournalLines) -> JournalLines {
    let Some(log) = call(filter)? else { return Ok(None) };
    let without_since = filter.iter().copied().filter(|flag| !flag.starts_with("--since")).collect_vec();
    // journalctl indents the further lines of a message.
    let count = log.lines().filter(|line| !line.starts_with(' ')).count();
    if count >= MAX_JOURNAL_LINES && without_since != filter { call(&without_since) } else { Ok(Some(log)) }
}

fn call_journalctl(filter: &[&str]) -> JournalLines {
    if mounts::check(Path::new(JOURNAL_DIRECTORY)).is_err() {
        return Ok(None);
    }
    let Some(mut command) = JOURNALCTL.iter().find_map(|path| programs::command(path.as_ref()).ok()) else {
        return Ok(None);
    };
    // The environment of etcdtop can contain passwords.
    command.env_clear();
    command.args(["--quiet", "--all", "--utc", "--output=short-iso-precise"]);
    command.arg(format!("--lines={MAX_JOURNAL_LINES}")).args(filter);
    match ProgramCall::new(command, JOURNAL_TIMEOUT).output_blocking() {
        Ok(output) => Ok(Some(output.stdout)),
        Err(e) if e.kind() == io::ErrorKind::TimedOut => Err(SlowJournal),
        Err(_) => Ok(None),
    }
}

/// Returns the last files of a container. The kubelet writes one for each start, and numbers them from 0.
pub(super) fn pod_log_files(directory: &Path) -> Vec<(u64, PathBuf)> {
    let numbered = responding_entries(directory).filter_map(|file| {
        let number: u64 = file.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok()?;
        Some((number, file))
    });
    numbered.sorted().tail(4).collect()
}

/// The error in the log of a pod comes first: RKE2 only logs that it has waited for that pod.
pub(crate) fn read_setup_log(host: &HostFiles, setup: &EtcdSetup) -> Result<Option<LogReport>, SlowJournal> {
    if let Some(container) = &setup.container {
        return Ok(container.log());
    }
    let layout = setup.kind.layout();
    let of_pod = layout.pod_logs.and_then(|prefix| pod_log(host, prefix));
    let has_pod_failed = of_pod.as_ref().is_some_and(|log| log.exit_error.is_some());
    if layout.static_pod.is_some() || has_pod_failed {
        return Ok(of_pod);
    }
    let of_service = match service_log(host, setup) {
        Err(SlowJournal) if of_pod.is_some() => None,
        result => result?,
    };
    Ok(of_pod.into_iter().chain(of_service).max_by_key(|log| log.last_line_at))
}

/// Returns the files of the newest pod whose directory starts with `prefix`.
pub(super) fn files_of_pod(host: &HostFiles, prefix: &str) -> Vec<(u64, PathBuf)> {
    newest_pod(host, prefix).map_or_default(|pod| pod_log_files(&pod.join("etcd")))
}

/// Returns a directory with the name `NAMESPACE_POD_UID`.
fn newest_pod(host: &HostFiles, prefix: &str) -> Option<PathBuf> {
    let pods =
        responding_entries(&host.path(POD_LOG_DIRECTORY)).filter(|pod| file_name(pod).starts_with(prefix));
    pods.filter(|pod| pod.join("etcd").is_dir()).max_by_key(|pod| modified_at(&pod.join("etcd")))
}

/// Returns `None` for a plain process, because no cgroup tells it from another etcd.
pub(crate) fn read_setup_oom_kills(host: &HostFiles, setup: &EtcdSetup) -> Option<OomKills> {
    if let Some(container) = &setup.container {
        return container.oom_kills();
    }
    let layout = setup.kind.layout();
    if let Some(prefix) = layout.pod_logs {
        let pod = newest_pod(host, prefix)?;
        return read_oom_kills(host, MemberCgroup::Pod(file_name(&pod).rsplit('_').next()?));
    }
    read_oom_kills(host, MemberCgroup::Unit(setup.unit.as_deref().or(layout.unit)?))
}

fn pod_log(host: &HostFiles, prefix: &str) -> Option<LogReport> {
    let files = files_of_pod(host, prefix);
    let log = files.iter().filter_map(|(_, file)| read_log_file(file).ok()).join("\n");
    let (restarts, file) = files.last()?;
    let report = report_log(&file.display().to_string(), &log)?;
    Some(LogReport { restarts: Some(*restarts), ..report })
}

/// Uses the log with the newest line, because files of an earlier setup may still exist.
fn service_log(host: &HostFiles, setup: &EtcdSetup) -> Result<Option<LogReport>, SlowJournal> {
    let layout = setup.kind.layout();
    let mut reports = Vec::new();
    let outputs = setup.settings.list("log-outputs", "").filter(|output| output.starts_with('/'));
    for file in outputs.chain(layout.log_files.iter().copied()) {
        let path = host.path(file);
        if let Ok(log) = read_log_file(&path) {
            reports.extend(summarize(setup, &path.display().to_string(), &log));
        }
    }
    reports.extend(standard_error_log(setup));
    match journal_log(setup) {
        Err(SlowJournal) if !reports.is_empty() => {}
        result => reports.extend(result?),
    }
    if layout.launcher.is_none() {
        reports.extend(container_log(host, setup));
    }
    Ok(reports.into_iter().max_by_key(|report| report.last_line_at))
}

/// Reads the file to which a plain process writes its standard error.
fn standard_error_log(setup: &EtcdSetup) -> Option<LogReport> {
    let (file, owner) = setup.output.as_ref()?;
    mounts::check(file).ok()?;
    PathRule::Named.check_existing(file).ok()?;
    let log = read_end(file, MAX_READ, Some(*owner)).ok()?;
    summarize(setup, &file.display().to_string(), &log)
}

fn journal_log(setup: &EtcdSetup) -> Result<Option<LogReport>, SlowJournal> {
    let installation = setup.installation();
    let Some(unit) = installation.journal_unit() else { return Ok(None) };
    let Some(log) = journal(&[&format!("--unit={unit}.service")])? else { return Ok(None) };
    Ok(summarize(setup, "journald", &log))
}

fn summarize(setup: &EtcdSetup, source: &str, log: &str) -> Option<LogReport> {
    let mut summary = LogSummary::in_zone(TimeZone::system);
    summary.unit.clone_from(&setup.unit);
    summary.report_text(source, log)
}

/// Returns the log of a container that runs with stored settings, as with kubespray.
fn container_log(host: &HostFiles, setup: &EtcdSetup) -> Option<LogReport> {
    container_with_data(host, &resolve_unless_hung(&setup.path("data-dir")?))?.container?.log()
}

impl Container {
    fn log(&self) -> Option<LogReport> {
        let log = match self.json["Id"].as_str() {
            Some(id) => timed_log(self.engine, id, None)?,
            // Docker has not answered.
            None => read_log_file(&docker_log_file(self.id()?)).ok()?,
        };
        let report = report_log(&format!("{} logs {}", self.engine, self.name()), &log)?;
        Some(LogReport { restarts: self.json["RestartCount"].as_u64(), ..report })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::host::EtcdSettings;
    use crate::model::installation::InstallationKind;

    fn host(files: &[(&str, &str)]) -> (tempfile::TempDir, HostFiles) {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path(), "m1");
        for (file, text) in files {
            fs::create_dir_all(host.path(file).parent().unwrap()).unwrap();
            fs::write(host.path(file), text).unwrap();
        }
        (root, host)
    }

    #[test]
    fn pod_that_has_just_restarted_has_the_error_of_its_previous_start() {
        let (_root, host) = host(&[
            ("/var/log/pods/kube-system_etcd-m1_7/etcd/9.log", "panic: bad page"),
            ("/var/log/pods/kube-system_etcd-m1_7/etcd/10.log", ""),
        ]);
        let report = pod_log(&host, "kube-system_etcd-").unwrap();
        assert_eq!((report.restarts, report.exit_error.unwrap().quote.raw()), (Some(10), "panic: bad page"));
    }

    #[test]
    fn newer_log_wins_over_an_old_file() {
        let (_root, host) = host(&[
            ("/var/log/etcd.log", "2020-01-02 03:04:05.6 C | old"),
            ("/var/log/etcd/etcd.log", r#"{"log":"2026-01-02 03:04:05.6 C | new\n"}"#),
        ]);
        let report = service_log(&host, &EtcdSetup::new(InstallationKind::Systemd, EtcdSettings::default()))
            .unwrap()
            .unwrap();
        assert_eq!(report.exit_error.unwrap().quote.raw(), "new");
    }

    #[test]
    fn old_journalctl_gives_the_newest_lines_of_a_period() {
        for count in [5, MAX_JOURNAL_LINES + 5] {
            // The period starts at line 100.
            let end = 100 + count;
            let call = |filter: &[&str]| {
                let start = if filter.contains(&"--since=@1") { 100 } else { end - MAX_JOURNAL_LINES };
                Ok(Some((start..end).take(MAX_JOURNAL_LINES).join("\n")))
            };
            let log = newest_lines(&["--since=@1", "_PID=7"], &call).unwrap().unwrap();
            assert_eq!(log, (100..end).tail(MAX_JOURNAL_LINES).join("\n"));
        }
    }
}
