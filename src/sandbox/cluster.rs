//! Starts, stops, kills and restarts members as processes, and leaves nothing behind.

use std::fs;
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use itertools::Itertools;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::certs::{CertAuthority, CertValidity, SandboxTls};
use super::error::{MAX_MEMBERS, SandboxError};
use super::scratch::ScratchDirectory;
use crate::etcd::{ConnectionOptions, Dialer, EtcdError, TlsFiles};
use crate::host::binaries::Binaries;
use crate::host::child;
use crate::model::{Bytes, Endpoint};
use crate::os::files;
use crate::os::runner;

const START_TIMEOUT: Duration = Duration::from_secs(180);
/// A member gets this time to exit after SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// By default, three members of the newest installed etcd, without TLS.
#[derive(Clone, Debug, Default)]
pub struct SandboxOptions {
    /// A sandbox has 1 to 9 members, and 0 means 3.
    pub members: usize,
    /// A minor version such as `3.6`. `None` means the newest installed release.
    pub version: Option<String>,
    pub quota: Option<Bytes>,
    /// With `None`, `version` chooses the programs.
    pub binaries: Option<Binaries>,
    pub tls: Option<SandboxTls>,
    /// Clients use TLS, and each member has a certificate of its own. [`Sandbox::issue_cert`] replaces it.
    pub has_member_certs: bool,
    /// Only this process can use the cluster: clients and peers need a certificate from the temporary
    /// directory. With authentication on, etcd takes this process for the user `root`.
    pub is_private: bool,
    pub extra_args: Vec<String>,
    /// Program that starts the members: etcdtop itself (see `host::child`).
    /// With `None`, etcd is started directly.
    pub launcher: Option<PathBuf>,
    /// Each member has a peer port, and a peer address that it advertises (a proxy).
    pub peers: Vec<(u16, String)>,
    /// The members advertise these client URLs, such as those of proxies, instead of their own.
    pub advertised: Vec<String>,
}

/// One etcd, running or not. The names are `m1`, `m2` and so on.
#[derive(Debug)]
pub struct SandboxMember {
    pub name: String,
    pub client: Endpoint,
    pub peer_url: String,
    directory: PathBuf,
    args: Vec<String>,
    child: Option<Child>,
    /// Set if the member runs another etcd than the cluster was started with.
    etcd: Option<PathBuf>,
}

/// Dropping the cluster kills all members and removes the directory.
#[derive(Debug)]
pub struct Sandbox {
    members: Vec<SandboxMember>,
    binaries: Binaries,
    dialer: Dialer,
    authority: Option<CertAuthority>,
    launcher: Option<PathBuf>,
    is_private: bool,
    // Dropped last, after the members have exited.
    directory: ScratchDirectory,
}

impl Sandbox {
    /// Starts the members and waits until each of them responds and has a leader.
    pub async fn start(options: &SandboxOptions) -> Result<Self, SandboxError> {
        Self::start_from(options, async |_| Ok(()), START_TIMEOUT).await
    }

    /// Works like [`Self::start`], with data that `prepare` creates for each member.
    pub async fn start_from<E: From<SandboxError>>(
        options: &SandboxOptions,
        prepare: impl AsyncFn(&SandboxMember) -> Result<(), E>,
        timeout: Duration,
    ) -> Result<Self, E> {
        let mut cluster = Self::new(options)?;
        for member in &cluster.members {
            prepare(member).await?;
        }
        for index in 0..cluster.members.len() {
            cluster.spawn(index)?;
        }
        cluster.wait_ready(timeout).await?;
        Ok(cluster)
    }

