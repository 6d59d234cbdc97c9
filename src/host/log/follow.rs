//! Finds the log of a running process, and reads what is new in it.

use std::cell::OnceCell;
use std::fs::{self, Metadata};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::iter;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use itertools::Itertools;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::report::LogSummary;
use super::sources::{files_of_pod, journal, pod_log_files};
use crate::host::discovery::distribution::stored_setups;
use crate::host::files::{HostFiles, has_extension, is_same_file, responding_entries};
use crate::host::process::container_engine::{container_engines, docker_log_file, timed_log};
use crate::host::process::kernel_log::{MemberCgroup, read_oom_kills};
use crate::host::process::procfs::{HostProcess, OpenFile};
use crate::host::process::search::process_of;
use crate::host::process::trust::etcd_processes;
use crate::host::settings::unit::unit_name;
use crate::model::host::HostValue;
use crate::model::host::local_etcd::OomKills;
use crate::model::installation::{Installation, InstallationKind};
use crate::model::log::{LogEvent, LogReport};
use crate::model::member::MemberLog;
use crate::os::{files, mounts};

/// The first read of a file gets this many bytes of its end.
const MAX_FIRST_READ: u64 = 2 << 20;
/// If a file has more new bytes, the older ones are skipped.
const MAX_READ: u64 = 16 << 20;
const NOT_FOUND: &str = "no file, container or journal has a readable line of etcd";

#[derive(Debug)]
enum LogSource {
    /// A file that the process has open. Its descriptor changes when etcd rotates it.
    Output(OpenFile),
    /// The file of the kubelet. The files of earlier runs are beside it.
    Pod(PathBuf),
    File(PathBuf),
    Container(InstallationKind, String),
    /// The lines for this argument of journalctl.
    Journal(String),
}

/// A summary, and the place up to which it has the log.
/// No file stays open, so that the user can delete it or unmount its disk.
#[derive(Debug)]
pub struct LogTail {
    summary: LogSummary,
    file: Option<Metadata>,
    last_line_at: Option<Timestamp>,
}

impl Default for LogTail {
    fn default() -> Self {
        Self { summary: LogSummary::in_zone(TimeZone::system), file: None, last_line_at: None }
    }
}

impl LogTail {
    /// Returns the time in front of the last line of [`Self::push_timed`].
    pub const fn last_line_at(&self) -> Option<Timestamp> {
        self.last_line_at
    }

    pub fn report(&self, source: &str) -> Option<LogReport> {
        self.summary.report(source)
    }

    /// Adds lines that start with their time, except those that an earlier call has added.
    pub fn push_timed(&mut self, text: &str) {
        let known = self.last_line_at;
        let mut at = None;
        for (index, line) in text.lines().enumerate() {
            at = line.split(' ').next().and_then(|word| word.parse().ok()).or(at);
            // The text starts with a known line, unless the program was at its limit of lines.
            if index == 0 && known.is_some() && at > known {
                self.summary.add_gap();
            }
            if known.is_none() || at > known {
                self.summary.push(line.as_bytes());
                self.summary.push(b"\n");
                self.last_line_at = self.last_line_at.max(at);
            }
        }
    }

    /// Reads the new lines of a file that etcdtop has made.
    pub fn read_file(&mut self, path: &Path) -> HostValue<MemberLog> {
        let read_at = Timestamp::now();
        self.push_file(path, None).map_err(|_| NOT_FOUND)?;
        let report = self.report(&path.display().to_string()).ok_or(NOT_FOUND)?;
        Ok(MemberLog { report, read_at, ..MemberLog::default() })
    }

