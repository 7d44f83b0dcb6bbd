//! Formats times by Go's layouts, which spell out the reference time `Mon Jan 2 15:04:05 MST 2006`.

use crate::stand_in::is_docker;
use chrono::TimeZone;
use shoal_cli_platform::time::zone_name;
use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcOffset};

pub const RFC3339: &str = "2006-01-02T15:04:05Z07:00";
pub const RFC3339_NANO: &str = "2006-01-02T15:04:05.999999999Z07:00";
const DEFAULT: &str = "2006-01-02 15:04:05.999999999 -0700 MST";

pub fn parse(text: &str) -> Option<OffsetDateTime> {
    OffsetDateTime::parse(text, &Rfc3339).ok()
}

fn utc_offset(unix: i64) -> i32 {
    let local = chrono::Local.timestamp_opt(unix, 0).single();
    local.map_or(0, |at| at.offset().local_minus_utc())
}

pub fn to_local(at: OffsetDateTime) -> OffsetDateTime {
    let offset = UtcOffset::from_whole_seconds(utc_offset(at.unix_timestamp())).ok();
    offset
        .and_then(|offset| at.checked_to_offset(offset))
        .unwrap_or(at)
}

/// Converts RFC 3339 to `2026-11-21 11:05:00.5 +0000 UTC`. Empty for an invalid time.
pub fn go_string(text: &str) -> String {
    parse(text).map(|at| format(at, DEFAULT)).unwrap_or_default()
}

/// Formats Unix time: in the local zone under the name `docker`, otherwise in UTC.
pub fn format_unix(seconds: i64, nanos: u32, layout: &str) -> String {
    match OffsetDateTime::from_unix_timestamp(seconds).and_then(|at| at.replace_nanosecond(nanos)) {
        Ok(at) if is_docker() => format_in(to_local(at), &zone_name(seconds), layout),
        Ok(at) => format(at, layout),
        Err(_) => String::new(),
    }
}

/// `2026-11-21 11:05:00 +0000 UTC`.
pub fn created_at(unix: i64) -> String {
    format_unix(unix, 0, DEFAULT)
}

pub fn format(at: OffsetDateTime, layout: &str) -> String {
    let zone = match at.offset().whole_seconds() {
        0 => "UTC".to_owned(),
        offset if offset == utc_offset(at.unix_timestamp()) => zone_name(at.unix_timestamp()),
        _ => String::new(),
    };
    format_in(at, &zone, layout)
}

fn format_in(at: OffsetDateTime, zone: &str, layout: &str) -> String {
    let (mut text, mut rest) = (String::new(), layout);
    while let Some(first) = rest.chars().next() {
        let element = || {
            (1..=7)
                .rev()
                .find_map(|length| Some((length, element(at, zone, rest.get(..length)?)?)))
        };
        let (length, part) = fraction(at, rest)
            .or_else(element)
            .unwrap_or_else(|| (first.len_utf8(), first.into()));
        text += &part;
        rest = &rest[length..];
    }
    text
}

/// Formats a leading `.000`, or `.999` without trailing zeros. Also returns its length in the layout.
fn fraction(at: OffsetDateTime, layout: &str) -> Option<(usize, String)> {
    let digits = layout
        .strip_prefix(['.', ','])?
        .split(|c: char| !c.is_ascii_digit())
        .next()?;
    let mut text = format!("{}{:09}", &layout[..1], at.nanosecond());
    text.truncate(digits.len() + 1);
    let text = match digits {
        "" => return None,
        _ if digits.bytes().all(|digit| digit == b'0') => text.as_str(),
        _ if digits.bytes().all(|digit| digit == b'9') => {
            text.trim_end_matches('0').trim_end_matches(['.', ','])
        }
        _ => return None,
    };
    Some((digits.len() + 1, text.to_owned()))
}

fn element(at: OffsetDateTime, zone: &str, name: &str) -> Option<String> {
    let number = |value: u8| format!("{value:0width$}", width = name.len());
    let sign = if at.offset().is_negative() { '-' } else { '+' };
    let (hours, minutes) = (
        at.offset().whole_hours().abs(),
        at.offset().minutes_past_hour().abs(),
    );
    Some(match name {
        "2006" => format!("{:04}", at.year()),
        "_2006" => format!("_{:04}", at.year()),
        "06" => format!("{:02}", at.year() % 100),
        "January" => at.month().to_string(),
        "Jan" => at.month().to_string()[..3].to_owned(),
        "Monday" => at.weekday().to_string(),
        "Mon" => at.weekday().to_string()[..3].to_owned(),
        "1" | "01" => number(at.month().into()),
        "2" | "02" => number(at.day()),
        "_2" => format!("{:2}", at.day()),
        "002" => format!("{:03}", at.ordinal()),
        "15" => number(at.hour()),
        "3" | "03" => number((at.hour() + 11) % 12 + 1),
        "4" | "04" => number(at.minute()),
        "5" | "05" => number(at.second()),
        "PM" if at.hour() < 12 => "AM".into(),
        "pm" if at.hour() < 12 => "am".into(),
        "MST" if !zone.is_empty() => zone.into(),
        "Z07:00" | "Z0700" | "Z07" if at.offset().is_utc() => "Z".into(),
        "Z07:00" | "-07:00" => format!("{sign}{hours:02}:{minutes:02}"),
        "Z0700" | "-0700" | "MST" => format!("{sign}{hours:02}{minutes:02}"),
        "Z07" | "-07" => format!("{sign}{hours:02}"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layouts_follow_the_reference_time() {
        assert_eq!(created_at(1_700_000_000), "2023-11-14 22:13:20 +0000 UTC");
        let text = "2026-03-04T00:06:07.25-03:30";
        let at = parse(text).unwrap();
        assert_eq!(format(at, RFC3339_NANO), text);
        assert_eq!(
            format(at, "Mon 02.01.06 à 3pm 05.000"),
            "Wed 04.03.26 à 12am 07.250"
        );
    }
}
