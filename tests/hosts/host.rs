//! A host is a set of Linux namespaces with its own address, processes and files. Only `/usr` and `/dev` come from the machine.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde_json::Value;

/// A command on a host is stopped after this many seconds.
fn command_timeout() -> &'static str {
    // A restore waits up to six minutes for the kubelet, and `systemctl stop` up to 90 s for a service.
    if crate::HAS_SLOW_PROGRAMS.get() { "600" } else { "120" }
}

/// Returns the path of a file of this repository.
pub fn repository_file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Returns the path of a download of `tools/scripts/fetch-hosts-tools`.
pub fn downloaded(path: &str) -> PathBuf {
    std::path::absolute(etcdtop::host::binaries::cache_directory().join("hosts").join(path)).unwrap()
}

/// A script that keeps namespaces alive until its standard input closes. The kernel also closes it if the test program is
/// killed, so the script always cleans up.
struct NamespaceScript(Child);

impl NamespaceScript {
    /// Returns the script and the line that it prints when it is ready.
    fn start(command: &mut Command) -> (Self, String) {
        assert!(
            rustix::process::geteuid().is_root(),
            "the test hosts need root to create namespaces and mounts: see tests/hosts/README.md"
        );
        let path = format!("/usr/sbin:/usr/bin:/sbin:/bin:{}", downloaded("iproute2/bin").display());
        // In its own process group, the script survives Ctrl-C and can clean up.
        command.env("PATH", path).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut script = Self(command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}")));
        let output = script.0.stdout.take().unwrap();
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            let mut line = String::new();
            BufReader::new(output).read_line(&mut line).unwrap();
            let _ = sender.send(line);
        });
        let line = receiver
            .recv_timeout(crate::wait_limit())
            .unwrap_or_else(|e| panic!("{command:?} is not ready: {e}"));
        assert!(
            !line.is_empty(),
            "a test host or its network did not start: the reason is above, and tests/hosts/README.md says what is needed"
        );
        (script, line.trim().to_owned())
    }
}

