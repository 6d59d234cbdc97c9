//! Runs the scripts in `tests/data/timeline`. Its README has their format.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use jiff::{SignedDuration, Timestamp};

use etcdtop::diagnose::{Diagnoser, Diagnosis, Finding, Input, Purpose, Sources, list_recent_events};
use etcdtop::host::read_named_log;
use etcdtop::model::lease_call::{LeaseCall, LeaseOutcome};
use etcdtop::model::member::MemberLog;
use etcdtop::model::metrics::Histogram;
use etcdtop::model::metrics::totals::ClusterTotals;
use etcdtop::model::{ClusterEvidence, Event, EventKind, MemberState, MemberView, Role, Term, TimeSpan};
use etcdtop_diagnosis::testing::{cluster_without_findings, test_time, with_host};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/timeline");
const SECOND: SignedDuration = SignedDuration::from_secs(1);

/// A cluster, and the etcdtop that watches it.
struct World {
    view: ClusterEvidence,
    logs: BTreeMap<usize, String>,
    stored: ClusterTotals,
    watcher: Option<Watcher>,
}

#[derive(Default)]
struct Watcher {
    diagnoser: Diagnoser,
    last: Option<(ClusterEvidence, Diagnosis)>,
    events: Vec<Event>,
}

fn parse_time(text: &str) -> Timestamp {
    format!("{}T{text}Z", test_time().strftime("%F")).parse().unwrap()
}

fn parse_duration(text: &str) -> Duration {
    text.parse::<SignedDuration>().unwrap().unsigned_abs()
}

/// Returns a histogram with the buckets of etcd.
fn calls(time: Duration, count: u64) -> Histogram {
    let bounds = (0..14).map(|power| f64::from(1 << power) / 1e3).chain([f64::INFINITY]);
    Histogram {
        buckets: bounds.map(|bound| (bound, if time.as_secs_f64() <= bound { count } else { 0 })).collect(),
    }
}

fn index_of(name: &str) -> usize {
    name[1..].parse::<usize>().unwrap() - 1
}

fn format_span(time: TimeSpan) -> String {
    [time.earliest, time.latest].map(|at| at.strftime("%T").to_string()).iter().dedup().join("-")
}

impl World {
    fn new(at: Timestamp) -> Self {
        let mut view = cluster_without_findings(3);
        view.at = at;
        for m in &mut view.members {
            m.since = at;
            m.metrics = None;
            m.metrics_mut().started_at = Some(at - SignedDuration::from_hours(5));
            m.metrics_mut().leader_changes = Some(1);
        }
        Self { view, logs: BTreeMap::new(), stored: ClusterTotals::default(), watcher: None }
    }

    /// A watcher polls each second.
    fn go_to(&mut self, at: Timestamp) {
        assert!(at >= self.view.at, "{at} is in the past");
        while self.view.at < at {
            self.poll();
            self.view.at += SECOND;
        }
    }

    /// Every fifth poll has a scrape, and so does the first.
    fn poll(&mut self) {
        let Some(watcher) = &mut self.watcher else { return };
        let at = self.view.at;
        let mut view = self.view.clone();
        if watcher.last.as_ref().is_some_and(|(last, _)| last.at == at) {
            return;
        }
        for (index, m) in view.members.iter_mut().enumerate() {
            let last = watcher.last.as_ref().map(|(last, _)| &last.members[index]);
            let responds = m.state.is_responding();
            m.status_at = if responds { Some(at) } else { last.and_then(|last| last.status_at) };
            m.status_requested_at = m.status_at;
            m.metrics_at = Some(at);
            if !responds || (last.is_some() && at.as_second() % 5 != 0) {
                m.metrics = last.and_then(|last| last.metrics.clone());
                m.metrics_at = last.and_then(|last| last.metrics_at);
            }
            m.metrics_requested_at = m.metrics_at;
        }
        for (_, evidence) in &mut view.member_evidence {
            if let Some(Ok(log)) = evidence.log.as_mut().map(Arc::make_mut) {
                log.read_at = at;
            }
        }
        let diagnosis = watcher.diagnoser.observe(&Input::new(Arc::new(view.clone()), Purpose::Dashboard));
        // Each first poll has these.
        let is_first_look = |event: &&Event| {
            watcher.last.is_none() && matches!(event.kind, EventKind::Verdict | EventKind::Membership)
        };
        watcher.events.extend(diagnosis.events().iter().filter(|event| !is_first_look(event)).cloned());
        view.add_scrapes_to(&mut self.stored);
        watcher.last = Some((view, diagnosis));
    }

