//! Each setting of etcd that a step can advise takes effect: as a flag, as a variable and in a config file.
//!
//! | the step gets the setting from | its case comes from |
//! |---|---|
//! | `AdvisedSetting` | `effect_of`, which does not compile without a new variant |
//! | its own text | `named_settings`. A test compares that list with the texts |
//! | the tables of `upgrade-check` | those tables |

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use etcd_client::Client;
use etcdtop::advice::setting::AdvisedSetting;
use etcdtop::model::host::settings::table;
use etcdtop::model::version::flags::{ConfigKey, unsupported_flags};
use etcdtop::model::version::{MinorVersion, V3_5, V3_6, V3_7};
use etcdtop::sandbox::free_ports;
use itertools::Itertools;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::certs::TestCerts;
use crate::common::repository::{read, root};
use crate::common::run::{output_text, run, run_successfully};
use crate::common::{bare_command, wait_for};
use crate::support::capacity::reserve;
use crate::support::cluster::{binaries, test_each_version};

const QUOTA: &str = "8000000";
const VERSIONS: [MinorVersion; 4] = [MinorVersion(3, 4), V3_5, V3_6, V3_7];

/// Settings that the texts name, and that no step gives a value.
const NEVER_SET: &[&str] = &[
    "config-file",
    "enable-v2",
    "force-new-cluster",
    "listen-client-http-urls",
    "log-outputs",
    "peer-cert-allowed-cn",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Flag,
    Variable,
    ConfigFile,
}

const FORMS: [Form; 3] = [Form::Flag, Form::Variable, Form::ConfigFile];