impl Drop for NamespaceScript {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let deadline = Instant::now() + crate::wait_limit();
        while matches!(self.0.try_wait(), Ok(None)) {
            if Instant::now() >= deadline {
                // A killed script could not clean up, and a second panic would abort all tests.
                assert!(std::thread::panicking(), "process {} of a test host does not end", self.0.id());
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// The private network 10.77.0.0/24. Each test has its own, so all tests can use the same addresses and ports.
pub struct Network {
    switch: NamespaceScript,
}

impl Network {
    pub fn start() -> Self {
        let mut command = Command::new("unshare");
        command.arg("--net").arg(repository_file("tests/hosts/host/network.sh"));
        Self { switch: NamespaceScript::start(&mut command).0 }
    }

    /// The switch drops larger packets of these hosts, and does not tell them.
    pub fn set_mtu(&self, hosts: &[&Host], mtu: u32) {
        for host in hosts {
            let mut command = Command::new("nsenter");
            command.arg(format!("--net=/proc/{}/ns/net", self.switch.0.id()));
            command.args(["sh", "-c", &format!("ip link set {} mtu {mtu} && echo ready", host.name)]);
            NamespaceScript::start(&mut command);
        }
    }
}

pub struct HostBuilder {
    name: String,
    address: String,
    /// Each pair is a path on the machine and its path on the host.
    mounts: Vec<[PathBuf; 2]>,
    wrapper: Option<PathBuf>,
}

impl HostBuilder {
    /// With the prefix `m` and the number 2, the host has the name `m2` and the address 10.77.0.2.
    pub fn new(prefix: &str, number: u8) -> Self {
        let (name, address) = (format!("{prefix}{number}"), format!("10.77.0.{number}"));
        Self { name, address, mounts: Vec::new(), wrapper: None }
            .program(env!("CARGO_BIN_EXE_etcdtop"))
            .program(repository_file("tests/hosts/host/systemctl"))
            .program(repository_file("tests/hosts/host/container"))
    }

    /// Shows a file or directory of the machine on the host, read-only.
    pub fn mount(mut self, source: impl AsRef<Path>, target: impl Into<PathBuf>) -> Self {
        self.mounts.push([std::path::absolute(source).unwrap(), target.into()]);
        self
    }

    /// Adds a program to `/usr/local/bin`.
    pub fn program(self, source: impl AsRef<Path>) -> Self {
        let target = Path::new("/usr/local/bin").join(source.as_ref().file_name().unwrap());
        self.mount(source, target)
    }

    /// Adds the script that `systemctl start NAME` runs.
    pub fn service(self, name: &str, script: impl AsRef<Path>) -> Self {
        self.mount(script, format!("/usr/local/lib/services/{name}"))
    }

    /// Starts the host through a script that runs on the machine, and gets the real command as its arguments.
    pub fn wrapper(self, script: PathBuf) -> Self {
        Self { wrapper: Some(script), ..self }
    }

    pub fn start(self, network: &Network) -> Host {
        let mut programs = self.wrapper.into_iter().chain([repository_file("tests/hosts/host/host.sh")]);
        let mut command = Command::new(programs.next().unwrap());
        command.args(programs).args([&self.name, &self.address, &network.switch.0.id().to_string()]);
        let (script, pid) = NamespaceScript::start(command.args(self.mounts.as_flattened()));
        Host { name: self.name, address: self.address, pid, _script: script }
    }
}

pub struct Host {
    pub name: String,
    pub address: String,
    /// The id that process 1 of the host has on the machine.
    pid: String,
    _script: NamespaceScript,
}

impl Host {
    /// Runs a line of bash as root, with an environment like that of `sudo`. The command may fail.
    pub fn try_run(&self, line: &str) -> CommandOutput {
        let output = Command::new("nsenter")
            .args(["--target", &self.pid, "--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup"])
            .args(["timeout", "--verbose", "--kill-after=10", command_timeout()])
            .args(["bash", "-e", "-o", "pipefail", "-c", &format!("umask 022; cd; {line}")])
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
            .envs([("HOME", "/root"), ("LANG", "C.UTF-8")])
            .output()
            .unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
        CommandOutput {
            prompt: format!("{}# {line}", self.name),
            code: output.status.code(),
            out: text(&output.stdout),
            err: text(&output.stderr),
        }
    }

    /// Runs a line of bash that must succeed, and returns its standard output.
    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        self.try_run(line).expect_code(0).out
    }

    /// Makes a command process 1 for all later commands, and waits until it has this name. It ends with the former process 1.
    pub fn boot(&mut self, command: &str, name: &str) {
        self.run(&format!("unshare --pid bash -c 'setsid unshare --mount-proc {command} &' </dev/null >/var/log/boot.log 2>&1"));
        self.pid = crate::wait_for(name, || {
            let found =
                Command::new("pgrep").args(["--parent", &self.pid, "--exact", name]).output().unwrap();
            let pid = String::from_utf8_lossy(&found.stdout).lines().next().map(str::to_owned);
            pid.ok_or_else(|| self.try_run("cat /var/log/boot.log").to_string())
        });
    }

    /// Fails with the end of the file unless it has the text, which must have no double quote.
    pub fn find_in_file(&self, path: &str, text: &str) -> Result<String, String> {
        self.try_run(&format!("grep -F -e \"{text}\" {path} || {{ tail -n 40 {path}; false; }}"))
            .into_result()
    }

    /// Writes a file on the host, and creates its directory.
    pub fn write(&self, path: &str, contents: impl AsRef<[u8]>) {
        let file = PathBuf::from(format!("/proc/{}/root{path}", self.pid));
        self.run(&format!("install -D -m 644 /dev/null {path}"));
        std::fs::write(file, contents).unwrap();
    }

    /// Copies a file to the same path on another host, as a user does with `scp`.
    pub fn copy_to(&self, other: &Self, path: &str) {
        other.write(path, std::fs::read(format!("/proc/{}/root{path}", self.pid)).unwrap());
    }

    /// Returns how often the supervisor has seen this service exit. `systemctl stop` does not count.
    pub fn exit_count(&self, service: &str) -> usize {
        self.run(&format!("cat /var/log/{service}.exits")).lines().count()
    }
}

impl Drop for Host {
    /// The logs are removed with the host, so a test that fails prints their ends.
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = "shopt -s nullglob; tail -v -n 15 /var/log/*.log /var/log/containers/*.log /root/*.log /dev/null";
            eprintln!("{}", self.try_run(&format!("{logs} | cut -c 1-400")));
        }
    }
}

pub struct CommandOutput {
    prompt: String,
    /// The exit code is `None` if a signal ended the command.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    #[track_caller]
    pub fn expect_code(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self}");
        self
    }

    #[track_caller]
    pub fn expect_text(self, text: &str) -> Self {
        assert!(self.out.contains(text) || self.err.contains(text), "no {text:?} in {self}");
        self
    }

    /// Returns the standard output of a command that has succeeded. The error is the whole output, for `wait_for`.
    pub fn into_result(self) -> Result<String, String> {
        if self.code == Some(0) { Ok(self.out) } else { Err(self.to_string()) }
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_str(&self.out) {
            Ok(json) => json,
            Err(e) => panic!("the output is not JSON ({e}): {self}"),
        }
    }
}

impl std::fmt::Display for CommandOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}\n{}\n{}", self.prompt, self.out, self.err)
    }
}
