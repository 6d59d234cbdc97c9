//! Rules that no type or lint can check: which module can use which, how tests start etcdtop, and that
//! generated pages are up to date.

use std::fs;
use std::path::{Path, PathBuf};

use etcdtop::dashboard::state::ActionId;
use etcdtop::dashboard::state::keymap::ACTIONS;

use crate::docs::sections;

/// Each module and the modules that it can use. `dashboard` means its files that are not in one of its modules below.
const MODULES: &[(&str, &str)] = &[
    ("model", ""),
    ("advice", "model"),
    ("glossary", ""),
    ("os", ""),
    ("protobuf", ""),
    ("kubernetes", "model protobuf"),
    ("kubectl", "advice model os"),
    ("resolver", "os"),
    ("host", "advice model os resolver snapshot"),
    ("config", "advice host model os"),
    ("etcd", "config host kubectl model os resolver"),
    ("snapshot", "advice model os protobuf"),
    ("poll", "advice config etcd host kubectl model os"),
    ("diagnose", "advice glossary model poll"),
    ("sandbox", "etcd host model os snapshot"),
    ("drill", "etcd host model os sandbox snapshot"),
    ("lab::view", "model snapshot"),
    ("lab", "advice etcd host kubernetes lab::view model os sandbox snapshot"),
    ("ops", "advice config diagnose etcd glossary host model os poll snapshot"),
    ("keys", "config etcd host kubernetes model ops os poll snapshot"),
    ("recording", "lab::view model ops os snapshot"),
    ("prometheus", "advice config diagnose etcd host model os poll recording resolver"),
    ("dashboard::state", "advice config diagnose kubernetes lab::view model ops poll recording snapshot"),
    (
        "dashboard::ui",
        "advice config dashboard::state diagnose glossary lab::view model ops poll recording snapshot",
    ),
    ("dashboard::terminal", "dashboard::state model"),
    (
        "dashboard",
        "advice config dashboard::state dashboard::terminal dashboard::ui diagnose etcd keys kubernetes \
         lab lab::view model ops os poll prometheus recording sandbox snapshot",
    ),
    (
        "cli",
        "advice config dashboard dashboard::state dashboard::terminal dashboard::ui diagnose drill etcd \
         host keys kubectl kubernetes lab lab::view model ops os poll prometheus recording sandbox \
         snapshot",
    ),
];

pub fn sources(below: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(below).unwrap() {
        let path = entry.unwrap().path();
        // `make fuzz` generates code in its build directory.
        if path.is_dir() && !path.ends_with("tests/fuzz/target") {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|e| e == "rs") {
            found.push(path);
        }
    }
    found
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The module of [`MODULES`] that a path such as `dashboard::ui::theme` belongs to.
fn module_of(path: &str) -> Option<&'static str> {
    let names = MODULES.iter().map(|(name, _)| *name);
    let is_inside =
        |name: &&str| path.strip_prefix(*name).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"));
    names.filter(is_inside).max_by_key(|name| name.len())
}

fn module_of_file(file: &Path) -> Option<&'static str> {
    let path = file.strip_prefix(root().join("src")).unwrap().with_extension("");
    module_of(&path.display().to_string().replace('/', "::"))
}

#[test]
fn modules_use_only_the_modules_below_them() {
    let mut checked = 0;
    for file in sources(&root().join("src")) {
        let Some(module) = module_of_file(&file) else { continue };
        let (_, allowed) = MODULES.iter().find(|(name, _)| *name == module).unwrap();
        let text = fs::read_to_string(&file).unwrap();
        // The check below finds only paths that are written in full.
        assert!(
            !text.contains("crate::{") && !text.contains("super::super::super::"),
            "{}: write each path in full, without braces after `crate::`",
            file.display()
        );
        for (number, line) in text.lines().enumerate() {
            for (at, _) in line.match_indices("crate::") {
                let path: String = line[at + 7..]
                    .chars()
                    .take_while(|c| c.is_alphanumeric() || matches!(c, '_' | ':'))
                    .collect();
                let Some(used) = module_of(&path).filter(|used| *used != module) else { continue };
                checked += 1;
                let position = format!("{}:{}", file.display(), number + 1);
                assert!(
                    allowed.split(' ').any(|name| name == used),
                    "{position}: {module} must not use {used}"
                );
            }
        }
    }
    assert!(checked > 500, "the test found only {checked} uses");
}

