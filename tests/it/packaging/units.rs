//! Reads the systemd units like systemd, and parses their commands like etcdtop.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::{all_understood, files, flag, in_path, is_setting, name, output_text, read, seconds, understood};
use crate::support::cluster::program;

/// A unit file. Each setting has its section, name and value.
struct SystemdUnit {
    name: String,
    settings: Vec<(String, String, String)>,
}

impl SystemdUnit {
    fn parse(name: &str, text: &str) -> Self {
        let (mut section, mut settings) = (String::new(), Vec::new());
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            let mut line = line.trim().to_owned();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            while let Some(first) = line.strip_suffix('\\') {
                line = format!("{first} {}", lines.next().unwrap().trim());
            }
            if let Some(heading) = line.strip_prefix('[') {
                heading.strip_suffix(']').unwrap().clone_into(&mut section);
            } else {
                let (key, value) = line.split_once('=').unwrap_or_else(|| panic!("{name}: {line}"));
                settings.push((section.clone(), key.trim().to_owned(), value.trim().to_owned()));
            }
        }
        Self { name: name.to_owned(), settings }
    }

    /// All values of a setting.
    fn values(&self, section: &str, key: &str) -> Vec<&str> {
        self.settings
            .iter()
            .filter(|(s, k, _)| s == section && k == key)
            .map(|(_, _, value)| value.as_str())
            .collect()
    }

    /// The value of a setting that must be there once.
    fn value(&self, section: &str, key: &str) -> &str {
        let values = self.values(section, key);
        assert_eq!(values.len(), 1, "{}: {key} of [{section}]: {values:?}", self.name);
        values[0]
    }

    /// The variables in `Environment=` and in the environment file, which has priority.
    fn environment(&self, file: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        for line in self.values("Service", "Environment") {
            for word in split_words(&specifiers(line)) {
                let (name, value) = word.split_once('=').unwrap();
                found.insert(name.to_owned(), value.to_owned());
            }
        }
        found.extend(file.clone());
        found
    }

    /// The arguments of each `ExecStart=` command.
    fn commands(&self, file: &BTreeMap<String, String>) -> Vec<Vec<String>> {
        let environment = self.environment(file);
        self.values("Service", "ExecStart")
            .iter()
            .map(|line| {
                let mut args: Vec<_> =
                    split_words(&specifiers(line)).iter().flat_map(|w| expanded(w, &environment)).collect();
                assert_eq!(args.remove(0), "/usr/bin/etcdtop", "{}", self.name);
                args
            })
            .collect()
    }
}

/// The environment and the arguments of a service with one command. `file` are the settings in its environment file.
pub fn service(name: &str, file: &BTreeMap<String, String>) -> (BTreeMap<String, String>, Vec<String>) {
    let unit = units("service").into_iter().find(|u| u.name == name).unwrap();
    let [args] = unit.commands(file).try_into().unwrap();
    (unit.environment(file), args)
}

fn units(kind: &str) -> Vec<SystemdUnit> {
    files("assets/systemd")
        .iter()
        .filter(|f| f.extension().is_some_and(|e| e == kind))
        .map(|f| SystemdUnit::parse(name(f), &fs::read_to_string(f).unwrap()))
        .collect()
}

/// Replaces the specifiers `%S` and `%%`. The units use no others.
fn specifiers(text: &str) -> String {
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c, if c == '%' { chars.next() } else { None }) {
            ('%', Some('S')) => out.push_str("/var/lib"),
            ('%', Some('%')) => out.push('%'),
            ('%', other) => panic!("{text}: unknown specifier %{other:?}"),
            _ => out.push(c),
        }
    }
    out
}

/// Splits a text into words like systemd: at white space, except in quotes and after a backslash.
fn split_words(text: &str) -> Vec<String> {
    let (mut found, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            (c, Some(q)) if c == q => quote = None,
            ('"' | '\'', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            ('\\', _) => word.get_or_insert_default().push(chars.next().unwrap()),
            (c, None) if c.is_whitespace() => found.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    assert!(quote.is_none(), "a quote is open: {text}");
    found.extend(word);
    found
}

/// Replaces variables in a word. `$NAME` alone can become several words, `${NAME}` cannot. `$$` is a dollar sign.
fn expanded(word: &str, environment: &BTreeMap<String, String>) -> Vec<String> {
    let value = |name: &str| environment.get(name).unwrap_or_else(|| panic!("{word}: {name} is not set"));
    if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
        return split_words(value(name));
    }
    let mut out = String::new();
    let mut rest = word;
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        rest = if let Some(braced) = after.strip_prefix('{') {
            let (name, after) = braced.split_once('}').unwrap();
            out.push_str(value(name));
            after
        } else {
            out.push('$');
            after.strip_prefix('$').unwrap_or_else(|| panic!("{word}: a single $"))
        };
    }
    vec![out + rest]
}

