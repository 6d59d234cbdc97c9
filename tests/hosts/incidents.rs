//! Incidents that users of etcd have reported. Each test checks single reports, and the guards of a repair.
//! `operator/incidents.rs` follows the steps to their end.

mod by_hand;
mod copies;
mod empty_start;
mod full_disk;
mod hard_reset;
mod hung_programs;
mod lost_data;
mod member_down;
mod misleading_majority;
mod neighbours;
mod one_cause;
mod own_flags;
mod past_errors;
mod random_recoveries;
mod recovery;
mod refused_restores;
mod restored_by_hand;
mod second_cluster;
mod settings;
mod signals;
pub mod slow_cluster;
pub mod values;
mod wrong_data;

use serde_json::Value;

use crate::etcd_hosts::{EtcdHosts, etcdctl, wait_until_healthy};
use crate::host::Host;
use crate::operator::terminal::type_command;
use crate::terminal::HostTerminal;
use crate::wait_for;

const UNDO_SETTING: &str = "sed -i '$d' /etc/default/etcd";
const WIPE: &str = "find /var/lib/etcd -mindepth 1 -delete";

pub struct Diagnosis {
    pub report: Value,
    pub line: String,
    /// The logged error below the line.
    quote: String,
    pub next: String,
    pub command: String,
    pub steps: Vec<Value>,
    copies: Vec<Value>,
}

/// Returns the first finding, which must be critical. `status` and the dashboard must have the same verdict.
#[track_caller]
pub fn diagnose(host: &Host) -> Diagnosis {
    let found = Diagnosis::new(host.try_run("etcdtop diagnose --for 0s -o json").expect_code(2).json());
    expect_one_verdict(host);
    found
}

/// Like [`diagnose`]. The text without `--explain` must have the commands and the copies of that finding too.
#[track_caller]
pub fn diagnose_in_short(host: &Host) -> Diagnosis {
    let found = diagnose(host);
    let mut text = host.try_run("etcdtop diagnose --for 0s");
    println!("{text}");
    for part in
        found.commands().into_iter().chain(found.copies.iter().filter_map(|row| row["place"].as_str()))
    {
        text = text.expect_text(part);
    }
    found
}

/// Returns the verdict when `status`, `diagnose` and the dashboard agree. A broken cluster changes between two commands, so they are
/// repeated. Returns `None` if only `diagnose` can run, because the TLS files are unusable.
#[track_caller]
fn expect_one_verdict(host: &Host) -> Option<String> {
    let mut dashboard = None;
    let verdict = wait_for("the same verdict", || {
        let status = host.try_run("etcdtop status -o json");
        if status.out.is_empty() {
            assert!(
                ["cert", "key", ".crt", ".pem"].iter().any(|word| status.err.contains(word)),
                "{}",
                status.err
            );
            return Ok(None);
        }
        let terminal = dashboard.get_or_insert_with(|| HostTerminal::start(host, "etcdtop"));
        let [status, diagnosis] = [status.json(), host.try_run("etcdtop diagnose --for 0s -o json").json()];
        let verdict = diagnosis["verdict"].as_str().unwrap();
        let header =
            terminal.screen().lines().next().unwrap_or_default().to_lowercase().replace([' ', '-'], "_");
        if status["verdict"] == verdict && header.contains(&format!("_{verdict}_")) {
            return Ok(Some(verdict.to_owned()));
        }
        Err(format!("status: {}, diagnose: {verdict}, dashboard: {}", status["verdict"], terminal.screen()))
    });
    if let Some(terminal) = dashboard {
        terminal.type_text("q");
        terminal.wait("exit code");
    }
    verdict
}

impl Diagnosis {
    pub fn new(report: Value) -> Self {
        Self::at(report, 0)
    }

    fn at(report: Value, index: usize) -> Self {
        let text = |field: &str| report["findings"][index][field].as_str().unwrap_or_default().to_owned();
        let [steps, copies] = ["steps", "copies"]
            .map(|field| report["findings"][index][field].as_array().cloned().unwrap_or_default());
        let clues = report["findings"][index]["clues"].as_array().into_iter().flatten();
        let quote = clues.filter_map(|clue| clue.as_str()?.strip_prefix("its log says: ")).collect();
        Self {
            line: text("line"),
            quote,
            next: text("next"),
            command: text("command"),
            steps,
            copies,
            report,
        }
    }

