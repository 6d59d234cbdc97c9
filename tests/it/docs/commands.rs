//! Each command on a page must parse. `tests/clusters/docs.rs` runs the commands.

use clap::error::ErrorKind;
use etcdtop::cli::Cli;

use crate::common::repository::blocks::{all, blocks_of};
use crate::common::repository::pages::pages;
use crate::common::repository::words::split;

#[test]
fn commands_in_code_blocks_parse() {
    let (mut checked, mut not_run) = (0, 0);
    for block in all() {
        not_run += usize::from(block.state.is_none());
        for words in &block.commands {
            match words[0].as_str() {
                "etcdtop" => {
                    checked += 1;
                    let read = Cli::grammar().try_get_matches_from(words);
                    // A page can show wrong usage, which exits with 2.
                    assert!(
                        block.exit == 2 || read.is_ok(),
                        "{}: {words:?}\n{}",
                        block.at,
                        read.unwrap_err()
                    );
                }
                "etcdctl" | "etcdutl" | "export" => {}
                other => {
                    assert!(
                        block.state.is_none(),
                        "{}: the tests cannot run {other}: use a `text` fence",
                        block.at
                    );
                }
            }
        }
    }
    assert!(checked > 60, "only {checked} commands");
    assert!(not_run <= 5, "{not_run} blocks are not run, but at most 5 are allowed");
}

/// Checks commands in the text of a page.
#[test]
fn commands_in_sentences_parse() {
    let mut checked = 0;
    for (name, text) in pages() {
        for line in text.lines().filter(|l| !l.starts_with("```")) {
            for code in line.split('`').skip(1).step_by(2).filter(|c| c.starts_with("etcdtop ")) {
                // Names such as `etcdtop-defrag` are not commands, and shell syntax is not checked.
                let Ok(words) = split(code) else { continue };
                let read = Cli::grammar().try_get_matches_from(words);
                // A sentence can contain a command without its arguments.
                let allowed_errors =
                    [ErrorKind::MissingRequiredArgument, ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand];
                let is_allowed = |e: &clap::Error| !e.use_stderr() || allowed_errors.contains(&e.kind());
                assert!(
                    read.as_ref().err().is_none_or(is_allowed),
                    "docs/{name}: {code}\n{}",
                    read.unwrap_err()
                );
                checked += 1;
            }
        }
    }
    assert!(checked > 20, "only {checked}");
}

#[test]
fn code_block_without_a_state_is_an_error() {
    let ok = "<!-- run: healthy; exit: 3; says: a | b -->\n\n```sh\netcdtop status \\\n  -o json # so\n```\n";
    let block = blocks_of("x.md", ok).remove(0);
    assert_eq!(block.commands, [["etcdtop", "status", "-o", "json"]]);
    assert_eq!((block.exit, block.says.len(), block.at.as_str()), (3, 2, "x.md:3"));
    for wrong in [
        "```sh\netcdtop status\n```\n",
        "<!-- run: healthy -->\nA word.\n```sh\netcdtop status\n```\n",
        "<!-- run: somehow -->\n```sh\netcdtop status\n```\n",
        "<!-- not-run: no wish -->\n```sh\netcdtop status\n```\n",
        "<!-- exit: 3 -->\n```sh\netcdtop status\n```\n",
    ] {
        assert!(std::panic::catch_unwind(|| blocks_of("x.md", wrong)).is_err(), "{wrong}");
    }
}

#[test]
fn line_is_split_into_shell_words() {
    for (line, words) in [
        ("etcdtop status", &["etcdtop", "status"][..]),
        ("  a   b  # c 'd", &["a", "b"]),
        ("a#b c", &["a#b", "c"]),
        (r#"defrag --rule "a > 0.8 || b""#, &["defrag", "--rule", "a > 0.8 || b"]),
        (r"--url 'http://*:2381'", &["--url", "http://*:2381"]),
        (r#"a'b c'"d e"\ f ''"#, &["ab cd e f", ""]),
        (r#""a\"b\\c\d""#, &[r#"a"b\c\d"#]),
        ("# nothing", &[]),
    ] {
        assert_eq!(split(line).unwrap(), words, "{line}");
    }
    for line in ["a | b", "a > b", "a $B", "a `b`", "http://*:1", "a \"$B\"", "a 'b", "a \"b", "a; b", "~/x"]
    {
        assert!(split(line).is_err(), "{line}");
    }
}

#[test]
fn split_words_match_sh() {
    for line in [r#"a'b c'"d e"\ f '' "x\"y\\z\w""#, "a#b c # d", r#"--rule "dbQuotaUsage > 0.8 || x""#] {
        let output = std::process::Command::new("sh")
            .args(["-c", &format!("printf '%s\\n' {line}")])
            .output()
            .unwrap();
        let expected = String::from_utf8(output.stdout).unwrap();
        let words = split(line).unwrap();
        assert_eq!(expected.lines().collect::<Vec<_>>(), words, "{line}");
    }
}
