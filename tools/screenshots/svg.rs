//! Draws screens as SVG: one screen as a picture, several as an animation.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

/// The size of a character cell.
const CELL: (f32, f32) = (8.4, 17.0);
const MARGIN: f32 = 12.0;
const BACKGROUND: &str = "#101216";
const TEXT: &str = "#d6d9e0";

/// The rows of a screen as SVG elements. Equal rows give equal texts.
pub type Frame = Vec<String>;

pub fn frame(screen: &vt100::Screen) -> Frame {
    (0..screen.size().0).map(|row| draw_row(screen, row)).collect()
}

pub fn picture(screen: &vt100::Screen) -> String {
    document(screen.size(), &frame(screen).concat())
}

/// Shows each frame from its time until the next one, and starts again at the end.
pub fn animation(size: (u16, u16), frames: &[(Duration, Frame)], length: Duration) -> String {
    let mut body = String::new();
    for row in 0..usize::from(size.0) {
        // Most rows are the same in many frames, so each different row is written once, with the times that show it.
        let mut versions: BTreeMap<&str, Vec<(f32, bool)>> = BTreeMap::new();
        let mut last = "";
        for (at, frame) in frames {
            let (now, share) = (frame[row].as_str(), at.as_secs_f32() / length.as_secs_f32());
            if now != last {
                versions.entry(last).or_default().push((share, false));
                versions.entry(now).or_default().push((share, true));
                last = now;
            }
        }
        for (elements, mut changes) in versions.into_iter().filter(|(elements, _)| !elements.is_empty()) {
            if changes[0].0 > 0.0 {
                changes.insert(0, (0.0, false));
            }
            let join =
                |text: fn(&(f32, bool)) -> String| changes.iter().map(text).collect::<Vec<_>>().join(";");
            let times = join(|(share, _)| format!("{share:.4}"));
            let values = join(|(_, is_shown)| if *is_shown { "inline" } else { "none" }.to_owned());
            let _ = writeln!(
                body,
                "<g><animate attributeName=\"display\" dur=\"{:.1}s\" repeatCount=\"indefinite\" calcMode=\"discrete\" \
                 keyTimes=\"{times}\" values=\"{values}\"/>{elements}</g>",
                length.as_secs_f32()
            );
        }
    }
    document(size, &body)
}

fn document((rows, columns): (u16, u16), body: &str) -> String {
    let width = f32::from(columns) * CELL.0 + 2.0 * MARGIN;
    let height = f32::from(rows) * CELL.1 + 2.0 * MARGIN;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width:.0}\" height=\"{height:.0}\" \
         viewBox=\"0 0 {width:.0} {height:.0}\">\n\
         <rect width=\"100%\" height=\"100%\" rx=\"8\" fill=\"{BACKGROUND}\"/>\n\
         <g font-family=\"DejaVu Sans Mono, Menlo, Consolas, monospace\" font-size=\"14\" xml:space=\"preserve\">\n\
         {body}</g>\n</svg>\n"
    )
}

/// One element for neighbouring cells of the same style.
fn draw_row(screen: &vt100::Screen, row: u16) -> String {
    let (mut out, mut column) = (String::new(), 0);
    while let Some(cell) = screen.cell(row, column)
        && column < screen.size().1
    {
        let (style, start) = (Style::new(cell), column);
        let mut text = String::new();
        while let Some(next) = screen.cell(row, column).filter(|next| Style::new(next) == style) {
            text.push_str(if next.has_contents() { next.contents() } else { " " });
            column += if next.is_wide() { 2 } else { 1 };
        }
        style.draw(&mut out, &text, [start, column], row);
    }
    out
}

#[derive(PartialEq)]
struct Style {
    color: String,
    background: Option<String>,
    is_bold: bool,
    /// Drawn as shapes, because fonts leave gaps between blocks.
    is_graphic: bool,
}

impl Style {
    fn new(cell: &vt100::Cell) -> Self {
        let (mut color, mut background) = (rgb(cell.fgcolor()), rgb(cell.bgcolor()));
        if cell.inverse() {
            std::mem::swap(&mut color, &mut background);
            color.get_or_insert_with(|| BACKGROUND.into());
            background.get_or_insert_with(|| TEXT.into());
        }
        Self {
            color: color.unwrap_or_else(|| TEXT.into()),
            background,
            is_bold: cell.bold(),
            is_graphic: cell.contents().chars().next().is_some_and(|c| shapes(c).is_some()),
        }
    }