/// What shows that etcd uses a setting.
#[derive(Clone, Debug)]
enum Effect {
    /// A field of the log line "starting an etcd server".
    Field(&'static str, Value),
    /// A text in the log line with this message.
    Logged(&'static str, String),
    Metric(String),
    /// etcd reports the value nowhere. It refuses an unknown flag, logs each variable that it uses, and
    /// refuses a wrong type for each key that it knows.
    IsRead,
}

#[derive(Clone, Debug)]
struct Case {
    name: String,
    value: String,
    key: ConfigKey,
    effect: Effect,
}

impl Case {
    fn new(name: &str, value: impl Into<String>, effect: Effect) -> Self {
        Self { name: name.into(), value: value.into(), key: ConfigKey::Same, effect }
    }

    fn variable(&self) -> String {
        format!("ETCD_{}", self.name.to_uppercase().replace('-', "_"))
    }

    /// Returns `None` if the form lacks this setting. A line of a section starts with that section.
    fn spell(&self, form: Form) -> Option<String> {
        let Self { name, value, .. } = self;
        Some(match (form, self.key) {
            (Form::Flag, _) => format!("--{name}={value}"),
            (Form::Variable, _) => format!("{}={value}", self.variable()),
            (Form::ConfigFile, ConfigKey::Same) => format!("{name}: {value}"),
            (Form::ConfigFile, ConfigKey::Other(key)) => format!("{key}: {value}"),
            (Form::ConfigFile, ConfigKey::InSection { section, key }) => {
                format!("{section}:\n  {key}: {value}")
            }
            (Form::ConfigFile, ConfigKey::Missing) => return None,
        })
    }
}

/// A single member, with its data, its config file and its log in one directory.
struct Etcd {
    version: &'static str,
    directory: TempDir,
    client_url: String,
    peer_url: String,
    process: Option<Child>,
}

impl Etcd {
    fn new(version: &'static str) -> Self {
        let urls = free_ports(2).unwrap().into_iter().map(|port| format!("http://127.0.0.1:{port}"));
        let (client_url, peer_url) = urls.collect_tuple().unwrap();
        Self { version, directory: tempfile::tempdir().unwrap(), client_url, peer_url, process: None }
    }

    /// Returns the settings without which the member does not start, or starts slowly.
    fn basic_settings(&self) -> Vec<Case> {
        let field = |name, value: &str| Case::new(name, value, Effect::Field(name, json!(value)));
        let urls = |name, url: &str| Case::new(name, url, Effect::Field(name, json!([url])));
        vec![
            field("name", "m1"),
            field("data-dir", "data"),
            field("initial-cluster-token", "token"),
            Case::new("initial-cluster", format!("m1={}", self.peer_url), Effect::IsRead),
            urls("initial-advertise-peer-urls", &self.peer_url),
            urls("listen-peer-urls", &self.peer_url),
            urls("advertise-client-urls", &self.client_url),
            urls("listen-client-urls", &self.client_url),
            Case::new("heartbeat-interval", "20", Effect::Field("heartbeat-interval", json!("20ms"))),
            Case::new("election-timeout", "200", Effect::Field("election-timeout", json!("200ms"))),
            Case::new("logger", "zap", Effect::Logged("starting an etcd server", "level".into())),
            Case::new("unsafe-no-fsync", "true", Effect::IsRead),
        ]
    }

    /// Starts the member again, with its old data, and waits until it serves clients.
    fn start(&mut self, form: Form, settings: &[String]) {
        self.stop();
        let mut command = bare_command(binaries(self.version).etcd);
        command.current_dir(self.directory.path());
        match form {
            Form::Flag => command.args(settings),
            Form::Variable => command.envs(settings.iter().map(|setting| setting.split_once('=').unwrap())),
            Form::ConfigFile => command.arg("--config-file").arg(self.write_config(settings)),
        };
        command.stdout(Stdio::null()).stderr(File::create(self.directory.path().join("log")).unwrap());
        self.process = Some(command.spawn().unwrap());
        wait_for("etcd to serve clients", || {
            let exit = self.process.as_mut().unwrap().try_wait().unwrap();
            assert!(exit.is_none(), "etcd has exited with {settings:#?}\n{}", self.log());
            self.log().contains("serving client traffic").then_some(())
        });
    }

    /// Writes each section once.
    fn write_config(&self, settings: &[String]) -> PathBuf {
        let mut sections = BTreeSet::new();
        let lines = settings.iter().sorted().flat_map(|setting| setting.lines());
        let text = lines.filter(|line| !line.ends_with(':') || sections.insert(*line)).join("\n");
        let path = self.directory.path().join("etcd.yaml");
        fs::write(&path, text).unwrap();
        path
    }

    fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            process.wait().unwrap();
        }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    fn log_line(&self, message: &str) -> String {
        let log = self.log();
        log.lines()
            .find(|line| line.contains(message))
            .unwrap_or_else(|| panic!("no {message} in {log}"))
            .into()
    }

    fn field(&self, name: &str) -> Value {
        serde_json::from_str::<Value>(&self.log_line("starting an etcd server")).unwrap()[name].take()
    }

    fn etcdctl(&self) -> Command {
        let mut command = bare_command(binaries(self.version).etcdctl);
        command.args(["--endpoints", &self.client_url, "--command-timeout=60s"]);
        command
    }

    fn metrics(&self) -> String {
        // A histogram of the calls appears with the first call.
        run_successfully(self.etcdctl().args(["get", "key"]));
        let mut stream = TcpStream::connect(self.client_url.trim_start_matches("http://")).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text
    }

    /// The timers are invalid, so that etcd exits also if it ignores the key.
    fn knows_key(&self, case: &Case) -> bool {
        let wrong_type = Case { value: "[[1]]".into(), ..case.clone() }.spell(Form::ConfigFile).unwrap();
        let config = self.write_config(&[wrong_type, "heartbeat-interval: 99999".into()]);
        let output = bare_command(binaries(self.version).etcd).arg("--config-file").arg(config).output();
        output_text(&output.unwrap()).contains("cannot unmarshal")
    }

    #[track_caller]
    fn assert_effect(&self, effect: &Effect, form: Form) {
        match effect {
            Effect::Field(name, value) => assert_eq!(self.field(name), *value, "{name} as {form:?}"),
            Effect::Logged(message, text) => {
                assert!(self.log_line(message).contains(text), "{text} as {form:?}");
            }
            Effect::Metric(text) => assert!(self.metrics().contains(text), "{text} as {form:?}"),
            Effect::IsRead => {}
        }
    }

    #[track_caller]
    fn assert_used(&self, case: &Case, form: Form) {
        self.assert_effect(&case.effect, form);
        match (&case.effect, form) {
            (Effect::IsRead, Form::Variable) => {
                let line = self.log_line(&case.variable());
                assert!(line.contains("recognized and used"), "{line}");
            }
            (Effect::IsRead, Form::ConfigFile) => assert!(self.knows_key(case), "{case:?}"),
            _ => {}
        }
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.stop();
    }
}

fn spell_all(cases: &[Case], form: Form) -> Vec<String> {
    cases.iter().filter_map(|case| case.spell(form)).collect()
}

/// Returns the words of the product, with a number for the quota.
fn spell_advised(setting: &AdvisedSetting, form: Form) -> Vec<String> {
    let texts = match form {
        Form::Flag => setting.flags(),
        Form::Variable => setting.variables(),
        Form::ConfigFile => setting.config_lines(),
    };
    texts.into_iter().map(with_quota).collect()
}

fn with_quota(text: String) -> String {
    match text.strip_suffix("BYTES") {
        Some(start) => format!("{start}{QUOTA}"),
        None => text,
    }
}

/// Add a new variant to `check_settings` too.
fn effect_of(setting: &AdvisedSetting) -> Vec<Effect> {
    let compaction = |mode: &str, retention: String| {
        vec![
            Effect::Field("auto-compaction-mode", json!(mode)),
            Effect::Field("auto-compaction-retention", json!(retention)),
        ]
    };
    match setting {
        AdvisedSetting::Quota => vec![Effect::Metric("etcd_server_quota_backend_bytes 8e+06".into())],
        AdvisedSetting::RetentionPeriod(minutes) => compaction("periodic", format!("{minutes}0s")),
        // etcd logs the count as nanoseconds.
        AdvisedSetting::RetentionCount(count) => compaction("revision", format!("{}µs", count / 1_000)),
        AdvisedSetting::ClientListeners(urls) => {
            vec![Effect::Field("listen-client-urls", json!(urls.split(',').sorted().collect_vec()))]
        }
    }
}

/// Returns the settings that a step names in its own text, besides [`Etcd::basic_settings`].
fn named_settings(certs: &TestCerts) -> Vec<Case> {
    let number = |name, value: u32| Case::new(name, value.to_string(), Effect::Field(name, json!(value)));
    let mut cases = vec![
        number("snapshot-count", 1),
        number("max-concurrent-streams", 5_000),
        number("max-request-bytes", 3_000_000),
        Case::new("max-txn-ops", "500", Effect::IsRead),
        Case::new("initial-cluster-state", "new", Effect::IsRead),
        Case::new("wal-dir", "wal", Effect::Field("wal-dir", json!("wal"))),
        Case::new("metrics", "extensive", Effect::Metric("grpc_server_handling_seconds".into())),
    ];
    let pair = certs.issue("member", &["127.0.0.1"], 2099);
    for (prefix, section, message) in [
        ("", "client-transport-security", "starting with client TLS"),
        ("peer-", "peer-transport-security", "starting with peer TLS"),
    ] {
        for (key, path) in
            [("cert-file", &pair.cert), ("key-file", &pair.key), ("trusted-ca-file", &certs.ca())]
        {
            let path = path.display().to_string();
            let case = Case::new(&format!("{prefix}{key}"), &path, Effect::Logged(message, path.clone()));
            cases.push(Case { key: ConfigKey::InSection { section, key }, ..case });
        }
    }
    cases
}

/// Returns the replacements that `upgrade-check` advises. Both versions must use them.
fn replacements(from: MinorVersion, to: MinorVersion, form: Form) -> Vec<Case> {
    let mut cases = Vec::new();
    let mut gates = Vec::new();
    for flag in unsupported_flags(from, to) {
        let Some(text) = flag.replacement.as_ref().and_then(|text| text.strip_prefix("--")) else { continue };
        let text = text.split(' ').next().unwrap();
        let (name, value) = text.split_once('=').unwrap_or_else(|| (text, example_value(text, form)));
        match (name, form) {
            ("feature-gates", _) => gates.push(value.to_owned()),
            // A config file has no key for it, so the old value has no effect either.
            ("discovery-fallback", Form::ConfigFile) => {}
            _ => cases.push(Case { key: flag.config_key, ..Case::new(name, value, Effect::IsRead) }),
        }
    }
    for gate in &gates {
        let name = gate.strip_suffix("=true").unwrap();
        let metric = format!("etcd_server_feature_enabled{{name=\"{name}\",stage=\"ALPHA\"}} 1");
        // This gate is on by default.
        let effect =
            if name == "TxnModeWriteWithSharedBuffer" { Effect::IsRead } else { Effect::Metric(metric) };
        cases.push(Case::new("feature-gates", gates.join(","), effect));
    }
    cases
}

/// The user keeps the value of a renamed setting.
fn example_value(name: &str, form: Form) -> &'static str {
    let is_duration = ["-time", "-interval", "-duration"].iter().any(|end| name.ends_with(end));
    match (name.trim_start_matches("experimental-"), form) {
        ("log-level", _) => "debug",
        ("log-outputs", Form::ConfigFile) => "[stderr]",
        ("log-outputs", _) => "stderr",
        ("enable-distributed-tracing" | "memory-mlock", _) => "false",
        ("peer-skip-client-san-verification", _) => "true",
        (
            "distributed-tracing-address"
            | "distributed-tracing-instance-id"
            | "distributed-tracing-service-name",
            _,
        ) => "a",
        (_, Form::ConfigFile) if is_duration => "60000000000",
        (_, _) if is_duration => "1m",
        _ => "1000",
    }
}

