//! The labels of a series, encoded once for all metrics that share them.

use std::fmt::Write;

/// Longer values are cut: users choose them, and each is repeated in dozens of series.
const VALUE_BYTES_MAX: usize = 512;

/// Labels in the text format, without the braces.
#[derive(Clone, Debug, Default)]
pub struct Labels(String);

impl Labels {
    pub fn new<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut labels = Self::default();
        for (name, value) in pairs {
            labels.push(name, value);
        }
        labels
    }

    /// A copy with one more label.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut labels = self.clone();
        labels.push(name, value);
        labels
    }

    /// An empty value is left out, which means the same to Prometheus.
    fn push(&mut self, name: &str, value: &str) {
        if value.is_empty() {
            return;
        }
        let text = &mut self.0;
        if !text.is_empty() {
            text.push(',');
        }
        text.extend([name, "=\""]);
        for (_, c) in value.char_indices().take_while(|(at, _)| *at < VALUE_BYTES_MAX) {
            match c {
                '\\' | '"' => text.extend(['\\', c]),
                '\n' => text.push_str("\\n"),
                // The format has no escape for these, so the value gets the visible text `\u{1b}`.
                c if c.is_control() || changes_direction(c) => {
                    let _ = write!(text, "\\{}", c.escape_unicode());
                }
                c => text.push(c),
            }
        }
        text.push('"');
    }
}

impl AsRef<str> for Labels {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

fn changes_direction(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text() {
        let labels = Labels::new([("a", "\"} 1\nup{\\"), ("empty", "")]).with("b", "\x1b[2J\u{202e}é");
        assert_eq!(labels.as_ref(), r#"a="\"} 1\nup{\\",b="\\u{1b}[2J\\u{202e}é""#);
    }

    #[test]
    fn a_long_value_is_cut_between_characters() {
        let labels = Labels::new([("a", &*"€".repeat(1000))]);
        assert_eq!(labels.as_ref(), format!("a=\"{}\"", "€".repeat(171)));
    }
}
