//! The labels of a series, encoded once for all metrics that share them.

use std::fmt::Write;
use std::sync::Arc;

/// Longer values are cut: users choose them, and each is repeated in dozens of series.
const VALUE_BYTES_MAX: usize = 512;

/// Labels in the text format, without the braces.
#[derive(Clone, Debug, Default)]
pub struct Labels {
    /// A container's take hundreds of bytes, so they are copied only when the response is sent.
    pub(crate) shared: Arc<str>,
    /// Follows `shared`, and includes the comma between them.
    pub(crate) added: String,
}

impl Labels {
    pub fn new<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut text = String::with_capacity(VALUE_BYTES_MAX);
        for (name, value) in pairs {
            let is_first = text.is_empty();
            push(&mut text, is_first, name, value);
        }
        Self {
            shared: Arc::from(text),
            added: String::new(),
        }
    }

    /// A copy with one more label.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut labels = self.clone();
        labels.added.reserve(name.len() + value.len() + 4);
        push(&mut labels.added, self.is_empty(), name, value);
        labels
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shared.is_empty() && self.added.is_empty()
    }
}

/// An empty value is left out, which means the same to Prometheus.
fn push(text: &mut String, is_first: bool, name: &str, value: &str) {
    if value.is_empty() {
        return;
    }
    if !is_first {
        text.push(',');
    }
    text.push_str(name);
    text.push_str("=\"");
    let is_plain = |byte: u8| matches!(byte, b' '..=b'~') && byte != b'\\' && byte != b'"';
    if value.len() <= VALUE_BYTES_MAX && value.bytes().all(is_plain) {
        text.push_str(value);
    } else {
        push_escaped(text, value);
    }
    text.push('"');
}

fn push_escaped(text: &mut String, value: &str) {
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
}

fn changes_direction(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(labels: &Labels) -> String {
        format!("{}{}", labels.shared, labels.added)
    }

    #[test]
    fn commas_are_only_between_labels() {
        let labels = Labels::default().with("a", "").with("b", "1").with("c", "2");
        assert_eq!(text(&labels), r#"b="1",c="2""#);
    }

    #[test]
    fn values_stay_text() {
        let labels = Labels::new([("a", "\"} 1\nup{\\"), ("empty", "")]).with("b", "\x1b[2J\u{202e}é");
        assert_eq!(text(&labels), r#"a="\"} 1\nup{\\",b="\\u{1b}[2J\\u{202e}é""#);
    }

    #[test]
    fn a_long_value_is_cut_between_characters() {
        let labels = Labels::new([("a", &*"€".repeat(1000))]);
        assert_eq!(text(&labels), format!("a=\"{}\"", "€".repeat(171)));
    }
}
