//! Checks the units with `systemd-analyze`.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::common::repository::units::units;
use crate::common::repository::{files, name};
use crate::common::run::{output_text, program};
use crate::support::tools::in_path;

/// The environment and the arguments of a service with one command. `file` are the settings in its environment file.
pub fn service(name: &str, file: &BTreeMap<String, String>) -> (BTreeMap<String, String>, Vec<String>) {
    let unit = units("service").into_iter().find(|u| u.name == name).unwrap();
    let [args] = unit.commands(file).try_into().unwrap();
    (unit.environment(file), args)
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