    /// Creates the directory, the certificates and the flags of each member. Starts no member.
    pub(crate) fn new(options: &SandboxOptions) -> Result<Self, SandboxError> {
        let count = if options.members == 0 { 3 } else { options.members };
        if count > MAX_MEMBERS {
            return Err(SandboxError::TooManyMembers(count));
        }
        let binaries = match &options.binaries {
            Some(binaries) => binaries.clone(),
            None => Binaries::find(options.version.as_deref())?,
        };
        let directory =
            ScratchDirectory::create(options.launcher.as_deref()).map_err(SandboxError::Scratch)?;
        let needs_authority = options.is_private || options.has_member_certs;
        let authority = if needs_authority {
            let authority = CertAuthority::new(directory.path().join("certs"));
            Some(authority.map_err(SandboxError::host("cannot make certificates"))?)
        } else {
            None
        };
        let mut tls = options.tls.clone();
        let scheme = if needs_authority || tls.is_some() { "https" } else { "http" };
        let peer_scheme = if options.is_private { "https" } else { "http" };
        let ports = free_ports(count * 2).map_err(SandboxError::host("cannot find free ports"))?;
        let mut peer_urls = Vec::new();
        for (i, port) in ports[count..].iter().enumerate() {
            peer_urls.push(match options.peers.get(i) {
                Some((_, advertised)) => format!("{peer_scheme}://{advertised}"),
                None => format!("{peer_scheme}://127.0.0.1:{port}"),
            });
        }
        let initial_cluster = (0..count).map(|i| format!("m{}={}", i + 1, peer_urls[i])).join(",");
        let mut members = Vec::with_capacity(count);
        for (i, port) in ports[..count].iter().enumerate() {
            let client = format!("{scheme}://127.0.0.1:{port}");
            let mut member = SandboxMember::new(directory.path(), i, &client, &peer_urls[i])?;
            member.set_flag("--initial-cluster", &initial_cluster);
            if let Some((port, _)) = options.peers.get(i) {
                member.set_flag("--listen-peer-urls", &format!("{peer_scheme}://127.0.0.1:{port}"));
            }
            if let Some(url) = options.advertised.get(i) {
                member.set_flag("--advertise-client-urls", url);
            }
            if let Some(authority) = &authority {
                // With authentication on, etcd reads the user name from the client certificate.
                let name = if options.is_private { "root" } else { &member.name };
                let issued = authority.issue(name, CertValidity::TenYears);
                let issued = issued.map_err(SandboxError::host("cannot make a certificate"))?;
                tls = Some(SandboxTls { client_auth: options.is_private, ..issued });
            }
            member.args.extend(options.quota.map(|q| format!("--quota-backend-bytes={}", q.0)));
            member.args.extend(tls.iter().flat_map(|tls| tls.flags("--")));
            if options.is_private {
                member.args.extend(tls.iter().flat_map(|tls| tls.flags("--peer-")));
            }
            member.args.extend(options.extra_args.iter().cloned());
            members.push(member);
        }
        let access = ConnectionOptions {
            tls: tls.map_or_else(TlsFiles::default, |t| TlsFiles {
                in_memory: std::collections::BTreeMap::new(),
                cacert: Some(t.ca),
                cert: t.client_auth.then_some(t.cert),
                key: t.client_auth.then_some(t.key),
            }),
            ..ConnectionOptions::default()
        };
        let endpoints = members.iter().map(|m| m.client.clone()).collect_vec();
        let dialer = Dialer::new(access, &endpoints).map_err(SandboxError::host("certificates"))?;
        Ok(Self {
            members,
            binaries,
            dialer,
            authority,
            launcher: options.launcher.clone(),
            is_private: options.is_private,
            directory,
        })
    }

    /// The members are sorted by name.
    pub fn members(&self) -> &[SandboxMember] {
        &self.members
    }