    /// Returns the command of the first step that contains `text`.
    #[track_caller]
    pub fn command_of(&self, text: &str) -> String {
        let step = self.steps.iter().find(|step| step["text"].to_string().contains(text));
        step.and_then(|step| step["command"].as_str())
            .unwrap_or_else(|| panic!("{text:?}: {:#}", self.report))
            .into()
    }

    /// Returns the commands of all steps.
    pub fn commands(&self) -> Vec<&str> {
        self.steps.iter().filter_map(|step| step["command"].as_str()).collect()
    }

    #[track_caller]
    fn copy(&self, place: &str) -> &Value {
        let row = self.copies.iter().find(|row| row["place"].as_str().unwrap().ends_with(place));
        row.unwrap_or_else(|| panic!("no copy {place:?} in {:#}", self.report))
    }

    #[track_caller]
    pub fn expect_copy(self, place: &str, revision: Option<i64>) -> Self {
        assert_eq!(self.copy(place)["revision"].as_i64(), revision, "{:#}", self.report);
        self
    }

    #[track_caller]
    fn expect_state(self, place: &str, state: &str) -> Self {
        assert!(self.copy(place)["state"].to_string().contains(state), "{:#}", self.report);
        self
    }

    /// Returns the finding of the same report whose line or quote from the log contains `text`.
    #[track_caller]
    fn find(self, text: &str) -> Self {
        let count = self.report["findings"].as_array().unwrap().len();
        let mut findings = (0..count).map(|index| Self::at(self.report.clone(), index));
        let Some(found) = findings.find(|f| f.line.contains(text) || f.quote.contains(text)) else {
            panic!("no {text:?} in {:#}", self.report)
        };
        found
    }

    #[track_caller]
    pub fn expect(self, line: &str, next: &str) -> Self {
        assert!(
            (self.line.contains(line) || self.quote.contains(line)) && self.next.contains(next),
            "{line:?}, {next:?}: {:#}",
            self.report
        );
        self
    }
}

pub fn run_on(hosts: &[Host], line: &str) {
    for host in hosts {
        host.run(line);
    }
}

/// Returns three stopped members that have five keys.
fn stopped_cluster() -> EtcdHosts {
    let cluster = EtcdHosts::start();
    put_keys(&cluster.hosts[0], "key", 5);
    expect_keys(&cluster.hosts, 5);
    run_on(&cluster.hosts, "systemctl stop etcd");
    cluster
}

#[track_caller]
fn expect_refusal(host: &Host, command: &str, text: &str) -> String {
    let refusal = host.try_run(command).expect_code(3).err;
    assert!(refusal.contains(text), "no {text:?} in {refusal}");
    refusal
}

/// Writes a static pod with the settings of the service.
pub fn write_manifest(host: &Host) {
    let settings = host.run("grep ^ETCD_ /etc/default/etcd");
    let variables = settings.lines().filter_map(|line| line.split_once('='));
    let variables: Vec<_> =
        variables.map(|(name, value)| format!("{{name: {name}, value: '{value}'}}")).collect();
    let pod = format!(
        "metadata: {{name: etcd}}
spec:
  containers: [{{name: etcd, command: [etcd], env: [{}], volumeMounts: [{{name: a, mountPath: /var/lib/etcd}}, {{name: b, mountPath: /etc/etcd}}]}}]
  volumes: [{{name: a, hostPath: {{path: /var/lib/etcd}}}}, {{name: b, hostPath: {{path: /etc/etcd}}}}]",
        variables.join(", ")
    );
    host.write("/etc/kubernetes/manifests/etcd.yaml", pod);
}

/// Runs a printed recovery or restore of one member.
fn make_cluster(host: &Host, found: &Diagnosis) {
    run_confirmed(host, &format!("systemctl stop etcd && {} && systemctl start etcd", found.command));
    wait_until_healthy(std::slice::from_ref(host));
}

