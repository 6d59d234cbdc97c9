//! Shell completions, manual pages and the list of global flags, generated from the command line.

use std::path::Path;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};
use color_eyre::Result;
use color_eyre::eyre::eyre;

use super::args::Cli;
use super::exit::Exit;
use super::help::format_global_flags;
use super::output::{self, print};
use crate::dashboard::state::keymap::ACTIONS;
use crate::os::{PathRule, files};

/// Exit codes in the manual page of every command.
const EXIT_STATUS: &[(&str, &str)] = &[
    ("0", "done, or there was nothing to do"),
    ("1", "failed, or partly done: the message says which part"),
    ("2", "wrong usage or settings"),
    (
        "3",
        "refused by a safety check, nothing was changed; also without --yes and without a terminal, while \
         another operation runs, and outside --window",
    ),
    ("4", "no member could be reached"),
    ("5", "the outcome is unknown: check the members before you try again"),
    ("130, 143", "stopped by a signal (SIGINT, SIGTERM) after the current step: 128 and its number"),
];

/// Exit codes in the manual pages of `health`, `diagnose` and `upgrade-check`.
const PLUGIN_STATUS: &[(&str, &str)] = &[
    ("0", "ok (notes, too)"),
    ("1", "warning: the cluster works, but something is wrong"),
    ("2", "critical: the cluster does not work or cannot be reached, or an upgrade must not start"),
    ("3", "unknown: wrong usage or settings, a check is incomplete, or etcdtop itself failed"),
];

const ENVIRONMENT: &[(&str, &str)] = &[
    ("ETCDTOP_NAME", "every setting that `etcdtop config show` lists, in capitals"),
    ("ETCDCTL_NAME", "the same for flags that etcdctl has too; ETCDTOP_NAME wins"),
    ("ETCDTOP_CONFIG, ETCDTOP_CONTEXT", "the config file, and the context in it"),
    ("NO_COLOR", "no colour, unless --color is set"),
];

const FILES: &[(&str, &str)] = &[
    (
        "$XDG_CONFIG_HOME/etcdtop/config.toml",
        "settings and contexts; `etcdtop config path` prints the path [~/.config; root: /etc]",
    ),
    (
        "$XDG_STATE_HOME/etcdtop/CLUSTER.jsonl",
        "the journal of a cluster: every plan with its user, steps and results [~/.local/state; root: \
         /var/lib]",
    ),
    (
        "$XDG_STATE_HOME/etcdtop/recordings",
        "recordings of the key w, and the last ten incidents [~/.local/state; root: /var/lib]",
    ),
    (
        "$XDG_DATA_HOME/etcdtop/snapshots",
        "snapshots with their metadata files (.FILE.json), unless --snapshot-dir is set [~/.local/share; \
         root: /var/lib]",
    ),
];

pub fn print_flags() -> Result<Exit> {
    print(&format_global_flags(Cli::grammar()))?;
    Ok(Exit::Done)
}

pub fn print_completions(shell: Shell) -> Result<Exit> {
    let mut out = Vec::new();
    clap_complete::generate(shell, &mut Cli::grammar(), "etcdtop", &mut out);
    // The text is not escaped, because a shell reads it.
    output::write_stdout(&String::from_utf8_lossy(&out))?;
    Ok(Exit::Done)
}

/// Prints the main page, or writes all pages into a directory.
pub fn man(directory: Option<&Path>) -> Result<Exit> {
    let Some(directory) = directory else {
        print(&String::from_utf8_lossy(&main_page()?))?;
        return Ok(Exit::Done);
    };
    files::create_directory(directory, PathRule::Named).map_err(|e| eyre!("{}: {e}", directory.display()))?;
    for (name, page) in pages()? {
        let file = directory.join(name);
        files::write_public(&file, &page).map_err(|e| eyre!("{}: {e}", file.display()))?;
    }
    Ok(Exit::Done)
}

fn pages() -> Result<Vec<(String, Vec<u8>)>> {
    let mut grammar = Cli::grammar().disable_help_subcommand(true);
    grammar.build();
    let mut pages = vec![("etcdtop.1".to_owned(), main_page()?)];
    for command in grammar.get_subcommands() {
        add_command_pages(command, &mut pages)?;
    }
    Ok(pages)
}