    /// Adds the new bytes of a file. A file that was replaced or has become shorter is read from its start.
    fn push_file(&mut self, path: &Path, owner: Option<u32>) -> io::Result<()> {
        mounts::check(path)?;
        let mut file = files::open(path)?;
        let now = file.metadata()?;
        if owner.is_some_and(|owner| owner != now.uid()) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let is_first = self.file.is_none();
        let max_read = if is_first { MAX_FIRST_READ } else { MAX_READ };
        let before =
            self.file.replace(now.clone()).filter(|old| is_same_file(old, &now) && old.len() <= now.len());
        let known = before.map_or(0, |old| old.len());
        let start = file.seek(SeekFrom::Start(known.max(now.len().saturating_sub(max_read))))?;
        let mut reader = BufReader::new(file.take(now.len() - start));
        if start > known {
            // The rest of a line can be the text of a client.
            reader.skip_until(b'\n')?;
        }
        if start > known || known == 0 {
            self.summary.push(b"\n");
        }
        if start > known && !is_first {
            self.summary.add_gap();
        }
        while let chunk @ [_, ..] = reader.fill_buf()? {
            let size = chunk.len();
            self.summary.push(chunk);
            reader.consume(size);
        }
        Ok(())
    }
}

/// The facts about this host that the search for a log may need. All members of one reading share them.
#[derive(Debug, Default)]
pub struct LogSearch {
    unit: OnceCell<Option<String>>,
    /// The installations that run, with their process ids.
    installations: OnceCell<Vec<(u32, Installation)>>,
}

impl LogSearch {
    fn unit(&self) -> Option<&str> {
        self.unit.get_or_init(|| unit_name(&HostFiles::this())).as_deref()
    }

    fn source_of_installation(&self, process: &HostProcess) -> Option<LogSource> {
        let host = HostFiles::this();
        let installations = self.installations.get_or_init(|| running_installations(&host));
        let (_, installation) = installations.iter().find(|(pid, _)| *pid == process.pid)?;
        usual_source(&host, installation)
    }
}

fn running_installations(host: &HostFiles) -> Vec<(u32, Installation)> {
    let processes = etcd_processes(host);
    let mut running = Vec::new();
    for setup in stored_setups(host) {
        if let Some(process) = process_of(host, &setup, processes.clone()) {
            running.push((process.pid, setup.installation()));
        }
    }
    running
}

/// Reads the log of one process repeatedly. It includes earlier runs, if the source has them.
#[derive(Debug)]
pub struct LogFollower {
    pub process: HostProcess,
    source: Option<LogSource>,
    tail: LogTail,
    restarts: Option<u64>,
    oom_kills: Option<OomKills>,
    read_at: Option<Instant>,
}

impl LogFollower {
    pub fn new(process: HostProcess) -> Self {
        Self {
            process,
            source: None,
            tail: LogTail::default(),
            restarts: None,
            oom_kills: None,
            read_at: None,
        }
    }

    /// Returns false if a read would start a program too soon after the last one.
    pub fn is_due(&self, program_interval: Duration) -> bool {
        matches!(self.source, Some(LogSource::Output(_) | LogSource::Pod(_) | LogSource::File(_)))
            || self.read_at.is_none_or(|at| at.elapsed() >= program_interval)
    }

    /// Blocks while the disk of the log hangs.
    pub fn read(&mut self, search: &LogSearch) -> HostValue<MemberLog> {
        let read_at = Timestamp::now();
        self.read_at = Some(Instant::now());
        let report = self.source.take().and_then(|source| self.read_from(source));
        let mut report = report.or_else(|| self.find_source(search)).ok_or(NOT_FOUND)?;
        report.restarts = self.restarts.or(report.restarts);
        Ok(MemberLog { report, read_at, oom_kills: self.oom_kills, pod: None })
    }

    /// Reads the lines that the process has written before its end.
    pub fn read_last_lines(mut self) -> Option<MemberLog> {
        let source = self.source.take()?;
        let mut report = self.read_from(source)?;
        report.restarts = self.restarts.or(report.restarts);
        Some(MemberLog { report, read_at: Timestamp::now(), oom_kills: self.oom_kills, pod: None })
    }

