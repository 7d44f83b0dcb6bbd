//! Sizes in bytes, parsed and formatted as Docker does.

/// Parses `10`, `10b`, `10k`, `1.5MB`, `1GiB` or `-1`. All units are powers of 1024. None if the text is invalid.
pub fn bytes(text: &str) -> Option<i64> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, text),
    };
    let end = digits
        .find(|c: char| !(c.is_ascii_digit() || c == '.'))
        .unwrap_or(digits.len());
    let number: f64 = digits[..end].parse().ok()?;
    let unit = digits[end..].trim().to_ascii_lowercase();
    let unit = unit
        .strip_suffix("ib")
        .or(unit.strip_suffix('b'))
        .unwrap_or(&unit);
    let power = ["", "k", "m", "g", "t", "p"]
        .iter()
        .position(|known| *known == unit)?;
    let bytes = sign * number * 1024f64.powi(i32::try_from(power).ok()?);
    (bytes.abs() < 9e18).then_some(bytes as i64)
}

const DECIMAL: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

/// Decimal units and four significant digits: `4.262MB`.
pub fn human_size(bytes: f64) -> String {
    scaled(bytes, 1000.0, 4, DECIMAL)
}

/// Decimal units and three significant digits, for lists: `4.26MB`.
pub fn human_size_short(bytes: f64) -> String {
    scaled(bytes, 1000.0, 3, DECIMAL)
}

/// Binary units: `1.5GiB`.
pub fn binary_size(bytes: f64) -> String {
    scaled(bytes, 1024.0, 4, ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"])
}

fn scaled(mut value: f64, base: f64, digits: usize, units: [&str; 7]) -> String {
    let mut unit = 0;
    while value >= base && unit < units.len() - 1 {
        value /= base;
        unit += 1;
    }
    // Parsing the rounded number back drops its trailing zeros.
    let places = digits.saturating_sub(value.abs().log10() as usize + 1);
    let rounded: f64 = format!("{value:.places$}").parse().unwrap_or(value);
    format!("{rounded}{}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_as_in_docker() {
        assert_eq!(human_size(0.0), "0B");
        assert_eq!(human_size(1_000.0), "1kB");
        assert_eq!(human_size(4_261_502.0), "4.262MB");
        assert_eq!(human_size(77_800_000.0), "77.8MB");
        assert_eq!(human_size_short(1_984_245.0), "1.98MB");
        assert_eq!(binary_size(67_108_864.0), "64MiB");
    }

    #[test]
    fn sizes_as_docker_reads_them() {
        for (text, size) in [
            ("10", Some(10)),
            ("10b", Some(10)),
            ("10k", Some(10 << 10)),
            ("1.5MB", Some(3 << 19)),
            ("1 GiB", Some(1 << 30)),
            ("-1", Some(-1)),
            ("2p", Some(2 << 50)),
            ("9000000000000p", None),
            ("", None),
            ("zz", None),
            ("1.2.3", None),
            ("10x", None),
            ("--1", None),
        ] {
            assert_eq!(bytes(text), size, "{text:?}");
        }
    }
}
