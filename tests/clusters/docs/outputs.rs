//! Updates the output in `console` fences. Tests that run the commands call this if `UPDATE_DOCS=1` is set.

use std::fs;
use std::sync::Mutex;

use crate::common::repository::pages::directory;

/// Locked during an update, because several tests can write to the same page.
static PAGES: Mutex<()> = Mutex::new(());
/// Longer lines are cut. The table of `status` fits.
const MAX_COLUMNS: usize = 140;

/// Replaces the output in a fence. `start` is the comment before the fence and its first command.
pub fn store(name: &str, start: &str, printed: &[String]) {
    let _guard = PAGES.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let file = directory().join(name);
    let page = fs::read_to_string(&file).unwrap();
    let (before, rest) = page.split_once(start).unwrap_or_else(|| panic!("{name}: no {start}"));
    let (old, after) = rest.split_once("```").unwrap();
    let mut new = format!("{before}{start}");
    let mut old = old.lines().peekable();
    for printed in printed {
        let old_output: Vec<_> = std::iter::from_fn(|| old.next_if(|l| !l.starts_with("$ "))).collect();
        new += &shorten(printed, &old_output);
        new.extend(old.next().map(|command| format!("{command}\n")));
    }
    fs::write(&file, format!("{new}```{after}")).unwrap();
}

/// If the old output has a gap (`...`), keeps the same number of lines before and after it.
fn shorten(printed: &str, old: &[&str]) -> String {
    let mut lines: Vec<String> = printed.trim_matches('\n').lines().map(cut).collect();
    if let Some(gap) = old.iter().position(|l| *l == "...") {
        let last = old.len() - gap - 1;
        if lines.len() > gap + last + 1 {
            lines.splice(gap..lines.len() - last, ["...".to_owned()]);
        }
    }
    lines.into_iter().fold(String::new(), |all, line| all + &line + "\n")
}

fn cut(line: &str) -> String {
    if line.chars().count() <= MAX_COLUMNS {
        return line.trim_end().to_owned();
    }
    let kept: String = line.chars().take(MAX_COLUMNS - 4).collect();
    format!("{} ...", kept.trim_end())
}
