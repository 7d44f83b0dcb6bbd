//! Durations in Go's syntax (`1h30m`, `500ms`), and rounded for display as Docker does.

use std::time::Duration;

const SECOND: u64 = 1_000_000_000;
/// `ms` precedes `m`, because the first match wins.
const UNITS: [(&str, u64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3600 * SECOND),
];

/// Go's `time.ParseDuration`. None if the text is invalid or the result overflows.
pub fn nanoseconds(text: &str) -> Option<i64> {
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }
    let mut total = 0f64;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (unit, scale) = UNITS.into_iter().find(|(unit, _)| tail.starts_with(unit))?;
        total += number.parse::<f64>().ok()? * scale as f64;
        rest = &tail[unit.len()..];
        if rest.is_empty() {
            let sign = if text.starts_with('-') { -1 } else { 1 };
            return (total < i64::MAX as f64).then(|| sign * total.round() as i64);
        }
    }
}

/// Like [`nanoseconds`], but a negative duration is invalid.
pub fn parse(text: &str) -> Option<Duration> {
    u64::try_from(nanoseconds(text)?).ok().map(Duration::from_nanos)
}

/// Go's `Duration.String`: `500ms`, `1.5s`, `1m0s`.
pub fn format(duration: Duration) -> String {
    let (seconds, nanos) = (duration.as_secs(), u64::from(duration.subsec_nanos()));
    let in_units = |nanos: u64, scale: u64| nanos as f64 / scale as f64;
    let rest = in_units(seconds % 60 * SECOND + nanos, SECOND);
    match (seconds, nanos) {
        (0, 1..1_000) => format!("{nanos}ns"),
        (0, 1_000..1_000_000) => format!("{}\u{b5}s", in_units(nanos, 1_000)),
        (0, 1_000_000..) => format!("{}ms", in_units(nanos, 1_000_000)),
        (..60, _) => format!("{rest}s"),
        (..3600, _) => format!("{}m{rest}s", seconds / 60),
        _ => format!("{}h{}m{rest}s", seconds / 3600, seconds / 60 % 60),
    }
}

/// Like [`format()`], without trailing units that are 0: `1m`, `1h30m`.
pub fn short(duration: Duration) -> String {
    format(duration).replace("m0s", "m").replace("h0m", "h")
}

/// The rounded form in `docker ps`: "Less than a second", "About a minute", "3 hours".
pub fn human(seconds: i64) -> String {
    let (minutes, hours) = (seconds / 60, seconds.saturating_add(1800) / 3600);
    match seconds {
        ..1 => "Less than a second".into(),
        1 => "1 second".into(),
        2..60 => format!("{seconds} seconds"),
        _ if minutes == 1 => "About a minute".into(),
        _ if minutes < 60 => format!("{minutes} minutes"),
        _ if hours == 1 => "About an hour".into(),
        _ if hours < 48 => format!("{hours} hours"),
        _ if hours < 24 * 7 * 2 => format!("{} days", hours / 24),
        _ if hours < 24 * 30 * 2 => format!("{} weeks", hours / 24 / 7),
        _ if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        _ => format!("{} years", hours / 24 / 365),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_in_go() {
        assert_eq!(nanoseconds("1h30m"), Some(5_400_000_000_000));
        assert_eq!(nanoseconds("+500ms"), Some(500_000_000));
        assert_eq!(nanoseconds("-1.5us"), Some(-1_500));
        assert_eq!(nanoseconds("0"), Some(0));
        for text in ["", "-", "12", "1x", "s", "--1s", "9999999999h", "-9999999999h"] {
            assert_eq!(nanoseconds(text), None, "{text}");
        }
        assert_eq!(parse("-1s"), None);
    }

    #[test]
    fn formatting_is_the_inverse_of_parsing() {
        for text in "0s 7ns 1.5µs 500ms 1.001s 4.1s 30s 1m0s 1h1m1s 24h0m0.000000001s".split(' ') {
            assert_eq!(format(parse(text).unwrap()), text);
        }
    }

    #[test]
    fn durations_are_rounded_as_in_docker() {
        for (seconds, text) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (61, "About a minute"),
            (3 * 60, "3 minutes"),
            (3600, "About an hour"),
            (47 * 3600, "47 hours"),
            (200_000, "2 days"),
            (20 * 86400, "2 weeks"),
            (90 * 86400, "3 months"),
            (800 * 86400, "2 years"),
        ] {
            assert_eq!(human(seconds), text);
        }
    }
}
