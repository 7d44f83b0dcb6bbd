//! Why a Dockerfile cannot be built, and where in it.

use crate::lint::Warning;
use std::fmt;

/// Lines of the Dockerfile, counted from 1, both included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lines {
    pub first: u32,
    pub last: u32,
}

/// A fault of the Dockerfile or of what was asked of it. Shown as `message (hint)`, in BuildKit's words where clients and
/// scripts search for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Error {
    /// Empty where no line is to blame, such as for an unknown `--target`.
    pub lines: Vec<Lines>,
    pub message: String,
    /// `did you mean RUN?`
    pub hint: Option<String>,
    /// What the lint rules had found before the error.
    pub warnings: Vec<Warning>,
}

impl Error {
    pub fn new(message: impl Into<String>) -> Error {
        Error {
            message: message.into(),
            ..Error::default()
        }
    }

    /// With a place, unless it has one.
    pub fn at(mut self, lines: Lines) -> Error {
        if self.lines.is_empty() {
            self.lines.push(lines);
        }
        self
    }

    pub fn hint(mut self, hint: impl Into<String>) -> Error {
        self.hint = Some(hint.into());
        self
    }

    /// Suggests the known word that is nearest to the given one, if one is near.
    pub fn suggest<'a>(self, word: &str, known: impl IntoIterator<Item = &'a str>) -> Error {
        match nearest(word, known) {
            Some(near) => self.hint(format!("did you mean {near}?")),
            None => self,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.hint {
            Some(hint) => write!(f, " ({hint})"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Error {}

/// The longest word that is compared: the cost grows with the square.
const WORD_MAX: usize = 64;
/// More edits than this make another word of it.
const EDITS_MAX: usize = 2;

/// The known word with the fewest edits to the given one, without regard to case; none for the word itself.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = word.to_lowercase();
    let (_, near) = known
        .into_iter()
        .filter(|other| other.len().abs_diff(word.len()) <= EDITS_MAX)
        .map(|other| (edits(&lower, &other.to_lowercase()), other))
        .min_by_key(|(edits, _)| *edits)?;
    let count = edits(&lower, &near.to_lowercase());
    (near != word && count <= EDITS_MAX && count < lower.chars().count()).then_some(near)
}

/// Letters to insert, remove or replace.
fn edits(a: &str, b: &str) -> usize {
    if a.len() > WORD_MAX || b.len() > WORD_MAX {
        return usize::MAX;
    }
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_word_is_suggested() {
        let known = ["RUN", "ADD", "COPY", "ENV"];
        assert_eq!(nearest("RUNN", known), Some("RUN"));
        assert_eq!(nearest("cpoy", known), Some("COPY"));
        assert_eq!(nearest("FETCH", known), None);
        assert_eq!(nearest("x", known), None);
        assert_eq!(nearest(&"x".repeat(1 << 20), known), None);
        let error = Error::new("unknown instruction: RUNN").suggest("RUNN", known);
        assert_eq!(error.to_string(), "unknown instruction: RUNN (did you mean RUN?)");
    }
}
