//! SPDY's frames: a word with the stream id or the control type, a byte of flags, a 24-bit length, and the payload.

use super::headers::{self, Decompressor};
use super::malformed;
use crate::connection::{CHUNK_MAX, Headers, Outgoing};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::io;
use tokio_util::codec;

const HEAD_LENGTH: usize = 8;
const CONTROL_MAX: usize = 16 << 10;
const ID_MASK: u32 = 0x7fff_ffff;
/// The control bit and version 3.
const CONTROL: u32 = 0x8003_0000;
const SYN_STREAM: u32 = CONTROL | 1;
const SYN_REPLY: u32 = CONTROL | 2;
const RST_STREAM: u32 = CONTROL | 3;
const PING: u32 = CONTROL | 6;
const GOAWAY: u32 = CONTROL | 7;
const HEADERS: u32 = CONTROL | 8;
const FLAG_FIN: u8 = 1;
const STATUS_OK: u32 = 0;
const STATUS_REFUSED_STREAM: u32 = 3;

/// A client's frame.
#[derive(Debug, PartialEq)]
pub(super) enum Frame {
    Open { id: u32, headers: Headers, fin: bool },
    Data { id: u32, data: Bytes, fin: bool },
    Reset(u32),
    Ping(u32),
    GoAway,
    Ignored,
}

#[derive(Clone, Copy)]
struct Head {
    word: u32,
    fin: bool,
    length: usize,
}

impl Head {
    fn parse(buffer: &mut BytesMut) -> io::Result<Head> {
        let head = Head {
            word: buffer.get_u32(),
            fin: buffer.get_u8() & FLAG_FIN != 0,
            length: buffer.get_uint(3) as usize,
        };
        match head.word {
            0 => Err(malformed("data for stream 0")),
            1..=ID_MASK => Ok(head),
            word if word >> 16 != CONTROL >> 16 => Err(malformed("the version is not 3")),
            _ if head.length > CONTROL_MAX => {
                Err(malformed(format!("a control frame exceeds {CONTROL_MAX} bytes")))
            }
            _ => Ok(head),
        }
    }
}

/// Returns a large data frame in chunks, so that it never buffers more than one.
#[derive(Default)]
pub(super) struct Decoder {
    /// The current frame, with the length that is still unread.
    head: Option<Head>,
    last_id: u32,
    decompressor: Decompressor,
}

impl codec::Decoder for Decoder {
    type Item = Frame;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<Frame>> {
        let head = match self.head {
            Some(head) => head,
            None if buffer.len() < HEAD_LENGTH => return Ok(None),
            None => *self.head.insert(Head::parse(buffer)?),
        };
        let length = head.length.min(CHUNK_MAX);
        if buffer.len() < length {
            return Ok(None);
        }
        let data = buffer.split_to(length).freeze();
        self.head = (length < head.length).then_some(Head {
            length: head.length - length,
            ..head
        });
        if head.word > ID_MASK {
            return self.decode_control(head, &data).map(Some);
        }
        Ok(Some(Frame::Data {
            id: head.word,
            data,
            fin: head.fin && self.head.is_none(),
        }))
    }
}

impl Decoder {
    fn decode_control(&mut self, head: Head, payload: &[u8]) -> io::Result<Frame> {
        let first_word = payload.first_chunk().map_or(0, |word| u32::from_be_bytes(*word));
        let (id, fin) = (first_word & ID_MASK, head.fin);
        Ok(match (head.word, payload.len()) {
            (SYN_STREAM, 10..) if id % 2 == 1 && id > self.last_id => {
                self.last_id = id;
                // The associated stream and the priority come before the headers.
                Frame::Open {
                    id,
                    headers: self.decompressor.read(&payload[10..])?,
                    fin,
                }
            }
            (HEADERS, 4..) => {
                // Later blocks may refer to this one.
                self.decompressor.read(&payload[4..])?;
                Frame::Data {
                    id,
                    data: Bytes::new(),
                    fin,
                }
            }
            (RST_STREAM, 8) => Frame::Reset(id),
            (PING, 4) => Frame::Ping(first_word),
            (GOAWAY, 8) => Frame::GoAway,
            (SYN_STREAM | SYN_REPLY | HEADERS | RST_STREAM | PING | GOAWAY, length) => {
                return Err(malformed(format!(
                    "type {} with {length} bytes for stream {id}",
                    head.word as u16
                )));
            }
            _ => Frame::Ignored,
        })
    }
}

#[derive(Default)]
pub(super) struct Encoder {
    last_accepted: u32,
}

impl codec::Encoder<Outgoing> for Encoder {
    type Error = io::Error;

    fn encode(&mut self, message: Outgoing, buffer: &mut BytesMut) -> io::Result<()> {
        let mut put = |word: u32, flags: u8, parts: &[&[u8]]| {
            buffer.put_u32(word);
            buffer.put_u8(flags);
            buffer.put_uint(parts.iter().map(|part| part.len() as u64).sum(), 3);
            parts.iter().for_each(|part| buffer.put_slice(part));
        };
        match message {
            Outgoing::Accept(id) => {
                let start = if self.last_accepted == 0 {
                    headers::ZLIB_HEADER
                } else {
                    &[]
                };
                self.last_accepted = id;
                put(SYN_REPLY, 0, &[&id.to_be_bytes(), start, headers::EMPTY_BLOCK]);
            }
            Outgoing::Refuse(id) => put(
                RST_STREAM,
                0,
                &[&id.to_be_bytes(), &STATUS_REFUSED_STREAM.to_be_bytes()],
            ),
            Outgoing::Data(id, data, _permit) => put(id, 0, &[&data]),
            Outgoing::Finish(id) => put(id, FLAG_FIN, &[]),
            Outgoing::Ping(id) => put(PING, 0, &[&id.to_be_bytes()]),
            Outgoing::Close => put(
                GOAWAY,
                0,
                &[&self.last_accepted.to_be_bytes(), &STATUS_OK.to_be_bytes()],
            ),
        }
        Ok(())
    }
}
