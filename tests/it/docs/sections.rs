//! Generates the sections of reference pages from the tables of rules, signals, messages and settings.
//! The pages leave out the explanations and the steps, because the program prints them.

use etcdtop::advice::causes::{CauseKind, Remedy};
use etcdtop::diagnose::signals::all_signals;
use etcdtop::diagnose::{Onset, RULE_GROUPS};
use etcdtop::model::host::settings::table::SETTINGS;
use etcdtop::model::host::settings::table::Treatment::{Compared, Skipped};
use etcdtop::model::log::Cause;
use etcdtop::model::version::known_defects::{DEFECTS, Defect, KNOWN_ON, is_released};
use itertools::Itertools;
use strum::IntoEnumIterator;

/// Lists every rule and the known defects of etcd, for `docs/reference/findings.md`. The list below each rule is written by hand.
pub fn findings() -> String {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/findings.md")).unwrap();
    let mut out = String::new();
    for groups in RULE_GROUPS.chunk_by(|a, b| a.title == b.title) {
        out.push_str(&format!("\n## {}\n", groups[0].title));
        for rule in groups.iter().flat_map(|group| group.rules) {
            let delay = match rule.onset {
                Onset::Immediate => "",
                Onset::Delayed => " (when it lasts)",
            };
            let name = rule.id.as_str();
            let section = page.split("\n##").find(|section| section.starts_with(&format!("# `{name}`")));
            let list = section.unwrap_or_default().lines().filter(|line| line.starts_with("- ")).join("\n");
            assert!(
                ["- note", "- warning", "- critical", "- any severity"]
                    .iter()
                    .any(|start| list.starts_with(start)),
                "findings.md needs the section ### `{name}` with a line such as \"- warning: its condition\""
            );
            out.push_str(&format!("\n### `{name}`{delay}\n\n{list}\n"));
        }
    }
    out.push_str(&format!(
        "\n## Known defects of etcd releases\n\n\
         The table covers etcd's changelogs up to {KNOWN_ON}. `upgrade-check`, `version_known_bad` and the plan of a \
         defragmentation use it.\n\
         If only later minor versions have a fix, the defect stays in all patch releases of yours.\n\
         An announced fix had no release on that day, so etcdtop does not advise an update for it.\n\n\
         | what can happen | when | source | from | fixed in |\n|---|---|---|---|---|\n",
    ));
    for defect in DEFECTS {
        let mut fixed = defect.fixed_in.iter().map(|&release| {
            if is_released(release) { release.to_string() } else { format!("{release} (announced)") }
        });
        let when = Some(defect.condition.describe()).filter(|w| !w.is_empty()).unwrap_or("always");
        let Defect { what, source, since, .. } = defect;
        out.push_str(&format!("| {what} | {when} | {source} | {since} | {} |\n", fixed.join(", ")));
    }
    out
}

/// Lists every signal, for `docs/reference/signals.md`.
pub fn signals() -> String {
    let mut out = String::new();
    for (layer, signals) in &all_signals().chunk_by(|signal| signal.layer) {
        out += &format!("\n## {layer:?}\n\n| signal | on screen | limits | source |\n|---|---|---|---|\n")
            .replace("Cpu", "CPU");
        for signal in signals {
            out += &format!(
                "| `{}` | {} | {} | {} |\n",
                signal.name,
                signal.label(),
                signal.describe_limits(),
                signal.source
            );
        }
    }
    out
}

/// Lists the causes of etcd's messages, for `docs/reference/messages.md`.
pub fn messages() -> String {
    let mut out = String::new();
    for (kind, title) in [
        (CauseKind::Exit, "A member exits"),
        (CauseKind::Join, "A member cannot work with the others"),
        (CauseKind::Lasting, "A member runs, but has a problem"),
        (CauseKind::Passing, "A problem only if it goes on"),
        (CauseKind::Advice, "Remarks on settings"),
        (CauseKind::Noise, "Noise"),
    ] {
        out.push_str(&format!("\n## {title}\n\n"));
        out.extend(Cause::iter().filter(|cause| cause.row().kind == kind).map(describe_cause));
    }
    out
}

/// Links the repairs that depend on the other members, which a log does not show.
fn describe_cause(cause: Cause) -> String {
    let (name, row): (&str, _) = (cause.into(), cause.row());
    let repair = match row.remedy {
        Remedy::OneCluster | Remedy::UnknownCluster => {
            " ([repair](../runbooks/member-down.md#another-cluster-sends-to-a-member))"
        }
        Remedy::NewData | Remedy::Membership => {
            " ([repair](../runbooks/member-down.md#new-data-for-a-member))"
        }
        Remedy::OnHost(_) | Remedy::OnPeer(_) | Remedy::Flags { .. } | Remedy::MayReplace(_) => "",
    };
    format!("- `{name}`: {}{repair}\n", row.text)
}

/// Returns the table of `docs/reference/etcd-settings.md`.
pub fn settings_table() -> String {
    let mut table = String::from("| setting | is compared with |\n|---|---|\n");
    for (names, treatment) in SETTINGS {
        let mut flags = names.split_whitespace().map(|name| format!("`--{name}`"));
        table += &match treatment {
            Compared(state) => format!("| {} | {state} |\n", flags.join(", ")),
            Skipped(reason) => {
                let first = flags.by_ref().take(2).join(", ");
                format!("| {first} and {} more | nothing: they {reason} |\n", flags.count())
            }
        };
    }
    table
}
