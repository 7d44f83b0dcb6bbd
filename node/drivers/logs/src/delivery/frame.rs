//! Records as log plugins read and write them: a 4-byte big-endian length, then a protobuf message.

use std::io;
use std::time::{Duration, UNIX_EPOCH};

use prost::Message;

use crate::record::{Entry, Stream, nanos};

/// Records have at most 16 KiB, but a plugin may join the pieces of a line.
const FRAME_MAX: usize = 4 << 20;

#[derive(Message)]
struct LogEntry {
    #[prost(string, tag = "1")]
    source: String,
    #[prost(int64, tag = "2")]
    time_nano: i64,
    #[prost(bytes = "vec", tag = "3")]
    line: Vec<u8>,
    #[prost(bool, tag = "4")]
    partial: bool,
    #[prost(message, optional, tag = "5")]
    metadata: Option<PartialMetadata>,
}

#[derive(Message)]
struct PartialMetadata {
    #[prost(bool, tag = "1")]
    last: bool,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(uint32, tag = "3")]
    ordinal: u32,
}

/// Appends a record, without its newline.
pub(super) fn encode(entry: &Entry, out: &mut Vec<u8>) {
    let message = LogEntry {
        source: entry.stream.as_str().into(),
        time_nano: i64::try_from(nanos(entry.time)).unwrap_or(i64::MAX),
        line: entry.line.strip_suffix(b"\n").unwrap_or(&entry.line).to_vec(),
        partial: entry.piece.is_some(),
        metadata: entry.piece.map(|piece| PartialMetadata {
            last: piece.last,
            // Lines of both streams can begin at the same time, which is their id in the file.
            id: format!("{:063x}{}", piece.id, entry.stream as u8),
            ordinal: piece.ordinal,
        }),
    };
    out.extend((message.encoded_len() as u32).to_be_bytes());
    out.extend(message.encode_to_vec());
}

/// Removes the complete records from the start of `buffer`. Their lines are as the plugin sent them, with or without a newline.
pub fn decode_frames(buffer: &mut Vec<u8>) -> io::Result<Vec<Entry>> {
    let (mut entries, mut rest) = (Vec::new(), &buffer[..]);
    while let Some((length, after)) = rest.split_first_chunk() {
        let length = u32::from_be_bytes(*length) as usize;
        if length > FRAME_MAX {
            return Err(io::Error::other(format!(
                "a record of {length} bytes exceeds the limit of {FRAME_MAX}"
            )));
        }
        let Some((frame, after)) = after.split_at_checked(length) else {
            break;
        };
        let message = LogEntry::decode(frame).map_err(io::Error::other)?;
        entries.push(Entry {
            time: UNIX_EPOCH + Duration::from_nanos(message.time_nano.max(0).unsigned_abs()),
            stream: if message.source == "stderr" {
                Stream::Stderr
            } else {
                Stream::Stdout
            },
            line: message.line,
            partial: message.partial,
            piece: None,
            number: 0,
        });
        rest = after;
    }
    let used = buffer.len() - rest.len();
    buffer.drain(..used);
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::super::mock;
    use super::*;

    fn frames() -> Vec<u8> {
        let mut bytes = Vec::new();
        for entry in mock::entries(&["one", "two"]) {
            encode(&entry, &mut bytes);
        }
        bytes
    }

    #[test]
    fn records_are_decoded_from_any_chunks() {
        let (mut buffer, mut lines) = (Vec::new(), Vec::new());
        for byte in frames() {
            buffer.push(byte);
            lines.extend(
                decode_frames(&mut buffer)
                    .expect("valid")
                    .into_iter()
                    .map(|entry| entry.line),
            );
        }
        assert_eq!((lines, buffer.len()), (vec![b"one".to_vec(), b"two".to_vec()], 0));
    }

    #[test]
    fn damaged_frames_never_panic_or_grow_the_buffer() {
        assert!(decode_frames(&mut b"<html>".to_vec()).is_err());
        shoal_tests_mutate::mutations(&[frames()], 5000, |input| {
            let mut buffer = input.to_vec();
            assert!(decode_frames(&mut buffer).is_err() || buffer.len() < FRAME_MAX + 4);
        });
    }
}
