//! The files that define a member, and what has changed in them.

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::row::{HostRow, Topic, format_time};
use crate::diagnose::rules::settings::configured::ConfiguredMember;
use crate::model::host::files::{
    DefiningFile, FileBaseline, FileReport, FileRole, SettingDifference, ShownValue, release_number,
};
use crate::model::host::settings::MemberSettings;
use crate::model::{ClusterEvidence, MemberView, Order, Severity};

pub(super) fn describe_files(evidence: &ClusterEvidence, m: &MemberView, zone: &TimeZone) -> Vec<HostRow> {
    let mut rows = Vec::new();
    if let Some(etcd) = evidence.local_etcd_of(m) {
        let report = &etcd.settings.files;
        for file in &report.files {
            let mut row = describe_change(report, file, evidence.at, zone);
            add_version(&mut row, file, m);
            for difference in &file.differences {
                mark(&mut row, describe_difference(difference));
            }
            match file.role {
                FileRole::Config if m.state.is_healthy() => {
                    add_unpublished(&mut row, &etcd.settings.settings, m);
                }
                FileRole::OtherManifest => {
                    mark(&mut row, "the kubelet also loads it for this member; keep only one manifest here");
                }
                _ => {}
            }
            rows.push(row);
        }
    }
    rows.order_by_key(|row| row.mark.is_none());
    rows
}

fn mark(row: &mut HostRow, reason: impl Into<String>) {
    row.mark = Some(Severity::Warning);
    row.details.push(reason.into());
}

fn describe_change(report: &FileReport, file: &DefiningFile, now: Timestamp, zone: &TimeZone) -> HostRow {
    let path = file.path.to_string();
    let Some(changed_at) = file.changed_at else {
        return HostRow::new(Topic::File, format!("{path} does not exist")).marked_if(true);
    };
    let mut time = format_time(changed_at, now, zone);
    let mut details = Vec::new();
    let is_marked = report.is_newer(file);
    if is_marked && let Some(baseline) = report.baseline {
        match baseline {
            FileBaseline::ProcessStart(_) => {
                time += ", after the start";
                if file.role == FileRole::Authority {
                    details.push("etcd reads a CA only at its start, so a new one needs a restart".into());
                }
            }
            FileBaseline::LastGoodStart(at) => {
                details.push(format!("changed after the last good start ({})", format_time(at, now, zone)));
            }
            FileBaseline::LastWrite(at) => {
                details.push(format!("changed after etcd's last write ({})", format_time(at, now, zone)));
            }
        }
        if file.has_older_mtime {
            details.push("this is its ctime, which mv, cp -p, ln, chmod and chown change too".into());
        }
    }
    HostRow { details, ..HostRow::new(Topic::File, format!("{path} changed {time}")) }.marked_if(is_marked)
}

fn add_version(row: &mut HostRow, file: &DefiningFile, m: &MemberView) {
    let Some(stored) = &file.version else { return };
    let subject = if file.role == FileRole::Program { "the file is etcd" } else { "its image tag says" };
    let running = match &m.status {
        Some(status) if m.state.is_responding() => release_number(status.version.raw()),
        _ => None,
    };
    match running {
        Some(running) if running != stored => {
            mark(row, format!("{subject} {stored}, and the process is etcd {running}"));
        }
        Some(_) => row.details.push(format!("{subject} {stored}, the version of the process")),
        None => row.details.push(format!("{subject} {stored}")),
    }
}

/// A process does not show what it has read from a config file, but the member reports some of it.
fn add_unpublished(row: &mut HostRow, settings: &MemberSettings, m: &MemberView) {
    let member = ConfiguredMember { row: m, settings, report: None, is_from_process: false };
    for name in member.unpublished_settings() {
        let stored = describe_value(settings.get(name).map(|value| ShownValue::new(name, value)).as_ref());
        mark(row, format!("{name} is {stored} there, and the member reports another value"));
    }
}

fn describe_difference(difference: &SettingDifference) -> String {
    let name = difference.name;
    if difference.stored == difference.running {
        return format!("{name} has another value in the process");
    }
    let stored = describe_value(difference.stored.as_ref());
    let running = describe_value(difference.running.as_ref());
    format!("{name} is {stored} there, and {running} in the process")
}

fn describe_value(value: Option<&ShownValue>) -> String {
    match value {
        Some(ShownValue::Text(text)) => text.to_string(),
        Some(ShownValue::Hidden) => "set (not shown)".into(),
        None => "not set".into(),
    }
}
