//! `etcdtop replay --events`: prints the timeline of a recording, in UTC.

use std::time::Duration;

use color_eyre::Result;
use color_eyre::eyre::OptionExt;
use jiff::Timestamp;
use serde::Serialize;

use crate::cli::output::{TextReport, Tone};
use crate::config::OutputFormat;
use crate::dashboard::state::recorded_timeline::{RecordedEvent, RecordedFinding, RecordedTimeline};
use crate::diagnose::Episode;
use crate::model::cluster::event::EventKind;
use crate::model::units::span;
use crate::model::{ClusterId, MemberId, Sentence, Severity, VerdictKind, sentence};
use crate::recording::Recording;

#[derive(Serialize)]
struct TimelineJson<'a> {
    cluster: &'a str,
    cluster_id: Option<ClusterId>,
    from: Timestamp,
    to: Timestamp,
    notes: &'a [String],
    events: Vec<TimelineEventJson<'a>>,
    findings: Vec<TimelineFindingJson<'a>>,
}

/// The fields that events and findings share.
#[derive(Serialize)]
struct TimelineRowJson<'a> {
    kind: &'static str,
    member_id: Option<MemberId>,
    member: Option<&'a String>,
    earliest: Timestamp,
    latest: Timestamp,
    severity: Severity,
    line: String,
}

#[derive(Serialize)]
struct TimelineEventJson<'a> {
    #[serde(flatten)]
    row: TimelineRowJson<'a>,
    verdict: Option<VerdictKind>,
    count: Option<u64>,
}

#[derive(Serialize)]
struct TimelineFindingJson<'a> {
    #[serde(flatten)]
    row: TimelineRowJson<'a>,
    name: &'static str,
    subject: Option<&'a str>,
    has_ended: bool,
    episodes: usize,
    peak: Option<f64>,
    unit: Option<&'static str>,
}

pub(super) fn print(recording: &Recording, format: OutputFormat) -> Result<()> {
    let timeline = RecordedTimeline::read(recording);
    let time = timeline.time.ok_or_eyre("no poll of the recording can be read: it is damaged")?;
    let notes = notes(recording);
    let json = TimelineJson {
        cluster: &timeline.cluster,
        cluster_id: timeline.cluster_id,
        from: time.from,
        to: time.to,
        notes: &notes,
        events: timeline.events.iter().map(|row| event_json(&timeline, row)).collect(),
        findings: timeline.findings.iter().map(|row| finding_json(&timeline, row)).collect(),
    };
    text(&timeline, time, &notes).print_as(format, &json)
}

/// Returns what the recording lacks.
fn notes(recording: &Recording) -> Vec<String> {
    let gaps = recording.gaps().map(|(start, length)| {
        format!("no data for {} after {}", span(length), recording.time_at(start).strftime("%F %T"))
    });
    recording.notices().into_iter().chain(gaps).collect()
}

fn event_json<'a>(timeline: &'a RecordedTimeline, recorded: &RecordedEvent) -> TimelineEventJson<'a> {
    let event = &recorded.event;
    TimelineEventJson {
        row: TimelineRowJson {
            kind: event.kind.into(),
            member_id: event.member_id(),
            member: event.member_id().and_then(|id| timeline.names.get(&id)),
            earliest: event.time.earliest,
            latest: event.time.latest,
            severity: event.severity,
            line: event.line.clone().with_full_names().to_string(),
        },
        verdict: (event.kind == EventKind::Verdict).then_some(recorded.verdict),
        count: match event.kind {
            EventKind::LeasesExpired(count) | EventKind::ProposalsFailed(count) => Some(count),
            _ => None,
        },
    }
}

fn finding_json<'a>(
    timeline: &'a RecordedTimeline,
    recorded: &'a RecordedFinding,
) -> TimelineFindingJson<'a> {
    let f = &recorded.finding;
    TimelineFindingJson {
        row: TimelineRowJson {
            kind: EventKind::Finding.into(),
            member_id: f.key.member,
            member: f.key.member.and_then(|id| timeline.names.get(&id)),
            earliest: recorded.time.from,
            latest: recorded.time.to,
            severity: recorded.worst_severity,
            line: f.past_line().with_full_names().to_string(),
        },
        name: f.key.rule.as_str(),
        subject: f.key.subject.as_deref(),
        has_ended: !recorded.is_open,
        episodes: f.life.current_episodes().len().max(1),
        peak: f.measurement.map(|m| m.peak),
        unit: f.measurement.map(|m| m.unit.into()),
    }
}

fn text(timeline: &RecordedTimeline, time: Episode, notes: &[String]) -> TextReport {
    let mut out = TextReport::default();
    let end = format_time(time.to, time.from);
    out.title(format!("Timeline of {}: {} to {end} UTC", timeline.cluster, time.from.strftime("%F %T")));
    for note in notes {
        out.row(Tone::Note, "data", note.clone());
    }
    let mut last_at = time.from;
    for RecordedEvent { event, verdict } in &timeline.events {
        let at = event.time.latest;
        if !is_same_day(at, last_at) {
            out.title(at.strftime("%F").to_string());
        }
        last_at = at;
        let tone = match (event.kind, event.severity) {
            (EventKind::Verdict, _) => Tone::from(*verdict),
            (_, Severity::Note) => Tone::Quiet,
            (_, severity) => severity.into(),
        };
        let mut line = event.line.clone();
        if !event.time.is_exact() {
            line = sentence!("since {}: {line}", format_time(event.time.earliest, at));
        }
        out.row(tone, &at.strftime("%T").to_string(), line);
    }
    if !timeline.findings.is_empty() {
        out.empty_line();
    }
    for row in &timeline.findings {
        out.row(row.worst_severity, row.worst_severity.as_str(), finding_line(row, time.from));
    }
    out
}

/// Returns a text such as `14:02:11 to 14:02:31 (20 s): the quorum was lost`.
fn finding_line(row: &RecordedFinding, start: Timestamp) -> Sentence {
    let Episode { from, to } = row.time;
    let end = if row.is_open { "the end of the recording".into() } else { format_time(to, from) };
    // The length must match the printed times.
    let seconds = to.as_second().abs_diff(from.as_second());
    let mut length = if seconds == 0 { "under 1 s".into() } else { span(Duration::from_secs(seconds)) };
    if let episodes @ [_, _, ..] = row.finding.life.current_episodes() {
        length = format!("{} episodes in {length}", episodes.len());
    }
    sentence!("{} to {end} ({length}): {}", format_time(from, start), row.finding.past_line())
}

/// The date is left out if it is that of `other`.
fn format_time(at: Timestamp, other: Timestamp) -> String {
    at.strftime(if is_same_day(at, other) { "%T" } else { "%F %T" }).to_string()
}

fn is_same_day(a: Timestamp, b: Timestamp) -> bool {
    a.as_second().div_euclid(86_400) == b.as_second().div_euclid(86_400)
}
