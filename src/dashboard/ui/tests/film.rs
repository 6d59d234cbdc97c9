//! Twenty minutes with five faults. The cells of each chart must agree with what the tables have shown.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use itertools::Itertools;
use jiff::Timestamp;
use ratatui::buffer::Cell;
use ratatui::style::Style;

use super::latency::took;
use super::*;
use crate::dashboard::state::frame::ClickTarget;
use crate::dashboard::ui::style::{MEMBERS, PLAIN};
use crate::dashboard::ui::theme;
use crate::diagnose::signals::names;
use crate::model::metrics::Histogram;
use crate::model::{MemberView, RaftIndex, Revision};
use crate::testing::{cluster_without_findings, test_time};

const LENGTH: u32 = 20 * 60;
/// In seconds. It is not a multiple of the scrape interval, so the frames show scrapes of every age.
const FRAME_INTERVAL: u32 = 3;
/// At 80x40, the panes share their frame lines, and the charts have two rows.
const SIZES: [(u16, u16); 4] = [(80, 24), (80, 40), (120, 40), (200, 50)];

/// The leader m1 has the most work with it.
const BURST: Range<u32> = 121..125;
const SLOW_DISK_OF_M2: Range<u32> = 300..360;
const SLOW_NETWORK_OF_M3: Range<u32> = 480..600;
const DEATH_OF_M2: Range<u32> = 720..780;
const SLOW_DISK_OF_ALL: Range<u32> = 840..850;
/// Another tool defragments each member in turn, for 7 s.
const DEFRAGMENTATION: u32 = 1_000;

/// The start of the title of each chart, with its signal.
const CHARTS: [(&str, &str); 5] = [
    ("Writes", names::WRITES),
    ("WAL fsync p99", names::FSYNC),
    ("DB size", names::DB_SIZE),
    ("CPU usage", names::CPU),
    ("Round trip p99", names::ROUND_TRIP),
];

fn at(second: u32) -> Timestamp {
    test_time() + Duration::from_secs(second.into())
}

/// Returns how many seconds of a fault have passed.
fn time_in(fault: &Range<u32>, second: u32) -> u64 {
    (second.clamp(fault.start, fault.end) - fault.start).into()
}

/// Returns a histogram of `all` calls, of which `slow` took `millis`.
fn calls(all: u64, slow: u64, millis: u64) -> Histogram {
    let mut histogram = took(3, all - slow);
    histogram.add(&took(millis, slow));
    histogram
}

fn view_at(second: u32) -> ClusterEvidence {
    let mut view = cluster_without_findings(3);
    view.at = at(second);
    let ids = view.members.iter().filter_map(|m| m.id).collect_vec();
    for (index, m) in (0..).zip(&mut view.members) {
        let defragmentation = DEFRAGMENTATION + 7 * index..DEFRAGMENTATION + 7 * (index + 1);
        let is_dead = index == 1 && DEATH_OF_M2.contains(&second);
        let silence = if is_dead { DEATH_OF_M2 } else { defragmentation.clone() };
        let polled = if silence.contains(&second) { silence.start - 1 } else { second };
        let is_small = polled >= defragmentation.end;
        poll(m, polled, is_small);
        let scraped = if is_dead { polled } else { second } / 5 * 5;
        scrape(m, index, scraped, &ids);
        let metrics = m.metrics_mut();
        metrics.defrag_inflight = Some(defragmentation.contains(&scraped));
        metrics.defragmentations = Some((scraped >= defragmentation.end).into());
        metrics.defragmentation_millis = metrics.defragmentations.map(|count| count * 7_000);
        if polled < second {
            m.state = if is_dead { MemberState::Refused } else { MemberState::Defragmenting };
            m.since = at(silence.start);
            m.latency = None;
            m.lag = None;
        }
    }
    view
}

fn poll(m: &mut MemberView, second: u32, is_small: bool) {
    let burst = time_in(&BURST, second);
    let writes = 1_000 + 31 * u64::from(second) + 8_000 * burst;
    m.status_at = Some(at(second));
    m.status_requested_at = m.status_at;
    let status = m.status.as_mut().unwrap();
    status.revision = Revision(writes.try_into().unwrap());
    status.raft_index = RaftIndex(writes);
    status.raft_applied_index = status.raft_index;
    let in_use = (40 << 20) + (u64::from(second) << 12);
    status.db_size_in_use = Some(Bytes(in_use));
    status.db_size = Some(Bytes(in_use + if is_small { 0 } else { (8 + 12 * burst) << 20 }));
}

