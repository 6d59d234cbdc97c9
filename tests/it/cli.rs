//! Commands without the dashboard: output, exit codes and invalid input.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::Stdio;

use etcdtop::cli::Cli;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::capacity::reserve_blocking;
use crate::support::clean_command;
use crate::support::clock::slow_clock;
use crate::support::cluster::program;
use crate::support::process::{children, send};

pub struct RunOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl RunOutput {
    pub fn all(&self) -> String {
        format!("exit {}\n--- stdout\n{}\n--- stderr\n{}", self.code, self.out, self.err)
    }
}

/// Runs etcdtop without a terminal and without the configuration of this machine.
pub fn run(args: &[&str]) -> RunOutput {
    run_with(args, &[])
}

/// Like [`run`], with a [`slow_clock`]. For tests that expect no member to be slow.
pub fn run_with_slow_clock(args: &[&str]) -> RunOutput {
    run_with(args, &[slow_clock()])
}

pub fn run_with(args: &[&str], env: &[(&str, &str)]) -> RunOutput {
    let mut command = clean_command(program());
    let output = command.args(args).envs(env.iter().copied()).stdin(Stdio::null()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    RunOutput { code: output.status.code().unwrap_or(-1), out: text(output.stdout), err: text(output.stderr) }
}

/// Like [`run`], for async tests: the fake servers of the test continue to run.
pub async fn run_blocking(args: &[&str]) -> RunOutput {
    let args: Vec<String> = args.iter().map(|a| (*a).to_owned()).collect();
    tokio::task::spawn_blocking(move || run(&args.iter().map(String::as_str).collect::<Vec<_>>()))
        .await
        .unwrap()
}

/// Parses standard output as one JSON document.
pub fn json(output: &RunOutput) -> Value {
    serde_json::from_str(&output.out).unwrap_or_else(|e| panic!("{e}: {}", output.all()))
}

#[test]
fn wrong_usage_exits_2_and_names_the_argument() {
    for (args, words) in [
        (&["status", "--no-such-flag"][..], "--no-such-flag"),
        (&["status", "--endpoints", "ftp://x"], "host:port"),
        (&["status", "--interval", "1"], "interval"),
        (&["status", "--config", "/no/such/file"], "/no/such/file"),
        (&["status", "--cacert", "/no/such/ca"], "/no/such/ca"),
        (&["status", "--user", "root", "--endpoints", "127.0.0.1:1"], "ETCDTOP_PASSWORD"),
        (&["lab", "--members", "12"], "12"),
        (&["lab", "--endpoints", "10.0.0.1:2379"], "--endpoints selects a cluster"),
        (&["nonsense"], "nonsense"),
    ] {
        let output = run(args);
        assert_eq!(output.code, 2, "{args:?}: {}", output.all());
        assert!(output.err.contains(words) && output.out.is_empty(), "{args:?}: {}", output.all());
    }
}

#[test]
fn other_errors_do_not_exit_2() {
    let directory = tempfile::tempdir().unwrap();
    let metrics = directory.path().join("m.prom");
    std::fs::write(&metrics, "etcdtop_run_exit_code{cluster=\"a\"} 0\n").unwrap();
    let state = [("XDG_STATE_HOME", directory.path().to_str().unwrap())];
    let nowhere = ["--discovery-srv", "nowhere.invalid", "--dial-timeout", "2s"];
    let metrics = metrics.to_str().unwrap();
    for (args, code) in [
        (&["status"][..], 4),
        (&["snapshot", "save"], 4),
        (&["defrag", "--yes", "--metrics-file", metrics], 4),
        (&["health"], 3),
        (&["diagnose"], 3),
    ] {
        let output = run_with(&[args, &nowhere].concat(), &state);
        assert_eq!(output.code, code, "{args:?}: {}", output.all());
        assert!(output.err.contains("nowhere.invalid"), "{}", output.all());
    }
    assert!(
        std::fs::read_to_string(metrics).unwrap().ends_with("} 4\n"),
        "the metrics file has the exit code of the failed run"
    );
    let no_etcd = [("ETCDTOP_CACHE", "/nonexistent"), ("PATH", "/nonexistent")];
    let lab = run_with(&["lab", "--no-dashboard"], &no_etcd);
    assert!(lab.code == 1 && lab.err.contains("no etcd on this machine"), "{}", lab.all());
    assert_eq!(run(&["replay", "/nonexistent"]).code, 1);
    assert_eq!(run(&["snapshot", "prune", "/nonexistent", "--keep-last", "1"]).code, 1);
    assert_eq!(run(&["health", "--record", "x"]).code, 3, "wrong usage is exit code 3: unknown");
    // Standard output goes to a full disk.
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let mut show = clean_command(program());
    let show = show.args(["config", "show"]).env("XDG_CONFIG_HOME", "/nonexistent").stdout(full);
    assert_eq!(show.status().unwrap().code(), Some(1));
}

#[test]
fn unreachable_cluster_exits_4_with_the_reason() {
    let output = run(&["status", "--endpoints", "127.0.0.1:1", "-o", "json"]);
    assert_eq!(output.code, 4, "{}", output.all());
    let report = json(&output);
    assert_eq!(
        (&report["verdict"], &report["members"][0]["state"]),
        (&"unreachable".into(), &"refused".into()),
        "{report}"
    );
    assert_eq!(
        (&report["members_total"], &report["leader_id"]),
        (&Value::Null, &Value::Null),
        "unknown values are null"
    );
    assert_eq!(run(&["health", "--endpoints", "127.0.0.1:1"]).code, 2, "exit code 2: critical");
    assert_eq!(run(&["health", "--cacert", "/no/such"]).code, 3, "exit code 3: unknown");
}

#[test]
fn dashboard_without_a_terminal_names_other_commands() {
    for args in [&["--endpoints", "127.0.0.1:1"][..], &["lab"]] {
        let output = run(args);
        assert_eq!(output.code, 2, "{}", output.all());
        assert!(output.err.contains("etcdtop status") && output.out.is_empty(), "{}", output.all());
    }
}

#[test]
fn config_show_prints_values_and_origins_without_secrets() {
    let env =
        [("ETCDCTL_ENDPOINTS", "a:1,b:2"), ("ETCDCTL_USER", "root:s3cret"), ("ETCDTOP_DIAL_TIMEOUT", "3s")];
    let output = run_with(&["config", "show", "--theme", "light"], &env);
    assert_eq!(output.code, 0, "{}", output.all());
    for words in ["a:1,b:2", "ETCDCTL_ENDPOINTS", "ETCDTOP_DIAL_TIMEOUT", "--theme"] {
        assert!(output.out.contains(words), "{}", output.out);
    }
    assert!(!output.all().contains("s3cret"), "{}", output.all());
    let shown = json(&run_with(&["config", "show", "-o", "json"], &env));
    let settings = shown["settings"].as_array().unwrap();
    let endpoints = settings.iter().find(|s| s["setting"] == "endpoints").unwrap();
    assert_eq!(endpoints["origin"], "ETCDCTL_ENDPOINTS");
    assert!(!shown.to_string().contains("s3cret"));
}

#[test]
fn password_in_endpoint_is_not_printed() {
    for endpoint in [
        "root:s3cret@m1",
        "http://root:s3cret@m1:2379",
        "ftp://root:s3cret@m1",
        "m2:2379,root:s3cret@m1",
        "root:s3cret@s3cret@m1/",
    ] {
        let output = run(&["config", "show", "--endpoints", endpoint]);
        assert_eq!(output.code, 2, "{}", output.all());
        assert!(output.err.contains("m1") && !output.all().contains("s3cret"), "{}", output.all());
    }
}

#[test]
fn config_path_is_in_the_xdg_directory() {
    let output = run_with(&["config", "path"], &[("XDG_CONFIG_HOME", "/x")]);
    assert_eq!(output.out, "/x/etcdtop/config.toml\n");
}

#[test]
fn invalid_config_file_is_reported_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("c.toml");
    std::fs::write(&file, "theme = \"dark\"\nthemes = 1\n").unwrap();
    let output = run(&["status", "--config", &file.display().to_string()]);
    assert_eq!(output.code, 2);
    assert!(output.err.contains("line 2") && output.err.contains("did you mean \"theme\""), "{}", output.err);
}

