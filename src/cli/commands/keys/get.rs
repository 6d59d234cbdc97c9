//! `etcdtop get`: prints one key of a live cluster, or its puts and deletes.

use std::cmp::Reverse;
use std::ffi::OsString;

use clap::Args;
use color_eyre::Result;
use color_eyre::eyre::bail;

use crate::advice::grant::GrantedKeys;
use crate::cli::connect::{
    first_verdict, is_reachable, output_format, poll_cluster, settings_and_access, verdict_line,
};
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::key::{KeyForm, KeyOutputArgs};
use crate::cli::output::{format_revision, or_dash, print, print_json_text, table};
use crate::cli::runtime::run_async;
use crate::config::{OutputFormat, journal_directory};
use crate::etcd::key_history::{HistoryReader, KeyRevision};
use crate::etcd::{Connection, Dialer, EtcdError};
use crate::keys::{KeysError, ValueText, as_text};
use crate::kubernetes::KeyDetails;
use crate::model::keys::history::{KeyChange, KeyHistory};
use crate::model::{AlarmKind, ClusterView, MemberView, Ordered, Revision, UntrustedText};
use crate::ops::journal;
use crate::poll::PollOptions;

#[derive(Args, Debug)]
pub struct GetArgs {
    /// The full key, such as /registry/deployments/shop/web
    // The id `key` belongs to the global flag `--key`.
    #[arg(id = "KEY")]
    key: OsString,
    /// List the puts and deletes of the key that etcd still has; --value adds each value, or its difference
    #[arg(long, conflicts_with_all = ["metadata", "manifest", "raw"])]
    history: bool,
    #[command(flatten)]
    key_output: KeyOutputArgs,
}

pub fn run(global: &GlobalArgs, args: &GetArgs) -> Result<Exit> {
    let form = args.key_output.form(KeyForm::Metadata)?;
    if args.key.is_empty() {
        return Err(usage_error!("the key is empty: use a full key, such as /registry/deployments/shop/web"));
    }
    let (settings, access) = settings_and_access(global)?;
    let format = output_format(&settings);
    run_async(async {
        let options =
            PollOptions { metrics_interval: None, ..PollOptions::discover(&settings, access).await? };
        let dialer = options.dialer.clone();
        let (_, evidence) = poll_cluster(&settings, options).await?;
        if !is_reachable(&evidence) {
            failure!("{}", verdict_line(&first_verdict(&evidence)));
            return Ok(Exit::Unreachable);
        }
        let key = args.key.as_encoded_bytes();
        let limit = dialer.options().command_timeout;
        let reading = async {
            if args.history {
                let read_history = async |member: &Connection| {
                    let mut reader = HistoryReader::start(member, key, limit).await?;
                    let changes = reader.read_all().await?;
                    Ok((reader.describe(&changes, usize::MAX), changes))
                };
                let (history, changes) = read(&evidence, &dialer, read_history).await?;
                return print_history(history, &changes, form, &args.key_output, format);
            }
            let Some(stored) =
                read(&evidence, &dialer, async |member| member.get_key(key, limit).await).await?
            else {
                bail!(
                    "there is no key {}. For a deleted key, use --history, or etcdtop recover keys. \
                 To see the full paths: {}",
                    args.key.display(),
                    evidence.connection.etcdtop("keys")
                );
            };
            args.key_output.print(form, format, &stored, None)
        };
        super::explain_denial(reading.await, &evidence, GrantedKeys::Key(key))
    })
}

/// Asks the member with the newest data first, and the next one after an error.
/// A member with different data comes last.
async fn read<T>(
    view: &ClusterView,
    dialer: &Dialer,
    call: impl AsyncFn(&Connection) -> Result<T, EtcdError>,
) -> Result<T> {
    let history = view.cluster_id.map(|cluster| journal::history::read(&journal_directory(), cluster));
    let different = history.unwrap_or_default().different_data;
    let is_different =
        |m: &MemberView| view.has_different_data(m) || m.id.is_some_and(|id| different.contains(&id));
    let members = view.responding().ordered_by_key(|m| {
        (is_different(m), Reverse(m.status.as_ref().map(|s| (s.revision, m.id == view.leader))))
    });
    let mut errors = Vec::new();
    for member in members {
        let Some(endpoint) = &member.endpoint else { continue };
        let read = async { call(&dialer.connect(endpoint).await?).await };
        match read.await {
            Ok(stored) => {
                if is_different(member) {
                    warning!("this is from {}, which has different data than the majority", member.label());
                } else if view.alarm_member_ids(AlarmKind::Corrupt).next().is_some() {
                    warning!(
                        "CORRUPT is raised. This is from {}, and other members may differ",
                        member.label()
                    );
                } else if !member.state.is_healthy() {
                    warning!("{}, so its data may be out of date", member.describe_state());
                }
                return Ok(stored);
            }
            Err(EtcdError::PermissionDenied) => return Err(KeysError::NoReadPermission.into()),
            Err(error) => errors.push(format!("{}: {error}", member.label())),
        }
    }
    bail!("no member returned the key: {}", errors.join("; "))
}

