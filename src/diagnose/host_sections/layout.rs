//! Lays out a section as lines of text, for a screen and for `diagnose`.

use itertools::Itertools;
use unicode_width::UnicodeWidthStr;

use super::section::{HostRow, HostSection};

const GAP: &str = "  ";
/// The mark of a row and a space.
const MARK_WIDTH: usize = 2;

/// The widths of the columns of a section.
pub struct SectionLayout<'a> {
    section: &'a HostSection,
    widths: Vec<usize>,
}

impl<'a> SectionLayout<'a> {
    /// The first column gets the part of `width` that the others leave, or less.
    pub fn new(section: &'a HostSection, width: usize) -> Self {
        let mut widths = vec![0];
        widths.extend(section.columns.iter().map(|head| head.width()));
        for row in &section.rows {
            for (width, cell) in widths.iter_mut().zip(&row.cells).skip(1) {
                *width = cell.width().max(*width);
            }
        }
        let others = widths.iter().sum::<usize>() + GAP.len() * section.columns.len();
        let room = width.saturating_sub(MARK_WIDTH + others);
        let names = section.rows.iter().filter_map(|row| Some(row.cells.first()?.width()));
        widths[0] = names.map(|width| width.min(room)).fold(section.title.width(), usize::max);
        Self { section, widths }
    }

    /// Returns the title and the heads of the columns. The line starts above the marks.
    pub fn head(&self) -> String {
        let title = pad(self.section.title, MARK_WIDTH + self.widths[0]);
        self.join(&title, self.section.columns)
    }

    /// Returns the cells of a row, without its mark. A first cell that is too long gets its own line.
    pub fn lines(&self, row: &HostRow) -> Vec<String> {
        match row.cells.split_first() {
            Some((first, rest)) if first.width() > self.widths[0] && !rest.is_empty() => {
                vec![first.clone(), self.join("", rest)]
            }
            Some((first, rest)) => vec![self.join(first, rest)],
            None => Vec::new(),
        }
    }

    fn join(&self, first: &str, rest: &[impl AsRef<str>]) -> String {
        let cells = [first].into_iter().chain(rest.iter().map(AsRef::as_ref));
        cells.zip(&self.widths).map(|(cell, width)| pad(cell, *width)).join(GAP).trim_end().to_owned()
    }
}

fn pad(text: &str, width: usize) -> String {
    format!("{text}{}", " ".repeat(width.saturating_sub(text.width())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_path_stays_whole_and_its_time_stays_in_its_column() {
        let row = |path: &str| HostRow { cells: vec![path.into(), "41 d ago".into()], ..HostRow::default() };
        let rows = vec![row("/bin/etcd"), row("/etc/systemd/system/etcd.service")];
        let section = HostSection { title: "FILES", columns: &["CHANGED"], rows };
        let layout = SectionLayout::new(&section, 24);
        assert_eq!(layout.head(), "FILES           CHANGED");
        assert_eq!(layout.lines(&section.rows[0]), ["/bin/etcd     41 d ago"]);
        assert_eq!(
            layout.lines(&section.rows[1]),
            ["/etc/systemd/system/etcd.service", "              41 d ago"]
        );
    }
}