fn scrape(m: &mut MemberView, index: u32, second: u32, ids: &[MemberId]) {
    m.metrics_at = Some(at(second));
    m.metrics_requested_at = m.metrics_at;
    let metrics = m.metrics_mut();
    let seconds = u64::from(second) + 100;
    metrics.cpu_millis = Some(50 * seconds + time_in(&BURST, second) * if index == 0 { 3_000 } else { 300 });
    let slow = if index == 1 { time_in(&SLOW_DISK_OF_M2, second) } else { 0 };
    let mut fsync = calls(20 * seconds, 10 * slow, 700);
    fsync.add(&took(200, 10 * time_in(&SLOW_DISK_OF_ALL, second)));
    metrics.wal_fsync = Some(fsync);
    let peers = (0..).zip(ids).filter(|(peer, _)| *peer != index);
    let round_trips = peers.map(|(peer, id)| {
        let slow = if index == 2 || peer == 2 { time_in(&SLOW_NETWORK_OF_M3, second) / 30 } else { 0 };
        (*id, calls(10 + u64::from(second) / 30, slow, 400))
    });
    metrics.peer_rtt = round_trips.collect();
}

/// The value of each member in the tables.
type Row = [Option<f64>; 3];

fn highest(row: Row) -> Option<f64> {
    row.into_iter().flatten().reduce(f64::max)
}

/// Returns the highest value of each member.
fn peaks(rows: &[Row]) -> Row {
    [0, 1, 2].map(|member| rows.iter().filter_map(|row| row[member]).reduce(f64::max))
}

/// Reads the first number of a text, with its unit.
fn number(text: &str) -> Option<f64> {
    let mut words = text.split_whitespace();
    let number: f64 = words.next()?.replace([',', '~'], "").trim_end_matches("/s").parse().ok()?;
    let factor = match words.next().unwrap_or_default().trim_end_matches(',') {
        "ms" => 1e-3,
        "MiB" => f64::from(1 << 20),
        "GiB" => f64::from(1 << 30),
        _ => 1.0,
    };
    Some(number * factor)
}

/// A number on screen has two significant digits.
fn is_rounded(shown: Option<f64>, exact: Option<f64>) -> bool {
    shown.zip(exact).is_some_and(|(shown, exact)| (shown - exact).abs() <= 0.05 * exact)
}

fn color(style: Style) -> Color {
    let mut buffer = Buffer::empty(Rect::new(0, 0, 1, 1));
    buffer.set_style(buffer.area, style);
    theme::apply(DisplayStyle::default(), buffer.area, &mut buffer);
    buffer.content[0].fg
}

/// Returns the highest dot of a braille pattern. The lowest one is 0.
fn top_dot(cell: &Cell) -> Option<u16> {
    let bits = u32::from(cell.symbol().chars().next()?).checked_sub(0x2800).filter(|bits| *bits < 256)?;
    (0..).zip([0xc0, 0x24, 0x12, 0x09]).filter(|(_, row)| bits & row != 0).map(|(dot, _)| dot).last()
}

/// The highest cell of the line in one column.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Tip {
    /// From the bottom, as `dot` is.
    row: u16,
    dot: u16,
    color: Color,
}

/// What a reader sees of a chart.
struct DrawnChart {
    name: &'static str,
    signal: &'static str,
    /// The text after the name.
    title: String,
    caption: String,
    rows: u16,
    /// The row and the value of each label, from the bottom.
    labels: Vec<(u16, f64)>,
    /// The last one is the value of now.
    tips: Vec<Option<Tip>>,
    /// The rows of each column that have a dot of any colour.
    drawn_rows: Vec<Vec<u16>>,
    /// The seconds that each column covers.
    seconds: Vec<Range<usize>>,
}

