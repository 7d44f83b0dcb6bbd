//! The text of a response, which is assembled piece by piece as it is sent.
//!
//! Nine tenths of a scrape are repeated labels. In one buffer they would take megabytes, and faulting those pages in takes
//! longer than filling them. Pieces stay in the CPU's cache, and the client reads one while the next is assembled.

use std::sync::Arc;
use std::vec::IntoIter;

/// Below the size at which the allocator maps new pages, so each piece reuses the memory of the one before.
const PIECE_BYTES: usize = 96 << 10;

/// Shared labels, and the offset in the outline at which they belong.
pub(crate) type Insertion = (usize, Arc<str>);

/// Yields the pieces in order. None is empty.
pub struct Text {
    /// The text without the insertions.
    outline: String,
    /// How much of the outline has been yielded.
    at: usize,
    insertions: IntoIter<Insertion>,
    bytes_left: usize,
}

impl Text {
    /// `insertions` are sorted by offset.
    pub(crate) fn new(outline: String, insertions: Vec<Insertion>) -> Self {
        let inserted: usize = insertions.iter().map(|(_, labels)| labels.len()).sum();
        Self {
            bytes_left: outline.len() + inserted,
            outline,
            at: 0,
            insertions: insertions.into_iter(),
        }
    }

    /// The length of all pieces that are still to come.
    pub fn bytes_left(&self) -> usize {
        self.bytes_left
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        Self::new(text, Vec::new())
    }
}

impl Iterator for Text {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        if self.bytes_left == 0 {
            return None;
        }
        let mut piece = String::with_capacity(PIECE_BYTES.min(self.bytes_left));
        while piece.len() < self.bytes_left {
            let (end, labels): (usize, &str) = match self.insertions.as_slice().first() {
                Some((offset, labels)) => (*offset, &**labels),
                None => (self.outline.len(), ""),
            };
            let before = &self.outline[self.at..end];
            if !piece.is_empty() && piece.len() + before.len() + labels.len() > PIECE_BYTES {
                break;
            }
            piece.push_str(before);
            piece.push_str(labels);
            self.at = end;
            self.insertions.next();
        }
        self.bytes_left -= piece.len();
        Some(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_bounded_and_add_up_to_the_text() {
        let labels: Arc<str> = Arc::from("é".repeat(300));
        let insertions = (0..1000).map(|line| (line * 6 + 2, labels.clone())).collect();
        let text = Text::new("a{} 1\n".repeat(1000), insertions);
        let expected = format!("a{{{labels}}} 1\n").repeat(1000);
        assert_eq!(text.bytes_left(), expected.len());
        let pieces: Vec<String> = text.collect();
        assert!(
            pieces
                .iter()
                .all(|piece| (1..=PIECE_BYTES).contains(&piece.len()))
        );
        assert!(pieces.concat() == expected);
    }

    #[test]
    fn an_empty_text_has_no_piece() {
        assert_eq!(Text::from(String::new()).next(), None);
    }
}