    /// Returns the client URLs on which the members listen, also of stopped ones.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        self.members.iter().map(|m| m.client.clone()).collect()
    }

    /// Returns the options with which a client can connect.
    pub fn access(&self) -> &ConnectionOptions {
        self.dialer.options()
    }

    /// Returns a dialer with [`Self::access`].
    pub(crate) const fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// Returns a command for etcdctl or etcdutl. The process stops with etcdtop.
    pub(crate) fn command(&self, program: &Path) -> Result<Command, SandboxError> {
        let mut command =
            child::child_command(self.launcher.as_deref(), program).map_err(SandboxError::Program)?;
        command.env("ETCDCTL_API", "3");
        Ok(command)
    }

    /// See [`SandboxOptions::launcher`].
    pub(crate) fn launcher(&self) -> Option<&Path> {
        self.launcher.as_deref()
    }

    /// Returns the programs of the first start, also after [`Self::restart_as`].
    pub const fn binaries(&self) -> &Binaries {
        &self.binaries
    }

    /// Returns the temporary directory. Each member has its data in `NAME` and its log in `NAME.log`.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Waits until every running member responds and has a leader.
    /// Fails after `timeout`, or if a member exits.
    pub async fn wait_ready(&self, timeout: Duration) -> Result<(), SandboxError> {
        let deadline = Instant::now() + timeout;
        for member in self.members.iter().filter(|m| m.child.is_some()) {
            self.wait_member_ready(member, deadline).await?;
        }
        Ok(())
    }

    /// Works like [`Self::wait_ready`] for one member.
    pub(crate) async fn wait_member_ready(
        &self,
        member: &SandboxMember,
        deadline: Instant,
    ) -> Result<(), SandboxError> {
        let reason = loop {
            let status =
                async { self.dialer.connect(&member.client).await?.status(Duration::from_secs(1)).await };
            let reason = match status.await {
                Ok(status) if status.leader.is_some() => return Ok(()),
                Ok(_) => "it has no leader".to_owned(),
                // Authentication is on, so the member works.
                Err(EtcdError::Auth { .. } | EtcdError::PermissionDenied) => return Ok(()),
                Err(error) => error.to_string(),
            };
            if !member.is_running() {
                break "etcd has exited".to_owned();
            }
            if Instant::now() > deadline {
                break reason;
            }
            sleep(Duration::from_millis(50)).await;
        };
        Err(SandboxError::NotReady { member: member.name.clone(), reason, log: member.log_end() })
    }

    fn spawn(&mut self, index: usize) -> Result<(), SandboxError> {
        let Some(member) = self.members.get_mut(index) else { return Ok(()) };
        let log = files::append_output(&member.log_path());
        let log = log.map_err(SandboxError::host("cannot open a member's log"))?;
        let etcd = member.etcd.as_ref().unwrap_or(&self.binaries.etcd);
        let command = if self.is_private { child::child_command } else { child::traceable_command };
        let mut command = command(self.launcher.as_deref(), etcd).map_err(SandboxError::Program)?;
        // In its own process group, so that Ctrl-C in the terminal does not reach the members.
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let errors = log.try_clone().map_err(SandboxError::host("cannot open a member's log"))?;
        command.args(&member.args).stdin(Stdio::null()).stdout(log).stderr(errors);
        let child =
            runner::spawn(command).map_err(SandboxError::host(format!("cannot start {}", member.name)))?;
        member.child = Some(child);
        Ok(())
    }

    fn send(&self, index: usize, signal: Signal) -> Result<(), SandboxError> {
        let Some(child) = self.members.get(index).and_then(|m| m.child.as_ref()) else { return Ok(()) };
        kill_process(Pid::from_child(child), signal).map_err(SandboxError::host("cannot signal a member"))
    }

    /// Sends SIGSTOP. The member then accepts TCP and does not respond.
    pub fn suspend(&self, index: usize) -> Result<(), SandboxError> {
        self.send(index, Signal::STOP)
    }

    /// Continues a suspended member with SIGCONT.
    pub fn resume(&self, index: usize) -> Result<(), SandboxError> {
        self.send(index, Signal::CONT)
    }

    /// Sends SIGKILL and waits until the process has exited.
    pub fn kill(&mut self, index: usize) {
        if let Some(member) = self.members.get_mut(index) {
            member.reap();
        }
    }

    /// Starts a killed member with its data and ports.
    /// [`wait_ready`](Self::wait_ready) waits until it responds.
    pub fn restart(&mut self, index: usize) -> Result<(), SandboxError> {
        self.kill(index);
        self.spawn(index)
    }

    /// Starts a member with its data and another etcd, as in an upgrade. Later starts use it too.
    pub fn restart_as(&mut self, index: usize, binaries: Binaries) -> Result<(), SandboxError> {
        if let Some(member) = self.members.get_mut(index) {
            member.etcd = Some(binaries.etcd);
        }
        self.restart(index)
    }

    /// Stops a member as a service manager does, and waits until it has exited.
    pub async fn shut_down(&mut self, index: usize) {
        // The process may have exited already.
        let _ = self.send(index, Signal::TERM);
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        while self.is_running(index) && Instant::now() < deadline {
            sleep(Duration::from_millis(20)).await;
        }
        self.kill(index);
    }

    /// Returns true also for a suspended member.
    pub fn is_running(&self, index: usize) -> bool {
        self.members.get(index).is_some_and(SandboxMember::is_running)
    }

    /// Returns the members whose processes have ended, although the sandbox has not stopped them.
    pub(crate) fn exited_members(&self) -> impl Iterator<Item = &SandboxMember> {
        self.members.iter().filter(|m| m.child.is_some() && !m.is_running())
    }

    /// Waits until one more member has exited by itself, and returns its reason.
    pub(crate) async fn next_exit(&self) -> SandboxError {
        let earlier = self.exited_members().map(SandboxMember::pid).collect_vec();
        loop {
            if let Some(member) = self.exited_members().find(|m| !earlier.contains(&m.pid())) {
                return member.exit_error();
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Replaces the certificate of a member. Fails if the sandbox has no CA of its own.
    pub fn issue_cert(&self, index: usize, validity: CertValidity) -> Result<(), SandboxError> {
        let authority = self.authority.as_ref().ok_or(SandboxError::NoCertificates)?;
        let Some(member) = self.members.get(index) else { return Ok(()) };
        authority
            .issue(&member.name, validity)
            .map(drop)
            .map_err(SandboxError::host("cannot make a certificate"))
    }

    /// Removes the data directory of a member, if it has one.
    pub fn delete_data(&mut self, index: usize) -> Result<(), SandboxError> {
        let Some(member) = self.members.get(index) else { return Ok(()) };
        match fs::remove_dir_all(self.directory.path().join(&member.name)) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                Err(SandboxError::host("cannot remove a member's data")(e))
            }
            _ => Ok(()),
        }
    }

    /// The new value is used from the next start on, such as `("--quota-backend-bytes", "67108864")`.
    pub fn set_flag(&mut self, index: usize, flag: &str, value: &str) {
        if let Some(member) = self.members.get_mut(index) {
            member.set_flag(flag, value);
        }
    }

    pub fn remove_flag(&mut self, index: usize, flag: &str) {
        if let Some(member) = self.members.get_mut(index) {
            member.remove_flag(flag);
        }
    }

    /// Reserves ports for one more member and returns its index. The member is not started.
    pub fn add_member_slot(&mut self) -> Result<usize, SandboxError> {
        let ports = free_ports(2).map_err(SandboxError::host("cannot find free ports"))?;
        let [client, peer] = [0, 1].map(|i| format!("http://127.0.0.1:{}", ports[i]));
        self.members.push(SandboxMember::new(self.directory.path(), self.members.len(), &client, &peer)?);
        Ok(self.members.len() - 1)
    }

    /// The member listens on this URL and advertises it from its next start on.
    pub(crate) fn set_peer_url(&mut self, index: usize, url: &str) {
        if let Some(member) = self.members.get_mut(index) {
            url.clone_into(&mut member.peer_url);
            member.set_flag("--listen-peer-urls", url);
            member.set_flag("--initial-advertise-peer-urls", url);
        }
    }

    /// Starts a member that was added to the member list.
    pub fn join(&mut self, index: usize, initial_cluster: &str) -> Result<(), SandboxError> {
        self.set_flag(index, "--initial-cluster", initial_cluster);
        self.set_flag(index, "--initial-cluster-state", "existing");
        self.restart(index)
    }

    /// Returns up to 8 lines of a member's log: from its last fatal line on, or else the last ones.
    pub fn log_end(&self, index: usize) -> String {
        self.members.get(index).map_or_default(SandboxMember::log_end)
    }
}