#[test]
fn each_module_is_in_the_table() {
    for entry in fs::read_dir(root().join("src")).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            let name = path.file_name().unwrap().to_str().unwrap().to_owned();
            assert!(MODULES.iter().any(|(module, _)| *module == name), "{name} is not in MODULES");
        }
    }
}

/// Without the variables of `support.rs`, root uses `/etc/etcdtop` and `/var/lib/etcdtop`.
#[test]
fn tests_do_not_start_etcdtop_with_the_directories_of_this_machine() {
    // The program of `support/host.rs` has a root directory of its own.
    let exempt = ["it/architecture.rs", "it/support.rs", "it/support/host.rs"];
    for file in sources(&root().join("tests/it")) {
        if exempt.iter().any(|name| file.ends_with(name)) {
            continue;
        }
        let text = fs::read_to_string(&file).unwrap();
        for call in ["Command::new(program())", ".env_clear()"] {
            assert!(
                !text.contains(call),
                "{}: use clean_command or bare_command, not {call}",
                file.display()
            );
        }
    }
}

/// Reads a page of `docs/` and replaces the table that has the same first line as `table`.
fn with_table(name: &str, table: &str) -> String {
    let page = fs::read_to_string(root().join("docs").join(name)).unwrap();
    let (before, rest) = page.split_once(table.lines().next().unwrap()).unwrap();
    let after = rest.find("\n\n").map_or("", |end| &rest[end + 1..]);
    format!("{before}{table}{after}")
}

/// A page of `docs/` with its introduction and these sections.
fn with_sections(name: &str, sections: &str) -> String {
    let page = fs::read_to_string(root().join("docs").join(name)).unwrap();
    let (introduction, _) = page.split_once("\n## ").unwrap();
    format!("{introduction}{sections}")
}

/// The pages contain the same text as the dashboard. `UPDATE_DOCS=1` updates them.
#[test]
fn generated_pages_are_current() {
    for (name, text) in [
        ("reference/findings.md", with_sections("reference/findings.md", &sections::findings())),
        ("reference/signals.md", with_sections("reference/signals.md", &sections::signals())),
        ("reference/metrics.md", with_sections("reference/metrics.md", &crate::metric_table::sections())),
        ("reference/values.md", with_sections("reference/values.md", &sections::values())),
        ("guides/changes.md", with_table("guides/changes.md", &etcdtop::ops::plan::hazards::markdown())),
        ("guides/course.md", with_sections("guides/course.md", &crate::docs::lab_pages::course())),
        (
            "reference/scenarios.md",
            with_sections("reference/scenarios.md", &crate::docs::lab_pages::scenarios()),
        ),
        ("reference/messages.md", with_sections("reference/messages.md", &sections::messages())),
        (
            "reference/etcd-settings.md",
            with_table("reference/etcd-settings.md", &etcdtop::model::host::settings::table::markdown()),
        ),
        ("reference/states.md", with_table("reference/states.md", &crate::states::table())),
        (
            "reference/keys.md",
            with_table("reference/keys.md", &etcdtop::dashboard::state::keymap::markdown()),
        ),
    ] {
        let file = root().join("docs").join(name);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, &text).unwrap();
        }
        let stored = fs::read_to_string(&file).unwrap_or_default();
        assert!(
            stored == text,
            "docs/{name} is out of date: UPDATE_DOCS=1 cargo test --test it architecture updates it"
        );
    }
}

#[test]
fn each_screen_is_in_the_table_of_screens() {
    let page = fs::read_to_string(root().join("docs/reference/screens.md")).unwrap();
    for action in ACTIONS.iter() {
        let ActionId::Show(screen) = action.id else { continue };
        let row = format!("| `{}` | {screen:?} |", action.keys[0]);
        assert!(page.contains(&row), "docs/reference/screens.md needs a row that starts with {row}");
    }
}