#[test]
fn completions_and_man_page_are_printed() {
    assert!(run(&["completions", "bash"]).out.contains("_etcdtop"));
    let man = run(&["man"]).out;
    for part in [".TH etcdtop", "COMMANDS", "KEYS", "EXIT STATUS", "ENVIRONMENT", "FILES"] {
        assert!(man.contains(part), "{part}:\n{man}");
    }
    assert!(run(&["--version"]).out.starts_with("etcdtop "));
}

/// Returns the words that select this command, and each command below it.
fn command_lines(command: &clap::Command) -> Vec<Vec<&str>> {
    let mut lines = vec![Vec::new()];
    for below in command.get_subcommands() {
        lines.extend(command_lines(below).into_iter().map(|words| [vec![below.get_name()], words].concat()));
    }
    lines
}

#[test]
fn each_help_has_at_most_60_lines_and_says_where_the_other_flags_are() {
    let grammar = Cli::grammar();
    let lines = command_lines(&grammar);
    assert!(lines.contains(&vec![]) && lines.contains(&vec!["snapshot", "status"]));
    // Without a terminal, clap takes the width from `COLUMNS`. It ignores an empty value.
    for (words, columns) in itertools::iproduct!(lines, ["80", ""]) {
        let help = run_with(&[&words[..], &["--help"]].concat(), &[("COLUMNS", columns)]);
        assert_eq!(help.code, 0, "{}", help.all());
        let (help, count) = (&help.out, help.out.lines().count());
        assert!(count <= 60, "{words:?} has {count} lines with COLUMNS={columns}:\n{help}");
        assert!(help.contains("`etcdtop flags`") && !help.contains("--prometheus-"), "{help}");
    }
}