    /// Uses the first source that has a line of etcd.
    fn find_source(&mut self, search: &LogSearch) -> Option<LogReport> {
        let process = self.process.clone();
        let outputs = written_files(&process).map(LogSource::Output);
        // The later sources take longer to find.
        let mut sources = outputs
            .chain(iter::once(&process).flat_map(|process| sources_of_cgroup(process, search.unit())))
            .chain(iter::once(&process).filter_map(|process| search.source_of_installation(process)));
        let report = sources.find_map(|source| {
            self.tail = LogTail::default();
            // Only the journal has lines of systemd.
            if matches!(source, LogSource::Journal(_)) {
                self.tail.summary.unit = search.unit().map(str::to_owned);
            }
            self.restarts =
                if let LogSource::Pod(file) = &source { self.read_earlier_runs(file) } else { None };
            self.read_from(source)
        })?;
        if self.process.is_trusted && report.times_of(LogEvent::Started).count() > 1 {
            let cgroups = self.process.read("cgroup");
            let cgroup = member_cgroup(&cgroups, search.unit());
            self.oom_kills = cgroup.and_then(|cgroup| read_oom_kills(&HostFiles::this(), cgroup));
        }
        Some(report)
    }

    /// Returns the number of restarts.
    fn read_earlier_runs(&mut self, current: &Path) -> Option<u64> {
        for (number, file) in pod_log_files(current.parent()?) {
            if file == current {
                return Some(number);
            }
            // The kubelet may have deleted it just now.
            let _ = self.tail.push_file(&file, self.process.required_owner());
            self.tail.file = None;
        }
        None
    }

    fn read_open_output(&mut self, file: &mut OpenFile) -> Option<()> {
        if !fs::read_link(&file.link).is_ok_and(|target| target == Path::new(&file.target)) {
            *file = written_files(&self.process).find(|new| new.target == file.target)?;
        }
        self.tail.push_file(&file.link, self.process.required_owner()).ok()
    }

    /// A process can exit during any read, and its links disappear while it still counts as running.
    fn read_closed_output(&mut self, file: &OpenFile) -> Option<()> {
        mounts::check(file.target.as_ref()).ok()?;
        // For a process in a container, the path can lead to another file.
        if !is_same_file(self.tail.file.as_ref()?, &fs::metadata(&file.target).ok()?) {
            return None;
        }
        self.tail.push_file(Path::new(&file.target), self.process.required_owner()).ok()
    }

    fn read_from(&mut self, mut source: LogSource) -> Option<LogReport> {
        let (owner, since) = (self.process.required_owner(), self.tail.last_line_at);
        let name = match &mut source {
            LogSource::Output(file) => {
                self.read_open_output(file).or_else(|| self.read_closed_output(file))?;
                file.target.clone()
            }
            LogSource::Pod(file) | LogSource::File(file) => {
                self.tail.push_file(file, owner).ok()?;
                file.display().to_string()
            }
            LogSource::Container(engine, id) => {
                self.tail.push_timed(&timed_log(*engine, id, since)?);
                format!("{engine} logs {id:.12}")
            }
            LogSource::Journal(filter) => {
                let since = match since {
                    Some(at) => format!("--since=@{}", at.as_second()),
                    None => "--boot".into(),
                };
                self.tail.push_timed(&journal(&[&since, filter]).ok()??);
                "journald".into()
            }
        };
        let report = self.tail.report(&name).filter(|report| report.last_line_at.is_some())?;
        self.source = Some(source);
        Some(report)
    }
}

