//! Alignment, shortening and order of the text in tables.

/// The columns that a character takes on a terminal: two for East Asian scripts and emoji, none for combining marks.
fn char_width(c: char) -> usize {
    match u32::from(c) {
        0..=0x1f | 0x300..=0x36f | 0x200b..=0x200f | 0xfe00..=0xfe0f => 0,
        0x1100..=0x115f | 0x2e80..=0xa4cf | 0xac00..=0xd7a3 | 0xf900..=0xfaff | 0xff01..=0xff60 => 2,
        0x2705 | 0x274c | 0x1f300..=0x1faff | 0x20000..=0x3fffd => 2,
        _ => 1,
    }
}

fn width(text: &str) -> usize {
    text.chars().map(char_width).sum()
}

/// At most `limit` columns of the text; a shortened one ends in `…`.
pub fn ellipsis(text: &str, limit: usize) -> String {
    let columns = |c| char_width(c).max(1);
    if text.chars().map(columns).sum::<usize>() <= limit {
        return text.to_owned();
    }
    let mut used = 0;
    let fitting = text.chars().take_while(|c| {
        used += columns(*c);
        used < limit
    });
    fitting.chain(['…']).collect()
}

/// Aligns tab-separated cells with three spaces between columns of at least the width `least`.
pub fn align_to(least: usize, lines: &[String]) -> String {
    align(least, 3, lines)
}

/// Aligns as Go's tabwriter does: a column consists of the tab-terminated cells of adjacent lines.
pub fn align(least: usize, gap: usize, lines: &[String]) -> String {
    let lines = lines.iter().flat_map(|line| line.split('\n'));
    let mut rows: Vec<Vec<String>> = lines
        .map(|line| line.split('\t').map(str::to_owned).collect())
        .collect();
    for column in 0..rows.iter().map(Vec::len).max().unwrap_or(0) {
        for block in rows.split_mut(|row| row.len() <= column + 1) {
            let widest = block
                .iter()
                .map(|row| width(&row[column]) + gap)
                .fold(least, usize::max);
            for row in block {
                let padding = " ".repeat(widest - width(&row[column]));
                row[column] += &padding;
            }
        }
    }
    rows.iter().map(|row| row.concat() + "\n").collect()
}

/// A sort key that puts `web.2` before `web.10`, and digits before all other characters.
pub fn natural_key(name: &str) -> Vec<(u8, usize, Vec<u8>, usize)> {
    let parts = name
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit());
    let key = |part: &[u8]| match part {
        [other] if !other.is_ascii_digit() => (*other, 0, Vec::new(), 0),
        digits => {
            let zeros = digits.iter().take_while(|digit| **digit == b'0').count();
            (0, digits.len() - zeros, digits[zeros..].to_vec(), zeros)
        }
    };
    parts.map(key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_with_three_spaces() {
        let aligned = |text: &str| align_to(10, &[text.to_owned()]);
        assert_eq!(aligned("NAME\tX\nlong name\ty"), "NAME        X\nlong name   y\n");
        assert_eq!(
            aligned("A\tB\n日本\tC\na line without cells"),
            "A         B\n日本      C\na line without cells\n"
        );
        assert_eq!(
            [ellipsis("abcd", 4), ellipsis("abcde", 4), ellipsis("日本語", 4)],
            ["abcd", "abc…", "日…"]
        );
    }

    #[test]
    fn numbers_in_names_sort_by_value() {
        assert!(
            ["web", "web1", "web.2", "web.02", "web.10", "web.a"].is_sorted_by_key(|name| natural_key(name))
        );
    }
}