fn start_and_check(etcd: &mut Etcd, form: Form, advised: &[AdvisedSetting], others: Vec<Case>) {
    let names = advised.iter().flat_map(AdvisedSetting::values).map(|(name, _)| name).collect_vec();
    let mut cases = [etcd.basic_settings(), others].concat();
    cases.retain(|case| !names.contains(&case.name.as_str()) && case.spell(form).is_some());
    let mut settings = spell_all(&cases, form).into_iter().unique().collect_vec();
    settings.extend(advised.iter().flat_map(|setting| spell_advised(setting, form)));
    etcd.start(form, &settings);
    for effect in advised.iter().flat_map(effect_of) {
        etcd.assert_effect(&effect, form);
    }
    for case in &cases {
        etcd.assert_used(case, form);
    }
}

async fn check_settings(version: &'static str) {
    let _reservation = reserve(1).await;
    let certs = TestCerts::new();
    let own: MinorVersion = version.parse().unwrap();
    for form in FORMS {
        let mut etcd = Etcd::new(version);
        let listeners = format!("{},http://127.0.0.1:{}", etcd.client_url, free_ports(1).unwrap()[0]);
        let advised = [
            AdvisedSetting::Quota,
            AdvisedSetting::RetentionPeriod("45m".into()),
            AdvisedSetting::ClientListeners(listeners),
        ];
        start_and_check(&mut etcd, form, &advised, named_settings(&certs));
        etcd.stop();

        // etcd refuses the old and the new name of a flag together, so each change of the version has a start.
        let changes = VERSIONS.into_iter().flat_map(|other| [(own, other), (other, own)]);
        let mut lists = changes.map(|(from, to)| replacements(from, to, form)).collect_vec();
        lists.retain(|cases| !cases.is_empty());
        assert!(!lists.is_empty());
        for cases in lists {
            start_and_check(&mut Etcd::new(version), form, &[AdvisedSetting::RetentionCount(10_000)], cases);
        }
    }
}

