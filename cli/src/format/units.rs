//! Docker's units, sizes, durations and ages.

use anyhow::{Result, anyhow};
use shoal_api_types::{durations, sizes};
use std::time::{SystemTime, UNIX_EPOCH};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// `12 characters of an id`, without `sha256:`.
pub fn short_id(id: &str) -> String {
    id.strip_prefix("sha256:")
        .unwrap_or(id)
        .chars()
        .take(12)
        .collect()
}

/// An image's name without its digest and without Docker Hub's prefix.
pub fn short_image(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    let name = name.strip_prefix("docker.io/").unwrap_or(name);
    name.strip_prefix("library/")
        .filter(|rest| !rest.contains('/'))
        .unwrap_or(name)
}

/// Not `sum`, which gives -0.0 for no items, and that is printed as `-0B`.
pub fn total_size(sizes: impl Iterator<Item = f64>) -> f64 {
    sizes.fold(0.0, |total, size| total + size)
}

/// Parses a size such as `64m` or `1.5g`.
pub fn bytes_of(text: &str) -> Result<i64> {
    let bytes = sizes::bytes(text.trim()).filter(|_| !text.contains('-'));
    bytes.ok_or_else(|| anyhow!("invalid size: '{text}'"))
}

/// Parses a duration such as `1h2m3.5s` into nanoseconds.
pub fn duration_of(text: &str) -> Result<i64> {
    durations::nanoseconds(text).ok_or_else(|| anyhow!("time: invalid duration {text:?}"))
}

pub fn unix_now() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| d.as_secs() as i64)
}

/// RFC 3339 → seconds since the epoch; zero for what is not a time.
pub fn parse_time(text: &str) -> i64 {
    OffsetDateTime::parse(text, &Rfc3339).map_or(0, OffsetDateTime::unix_timestamp)
}

/// How long ago a time was, in docker's words.
pub fn since_now(text: &str) -> String {
    durations::human(unix_now() - parse_time(text))
}

pub fn ago(unix: i64) -> String {
    format!("{} ago", durations::human(unix_now() - unix))
}

/// `running` → `Running`.
pub fn lower_title(text: &str) -> String {
    let mut chars = text.chars();
    chars
        .next()
        .map(|c| c.to_uppercase().chain(chars).collect())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations() {
        assert_eq!(bytes_of("64m").unwrap(), 64 << 20);
        assert_eq!(bytes_of("1.5GB").unwrap(), 3 << 29);
        assert_eq!(bytes_of("512").unwrap(), 512);
        assert!(bytes_of("x").is_err() && bytes_of("1q").is_err());
        assert_eq!(duration_of("1m30s").unwrap(), 90_000_000_000);
        assert_eq!(duration_of("100ms").unwrap(), 100_000_000);
        assert!(duration_of("5").is_err() && duration_of("").is_err() && duration_of("1x").is_err());
        assert!(bytes_of("99999999999g").is_err() && duration_of("9999999999h").is_err());
        assert!(duration_of("-9999999999h").is_err());
    }
}
