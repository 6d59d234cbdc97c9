//! Finds the commands of a page and the options in the comments before them.

use super::pages::pages;
use super::words::split;

/// The allowed reasons for commands that are not run.
pub const REASONS: &[&str] =
    &["it needs another host", "it needs systemd", "it needs Kubernetes", "it needs a second terminal"];

#[derive(Clone, Debug)]
pub struct CommandBlock {
    /// Page and line, for example `runbooks/triage.md:12`.
    pub at: String,
    /// The state of the cluster. `None`: the commands are not run.
    pub state: Option<String>,
    pub exit: i32,
    pub says: Vec<String>,
    pub screen: Option<String>,
    pub interrupted: bool,
    /// The comment and the first lines of a `console` fence, which also contains the output of its commands.
    pub with_output: Option<String>,
    pub commands: Vec<Vec<String>>,
}

/// Reads the options in the comment before a fence.
fn read_option(block: &mut CommandBlock, comment: &str) {
    let mut has_run_option = false;
    for part in comment.split(';') {
        let (name, value) = part.split_once(':').map_or((part.trim(), ""), |(n, v)| (n.trim(), v.trim()));
        match name {
            "run" => {
                assert!(STATES.contains(&value), "{}: no state {value:?}: {STATES:?}", block.at);
                block.state = Some(value.to_owned());
                has_run_option = true;
            }
            "not-run" => {
                assert!(
                    REASONS.contains(&value),
                    "{}: {value:?} is not an allowed reason: {REASONS:?}",
                    block.at
                );
                has_run_option = true;
            }
            "exit" => block.exit = value.parse().unwrap(),
            "says" => block.says = value.split(" | ").map(|s| s.trim().to_owned()).collect(),
            "screen" => block.screen = Some(value.to_owned()),
            "interrupted" => block.interrupted = true,
            _ => panic!("{}: unknown option {part:?}", block.at),
        }
    }
    assert!(has_run_option, "{}: the comment has neither run nor not-run", block.at);
}

/// Reads the blocks of a page. Panics if a block has no comment with its state.
pub fn blocks_of(name: &str, text: &str) -> Vec<CommandBlock> {
    let (mut found, mut comment) = (Vec::new(), None);
    let mut lines = text.lines().enumerate();
    while let Some((number, line)) = lines.next() {
        let Some(language) = line.trim_start().strip_prefix("```") else {
            let inner = line.trim().strip_prefix("<!--").and_then(|l| l.strip_suffix("-->")).map(str::trim);
            if !line.trim().is_empty() {
                comment = inner.map(str::to_owned);
            }
            continue;
        };
        let fence: Vec<&str> =
            lines.by_ref().map(|(_, l)| l).take_while(|l| !l.trim_start().starts_with("```")).collect();
        let options = comment.take();
        let is_console = language == "console";
        if language != "sh" && !is_console {
            continue;
        }
        let mut block = CommandBlock {
            at: format!("{name}:{}", number + 1),
            state: None,
            exit: 0,
            says: Vec::new(),
            screen: None,
            interrupted: false,
            with_output: None,
            commands: Vec::new(),
        };
        let options = options.unwrap_or_else(|| panic!("{}: there is no comment with the state", block.at));
        read_option(&mut block, &options);
        block.with_output = is_console.then(|| format!("<!-- {options} -->\n```console\n{}\n", fence[0]));
        let text = fence.join("\n").replace("\\\n", " ");
        for line in text.lines() {
            let line = if is_console { line.strip_prefix("$ ").unwrap_or_default() } else { line };
            let words = split(line).unwrap_or_else(|e| panic!("{}: {e}", block.at));
            if !words.is_empty() {
                block.commands.push(words);
            }
        }
        assert!(!block.commands.is_empty(), "{}: no command", block.at);
        found.push(block);
    }
    found
}

/// Pages that need several clusters. Another test runs their commands (tests/clusters/cli/fleet.rs).
const PAGES_WITH_OWN_TEST: &[&str] = &["guides/fleet.md"];

/// The blocks of all pages.
pub fn all() -> Vec<CommandBlock> {
    let tested = pages().into_iter().filter(|(name, _)| !PAGES_WITH_OWN_TEST.contains(&name.as_str()));
    tested.flat_map(|(name, text)| blocks_of(&name, &text)).collect()
}

/// The states of a cluster that a page can require.
pub const STATES: &[&str] = &[
    "healthy",
    "member-hung",
    "member-down",
    "no-quorum",
    "snapshot-directory",
    "nospace",
    "nospace-full",
    "auth",
    "tls",
    "tunnel",
];

/// The blocks for a state, in the order of pages and lines.
pub fn blocks_for(state: &str) -> Vec<CommandBlock> {
    let found: Vec<_> = all().into_iter().filter(|b| b.state.as_deref() == Some(state)).collect();
    assert!(!found.is_empty(), "no page has a block in the state {state}");
    found
}