impl SandboxMember {
    /// Creates a member that listens on the URLs that it advertises. It is not started.
    fn new(directory: &Path, index: usize, client: &str, peer_url: &str) -> Result<Self, SandboxError> {
        let name = format!("m{}", index + 1);
        let args = vec![
            format!("--name={name}"),
            format!("--data-dir={}", directory.join(&name).display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer_url}"),
            format!("--initial-advertise-peer-urls={peer_url}"),
            "--initial-cluster-token=etcdtop-lab".to_owned(),
        ];
        let client = parse_endpoint(client)?;
        Ok(Self {
            name,
            client,
            peer_url: peer_url.to_owned(),
            directory: directory.to_owned(),
            args,
            child: None,
            etcd: None,
        })
    }

    fn remove_flag(&mut self, flag: &str) {
        self.args.retain(|arg| flag_name(arg) != Some(flag));
    }

    fn set_flag(&mut self, flag: &str, value: &str) {
        self.remove_flag(flag);
        self.args.push(format!("{flag}={value}"));
    }

    /// Returns flags for `etcdutl snapshot restore`, which needs some of the flags of the new member.
    pub fn restore_flags(&self) -> Vec<&String> {
        const SHARED: [&str; 5] = [
            "--name",
            "--data-dir",
            "--initial-cluster",
            "--initial-cluster-token",
            "--initial-advertise-peer-urls",
        ];
        self.args.iter().filter(|arg| flag_name(arg).is_some_and(|name| SHARED.contains(&name))).collect()
    }