/// The settings in the template of the environment file. They are comments there, which start with `#: `.
fn template() -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for line in read("assets/systemd/environment").lines() {
        let Some(line) = line.strip_prefix("#: ") else {
            assert!(
                line.is_empty() || line.starts_with("# "),
                "this line of the template is not a comment: {line}"
            );
            continue;
        };
        let (name, value) = line.split_once('=').unwrap();
        let [value] = split_words(value).try_into().unwrap_or_else(|w| panic!("{line}: {w:?}"));
        found.insert(name.to_owned(), value);
    }
    assert!(found.len() > 8, "{found:?}");
    found
}

#[test]
fn commands_of_the_units_parse() {
    let mut lines = Vec::new();
    for unit in units("service") {
        for (variant, file) in [("", BTreeMap::new()), (" with the template", template())] {
            lines.extend(
                unit.commands(&file).into_iter().map(|args| (format!("{}{variant}", unit.name), args)),
            );
        }
    }
    assert!(lines.len() >= 6, "{lines:?}");
    all_understood(&lines);
}

/// A quoted value is one word; a variable with flags is split.
#[test]
fn unit_commands_are_split_like_by_systemd() {
    let defrag = units("service").into_iter().find(|u| u.name == "etcdtop-defrag.service").unwrap();
    let args = &defrag.commands(&BTreeMap::new())[0];
    assert_eq!(flag(args, "--rule"), Some("dbFragmented"));
    assert_eq!(flag(args, "--metrics-file"), Some("/var/lib/etcdtop/defrag.prom"));
    assert_eq!(split_words(r#"a "b c"  'd "e"' \"f"#), ["a", "b c", "d \"e\"", "\"f"]);
    let file = [("X".to_owned(), "--a 1 --b 2".to_owned())].into();
    assert_eq!(expanded("$X", &file), ["--a", "1", "--b", "2"]);
    assert_eq!(expanded("-${X}$$", &file), ["---a 1 --b 2$"]);
    assert!(understood(&split_words("snapshot prune --keep-last=1 --keep-forever 2")).is_err());
}

/// Each variable in the template must have an effect.
#[test]
fn each_variable_of_the_template_is_used() {
    let used: String =
        units("service").iter().flat_map(|u| u.settings.iter().map(|s| s.2.clone() + "\n")).collect();
    for variable in template().keys() {
        let in_a_unit = used.contains(&format!("${{{variable}}}")) || used.contains(&format!("${variable}"));
        assert!(is_setting(variable) || in_a_unit, "{variable} is not used");
    }
}

#[test]
fn each_service_has_a_time_limit_and_a_memory_limit() {
    for unit in units("service") {
        for limit in ["TimeoutStartSec", "MemoryMax"] {
            assert!(
                unit.value("Service", limit).starts_with(|c| matches!(c, '1'..='9')),
                "{} {limit}",
                unit.name
            );
        }
    }
}

#[test]
fn stop_timeout_is_longer_than_a_step() {
    for unit in units("service") {
        let commands = unit.commands(&BTreeMap::new());
        let Some(timeout) = commands.iter().filter_map(|args| flag(args, "--timeout")).map(seconds).max()
        else {
            assert_eq!(unit.name, "etcdtop-diagnose.service", "{} needs --timeout", unit.name);
            continue;
        };
        assert!(seconds(unit.value("Service", "TimeoutStopSec")) > timeout, "{}", unit.name);
        assert!(seconds(unit.value("Service", "TimeoutStartSec")) > timeout, "{}", unit.name);
        assert_eq!(unit.value("Service", "KillSignal"), "SIGTERM", "{}", unit.name);
        // SIGTERM only goes to etcdtop, not to its child processes.
        assert_eq!(unit.value("Service", "KillMode"), "mixed", "{}", unit.name);
        // A stop by a signal is not a failure. Refused (3) and unknown (5) are.
        assert_eq!(unit.value("Service", "SuccessExitStatus"), "143", "{}", unit.name);
    }
}

#[test]
fn services_are_hardened_and_can_read_their_files() {
    for unit in units("service") {
        // Only diagnose writes into no directory of another user.
        let is_reader = unit.name == "etcdtop-diagnose.service";
        let capability = if is_reader { "CAP_DAC_READ_SEARCH" } else { "CAP_DAC_OVERRIDE CAP_FOWNER" };
        for (key, value) in [
            ("Type", "oneshot"),
            ("ProtectSystem", "strict"),
            ("ProtectHome", "yes"),
            ("PrivateTmp", "yes"),
            ("PrivateDevices", "yes"),
            ("NoNewPrivileges", "yes"),
            ("MemoryDenyWriteExecute", "yes"),
            ("RestrictNamespaces", "yes"),
            ("RestrictAddressFamilies", "AF_INET AF_INET6 AF_NETLINK"),
            ("SystemCallArchitectures", "native"),
            ("CapabilityBoundingSet", capability),
            ("StateDirectory", "etcdtop"),
            ("EnvironmentFile", "-/etc/etcdtop/environment"),
        ] {
            assert_eq!(unit.value("Service", key), value, "{}: {key}", unit.name);
        }
        let calls = unit.values("Service", "SystemCallFilter");
        assert_eq!(calls, ["@system-service", "~@privileged @resources"], "{}", unit.name);
        let environment = unit.environment(&BTreeMap::new());
        assert_eq!(environment["XDG_CONFIG_HOME"], "/etc", "{}", unit.name);
        for variable in ["XDG_STATE_HOME", "XDG_DATA_HOME"] {
            assert_eq!(environment[variable], "/var/lib", "{}: {variable}", unit.name);
        }
    }
}

#[test]
fn each_service_has_a_timer() {
    let (services, timers) = (units("service"), units("timer"));
    let names = |of: &[SystemdUnit], kind| {
        of.iter().map(|u| u.name.trim_end_matches(kind).to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(names(&services, ".service"), names(&timers, ".timer"));
    for timer in timers {
        assert_eq!(timer.value("Install", "WantedBy"), "timers.target", "{}", timer.name);
        // A missed defragmentation or drill does not run later, because it would slow down members during the day.
        let is_persistent = if ["etcdtop-defrag.timer", "etcdtop-drill.timer"].contains(&&*timer.name) {
            "no"
        } else {
            "yes"
        };
        assert_eq!(timer.value("Timer", "Persistent"), is_persistent, "{}", timer.name);
        assert!(seconds(timer.value("Timer", "RandomizedDelaySec")) >= 60, "{}", timer.name);
        assert!(!timer.value("Timer", "OnCalendar").is_empty());
    }
}

/// Copies the units to a temporary directory, with `change` and the path of the program of this build.
fn copy_units(change: impl Fn(&str) -> String) -> (tempfile::TempDir, Vec<PathBuf>) {
    let directory = tempfile::tempdir().unwrap();
    let mut units = Vec::new();
    for file in files("assets/systemd").iter().filter(|f| f.extension().is_some()) {
        let text = fs::read_to_string(file).unwrap();
        let text = text.replace("=/usr/bin/etcdtop ", &format!("={} ", program().display()));
        let target = directory.path().join(name(file));
        fs::write(&target, change(&text)).unwrap();
        units.push(target);
    }
    (directory, units)
}

#[test]
#[ignore = "make test-all: systemd-analyze"]
fn systemd_accepts_each_unit() {
    let analyze =
        in_path("systemd-analyze").expect("systemd-analyze is missing: install the package systemd");
    let verify = |units: &[PathBuf]| {
        let output = Command::new(&analyze).args(["verify", "--man=no"]).args(units).output().unwrap();
        (output.status.success(), output_text(&output))
    };
    let (_directory, copied) = copy_units(str::to_owned);
    assert_eq!(verify(&copied), (true, String::new()));
    let (_directory, broken) =
        copy_units(|text| text.replace("ProtectSystem=strict", "ProtectSystem=rather"));
    assert!(!verify(&broken).1.is_empty(), "systemd-analyze does not report an invalid value");
    for unit in copied.iter().filter(|u| u.extension().is_some_and(|e| e == "service")) {
        // The score is 2.2 of 10 with systemd 252. The comments in the units explain the rest.
        let output = Command::new(&analyze)
            .args(["security", "--offline=true", "--threshold=25", "--no-pager"])
            .arg(unit)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}: {}", unit.display(), output_text(&output));
    }
    for timer in units("timer") {
        let output =
            Command::new(&analyze).arg("calendar").arg(timer.value("Timer", "OnCalendar")).output().unwrap();
        assert!(output.status.success(), "{}: {}", timer.name, output_text(&output));
    }
}