impl DrawnChart {
    /// `colors` are those of the lines. A dotted limit has another one.
    fn read(
        buffer: &Buffer,
        plot: Rect,
        [from, to]: [Timestamp; 2],
        now: u32,
        colors: &[Color],
    ) -> Option<Self> {
        let text = |y, columns: Range<u16>| columns.map(|x| buffer[(x, y)].symbol()).collect::<String>();
        let frame_line = |y| text(y, plot.x - 8..plot.right() + 1).replace('─', " ");
        let title = frame_line(plot.y - 1);
        let (name, signal) = CHARTS.into_iter().find(|(name, _)| title.trim_start().starts_with(name))?;
        let y_of = |row| plot.bottom() - 1 - row;
        let tip = |x| {
            (0..plot.height).rev().find_map(|row| {
                let cell = &buffer[(x, y_of(row))];
                let dot = 4 * row + top_dot(cell)?;
                colors.contains(&cell.fg).then_some(Tip { row, dot, color: cell.fg })
            })
        };
        let [from, to] = [from, to].map(|time| time.duration_since(test_time()).as_millis());
        let millis = |x: u16| from + (to - from) / i128::from(plot.width) * i128::from(x);
        let now = usize::try_from(now).unwrap();
        let second = |millis: i128| usize::try_from(millis / 1_000).unwrap_or(0).min(now + 1);
        let past = (0..plot.width).map(|x| second(millis(x))..second(millis(x + 1) + 999));
        let label = |row| Some((row, number(&text(y_of(row), plot.x - 8..plot.x - 1))?));
        Some(Self {
            name,
            signal,
            title: title.trim_start()[name.len()..].to_owned(),
            caption: frame_line(plot.bottom())
                .split_whitespace()
                .filter(|word| !word.contains(':'))
                .join(" "),
            rows: plot.height,
            labels: (0..plot.height).filter_map(label).collect(),
            tips: (plot.x..=plot.right()).map(tip).collect(),
            drawn_rows: (plot.x..=plot.right())
                .map(|x| (0..plot.height).filter(|row| top_dot(&buffer[(x, y_of(*row))]).is_some()).collect())
                .collect(),
            seconds: past.chain(std::iter::once(now..now + 1)).collect(),
        })
    }

    fn top(&self) -> f64 {
        self.labels.last().unwrap().1
    }

    /// Returns where a value can be on a linear scale that ends anywhere in the highest row.
    fn dots_of(&self, value: f64) -> RangeInclusive<f64> {
        let share = value / self.top();
        share * f64::from(4 * self.rows - 4) - 0.51..=share * f64::from(4 * self.rows - 1) + 0.51
    }

    /// Returns the member whose colour the line has.
    fn member(&self, colors: &[Color]) -> Option<usize> {
        let tip = self.tips.iter().flatten().next()?;
        colors[..3].iter().position(|color| *color == tip.color)
    }

    fn check_column(&self, x: usize, row: Row, member: Option<usize>) -> Result<(), &'static str> {
        let Some(peak) = highest(row) else { return Ok(()) };
        ensure(peak <= self.top() * 1.000_001, "a value is above the scale")?;
        let dots = self.dots_of(peak);
        let has_peak =
            |row: &u16| f64::from(4 * row) <= *dots.end() && f64::from(4 * row + 3) >= *dots.start();
        ensure(self.drawn_rows[x].iter().any(has_peak), "the highest value is not drawn")?;
        let Some(value) = member.map_or(Some(peak), |member| row[member]) else { return Ok(()) };
        let tip = self.tips[x].ok_or("a known value is a gap")?;
        ensure(self.dots_of(value).contains(&tip.dot.into()), "the line is not at its value")?;
        for &(label_row, label) in &self.labels {
            let is_right = if value >= label { tip.row >= label_row } else { tip.row <= label_row };
            ensure(is_right, "the line is on the wrong side of a label")?;
        }
        Ok(())
    }

    fn check(&self, table: &[Row], colors: &[Color]) -> Result<(), String> {
        let ends = [self.labels.first(), self.labels.last()].map(|label| label.map(|(row, _)| *row));
        ensure(ends == [Some(0), Some(self.rows - 1)] && self.labels[0].1 == 0.0, "an end has no label")?;
        let columns = self.seconds.iter().map(|seconds| peaks(&table[seconds.clone()])).collect_vec();
        ensure(self.tips.iter().flatten().map(|tip| tip.color).all_equal(), "the line has several colours")?;
        let member = self.member(colors);
        for (x, row) in columns.iter().enumerate() {
            self.check_column(x, *row, member).map_err(|error| format!("{error}: column {x}, {row:?}"))?;
        }
        let last = table[table.len() - 1];
        let title = self.title.trim_start();
        let (name, value) = if title.starts_with('m') { title.split_at(2) } else { ("", title) };
        let named = (0..3).find(|i| name == format!("m{}", i + 1));
        let now = named.map_or(highest(last), |named| last[named]);
        // A narrow title has only the member that is above a limit.
        ensure(
            member.is_none() || named == member || now == highest(last),
            "the title names another member",
        )?;
        let value = number(value.split(", ").next().unwrap());
        ensure(now.is_none() || is_rounded(value, now), "the title is not the end of the line")?;
        let all = peaks(&columns);
        if let Some((_, name)) = self.caption.split_once(" on ") {
            let owners = all.iter().positions(|peak| *peak == highest(all)).map(|i| format!("m{}", i + 1));
            ensure(owners.eq([name]), "the caption names a member that does not stand out")?;
        }
        Ok(())
    }
}