/// The main page. `clap_mangen` writes the name and the options; the other sections are ours.
fn main_page() -> Result<Vec<u8>> {
    let grammar = Cli::grammar();
    let page = Man::new(grammar.clone());
    let mut out = Vec::new();
    page.render_title(&mut out)?;
    page.render_name_section(&mut out)?;
    let mut roff = Roff::new();
    roff.control("SH", ["SYNOPSIS"]);
    roff.text([bold("etcdtop"), roman(" [FLAGS] [COMMAND]")]);
    roff.control("SH", ["DESCRIPTION"]);
    roff.text([roman(
        "Without a command: the live dashboard of an etcd cluster. The keys are listed below, and with ?. \
         Called as kubectl-etcdtop it is a plugin of kubectl: kubectl etcdtop.",
    )]);
    roff.control("SH", ["COMMANDS"]);
    for command in grammar.get_subcommands() {
        let about = command.get_about().map_or_default(ToString::to_string);
        add_definition(&mut roff, &format!("etcdtop {}", command.get_name()), &about);
    }
    roff.to_writer(&mut out)?;
    page.render_options_section(&mut out)?;
    let mut roff = Roff::new();
    roff.control("SH", ["KEYS"]);
    for action in ACTIONS.iter() {
        add_definition(&mut roff, &action.keys.join(" "), action.help);
    }
    add_definitions(&mut roff, "EXIT STATUS", EXIT_STATUS);
    roff.control("PP", []);
    roff.text([roman("health and diagnose use the codes of monitoring plugins:")]);
    for (code, meaning) in PLUGIN_STATUS {
        add_definition(&mut roff, code, meaning);
    }
    add_definitions(&mut roff, "ENVIRONMENT", ENVIRONMENT);
    add_definitions(&mut roff, "FILES", FILES);
    let pages = grammar.get_subcommands().map(|c| format!("etcdtop-{}", c.get_name()));
    add_see_also(&mut roff, pages.chain(["etcd".to_owned(), "etcdctl".to_owned()]));
    roff.to_writer(&mut out)?;
    Ok(out)
}

fn add_command_pages(command: &Command, pages: &mut Vec<(String, Vec<u8>)>) -> Result<()> {
    if command.is_hide_set() {
        return Ok(());
    }
    let about = command.get_long_about().or_else(|| command.get_about()).cloned().unwrap_or_default();
    // Global flags are only in the main page.
    let command = command.clone().mut_args(|arg| if arg.is_global_set() { arg.hide(true) } else { arg });
    let command = command.long_about(format!(
        "{about}\n\nThe flags for the cluster, the connection and the output format are in etcdtop(1)."
    ));
    let page = Man::new(command.clone()).source(concat!("etcdtop ", env!("CARGO_PKG_VERSION")));
    let mut out = Vec::new();
    page.render(&mut out)?;
    let mut roff = Roff::new();
    let bin_name = command.get_bin_name().unwrap_or_default();
    let is_plugin = ["etcdtop health", "etcdtop diagnose", "etcdtop upgrade-check"].contains(&bin_name);
    add_definitions(&mut roff, "EXIT STATUS", if is_plugin { PLUGIN_STATUS } else { EXIT_STATUS });
    add_definitions(&mut roff, "FILES", FILES);
    let name = command.get_display_name().unwrap_or_else(|| command.get_name());
    // Split at spaces, because command names contain hyphens (`move-leader`).
    let parent = bin_name.rsplit_once(' ').map(|(parent, _)| parent.replace(' ', "-"));
    let subcommands = command.get_subcommands().filter(|c| !c.is_hide_set());
    let related = subcommands.map(|c| format!("{name}-{}", c.get_name()));
    let parent = parent.filter(|parent| parent != "etcdtop");
    add_see_also(&mut roff, ["etcdtop".to_owned()].into_iter().chain(parent).chain(related));
    roff.to_writer(&mut out)?;
    pages.push((page.get_filename(), out));
    command.get_subcommands().try_for_each(|command| add_command_pages(command, pages))
}

fn add_definitions(roff: &mut Roff, heading: &str, definitions: &[(&str, &str)]) {
    roff.control("SH", [heading]);
    for (term, meaning) in definitions {
        add_definition(roff, term, meaning);
    }
}

fn add_definition(roff: &mut Roff, term: &str, meaning: &str) {
    roff.control("TP", []);
    roff.text([bold(term)]);
    roff.text([roman(meaning)]);
}

fn add_see_also(roff: &mut Roff, pages: impl Iterator<Item = String>) {
    roff.control("SH", ["SEE ALSO"]);
    let line: Vec<_> = pages.flat_map(|page| [roman(", "), bold(page), roman("(1)")]).skip(1).collect();
    roff.text(line);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_man_page() {
        fn names(command: &Command, prefix: &str, into: &mut Vec<String>) {
            for below in command.get_subcommands().filter(|c| c.get_name() != "help" && !c.is_hide_set()) {
                let name = format!("{prefix}-{}", below.get_name());
                into.push(format!("{name}.1"));
                names(below, &name, into);
            }
        }
        let mut wanted = vec!["etcdtop.1".to_owned()];
        names(&Cli::grammar(), "etcdtop", &mut wanted);
        wanted.sort();
        let mut found: Vec<_> = pages().unwrap().into_iter().map(|(name, _)| name).collect();
        found.sort();
        assert_eq!(found, wanted);
        assert!(found.iter().any(|n| n == "etcdtop-snapshot-save.1"), "{found:?}");
    }
}