    /// Returns false also if the process exited by itself.
    pub(crate) fn is_running(&self) -> bool {
        self.child.as_ref().is_some_and(|child| !runner::has_exited(child))
    }

    /// Returns `None` if the member does not run.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.directory.join(format!("{}.log", self.name))
    }

    fn log_end(&self) -> String {
        let text = files::read_to_string(self.log_path()).unwrap_or_default();
        let lines: Vec<_> = text.lines().collect();
        // etcd logs the reason, and may then log the stack of every goroutine.
        let reason =
            lines.iter().rposition(|l| l.contains(r#""level":"fatal""#) || l.contains(r#""level":"panic""#));
        let start = reason.unwrap_or(lines.len().saturating_sub(8));
        lines[start..].iter().take(8).join("\n")
    }

    /// Returns the error of its fatal log line, or the signal that has killed it.
    /// etcd 3.4 does not log JSON, and its last line is the reason.
    pub(crate) fn exit_reason(&self) -> String {
        if let Some(signal) = self.child.as_ref().and_then(runner::exit_signal) {
            let hint = if signal == Signal::KILL.as_raw() { ", possibly for lack of memory" } else { "" };
            return format!("killed by signal {signal}{hint}");
        }
        let log_end = self.log_end();
        let first: Value =
            serde_json::from_str(log_end.lines().next().unwrap_or_default()).unwrap_or_default();
        let is_fatal = first["level"] == "fatal" || first["level"] == "panic";
        if is_fatal && let Some(reason) = first["error"].as_str().or(first["msg"].as_str()) {
            return reason.to_owned();
        }
        let last = log_end.lines().last().unwrap_or_default();
        let entry: Value = serde_json::from_str(last).unwrap_or_default();
        entry["msg"].as_str().map_or(last.into(), |message| format!("its last log line is \"{message}\""))
    }

    pub(crate) fn exit_error(&self) -> SandboxError {
        SandboxError::Exited { member: self.name.clone(), reason: self.exit_reason() }
    }

    fn reap(&mut self) {
        if let Some(mut child) = self.child.take() {
            // SIGKILL also works on a suspended process.
            // The process is not reaped yet, so its id cannot belong to another one.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // All members get the signal before the first one is reaped.
        // Otherwise the others would start an election.
        for index in 0..self.members.len() {
            let _ = self.send(index, Signal::KILL);
        }
        self.members.iter_mut().for_each(SandboxMember::reap);
    }
}

fn flag_name(arg: &str) -> Option<&str> {
    arg.split_once('=').map(|(name, _)| name)
}

/// Parses the URL of a process in the sandbox.
pub(crate) fn parse_endpoint(url: &str) -> Result<Endpoint, SandboxError> {
    Endpoint::parse(url).map_err(SandboxError::host("endpoint"))
}

/// Each process starts at another port and continues from there. Two containers can have the same process id.
static NEXT_PORT: LazyLock<AtomicU32> = LazyLock::new(|| AtomicU32::new(fastrand::u32(..)));

/// Finds free loopback ports and holds all of them at the same time, so that none is returned twice.
/// They are below the range that the kernel uses for outgoing connections.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let lowest_ephemeral = files::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")
        .ok()
        .and_then(|t| t.split_whitespace().next()?.parse::<u16>().ok())
        .unwrap_or(32_768)
        .max(20_000);
    let span = u32::from(lowest_ephemeral - 10_000);
    let candidates = (0..span).map(|_| {
        let step = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
        10_000 + u16::try_from(step % span).unwrap_or_default()
    });
    let bound = candidates.filter_map(|port| Some((port, TcpListener::bind(("127.0.0.1", port)).ok()?)));
    let (ports, _listeners): (Vec<_>, Vec<_>) = bound.take(count).unzip();
    if ports.len() == count { Ok(ports) } else { Err(io::Error::other("no free port on loopback")) }
}