fn ensure(is_true: bool, error: &'static str) -> Result<(), &'static str> {
    if is_true { Ok(()) } else { Err(error) }
}

fn read_charts(s: &mut State, (width, height): (u16, u16), now: u32, colors: &[Color]) -> Vec<DrawnChart> {
    s.display.size = (width, height);
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    let layout = draw(s, buffer.area, &mut buffer);
    let charts = layout.targets.iter().filter_map(|(plot, target)| match target {
        ClickTarget::Times(from, to) => DrawnChart::read(&buffer, *plot, [*from, *to], now, colors),
        _ => None,
    });
    charts.collect()
}

#[test]
fn charts_agree_with_the_tables_for_twenty_minutes() {
    let colors = [MEMBERS[0], MEMBERS[1], MEMBERS[2], PLAIN].map(color);
    let mut s = state(&[]);
    let mut tables: BTreeMap<&str, Vec<Row>> = BTreeMap::new();
    let mut followed = BTreeSet::new();
    for second in 0..LENGTH {
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view_at(second)))));
        for (_, signal) in CHARTS {
            let value =
                |i: usize| Some(s.shown.reading(&s.shown.evidence().members[i], signal)?.current()?.number);
            tables.entry(signal).or_default().push([0, 1, 2].map(value));
        }
        if second % 25 == 24 {
            press(&mut s, "n");
        }
        for size in SIZES.into_iter().filter(|_| second % FRAME_INTERVAL == 0) {
            let charts = read_charts(&mut s, size, second, &colors);
            assert!(!charts.is_empty(), "{second} s:\n{}", text(&mut s, size.0, size.1));
            for chart in charts {
                if let Err(error) = chart.check(&tables[chart.signal], &colors) {
                    panic!("{} at {second} s: {error}\n{}", chart.name, text(&mut s, size.0, size.1));
                }
                followed.extend(chart.member(&colors).map(|member| (chart.signal, member)));
            }
        }
    }
    for line in itertools::iproduct!([names::CPU, names::FSYNC, names::DB_SIZE], 0..3) {
        assert!(followed.contains(&line), "{line:?}: {followed:?}");
    }
}

/// The member dies while its line is the highest, so no other line can hide it.
#[test]
fn line_of_a_dead_member_ends_with_its_last_value() {
    let colors = [MEMBERS[0], MEMBERS[1], MEMBERS[2], PLAIN].map(color);
    let death = SLOW_DISK_OF_M2.start + 30;
    let now = death + 45;
    let mut dead = view_at(death - 1).members[1].clone();
    (dead.state, dead.since, dead.latency, dead.lag) = (MemberState::Refused, at(death), None, None);
    let mut s = state(&[]);
    for second in SLOW_DISK_OF_M2.start - 20..=now {
        let mut view = view_at(second);
        if second >= death {
            view.members[1] = dead.clone();
        }
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view))));
    }
    for size in SIZES {
        let charts = read_charts(&mut s, size, now, &colors);
        let chart = charts.iter().find(|chart| chart.signal == names::FSYNC).unwrap();
        let last = chart.tips.iter().rposition(|tip| tip.is_some_and(|tip| tip.color == colors[1])).unwrap();
        // A value is valid until the next scrape is due.
        let end = u32::try_from(chart.seconds[last].start).unwrap();
        assert!(end <= death + 5, "{end} s:\n{}", text(&mut s, size.0, size.1));
    }
}

#[test]
fn mono_and_ascii_keep_the_past_peak_of_any_member() {
    let mut s = state(&[]);
    for second in SLOW_DISK_OF_M2.start - 20..SLOW_DISK_OF_M2.end + 45 {
        update(&mut s, Message::Recorded(RecordingEntry::View(Arc::new(view_at(second)))));
    }
    while s.followed_member() != s.shown.evidence().members[1].id {
        press(&mut s, "n");
    }
    // Each symbol above the lowest row of the fsync chart.
    let mut peak = |theme, symbols| {
        s.display.style = DisplayStyle { theme, symbols, ..DisplayStyle::default() };
        let rows = pane(&text(&mut s, 80, 24), "WAL fsync");
        rows[..rows.len() - 1].concat()
    };
    let colored = peak(ThemeName::Dark, SymbolSet::Unicode);
    assert_eq!(peak(ThemeName::Mono, SymbolSet::Unicode), colored);
    assert!(peak(ThemeName::Mono, SymbolSet::NoBraille).contains("**********"), "{colored}");
    s.display.style.symbols = SymbolSet::Ascii;
    let ascii = text(&mut s, 80, 24);
    assert!(ascii.lines().any(|row| row.contains(" 1 s|") && row.contains("**********")), "{ascii}");
}
