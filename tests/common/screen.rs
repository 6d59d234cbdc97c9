//! Reads the text of a dashboard's screen: its panes and its header.

/// Only the window with all keys has this text.
pub const HELP: &str = "a muted key says why";

/// A pane or a window.
struct Pane {
    /// The top line, from the title on.
    top: String,
    rows: Vec<String>,
}

fn panes(screen: &str) -> Vec<Pane> {
    let lines: Vec<Vec<char>> = screen.lines().map(|line| line.chars().collect()).collect();
    let mut panes = Vec::new();
    for (y, line) in lines.iter().enumerate() {
        // Neighbours can share their lines, and a scroll bar is a part of the frame.
        for left in (0..line.len()).filter(|x| "╭├┬┼".contains(line[*x]) && line.get(x + 1) == Some(&' '))
        {
            let Some(width) = line[left + 2..].iter().position(|c| "╮┤┬┼".contains(*c)) else {
                continue;
            };
            let text = |row: &[char]| -> String { row.iter().skip(left + 2).take(width).collect() };
            let is_inside = |row: &[char]| row.get(left).is_some_and(|c| "│┃┤".contains(*c));
            let rows = lines[y + 1..].iter().take_while(|row| is_inside(row));
            let rows = rows.map(|row| text(row).trim_end().to_owned()).collect();
            panes.push(Pane { top: text(line), rows });
        }
    }
    panes
}

/// Returns the rows of the first pane or window whose title starts with `title`, or nothing if there is none.
/// The rows contain neither the frame nor the column of the cursor.
pub fn pane(screen: &str, title: &str) -> Vec<String> {
    panes(screen).into_iter().find(|pane| pane.top.starts_with(title)).map_or_else(Vec::new, |pane| pane.rows)
}

/// Returns the rows of a pane as one text.
pub fn pane_text(screen: &str, title: &str) -> String {
    unwrap_rows(&pane(screen, title))
}

fn unwrap_rows(rows: &[impl AsRef<str>]) -> String {
    let rows: Vec<_> = rows.iter().map(|row| row.as_ref().trim()).filter(|row| !row.is_empty()).collect();
    rows.join(" ")
}

/// Returns the first row, which has the verdict.
pub fn verdict(screen: &str) -> &str {
    screen.lines().next().unwrap_or_default()
}

/// Returns the two rows below the verdict as one text.
pub fn summary(screen: &str) -> String {
    unwrap_rows(&screen.lines().skip(1).take(2).collect::<Vec<_>>())
}

/// Returns whether the screen has a text. In the header or in a pane, it can continue in the next row.
pub fn shows(screen: &str, text: &str) -> bool {
    if screen.contains(text) {
        return true;
    }
    let panes = panes(screen);
    // The output of a command has no header.
    !panes.is_empty() && summary(screen).contains(text)
        || panes.iter().any(|pane| unwrap_rows(&pane.rows).contains(text))
}

/// Returns whether the cluster has `count` members, and all are healthy.
/// Only then can a finding take the place of their number, as in `1 of 3 members: slow disk` on a busy machine.
pub fn has_healthy_members(screen: &str, count: usize) -> bool {
    let texts = [
        format!(" {count} of {count} members healthy"),
        format!(" {count}/{count} healthy"),
        format!(" of {count} members: "),
    ];
    texts.iter().any(|text| verdict(screen).contains(text))
}
