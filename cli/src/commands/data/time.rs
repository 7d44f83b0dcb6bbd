//! The value of `--at`.

use crate::format::times;
use anyhow::{Context, Result};
use shoal_api_types::{Timestamp, durations};

const DAY_SECONDS: i64 = 24 * 3600;

/// The last instant of the day, minute or second that `text` names, so that a listed time selects its snapshot.
pub fn parse(text: &str, now: i64) -> Result<Timestamp> {
    let seconds = match text {
        "yesterday" => Some(now - now % DAY_SECONDS - 1),
        _ => age(text).map(|age| now - age).or_else(|| absolute(text)),
    };
    let seconds = seconds.filter(|seconds| *seconds > 0).with_context(|| {
        format!(
            "invalid --at {text:?}: expected an age (90m, 2d), yesterday, a date (2026-01-31) or a time (2026-01-31T14:30, in UTC \
             unless it ends with an offset such as +01:00)"
        )
    })?;
    Ok(Timestamp::from_unix(seconds, 999_999_999))
}

fn age(text: &str) -> Option<i64> {
    match text.strip_suffix('d') {
        Some(days) => Some(i64::from(days.parse::<u16>().ok()?) * DAY_SECONDS),
        None => durations::parse(text)?.as_secs().try_into().ok(),
    }
}

fn absolute(text: &str) -> Option<i64> {
    let text = text.trim_end_matches(" +0000 UTC").replacen(' ', "T", 1);
    let (date, rest) = text.split_at_checked("2026-01-31".len())?;
    let (time, zone) = rest
        .find(['Z', '+', '-'])
        .map_or((rest, "Z"), |at| rest.split_at(at));
    let end = "T23:59:59".get(time.len()..).unwrap_or_default();
    // `T14:3` is a typing error, not 14:39.
    let is_whole = !end.starts_with(char::is_numeric) && time.len() != "T14".len();
    let at = times::parse(&format!("{date}{time}{end}{zone}")).filter(|_| is_whole)?;
    Some(at.unix_timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_includes_all_that_it_names() {
        let unix = |text: &str| times::parse(text).unwrap().unix_timestamp();
        let now = unix("2026-02-02T01:00:00Z");
        for (text, expected) in [
            ("90m", "2026-02-01T23:30:00Z"),
            ("2d", "2026-01-31T01:00:00Z"),
            ("yesterday", "2026-02-01T23:59:59Z"),
            ("2026-01-31", "2026-01-31T23:59:59Z"),
            ("2026-01-31 03:00", "2026-01-31T03:00:59Z"),
            ("2026-01-31T03:00-02:00", "2026-01-31T05:00:59Z"),
            ("2026-01-31T03:00:07.5Z", "2026-01-31T03:00:07Z"),
            ("2026-01-31 03:00:07 +0000 UTC", "2026-01-31T03:00:07Z"),
        ] {
            assert_eq!(parse(text, now).unwrap().seconds, unix(expected), "{text}");
        }
        for text in [
            "",
            "7",
            "-1h",
            "-1d",
            "60000d",
            "monday",
            "2026-02-30",
            "2026-01-31T14:3",
        ] {
            assert!(parse(text, now).is_err(), "{text}");
        }
    }
}