    fn draw(&self, out: &mut String, text: &str, [from, to]: [u16; 2], row: u16) {
        let (x, y) = (MARGIN + f32::from(from) * CELL.0, MARGIN + f32::from(row) * CELL.1);
        let width = f32::from(to - from) * CELL.0;
        if let Some(background) = &self.background {
            let _ = write!(
                out,
                "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{}\" fill=\"{background}\"/>",
                CELL.1
            );
        }
        if text.trim().is_empty() {
            return;
        }
        let color = &self.color;
        if self.is_graphic {
            let mut path = String::new();
            let mut opacity = 1.0;
            for (i, c) in (0_u16..).zip(text.chars()) {
                let Some((rectangles, shade)) = shapes(c) else { continue };
                opacity = shade;
                for [left, top, w, h] in rectangles {
                    let (left, top) = (x + (f32::from(i) + left) * CELL.0, y + top * CELL.1);
                    let (w, h) = (w * CELL.0, h * CELL.1);
                    let _ = write!(path, "M{left:.1} {top:.1}h{w:.1}v{h:.1}h-{w:.1}z");
                }
            }
            let _ = writeln!(out, "<path fill=\"{color}\" fill-opacity=\"{opacity}\" d=\"{path}\"/>");
            return;
        }
        let text =
            text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace(' ', "\u{a0}");
        let bold = if self.is_bold { " font-weight=\"bold\"" } else { "" };
        let _ = writeln!(
            out,
            "<text x=\"{x:.1}\" y=\"{:.1}\" textLength=\"{width:.1}\" lengthAdjust=\"spacingAndGlyphs\" \
             fill=\"{color}\"{bold}>{text}</text>",
            y + 13.0,
        );
    }
}

/// The rectangles of a block, a line or a braille pattern, as shares of a cell: left, top, width, height. With the
/// opacity. `None` for other characters.
fn shapes(c: char) -> Option<(Vec<[f32; 4]>, f32)> {
    let one = |rectangle| Some((vec![rectangle], 1.0));
    match c {
        '▁'..='█' => {
            let eighths = u8::try_from(u32::from(c) - u32::from('▁') + 1).map_or(0.0, f32::from);
            one([0.0, 1.0 - eighths / 8.0, 1.0, eighths / 8.0])
        }
        '░' => Some((vec![[0.0, 0.0, 1.0, 1.0]], 0.25)),
        '▒' => Some((vec![[0.0, 0.0, 1.0, 1.0]], 0.45)),
        '▓' => Some((vec![[0.0, 0.0, 1.0, 1.0]], 0.7)),
        '─' => one([0.0, 0.47, 1.0, 0.07]),
        '━' => one([0.0, 0.42, 1.0, 0.17]),
        '│' => one([0.44, 0.0, 0.12, 1.0]),
        '┃' => one([0.33, 0.0, 0.34, 1.0]),
        // The corners of a font would not meet these lines.
        '╭' | '╮' | '╰' | '╯' | '├' | '┤' | '┬' | '┴' | '┼' => {
            let arms = [
                ("╮╯┤┬┴┼", [0.0, 0.47, 0.56, 0.07]),
                ("╭╰├┬┴┼", [0.44, 0.47, 0.56, 0.07]),
                ("╰╯├┤┴┼", [0.44, 0.0, 0.12, 0.54]),
                ("╭╮├┤┬┼", [0.44, 0.47, 0.12, 0.53]),
            ];
            Some((
                arms.into_iter().filter(|(symbols, _)| symbols.contains(c)).map(|(_, arm)| arm).collect(),
                1.0,
            ))
        }
        '\u{2800}'..='\u{28ff}' => {
            // The dots in the order of their bits: left, top.
            const DOTS: [(f32, f32); 8] = [
                (0.1, 0.0),
                (0.1, 0.25),
                (0.1, 0.5),
                (0.6, 0.0),
                (0.6, 0.25),
                (0.6, 0.5),
                (0.1, 0.75),
                (0.6, 0.75),
            ];
            let bits = u32::from(c) - 0x2800;
            let dots = (0..).zip(DOTS).filter(|(bit, _)| bits >> bit & 1 == 1);
            Some((dots.map(|(_, (left, top))| [left, top + 0.03, 0.32, 0.19]).collect(), 1.0))
        }
        _ => None,
    }
}

fn rgb(color: vt100::Color) -> Option<String> {
    const PALETTE: [&str; 16] = [
        "#1c1f26", "#e06c75", "#98c379", "#e5c07b", "#61afef", "#c678dd", "#56b6c2", "#abb2bf", "#5c6370",
        "#ff7a85", "#b5e890", "#ffd68a", "#7fc1ff", "#de8ff5", "#6fd3e0", "#ffffff",
    ];
    match color {
        vt100::Color::Default => None,
        vt100::Color::Idx(n @ 0..16) => Some(PALETTE[usize::from(n)].into()),
        vt100::Color::Idx(n @ 16..232) => {
            let level = |i: u8| if i == 0 { 0 } else { 55 + 40 * u16::from(i) };
            let n = n - 16;
            Some(format!("#{:02x}{:02x}{:02x}", level(n / 36), level(n / 6 % 6), level(n % 6)))
        }
        vt100::Color::Idx(n) => {
            let grey = 8 + u16::from(n - 232) * 10;
            Some(format!("#{grey:02x}{grey:02x}{grey:02x}"))
        }
        vt100::Color::Rgb(r, g, b) => Some(format!("#{r:02x}{g:02x}{b:02x}")),
    }
}