#[test]
fn each_global_flag_is_listed_completed_and_in_the_man_page() {
    let grammar = Cli::grammar();
    let flags = grammar.get_arguments().filter(|flag| !flag.is_hide_set());
    let flags: Vec<_> = flags.map(|flag| flag.get_long().unwrap()).collect();
    assert!(flags.contains(&"prometheus-tenant"));
    for (args, dashes) in [
        (&["flags"][..], "--"),
        (&["man"], "--"),
        (&["completions", "bash"], "--"),
        (&["completions", "zsh"], "--"),
        (&["completions", "fish"], "-l "),
    ] {
        let text = run(args).out.replace("\\-", "-");
        for flag in &flags {
            assert!(text.contains(&format!("{dashes}{flag}")), "{args:?} has no --{flag}");
        }
    }
}

#[test]
fn closed_pipe_is_not_an_error() {
    let mut child =
        clean_command(program()).args(["man"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

/// Passwords are not in core dumps, and child processes do not inherit them.
#[test]
fn secrets_are_not_visible_to_other_processes() {
    let _reservation = reserve_blocking(1);
    let mut lab = clean_command(program())
        .args(["lab", "--no-dashboard", "--members", "1", "--load", "none"])
        .envs([("XDG_CONFIG_HOME", "/nonexistent"), ("ETCDCTL_USER", "root:s3cret")])
        .envs([("ETCDTOP_USER", "root"), ("ETCDTOP_PASSWORD", "s3cret"), ("OTHER_VARIABLE", "stays")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    BufReader::new(lab.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    let pid = lab.id().cast_signed();
    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
    let children = children(pid);
    let environments: Vec<_> =
        children.iter().map(|c| std::fs::read_to_string(format!("/proc/{c}/environ")).unwrap()).collect();
    send(pid, Signal::INT);
    lab.wait().unwrap();
    let core = limits.lines().find(|l| l.starts_with("Max core file size")).unwrap();
    assert_eq!(core.split_whitespace().collect::<Vec<_>>()[4..6], ["0", "0"], "{core}");
    assert!(environments.len() >= 2, "the member and the cleanup process: {environments:?}");
    for environment in environments {
        assert!(
            environment.contains("OTHER_VARIABLE=stays") && !environment.contains("s3cret"),
            "{environment}"
        );
    }
}

/// The members also stop if the lab is killed and cannot clean up.
#[test]
fn killed_lab_leaves_no_etcd() {
    let _reservation = reserve_blocking(1);
    let mut lab = clean_command(program())
        .args(["lab", "--no-dashboard", "--members", "1", "--load", "none"])
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The lab prints its endpoints when the members are ready.
    let mut endpoints = String::new();
    BufReader::new(lab.stdout.take().unwrap()).read_line(&mut endpoints).unwrap();
    let endpoint = endpoints.trim().trim_start_matches("http://").to_owned();
    assert!(TcpStream::connect(&endpoint).is_ok(), "cannot connect to {endpoint}");
    lab.kill().unwrap();
    lab.wait().unwrap();
    crate::support::wait_for("the member to stop", || TcpStream::connect(&endpoint).is_err().then_some(()));
}
