//! Finds the writer or the resource that has more than half of the writes, and the steps for it.

use itertools::Itertools;

use crate::advice::change::{Change, harmless};
use crate::advice::guide::WHO_WRITES;
use crate::advice::next_step::NextStep;
use crate::model::UntrustedText;
use crate::model::keys::{KeyGroup, KeyLevel, WriteCounts, WriteReport, WriterName, share};
use crate::model::text::shortened;
use crate::model::units::{percent, thousands};

/// The limit is in characters.
pub(super) const MAX_LABEL: usize = 80;

type Measure = fn(&WriteCounts) -> u64;

/// The verbs of a line with the name of a writer, and of one without it.
#[derive(Clone, Copy)]
pub(super) struct WriteVerbs {
    makes: &'static str,
    go: &'static str,
}

pub(super) const PRESENT: WriteVerbs = WriteVerbs { makes: "makes", go: "go" };
pub(super) const PAST: WriteVerbs = WriteVerbs { makes: "wrote", go: "went" };

/// The writer, or else the resource, that has more than half of the writes or bytes.
pub(super) struct TopWriter<'a> {
    writer: Option<&'a WriterName>,
    pub resource: &'a KeyGroup,
    pub counts: &'a WriteCounts,
    /// The key, or else the namespace or prefix, that gets at least 80% of what the culprit writes.
    hot_group: Option<&'a KeyGroup>,
}

impl<'a> TopWriter<'a> {
    pub fn find(report: &'a WriteReport, measure: Measure) -> Option<Self> {
        let mut top = Self::find_writer(report, measure).or_else(|| Self::find_resource(report, measure))?;
        top.hot_group = top.find_hot_group(report, measure);
        Some(top)
    }

    fn find_writer(report: &'a WriteReport, measure: Measure) -> Option<Self> {
        let total = measure(&report.total);
        for (writer, counts) in &report.writers {
            // Kubernetes often only reacts to the writes of another client.
            // So its parts are named alone only above 80%.
            let can_be_named = !is_control_plane(writer.manager.raw()) || share(measure(counts), total) > 0.8;
            if can_be_named && measure(counts) > total / 2 {
                return Some(Self {
                    writer: Some(writer),
                    resource: &writer.resource,
                    counts,
                    hot_group: None,
                });
            }
        }
        None
    }

    fn find_resource(report: &'a WriteReport, measure: Measure) -> Option<Self> {
        let half = measure(&report.total) / 2;
        let level = KeyLevel::from_sums(b"", &report.groups, &report.total);
        let (resource, counts) = level.rows(&report.groups).find(|(_, counts)| measure(counts) > half)?;
        Some(Self { writer: None, resource, counts, hot_group: None })
    }

    fn find_hot_group(&self, report: &'a WriteReport, measure: Measure) -> Option<&'a KeyGroup> {
        if !self.resource.is_prefix {
            return None;
        }
        let (_, all) = report.groups.iter().find(|(group, _)| group == self.resource)?;
        // Groups have no sums by writer.
        // So all writes of the resource outside the group count as writes of the culprit.
        let max_outside = measure(self.counts) / 5;
        let (deepest, _) = report
            .groups
            .iter()
            .filter(|(group, _)| group != self.resource && group.path.starts_with(&self.resource.path))
            .filter(|(_, inside)| measure(all).saturating_sub(measure(inside)) <= max_outside)
            .max_by_key(|(group, _)| group.path.len())?;
        Some(deepest)
    }

    /// Returns whether a cluster of Kubernetes usually has these writes. Events have a rule of their own.
    pub fn is_expected(&self) -> bool {
        match self.name() {
            Some(name) => name == "kubelet" && is_resource(self.resource, "leases"),
            None => is_resource(self.resource, "events") || is_resource(self.resource, "leases"),
        }
    }

    pub fn takes_part_in_fight(&self, key: &KeyGroup, counts: &WriteCounts) -> bool {
        if self.writer.is_none() {
            return self.hot_group == Some(key);
        }
        let is_rival = counts.rivals().iter().any(|rival| Some(rival.raw()) == self.name());
        is_rival && key.path.starts_with(&self.resource.path)
    }

    pub fn name(&self) -> Option<&'a str> {
        self.writer?.known_manager().map(UntrustedText::raw)
    }

    /// `part` is a text such as `72% of the writes`.
    pub fn describe(&self, part: &str, verbs: WriteVerbs) -> String {
        let WriteVerbs { makes, go } = verbs;
        let mut target = shortened(&self.resource.label(), MAX_LABEL);
        if let Some(group) = self.hot_group {
            let label = shortened(&group.label_below(&self.resource.path), MAX_LABEL);
            target += &match self.resource.resource() {
                Some(_) if group.is_prefix => {
                    format!(", mostly in namespace {}", label.trim_end_matches('/'))
                }
                _ => format!(", mostly {label}"),
            };
        }
        match self.writer.map(|writer| (&writer.manager, writer.cause)) {
            Some((name, None)) => format!("{name} {makes} {part}, to {target}"),
            Some((_, Some(cause))) => {
                format!("{part} {go} to {target}; the writer is unknown: {}", cause.explain(self.counts))
            }
            None => {
                let mut line = format!("{part} {go} to {target}");
                if self.counts.main_writers().next().is_some() {
                    line += &format!("; written by {}", self.counts.main_writers().join(" and "));
                }
                if let Some(cause) = self.counts.unknown_cause() {
                    line += &format!("; one writer is unknown: {}", cause.explain(self.counts));
                }
                line
            }
        }
    }

    /// `stop` is the step for a client that the user can stop.
    pub fn next_step(&self, stop: &'static str) -> NextStep {
        let has_client = self.counts.main_writers().any(|name| !is_control_plane(name.raw()));
        match self.name() {
            Some(name) if is_control_plane(name) => {
                harmless!("do not stop it, but find what changes these objects or makes them fail")
                    .by(WHO_WRITES)
            }
            Some(_) => harmless!("read its log").then(Change::new(stop).only_if("if it is in a loop")),
            None if self.writer.is_some() || self.counts.unknown_cause().is_some() => {
                harmless!("find the client in the audit log of the API server").then(stop_loop())
            }
            None if has_client => harmless!(
                "read the logs of these writers: parts of Kubernetes usually only react to the others"
            )
            .then(stop_loop()),
            None => harmless!("find the client of the most written keys").then(stop_loop()),
        }
    }
}

/// The resource or prefix that gets more than half of the written bytes.
pub(super) struct MainWrites {
    pub prefix: String,
    /// The name in `managedFields`, if one writer has more than half too.
    pub writer: Option<String>,
    pub evidence: String,
}

pub(super) fn main_writes(report: &WriteReport) -> Option<MainWrites> {
    let top = TopWriter::find(report, |counts| counts.bytes.0)?;
    let part = percent(top.counts.bytes.share_of(report.total.bytes));
    let part = format!("{part} of the bytes of the last {} writes", thousands(report.total.writes()));
    Some(MainWrites {
        prefix: shortened(&top.resource.label(), MAX_LABEL),
        writer: top.writer.and_then(WriterName::known_manager).map(ToString::to_string),
        evidence: top.describe(&part, PAST),
    })
}

fn stop_loop() -> NextStep {
    Change::new("stop or repair it").by(WHO_WRITES).only_if("if a client is in a loop")
}

fn is_control_plane(manager: &str) -> bool {
    ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet"].contains(&manager)
}

pub(super) fn is_resource(group: &KeyGroup, name: &str) -> bool {
    group.resource().is_some_and(|resource| resource == name)
}