/// A user can choose the name of a cgroup, so only that of a trusted process selects a container or a unit.
fn sources_of_cgroup(process: &HostProcess, etcd_unit: Option<&str>) -> Vec<LogSource> {
    let cgroups = process.read("cgroup");
    let mut sources = Vec::new();
    let id = container_id(&cgroups);
    sources.extend(id.and_then(|id| pod_log(id, Path::new("/var/log/containers"))).map(LogSource::Pod));
    if let Some(id) = id
        && process.is_trusted
    {
        sources.push(LogSource::File(docker_log_file(id)));
        sources.extend(
            container_engines(&HostFiles::this()).map(|engine| LogSource::Container(engine, id.into())),
        );
    }
    sources.push(LogSource::Journal(match unit_of(&cgroups, etcd_unit) {
        Some(unit) if process.is_trusted => format!("--unit={unit}.service"),
        _ => format!("_PID={}", process.pid),
    }));
    sources
}

/// Returns the place that the column `print_log` of the installation reads.
fn usual_source(host: &HostFiles, installation: &Installation) -> Option<LogSource> {
    let layout = installation.kind.layout();
    let unit = installation.unit.as_deref().or(layout.unit);
    match layout.pod_logs {
        Some(prefix) => files_of_pod(host, prefix).pop().map(|(_, file)| LogSource::Pod(file)),
        None => unit.map(|unit| LogSource::Journal(format!("--unit={unit}.service"))),
    }
}

fn container_id(cgroups: &str) -> Option<&str> {
    cgroups.split(|c: char| !c.is_ascii_hexdigit()).rfind(|word| word.len() == 64)
}

/// The pod comes first, because it gets a new container at each restart.
fn member_cgroup<'a>(cgroups: &'a str, etcd_unit: Option<&str>) -> Option<MemberCgroup<'a>> {
    let mut uids = cgroups.split("pod").skip(1).filter_map(|rest| rest.split(['.', '/']).next());
    if let Some(uid) =
        uids.find(|uid| uid.chars().filter(char::is_ascii_hexdigit).count() == 32 && uid.len() <= 36)
    {
        return Some(MemberCgroup::Pod(uid));
    }
    if let Some(id) = container_id(cgroups) {
        return Some(MemberCgroup::Container(id));
    }
    unit_of(cgroups, etcd_unit).map(MemberCgroup::Unit)
}

/// Another service, such as sshd, can have started several etcds.
fn unit_of<'a>(cgroups: &'a str, found: Option<&str>) -> Option<&'a str> {
    let known = InstallationKind::ON_HOSTS.map(|kind| kind.layout().unit);
    let services = cgroups.lines().filter(|line| line.contains("/system.slice/"));
    let mut units = services.filter_map(|line| line.rsplit('/').next()?.strip_suffix(".service"));
    units.find(|unit| unit.contains("etcd") || found == Some(*unit) || known.contains(&Some(*unit)))
}

/// Returns the files of `--log-outputs` and of redirected output.
/// The flag itself is not used, because it can name any file.
fn written_files(process: &HostProcess) -> impl Iterator<Item = OpenFile> {
    // With a log file, standard error has at most the first lines.
    process.open_files().filter(may_be_log).take(8).collect_vec().into_iter().rev()
}

fn may_be_log(file: &OpenFile) -> bool {
    let is_data =
        file.target.contains("/member/snap/") || file.is_wal() || has_extension(&file.target, "tmp");
    // The mode of the link says how the file was opened.
    file.target.starts_with('/')
        && !is_data
        && fs::symlink_metadata(&file.link).is_ok_and(|link| link.mode() & 0o600 == 0o200)
}