pub fn expect_no_problem(host: &Host) {
    let report = host.try_run("etcdtop diagnose --for 0s -o json").json();
    assert_eq!(report["verdict"], "healthy", "{report:#}");
}

/// Returns the path of the snapshot.
fn save_snapshot(host: &Host) -> String {
    let saved = host.try_run("etcdtop snapshot save /var/backups/ -o json").expect_code(0).json();
    format!("/var/backups/{}", saved["file"].as_str().unwrap())
}

pub fn put_keys(host: &Host, prefix: &str, count: u32) {
    host.run(&format!(
        "for i in $(seq {count}); do {}; done",
        etcdctl(host, &format!("put {prefix}$i value"))
    ));
}

/// Checks on each member that the cluster has this many keys with the prefix `key`, and takes a write.
pub fn expect_keys(hosts: &[Host], count: usize) {
    wait_until_healthy(hosts);
    for host in hosts {
        host.run(&etcdctl(host, "put proof value"));
        let keys = host.run(&etcdctl(host, "get key --prefix --keys-only"));
        assert_eq!(keys.split_whitespace().count(), count, "on {}", host.name);
    }
}

/// Stops etcd, runs `change`, and starts etcd with an empty log.
fn restart_after(host: &Host, change: &str) {
    host.run(&format!("systemctl stop etcd\n{change}\n: >/var/log/etcd.log; systemctl start etcd"));
}

#[track_caller]
fn wait_for_log(host: &Host, text: &str) {
    wait_for(text, || host.find_in_file("/var/log/etcd.log", text));
}

pub fn wait_until_leaderless(host: &Host) {
    let check = format!("{} | tee status.log | grep 'no leader'", etcdctl(host, "endpoint status -w json"));
    wait_for("no leader", || host.try_run(&check).into_result());
}

/// Opens the dashboard in a wide terminal, and waits until it has printed `word`. It presses `e` if there are more steps.
fn wait_for_dashboard(host: &Host, flags: &str, word: &str) {
    host.run(&format!(
        "rm -f screen; (until grep -q ': details' screen; do sleep 0.2; done; printf e; sleep infinity) 2>/dev/null |
         TERM=xterm script -qfc 'stty cols 300 rows 40; exec etcdtop {flags}' screen >/dev/null 2>&1 &
         echo $! >dashboard"
    ));
    wait_for(word, || host.find_in_file("screen", word));
    host.run("kill $(cat dashboard)");
}

/// The second exit shows that the log has the whole first start.
pub fn wait_for_crash_loop(host: &Host) {
    let before = host.exit_count("etcd");
    wait_for("a crash loop", || {
        let exits = host.exit_count("etcd") - before;
        if exits > 1 { Ok(()) } else { Err(format!("etcd on {} has exited {exits} times", host.name)) }
    });
}

/// Runs a printed `member replace` or `member add` on `runner`, and follows its instructions for systemd on `new`.
fn join_with(runner: &Host, new: &Host, command: &str) {
    join(runner, command, |plan| {
        let variables: Vec<_> =
            plan.lines().map(str::trim).filter(|line| line.starts_with("ETCD_")).collect();
        assert!(!variables.is_empty(), "{plan}");
        let settings = format!("cat >>/etc/default/etcd <<'END'\n{}\nEND", variables.join("\n"));
        restart_after(new, &format!("{WIPE}\n{settings}"));
    });
}

/// `start` gets the text of the plan, and starts the new member.
pub fn join(runner: &Host, command: &str, start: impl FnOnce(&str)) {
    let (code, screen) = type_command(runner, command, start);
    assert_eq!(code, 0, "{screen}");
}

/// Runs a printed command that must succeed, and confirms its plan.
fn run_confirmed(host: &Host, command: &str) {
    join(host, command, |_| ());
}

/// Returns a command that overwrites `text` in an entry of the WAL. No checksum covers the padding between two entries.
pub fn damage_wal(text: &str) -> String {
    format!(
        "wal=$(ls /var/lib/etcd/member/wal/*.wal | tail -n 1)
         printf XXXX | dd of=$wal bs=1 seek=$(grep -abo {text} $wal | sed -n '1s/:.*//p') conv=notrunc"
    )
}
