//! A container's log as lines with their times, out of a [`crate::LogStream`] that was asked for with timestamps.

use crate::error::{Error, Result};
use bytes::{Buf, Bytes, BytesMut};
use shoal_api_types::Timestamp;

/// An engine cuts lines at 16 KiB. A terminal's line is cut here, and a longer frame is refused.
const LINE_BYTES_MAX: usize = 1 << 20;
const HEADER_BYTES: usize = 8;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogLine {
    pub stderr: bool,
    /// Since the epoch; 0 for a line without a time.
    pub nanos: i64,
    pub details: String,
    pub data: Bytes,
}

/// Cuts a stream into lines: raw with a terminal, Docker's frames without. Each line begins with its time, and with its
/// details where they were asked for.
pub struct LogSplitter {
    tty: bool,
    details: bool,
    held: BytesMut,
}

impl LogSplitter {
    pub fn new(tty: bool, details: bool) -> Self {
        Self {
            tty,
            details,
            held: BytesMut::new(),
        }
    }

    /// The lines that `chunk` completes. An error that the engine has put into the stream is an error here.
    pub fn push(&mut self, chunk: &[u8]) -> Result<Vec<LogLine>> {
        self.held.extend_from_slice(chunk);
        let mut lines = Vec::new();
        if self.tty {
            while let Some(end) = self.held.iter().position(|b| *b == b'\n') {
                lines.extend(self.take(end + 1, false));
            }
            if self.held.len() > LINE_BYTES_MAX {
                lines.extend(self.rest());
            }
            return Ok(lines);
        }
        while let Some(&[stream, _, _, _, length @ ..]) = self.held.first_chunk::<HEADER_BYTES>() {
            let length = u32::from_be_bytes(length) as usize;
            if length > LINE_BYTES_MAX {
                return Err(Error::system(format!("invalid log frame of {length} bytes")));
            }
            if self.held.len() < HEADER_BYTES + length {
                break;
            }
            self.held.advance(HEADER_BYTES);
            if stream == 3 {
                return Err(Error::system(
                    String::from_utf8_lossy(&self.held[..length]).trim(),
                ));
            }
            lines.extend(self.take(length, stream == 2));
        }
        Ok(lines)
    }

    /// What a terminal showed last, such as a prompt, has no line end.
    pub fn rest(&mut self) -> Option<LogLine> {
        self.take(if self.tty { self.held.len() } else { 0 }, false)
    }

    fn take(&mut self, length: usize, stderr: bool) -> Option<LogLine> {
        let mut line = LogLine {
            stderr,
            data: self.held.split_to(length).freeze(),
            ..LogLine::default()
        };
        if let Some((time, rest)) = first_word(&line.data)
            && let Ok(time) = time.parse::<Timestamp>()
        {
            line.nanos = i64::try_from(time.unix_nanos()).unwrap_or(0);
            (line.details, line.data) = match self.details.then(|| first_word(&rest)).flatten() {
                Some((details, text)) => (details.to_owned(), text),
                None => (String::new(), rest),
            };
        }
        (length > 0).then_some(line)
    }
}

fn first_word(line: &Bytes) -> Option<(&str, Bytes)> {
    let space = line.iter().position(|b| *b == b' ')?;
    Some((std::str::from_utf8(&line[..space]).ok()?, line.slice(space + 1..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: &[u8] = b"\x02\0\0\0\0\0\0\x181970-01-01T00:00:01Z ab\n";

    #[test]
    fn frames_cut_anywhere_become_lines() {
        for cut in 0..FRAME.len() {
            let mut splitter = LogSplitter::new(false, false);
            let mut lines = splitter.push(&FRAME[..cut]).unwrap();
            lines.extend(splitter.push(&FRAME[cut..]).unwrap());
            let expected = LogLine {
                stderr: true,
                nanos: 1_000_000_000,
                details: String::new(),
                data: "ab\n".into(),
            };
            assert_eq!(lines, [expected], "cut at {cut}");
        }
        let mut tty = LogSplitter::new(true, false);
        assert_eq!(tty.push(b"no time\n").unwrap()[0].data, "no time\n");
        assert!(tty.push(b"1970-01-01T00:00:01Z $ ").unwrap().is_empty());
        assert_eq!(tty.rest().unwrap().data, "$ ");
    }

    #[test]
    fn details_are_taken_off_the_line() {
        let text = b"1970-01-01T00:00:01Z A=b,c=d said so\n1970-01-01T00:00:01Z  none\n";
        let lines = LogSplitter::new(true, true).push(text).unwrap();
        let found: Vec<_> = lines.iter().map(|l| (l.details.as_str(), &l.data[..])).collect();
        assert_eq!(found, [("A=b,c=d", &b"said so\n"[..]), ("", b"none\n")]);
    }

    #[test]
    fn mutated_streams_give_no_more_than_they_hold() {
        shoal_tests_mutate::mutations(&[FRAME.repeat(3)], 2000, |input| {
            for tty in [false, true] {
                let lines = LogSplitter::new(tty, true).push(input).unwrap_or_default();
                assert!(lines.iter().map(|line| line.data.len()).sum::<usize>() <= input.len());
            }
        });
    }

    #[test]
    fn oversized_frames_and_error_frames_are_errors() {
        let push = |bytes: &[u8]| LogSplitter::new(false, false).push(bytes);
        assert!(push(b"\x01\0\0\0\xff\0\0\0").is_err());
        assert_eq!(push(b"\x03\0\0\0\0\0\0\x03no\n").unwrap_err().message, "no");
    }
}