/// The kubelet keeps a link to each log in `/var/log/pods`. Its name ends with the id of the container.
fn pod_log(id: &str, links: &Path) -> Option<PathBuf> {
    let link =
        responding_entries(links).find(|link| link.to_string_lossy().ends_with(&format!("-{id}.log")))?;
    Some(links.join(fs::read_link(&link).unwrap_or(link)))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    const LINE: &str =
        "{\"level\":\"warn\",\"ts\":\"2026-01-02T03:04:05.1Z\",\"msg\":\"slow fdatasync\",\"took\":\"1s\"}\n";

    fn count(tail: &LogTail) -> u64 {
        tail.report("").unwrap().warnings[0].total.count
    }

    #[test]
    fn each_line_of_a_file_counts_once_across_rotations() {
        let directory = tempfile::tempdir().unwrap();
        let (path, mut tail) = (directory.path().join("log"), LogTail::default());
        let mut write = |lines| {
            fs::write(&path, LINE.repeat(lines)).unwrap();
            tail.push_file(&path, None).unwrap();
            count(&tail)
        };
        assert_eq!([2, 2, 3, 1].map(&mut write), [2, 2, 3, 4]);
        fs::rename(&path, path.with_extension("1")).unwrap();
        assert_eq!(write(5), 9);
        assert!(tail.push_file(&path, Some(u32::MAX)).is_err());
    }

    #[test]
    fn read_that_meets_the_exit_of_the_process_has_its_last_lines() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut output = fs::File::options().append(true).open(log.path()).unwrap();
        io::Write::write_all(&mut output, LINE.as_bytes()).unwrap();
        let mut cat = Command::new("cat");
        let mut child = cat.stdin(Stdio::piped()).stdout(output).stderr(Stdio::null()).spawn().unwrap();
        let process = HostProcess::from_directory(format!("/proc/{}", child.id()).into()).unwrap();
        let mut follower = LogFollower::new(process);
        assert_eq!(follower.read(&LogSearch::default()).unwrap().report.warnings[0].total.count, 1);

        io::Write::write_all(&mut child.stdin.take().unwrap(), LINE.as_bytes()).unwrap();
        child.wait().unwrap();
        assert_eq!(follower.read(&LogSearch::default()).unwrap().report.warnings[0].total.count, 2);
    }

    #[test]
    fn skipped_lines_are_marked_except_at_the_first_read() {
        let (file, mut tail) = (tempfile::NamedTempFile::new().unwrap(), LogTail::default());
        let gaps = [MAX_FIRST_READ, 0, MAX_READ].map(|hole| {
            file.as_file().seek(SeekFrom::End(hole.try_into().unwrap())).unwrap();
            io::Write::write_all(&mut file.as_file(), format!("\n{LINE}").as_bytes()).unwrap();
            tail.push_file(file.path(), None).unwrap();
            tail.report("").unwrap().entries.iter().filter(|e| e.text.raw().contains("skipped")).count()
        });
        assert_eq!((gaps, count(&tail)), ([0, 0, 1], 3));
    }

    #[test]
    fn lines_that_a_program_repeats_count_once() {
        let mut tail = LogTail::default();
        for fractions in [[1, 2], [2, 3]] {
            tail.push_timed(
                &fractions.map(|n| format!("2026-01-02T03:04:05.{n}+0000 a etcd[7]: {LINE}")).concat(),
            );
        }
        assert_eq!(count(&tail), 3);
    }

    #[test]
    fn each_installation_on_a_host_has_a_usual_source() {
        let root = tempfile::tempdir().unwrap();
        let host = HostFiles::tree(root.path(), "m1");
        for namespace in ["kube-system", "openshift-etcd"] {
            let directory = host.path(format!("/var/log/pods/{namespace}_etcd-m1_1/etcd"));
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("0.log"), LINE).unwrap();
        }
        for kind in InstallationKind::ON_HOSTS.into_iter().filter(|kind| kind.row().can_inspect_host) {
            assert!(usual_source(&host, &kind.into()).is_some(), "{kind}");
        }
    }

    #[test]
    fn pod_log_and_unit_are_those_of_the_process() {
        let links = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/pods/3.log", links.path().join("etcd-a_kube-system_etcd-aa.log"))
            .unwrap();
        assert_eq!(["aa", "bb"].map(|id| pod_log(id, links.path())), [Some("/pods/3.log".into()), None]);
        let cgroups =
            ["0::/system.slice/k3s.service", "0::/system.slice/ssh.service", "0::/user.slice/etcd.service"];
        assert_eq!(cgroups.map(|text| unit_of(text, None)), [Some("k3s"), None, None]);
    }
}
