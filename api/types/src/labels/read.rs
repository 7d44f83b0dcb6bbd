//! Reads labels' values, with errors that name the label.

use crate::durations;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

pub(super) type Labels = BTreeMap<String, String>;

/// Characters of a wrong value that an error repeats.
const SHOWN_MAX: usize = 100;

pub(super) fn get<'a>(labels: &'a Labels, key: &str) -> Option<&'a str> {
    labels.get(key).map(String::as_str)
}

pub fn invalid(key: &str, value: &str, why: impl Display) -> String {
    format!("invalid label {key}={value:.SHOWN_MAX$}: {why}")
}

/// Refuses any of `options`, since `missing` is not set.
pub(super) fn needs(labels: &Labels, options: &[&str], missing: impl Display) -> Result<(), String> {
    match options.iter().find(|key| labels.contains_key(**key)) {
        Some(key) => Err(format!(
            "label {key} has no effect without {missing}: add that label, or remove this one"
        )),
        None => Ok(()),
    }
}

pub(super) fn duration(
    labels: &Labels,
    key: &str,
    range: RangeInclusive<Duration>,
) -> Result<Option<Duration>, String> {
    let parse = |value| {
        durations::parse(value)
            .filter(|parsed| range.contains(parsed))
            .ok_or_else(|| {
                let (min, max) = (durations::short(*range.start()), durations::short(*range.end()));
                invalid(key, value, format!("it should be a duration from {min} to {max}"))
            })
    };
    get(labels, key).map(parse).transpose()
}