test_each_version!(each_advised_setting_takes_effect_in_each_form, check_settings, guard);

/// Adds the settings of etcd that the texts in a file or below a directory name as `--NAME`.
fn find_named_settings(path: &Path, found: &mut BTreeSet<&'static str>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            find_named_settings(&entry.unwrap().path(), found);
        }
        return;
    }
    let name = path.strip_prefix(root()).unwrap().to_str().unwrap();
    if name.contains("tests") || name.contains("/snapshots/") {
        return;
    }
    let text = read(name);
    let code = text.lines().take_while(|line| *line != "mod tests {");
    for line in code.filter(|line| !line.trim_start().starts_with("//")) {
        for word in line.split(|c: char| !c.is_ascii_alphanumeric() && c != '-') {
            let Some(flag) = word.strip_prefix("--") else { continue };
            found.extend(table::names().find(|name| *name == flag.trim_start_matches("experimental-")));
        }
    }
}

#[test]
fn each_setting_in_the_text_of_a_step_has_a_case() {
    let mut named = BTreeSet::new();
    for path in [
        "crates/diagnosis/src/advice",
        "crates/diagnosis/src/diagnose",
        "crates/diagnosis/assets/etcd-causes.toml",
        "src/ops",
    ] {
        find_named_settings(&root().join(path), &mut named);
    }
    assert!(named.contains("snapshot-count"), "{named:?}");
    let cases = [Etcd::new("").basic_settings(), named_settings(&TestCerts::new())].concat();
    let advised =
        [AdvisedSetting::Quota, AdvisedSetting::RetentionCount(1)].map(|setting| setting.values()).concat();
    named.retain(|name| {
        !NEVER_SET.contains(name)
            && cases.iter().all(|case| case.name != *name)
            && advised.iter().all(|(known, _)| known != name)
    });
    assert!(named.is_empty(), "add these to named_settings, or to NEVER_SET: {named:?}");
}

