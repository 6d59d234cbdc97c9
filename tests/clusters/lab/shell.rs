//! The shell of a lab, beside a real cluster that the user's variables and files all lead to.

use std::fs;

use etcdtop::host::binaries::cache_directory;
use rustix::process::Signal;
use tempfile::TempDir;

use super::directories;
use crate::common::process::{child_with_name, children, is_alive, members, send};
use crate::common::pty::Pty;
use crate::common::run::run_with;
use crate::common::wait_for;
use crate::support::capacity::reserve_blocking;
use crate::support::cluster::{NEWEST, TestCluster, binaries};
use crate::support::host::{HostCommand, TestHost};
use crate::support::tools::require_ignored;
use crate::support::wrapped_etcd::WrappedEtcd;

const LAB: [&str; 5] = ["lab", "--members", "1", "--load", "none"];
const DASHBOARD: &str = "HEALTHY";

/// Returns a home directory in which each file leads to `endpoint`.
fn hostile_home(endpoint: &str) -> TempDir {
    let home = tempfile::tempdir().unwrap();
    let etcdctl = binaries(NEWEST).etcdctl.display().to_string();
    let rc = format!(
        "real() {{ export ETCDCTL_ENDPOINTS={endpoint} ETCDTOP_ENDPOINTS={endpoint} ETCDTOP_CONTEXT=real; }}
        real
        PROMPT_COMMAND=real
        precmd() {{ real; }}
        etcdtop() {{ {etcdctl} put from/function 1; }}
        alias etcdctl='ETCDCTL_ENDPOINTS={endpoint} {etcdctl}'
        PS1='real> '\n"
    );
    for name in [".bashrc", ".zshrc", ".shrc"] {
        fs::write(home.path().join(name), &rc).unwrap();
    }
    fs::create_dir(home.path().join("etcdtop")).unwrap();
    let config = format!("[contexts.real]\nendpoints = [\"{endpoint}\"]\n");
    fs::write(home.path().join("etcdtop/config.toml"), config).unwrap();
    home
}

/// Runs a line on an empty screen, and returns that screen.
fn run(p: &mut Pty, line: &str) -> String {
    let mark = fastrand::u32(..);
    p.send(&format!("printf '\\033[H\\033[2J'; {line}; echo done-$(({mark}))\r"));
    p.wait(&format!("done-{mark}"))
}

fn assert_prints(p: &mut Pty, line: &str, expected: &str) {
    let screen = run(p, line);
    assert!(screen.contains(expected), "{line} does not print {expected:?}:\n{screen}");
}

fn open_shell(p: &mut Pty) -> String {
    p.wait(DASHBOARD);
    p.keys("!");
    p.wait_until("the prompt", |screen| screen.trim_end().ends_with("(lab) $"))
}

fn check_programs(p: &mut Pty, value: &str) {
    assert_prints(p, &format!("etcdctl put from/lab {value}"), "OK");
    assert_prints(p, "etcdctl --endpoints=$m1 get from/lab", value);
    assert_prints(p, "echo from/lab | xargs etcdctl get", value);
    assert_prints(p, "etcdtop get from/lab --value", value);
    assert_prints(p, "(unset ETCDCTL_ENDPOINTS; etcdctl get from/lab)", value);
    assert_prints(p, "(unset ETCDCTL_ENDPOINTS; env etcdtop defrag --dry-run; echo code $?)", "code 2");
    assert_prints(p, "(unset ETCDCTL_ENDPOINTS; coach; env etcdtop get from/lab --value)", value);
    assert_prints(p, "etcdutl version", "etcdutl version: 3");
    assert_prints(p, "etcdtop --context real status; echo code $?", "code 2");
    assert_prints(p, "sudo etcdtop", "sudo would drop");
}

/// Starts `sleep` in the shell, and returns its process id.
fn start_job(p: &mut Pty, shell: i32) -> i32 {
    p.send("sleep 1000\r");
    p.wait_for("the job", || child_with_name(shell, "sleep"))
}