/// The limit is in bytes.
const MAX_ROW_VALUE: usize = 60;
const COMPLETE: &str = "Nothing was compacted, so the history is complete.";
const OLDER_CHANGES: &str = "For an older state, use etcdtop snapshot get FILE KEY.";

fn print_history(
    mut history: KeyHistory,
    changes: &[KeyRevision],
    form: KeyForm,
    output: &KeyOutputArgs,
    format: OutputFormat,
) -> Result<Exit> {
    let has_values = form == KeyForm::Value;
    let mut puts = changes.iter().filter_map(|change| change.stored.as_ref()).map(KeyDetails::new);
    if has_values && puts.find(KeyDetails::is_secret).is_some_and(|secret| !output.admit_value(&secret)) {
        return Ok(Exit::Refused);
    }
    if !has_values {
        for put in history.changes.iter_mut().filter_map(|change| change.put.as_mut()) {
            put.value = None;
        }
    }
    let limits = describe_limits(&history);
    if history.changes.is_empty() {
        bail!("there is no key {}, and no change of it was found. {}", history.key, limits.join(" "));
    }
    let head = ["REVISION", "CHANGE", "VERSION", "CREATE REVISION", "SIZE", "VALUE"];
    let columns = head.len() - usize::from(!has_values);
    let rows = table(&head[..columns], history.changes.iter().map(row), &[0, 2, 3, 4]);
    let current = format_revision(history.current_revision);
    let hint = if has_values { "" } else { " To see the values, add --value." };
    let values =
        if has_values && format == OutputFormat::Table { describe_values(changes) } else { String::new() };
    let text = format!("{rows}{values}\nThe current revision is {current}.{hint}\n{}\n", limits.join("\n"));
    if format == OutputFormat::Table {
        print(&text)?;
    } else {
        print_json_text(&serde_json::to_string(&history)?)?;
    }
    Ok(Exit::Done)
}

fn row(change: &KeyChange) -> [String; 6] {
    let put = change.put.as_ref();
    [
        format_revision(change.revision),
        change.kind().into(),
        or_dash(put.map(|put| put.version)),
        or_dash(put.map(|put| format_revision(put.create_revision))),
        or_dash(put.map(|put| put.value_size)),
        or_dash(put.map(|put| value_cell(put.value.as_ref().map(UntrustedText::raw)))),
    ]
}

fn is_short_line(text: &str) -> bool {
    text.len() <= MAX_ROW_VALUE && !text.trim_end().contains('\n')
}

/// Quotes show the white space at the ends of a value.
fn value_cell(text: Option<&str>) -> String {
    match text.filter(|text| is_short_line(text)) {
        None => "(below)".into(),
        Some(text) if text.trim() == text => text.into(),
        Some(text) => format!("{text:?}"),
    }
}

/// Returns each value that has no room in its row: its difference from the value before it, or else all of it.
fn describe_values(changes: &[KeyRevision]) -> String {
    let mut text = String::new();
    let mut before: Option<(Revision, ValueText)> = None;
    for change in changes {
        let earlier = before.take();
        let Some(stored) = &change.stored else { continue };
        if as_text(&stored.value).is_some_and(is_short_line) {
            continue;
        }
        let value = ValueText::new(&stored.value);
        let revision = format_revision(change.revision);
        text.push_str(&match earlier {
            None => format!("\nRevision {revision}:\n{}\n", value.text.trim_end_matches('\n')),
            Some((earlier, old)) => {
                let lines = value.difference_from(&old);
                let lines = if lines.is_empty() { "  no line differs\n" } else { &lines };
                format!("\nRevision {revision}, compared with {}:\n{lines}", format_revision(earlier))
            }
        });
        before = Some((change.revision, value));
    }
    text
}

/// Returns sentences that say where the history ends, and why.
fn describe_limits(history: &KeyHistory) -> Vec<String> {
    let mut sentences = Vec::new();
    if let Some(first) = history.incomplete_before.map(format_revision) {
        sentences.push(format!("Changes before revision {first} may be missing: etcdtop limits its reads."));
    }
    if history.compact_revision.0 > 0 {
        let compact = format_revision(history.compact_revision);
        sentences.push(format!(
            "The changes up to revision {compact} are compacted, except the value at that time."
        ));
    }
    sentences.push(if sentences.is_empty() { COMPLETE } else { OLDER_CHANGES }.into());
    sentences
}