    fn run(&mut self, words: &[&str]) {
        let at = self.view.at;
        match *words {
            ["watch"] => {
                self.view.stored_totals = Some(Arc::new(self.stored.clone()));
                self.watcher = Some(Watcher::default());
            }
            ["from", "Prometheus"] => self.view.is_from_prometheus = true,
            ["quit"] => {
                self.poll();
                self.watcher = None;
            }
            ["operation", "since", from] => {
                self.watcher.as_mut().unwrap().diagnoser.add_operation(TimeSpan::new(parse_time(from), at));
            }
            ["no", "leader"] => self.view.leader = None,
            [name, "leads", "term", term] => self.elect(index_of(name), Term(term.parse().unwrap())),
            [name, "boots"] => {
                self.view = with_host(self.view.clone(), index_of(name), |_| {});
                self.view.host_totals.booted_at = Some(at);
            }
            [name, level @ ("logs" | "warns"), ref rest @ ..] => {
                self.log(index_of(name), level, &rest.join(" "));
            }
            [name, ref rest @ ..] => self.change_member(index_of(name), rest),
            [] => {}
        }
    }

    fn change_member(&mut self, index: usize, words: &[&str]) {
        let at = self.view.at;
        let ids = self.view.members.iter().map(|m| m.id.unwrap()).collect_vec();
        let m = &mut self.view.members[index];
        match *words {
            ["is", state] => set_state(m, serde_json::from_value(state.into()).unwrap(), at),
            ["starts"] => {
                set_state(m, MemberState::Ok, at);
                m.metrics = None;
                m.metrics_mut().started_at = Some(at);
                m.metrics_mut().leader_changes = Some(1);
            }
            ["forwards", "nothing"] => m.lease_call = Some(LeaseCall { at, outcome: LeaseOutcome::Failed }),
            ["forwards", "in", time] => {
                m.lease_call = Some(LeaseCall { at, outcome: LeaseOutcome::Answered(parse_duration(time)) });
            }
            ["counts", count, "fsyncs", "of", time] => {
                let new = calls(parse_duration(time), count.parse().unwrap());
                m.metrics_mut().wal_fsync.get_or_insert_with(|| calls(Duration::ZERO, 0)).add(&new);
            }
            ["counts", count, "round", "trips", "of", time, "to", peer] => {
                m.metrics_mut().peer_rtt =
                    vec![(ids[index_of(peer)], calls(parse_duration(time), count.parse().unwrap()))];
            }
            ["counts", count, "losses", "of", peer] => {
                m.metrics_mut().lost_connections = vec![(ids[index_of(peer)], count.parse().unwrap())];
            }
            ["counts", count, field] => {
                let mut sample = serde_json::to_value(m.metrics_mut()).unwrap();
                sample[field] = (sample[field].as_u64().unwrap_or(0) + count.parse::<u64>().unwrap()).into();
                *m.metrics_mut() = serde_json::from_value(sample).unwrap();
            }
            _ => panic!("unknown command {words:?}"),
        }
    }

    fn elect(&mut self, leader: usize, term: Term) {
        let view = &mut self.view.view;
        view.leader = view.members[leader].id;
        view.term = Some(term);
        for (index, m) in view.members.iter_mut().enumerate() {
            m.role = if index == leader { Role::Leader } else { Role::Follower };
            let status = m.status.as_mut().unwrap();
            status.leader = view.leader;
            status.raft_term = term;
            *m.metrics_mut().leader_changes.get_or_insert(0) += 1;
        }
    }