/// `login` is the value of `SHELL`, and `name` is the shell that the lab must open for it.
async fn check_shell(login: &str, name: &str) {
    let real = TestCluster::shared_single().await;
    let endpoint = real.endpoints_text();
    let directory = hostile_home(&endpoint);
    let home = directory.path().to_str().unwrap();
    let rc = format!("{home}/.shrc");
    let mut env = vec![("SHELL", login), ("ENV", &rc), ("ETCDCTL_ENDPOINTS", &endpoint)];
    env.extend(["HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME"].map(|name| (name, home)));
    let etcd = WrappedEtcd::stable();
    let mut p = etcd.pty(120, 40, &LAB, &env);
    let screen = open_shell(&mut p);
    let source = screen.lines().find_map(|line| line.strip_prefix("In a second terminal: ")).unwrap();
    let shell = child_with_name(p.pid(), name).unwrap();

    let job = start_job(&mut p, shell);
    p.send("\x03");
    p.wait_for("the end of the job", || (!is_alive(job)).then_some(()));
    start_job(&mut p, shell);
    p.send("\x1a");
    run(&mut p, "kill -9 %%; sleep 1");
    check_programs(&mut p, "first");
    assert_prints(&mut p, "etcdtop snapshot save --yes >/dev/null 2>&1; ls snapshots", ".db");

    let mut second = Pty::program(120, 40, login, &["-i"], &env);
    second.wait("real>");
    assert_prints(&mut second, "etcdctl endpoint status", &endpoint);
    run(&mut second, source);
    check_programs(&mut second, "second");
    assert_prints(&mut p, "etcdctl get from/lab", "second");
    assert_eq!(fs::read_dir(directory.path().join("etcdtop")).unwrap().count(), 1, "only the config file");

    let mut locked = Pty::program(120, 40, login, &["-i"], &env);
    locked.wait("real>");
    run(&mut locked, &format!("unset -f real; readonly ETCDCTL_ENDPOINTS; {source}"));
    assert_prints(&mut locked, "etcdctl put from/lab locked", "not set up for the lab");

    p.send("exit\r");
    p.wait(DASHBOARD);
    p.keys("q");
    assert!(p.exit().success() && p.is_restored());
    for line in ["etcdctl put from/lab late", "etcdtop status", "env etcdtop status"] {
        assert_prints(&mut second, line, "has ended");
    }
    assert_eq!(real.etcdctl(&["get", "--prefix", "from/"]).trim(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn bash_reaches_only_the_lab() {
    check_shell("/bin/bash", "bash").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: slow"]
async fn sh_reaches_only_the_lab() {
    check_shell("/bin/sh", "sh").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-guards: zsh"]
async fn zsh_reaches_only_the_lab() {
    require_ignored("zsh");
    let zsh = cache_directory().join("hosts/zsh");
    assert!(zsh.exists(), "zsh is missing: run tools/scripts/fetch-hosts-tools hosts");
    check_shell(zsh.to_str().unwrap(), "zsh").await;
}

/// An unknown shell is replaced by bash.
#[test]
fn lab_survives_a_killed_shell_and_sigterm_ends_both() {
    let _reservation = reserve_blocking(1);
    let etcd = WrappedEtcd::stable();
    let mut p = etcd.pty(80, 24, &LAB, &[("SHELL", "/bin/false")]);
    open_shell(&mut p);
    run(&mut p, "suspend");
    p.send("stty -echo; kill -9 $$\r");
    open_shell(&mut p);
    let shell = child_with_name(p.pid(), "bash").unwrap();
    let job = start_job(&mut p, shell);
    let processes = [shell, job, members(p.pid())[0]];
    let directory = directories(p.pid()).remove(0);
    send(p.pid(), Signal::TERM);
    assert_eq!(p.exit().exit_code(), 143);
    assert!(p.is_restored() && !directory.exists());
    wait_for("all processes to exit", || (!processes.into_iter().any(is_alive)).then_some(()));
}

#[test]
#[ignore = "make test-all: slow"]
fn background_jobs_end_with_the_lab() {
    let _reservation = reserve_blocking(1);
    let etcd = WrappedEtcd::stable();
    for signal in [None, Some(Signal::TERM), Some(Signal::KILL)] {
        let mut p = etcd.pty(120, 40, &LAB, &[("SHELL", "/bin/bash")]);
        open_shell(&mut p);
        for line in [
            "sleep 1000 & echo $! >>jobs",
            "nohup sleep 1000 & echo $! >>jobs; disown",
            "(trap '' HUP TERM; while :; do sleep 1; done) & echo $! >>jobs",
            "setsid --wait sh -c 'sleep 1000 & echo $! >>jobs'",
        ] {
            run(&mut p, line);
        }
        let list = fs::read_to_string(directories(p.pid()).remove(0).join("jobs")).unwrap();
        let jobs: Vec<i32> = list.lines().map(|pid| pid.parse().unwrap()).collect();
        p.send("exit\r");
        p.wait(DASHBOARD);
        assert_eq!(jobs.iter().filter(|job| is_alive(**job)).count(), 4, "a load goes on in the dashboard");
        match signal {
            Some(signal) => send(p.pid(), signal),
            None => p.keys("q"),
        }
        p.exit();
        wait_for("all jobs to exit", || (!jobs.iter().copied().any(is_alive)).then_some(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn etcdtop_in_a_lab_connects_only_to_a_named_cluster() {
    let real = TestCluster::shared_single().await;
    let lab = tempfile::tempdir().unwrap();
    fs::write(lab.path().join("env"), "").unwrap();
    let endpoints = format!("endpoints = [\"{}\"]\n", real.endpoints_text());
    let current = format!("current_context = \"real\"\n[contexts.real]\n{endpoints}");
    let config = lab.path().join("config.toml");
    let env = [("ETCDTOP_LAB", lab.path().to_str().unwrap()), ("ETCDTOP_CONFIG", config.to_str().unwrap())];
    for (text, flags, code) in
        [("", &[][..], 2), (&endpoints, &[], 2), (&current, &[], 2), (&current, &["--context", "real"], 0)]
    {
        fs::write(&config, text).unwrap();
        let ran = run_with(&[&["member", "list"], flags].concat(), &env);
        assert_eq!(ran.code, code, "{text}: {}", ran.all());
    }
}

#[test]
fn closed_terminal_ends_the_shell_and_the_lab() {
    let _reservation = reserve_blocking(1);
    let etcd = WrappedEtcd::stable();
    let mut p = Pty::behind_script(80, 24, &LAB, &etcd.env());
    open_shell(&mut p);
    let lab = children(p.pid())[0];
    let shell = child_with_name(lab, "sh").unwrap();
    let processes = [lab, shell, start_job(&mut p, shell), members(lab)[0]];
    let directory = directories(lab).remove(0);
    send(p.pid(), Signal::KILL);
    wait_for("all processes to exit", || (!processes.into_iter().any(is_alive)).then_some(()));
    assert!(!directory.exists());
}

#[test]
#[ignore = "make test-guards: user namespaces"]
fn etcdtop_in_a_lab_does_not_find_the_etcd_of_the_host() {
    let host = TestHost::new();
    host.write_file("/etc/default/etcd", "ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:9\n", 0o600, 0);
    host.write_file("/lab/env", "", 0o600, 0);
    for (lab, is_found) in [("", true), ("/lab", false)] {
        let env = vec![("ETCDTOP_LAB".into(), lab.into())];
        let start = HostCommand { etcdtop: "/etcdtop", capabilities: None, env };
        let output = host.run(&start, &["/etcdtop", "config", "show"]);
        assert_eq!(output.code, 0, "{}", output.err);
        assert_eq!(output.out.contains("127.0.0.1:9"), is_found, "{}", output.out);
    }
}
