//! `etcdtop replay --from TIME`: reads the past of one cluster from Prometheus. It never connects to etcd.

use color_eyre::Result;
use color_eyre::eyre::OptionExt;
use jiff::civil::DateTime;
use jiff::{Timestamp, Zoned};

use crate::cli::connect::{inputs, settings_without_cluster};
use crate::cli::global_args::GlobalArgs;
use crate::cli::runtime::run_async;
use crate::config::{Origin, Settings, named_endpoints};
use crate::model::units::time_between;
use crate::poll::merge::Merger;
use crate::prometheus::{PastReader, PastRecording, PrometheusClient, find_cluster, find_only_cluster};
use crate::recording::playback::SeekTarget;

/// Reads RFC 3339, a local date and time, the last occurrence of a local time of day, or a duration before now.
pub(super) fn parse_time(text: &str) -> Result<Timestamp> {
    time_before(text, &Zoned::now())
        .ok_or_eyre(r#"write it as 14:02, "2026-12-24 14:02", 2026-12-24T13:02:00Z, -2h or now"#)
}

fn time_before(text: &str, now: &Zoned) -> Option<Timestamp> {
    let local = |time: DateTime| Some(time.to_zoned(now.time_zone().clone()).ok()?.timestamp());
    match (text.parse(), SeekTarget::parse(text)) {
        _ if text == "now" => Some(now.timestamp()),
        (Ok(at), _) => Some(at),
        (_, Ok(SeekTarget::Back(ago))) => now.timestamp().checked_sub(ago).ok(),
        (_, Ok(SeekTarget::Date(time))) => local(time),
        (_, Ok(SeekTarget::Clock(hour, minute, second))) => {
            let days = [now.date(), now.date().yesterday().ok()?];
            days.into_iter()
                .filter_map(|day| local(day.at(hour, minute, second, 0)))
                .find(|at| *at <= now.timestamp())
        }
        _ => None,
    }
}

/// The selector of a flag or of the context chooses the cluster. Otherwise the endpoints do, and without them there must be only one.
pub(super) fn read(
    global: &GlobalArgs,
    from: Timestamp,
    to: Option<Timestamp>,
) -> Result<(Settings, PastRecording)> {
    let settings = settings_without_cluster(global)?;
    let Some(prometheus) = &settings.prometheus else {
        return Err(usage_error!(
            "--from reads from Prometheus: add --prometheus URL, or a --context that has it"
        ));
    };
    let to = to.unwrap_or(Timestamp::MAX).min(Timestamp::now());
    if from >= to {
        return Err(usage_error!("--from ({from:.0}) must be before the end of the replay ({to:.0})"));
    }
    let is_own = |origin: &Origin| match origin {
        Origin::Flag(_) => true,
        // Typed endpoints may be of another cluster than the context.
        Origin::Context { .. } => global.endpoints.is_empty(),
        _ => false,
    };
    let has_selector = prometheus.selector.as_ref().is_some_and(|selector| is_own(&selector.origin));
    let endpoints = if has_selector { None } else { named_endpoints(&inputs(global))? };
    let span = time_between(from, to);
    let past = run_async(async {
        let client = PrometheusClient::new(prometheus)?;
        let cluster = match &endpoints {
            Some(endpoints) => find_cluster(&client, &Merger::new(endpoints).view(to), to, span).await?,
            None => find_only_cluster(&client, to, span).await?,
        };
        let mut reader = PastReader::new(&client, &cluster, to);
        reader.read(span).await?;
        reader.skip_empty_start()?;
        Ok(reader.recording()?)
    })?;
    Ok((settings, past))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_local_unless_they_have_an_offset() {
        let now: Zoned = "2026-12-24T10:00:00+01:00[+01:00]".parse().unwrap();
        for (text, time) in [
            ("now", Some("2026-12-24T09:00:00Z")),
            ("-2h", Some("2026-12-24T07:00:00Z")),
            ("09:30", Some("2026-12-24T08:30:00Z")),
            ("23:30", Some("2026-12-23T22:30:00Z")),
            ("2026-12-20 14:02", Some("2026-12-20T13:02:00Z")),
            ("2026-12-20T14:02Z", Some("2026-12-20T14:02:00Z")),
            ("2026-12-20T14:02:00-05:00", Some("2026-12-20T19:02:00Z")),
            ("2h", None),
            ("+2h", None),
        ] {
            assert_eq!(time_before(text, &now).map(|at| at.to_string()).as_deref(), time, "{text}");
        }
    }
}