/// Returns the output with single spaces, because a step can have several lines.
fn diagnose(etcd: &Etcd, flags: &[&str]) -> String {
    let output = run(&[&["--endpoints", &etcd.client_url, "diagnose", "--for=0s"], flags].concat());
    output.out.split_whitespace().join(" ")
}

async fn check_step_for_a_config_file(version: &'static str) {
    let _reservation = reserve(1).await;
    let mut etcd = Etcd::new(version);
    let mut config = spell_all(&etcd.basic_settings(), Form::ConfigFile);
    config.push(format!("quota-backend-bytes: {QUOTA}"));

    etcd.start(Form::ConfigFile, &[config.clone(), vec!["auto-compaction-retention: \"1\"".into()]].concat());
    let is_on = etcd.field("auto-compaction-retention") != "0s";
    let report = diagnose(&etcd, &["--explain"]);
    let states = ["auto-compaction keeps 1h", "auto-compaction off"].map(|text| report.contains(text));
    assert_eq!(states, [is_on, !is_on], "{report}");

    // Each put is committed, and is small, so few free pages remain and the old revisions fill the db.
    config.push("backend-batch-limit: 1".into());
    etcd.start(Form::ConfigFile, &config);
    let mut client = Client::connect([&etcd.client_url], None).await.unwrap();
    let error = loop {
        if let Err(error) = client.put("key", vec![b'x'; 40_000], None).await {
            break error.to_string();
        }
    };
    assert!(error.contains("database space exceeded"), "{error}");
    let report = diagnose(&etcd, &[]);
    assert!(report.contains(&etcd.directory.path().join("etcd.yaml").display().to_string()), "{report}");
    assert!(report.contains("runbooks/rolling-restart.md"), "{report}");
    for (key, value) in report.split(' ').tuple_windows() {
        if key.starts_with("auto-compaction-") && key.ends_with(':') {
            config.push(format!("{key} {value}"));
        }
    }
    etcd.start(Form::ConfigFile, &config);
    assert_eq!(etcd.field("auto-compaction-retention"), "1h0m0s", "{report}");
}

test_each_version!(step_for_a_config_file_turns_on_the_auto_compaction, check_step_for_a_config_file, guard);