    /// A line is `MESSAGE` or `MESSAGE | FIELD=VALUE`. etcdtop's own parser reads it.
    fn log(&mut self, index: usize, level: &str, text: &str) {
        let mut text = text.to_owned();
        for m in &self.view.members {
            text = text.replace(&format!("<{}>", m.name), &m.id.unwrap().to_string());
        }
        let mut parts = text.split(" | ");
        let level = if level == "logs" { "info" } else { "warn" };
        let log = self.logs.entry(index).or_default();
        let at = self.view.at;
        write!(
            log,
            r#"{{"level":"{level}","ts":"{at:.3}","caller":"a/b.go:1","msg":"{}""#,
            parts.next().unwrap()
        )
        .unwrap();
        for (field, value) in parts.map(|part| part.split_once('=').unwrap()) {
            write!(log, r#","{field}":"{value}""#).unwrap();
        }
        log.push_str("}\n");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, log).unwrap();
        let report = read_named_log(file.path()).unwrap().remove(0);
        self.view.of_mut(index).log = Some(Arc::new(Ok(MemberLog { report, ..MemberLog::default() })));
    }

    fn show(&mut self, what: &str) -> Vec<String> {
        self.poll();
        let Watcher { diagnoser, last, events } = self.watcher.as_ref().unwrap();
        let (view, followed) = last.as_ref().unwrap();
        let diagnosis = diagnoser.check(view, &Sources::default());
        match what {
            "entries" => {
                let entries = diagnosis.describe_entries().into_iter();
                entries.map(|(time, text)| format!("{} {text}", format_span(time))).collect()
            }
            "runs" => diagnosis.stopped_runs().into_iter().map(format_span).collect(),
            "findings" => format_findings(followed),
            "lives" => {
                let parts = followed.ended().iter().flat_map(Finding::parts);
                let lives = parts.filter_map(|f| Some((f.life.extent()?, f.line())));
                lives
                    .map(|(at, line)| format!("{} {line}", format_span(TimeSpan::new(at.from, at.to))))
                    .collect()
            }
            "report" => format_findings(&diagnoser.report(view, &Sources::default())),
            "events" => {
                events.iter().map(|event| format!("{} {}", format_span(event.time), event.line)).collect()
            }
            "recent" => {
                let rows = list_recent_events(&diagnosis, diagnoser.history()).into_iter();
                rows.map(|row| {
                    let time = format_span(row.time);
                    let counted = if row.is_only_counted { " (only counted)" } else { "" };
                    format!("{time} {}x {}: {}{counted}", row.count, row.subject(view), row.line)
                })
                .collect()
            }
            _ => panic!("cannot show {what}"),
        }
    }
}

fn set_state(m: &mut MemberView, state: MemberState, at: Timestamp) {
    m.state = state;
    m.since = at;
}

fn format_findings(diagnosis: &Diagnosis) -> Vec<String> {
    let mut lines = vec![diagnosis.verdict().headline.clone()];
    for f in diagnosis.findings().iter().filter(|f| !f.can_wait) {
        lines.push(format!("{}, {:?}: {}", f.severity.as_str(), f.life.stage, f.full_line()));
    }
    lines
}

/// Returns the script with the output of this run.
fn run_script(script: &str) -> String {
    let mut world = None;
    let mut result = String::new();
    for line in script.lines().filter(|line| !line.starts_with('>')) {
        writeln!(result, "{line}").unwrap();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let words = line.split(' ').collect_vec();
        let at = parse_time(words[0]);
        let world = world.get_or_insert_with(|| World::new(at));
        world.go_to(at);
        match words[1..] {
            ["show", what] => world.show(what).iter().for_each(|line| writeln!(result, "> {line}").unwrap()),
            _ => world.run(&words[1..]),
        }
    }
    result
}

#[test]
fn each_script_has_its_output() {
    let paths = std::fs::read_dir(SCRIPTS).unwrap().map(|entry| entry.unwrap().path());
    let scripts =
        paths.filter(|path| path.extension().is_some_and(|extension| extension == "txt")).collect_vec();
    assert_ne!(scripts, Vec::<std::path::PathBuf>::new());
    for path in scripts {
        let script = std::fs::read_to_string(&path).unwrap();
        let result = run_script(&script);
        if std::env::var("INSTA_UPDATE").as_deref() == Ok("always") {
            std::fs::write(&path, result).unwrap();
        } else {
            assert!(result == script, "{} now gives:\n{result}", path.display());
        }
    }
}
