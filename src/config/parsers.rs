//! Parsers for the text of settings.

use std::time::Duration;

use clap::ValueEnum;
use strum::VariantNames;

use super::error::ValueError;
use crate::model::installation::InstallationKind;
use crate::model::{Bytes, Endpoint, units};

/// Reads a duration as in etcdctl (`1m30s`, `1.5s`), or as etcdtop prints it (`3 d 4 h`).
/// A number without a unit is an error.
pub fn parse_duration(text: &str) -> Result<Duration, ValueError> {
    units::parse_duration(text).ok_or_else(|| ValueError::NotDuration(text.into()))
}

/// Like [`parse_duration`], but refuses 0.
pub fn parse_positive_duration(text: &str) -> Result<Duration, ValueError> {
    match parse_duration(text)? {
        Duration::ZERO => Err(ValueError::Invalid("must be greater than 0")),
        d => Ok(d),
    }
}

pub(super) fn parse_interval(text: &str) -> Result<Duration, ValueError> {
    let d = parse_duration(text)?;
    if (Duration::from_millis(250)..=Duration::from_secs(60)).contains(&d) {
        Ok(d)
    } else {
        Err(ValueError::Invalid("must be between 250ms and 1m"))
    }
}

pub(super) fn parse_metrics_interval(text: &str) -> Result<Option<Duration>, ValueError> {
    match parse_duration(if text.trim() == "0" { "0s" } else { text })? {
        Duration::ZERO => Ok(None),
        d if (Duration::from_secs(1)..=Duration::from_secs(60)).contains(&d) => Ok(Some(d)),
        _ => Err(ValueError::Invalid("must be between 1s and 1m, or 0 to turn scrapes off")),
    }
}

/// The values that Go accepts for a boolean flag.
pub(super) fn parse_switch(text: &str) -> Result<bool, ValueError> {
    match text.trim() {
        "true" | "TRUE" | "True" | "t" | "T" | "1" => Ok(true),
        "false" | "FALSE" | "False" | "f" | "F" | "0" => Ok(false),
        _ => Err(ValueError::Invalid("must be true or false")),
    }
}

/// Reads a size such as `16777216`, `100MB`, `1.5GiB`, `8Gi` or `8.00 GiB`.
/// `K`, `M`, `G` and `T` alone are powers of 1024, as in `ls -h`.
pub fn parse_size(text: &str) -> Result<Bytes, ValueError> {
    let size = text.trim();
    // The library overflows on a number that starts with the digits of `u64::MAX`.
    if size.bytes().filter(u8::is_ascii_digit).count() > u64::MAX.ilog10() as usize {
        return Err(ValueError::TooLarge(text.into()));
    }
    let config = parse_size::Config::new();
    let config = if size.ends_with(['B', 'b']) { config } else { config.with_binary() };
    config.parse_size(size).map(Bytes).map_err(|error| match error {
        parse_size::Error::PosOverflow => ValueError::TooLarge(text.into()),
        _ => ValueError::NotSize(text.into()),
    })
}

pub(super) fn parse_endpoints(text: &str) -> Result<Vec<Endpoint>, ValueError> {
    match Endpoint::parse_list(text) {
        Ok(list) if list.is_empty() => Err(ValueError::Invalid("no endpoint in it")),
        Ok(list) => Ok(list),
        // The caller names the text already if there is only one endpoint. A password may have a comma.
        Err(error) if !text.contains(',') || text.contains('@') => Err(ValueError::Endpoint(error)),
        Err(error) => Err(ValueError::EndpointInList(error)),
    }
}

pub(super) fn parse_text(text: &str) -> Result<String, ValueError> {
    if text.is_empty() { Err(ValueError::Invalid("it is empty")) } else { Ok(text.to_owned()) }
}

pub(super) fn parse_installation(text: &str) -> Result<InstallationKind, ValueError> {
    text.parse().map_err(|_| unknown_choice(InstallationKind::VARIANTS.iter().map(ToString::to_string)))
}

pub(super) fn parse_choice<T: ValueEnum>(text: &str) -> Result<T, ValueError> {
    let values = T::value_variants().iter().filter_map(T::to_possible_value);
    T::from_str(text, false).map_err(|_| unknown_choice(values.map(|value| value.get_name().to_owned())))
}

fn unknown_choice(names: impl Iterator<Item = String>) -> ValueError {
    let mut others: Vec<_> = names.collect();
    let last = others.pop().unwrap_or_default();
    ValueError::UnknownChoice { others, last }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_of_etcdctl_and_of_our_own_output_are_parsed() {
        for (text, ms) in [
            ("5s", 5_000),
            ("1m30s", 90_000),
            ("500ms", 500),
            ("1.5s", 1_500),
            ("1h", 3_600_000),
            ("2000us", 2),
            ("2000µs", 2),
            (".5s", 500),
            ("1.5h", 5_400_000),
            ("1 min 43 s", 103_000),
            ("3 d 4 h", 273_600_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "5", "s", "-5s", "5s ago", "5s5", "1.2.3s", "1 month"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn binary_and_decimal_sizes_are_parsed() {
        for (text, bytes) in [
            ("16777216", 16 << 20),
            ("16MiB", 16 << 20),
            ("2G", 2 << 30),
            ("100MB", 100_000_000),
            ("1.5GiB", 3 << 29),
            ("8Gi", 8 << 30),
            (&units::bytes(8 << 30), 8 << 30),
            (&units::bytes(512), 512),
        ] {
            assert_eq!(parse_size(text), Ok(Bytes(bytes)), "{text}");
        }
        for wrong in ["", "MiB", "1XB", "1,5GiB", "99999999999GiB", "184467440737095516155", "-1"] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn interval_outside_its_range_is_an_error() {
        assert!(parse_interval("250ms").is_ok() && parse_interval("1m").is_ok());
        assert!(parse_interval("249ms").is_err() && parse_interval("61s").is_err());
        assert_eq!(parse_metrics_interval("5s"), Ok(Some(Duration::from_secs(5))));
        assert_eq!((parse_metrics_interval("0"), parse_metrics_interval("0s")), (Ok(None), Ok(None)));
        assert!(parse_metrics_interval("900ms").is_err() && parse_metrics_interval("61s").is_err());
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_without_panic(text in any::<String>()) {
            let _ = (parse_duration(&text), parse_size(&text), parse_switch(&text), parse_interval(&text));
        }
    }
}
