use super::frame::{Decoder, Frame};
use super::headers::{DICTIONARY, Decompressor, EMPTY_BLOCK, ZLIB_HEADER};
use crate::connection::{CHUNK_MAX, Headers, Kind};
use bytes::BytesMut;
use flate2::{Compress, Compression, FlushCompress};
use tokio_util::codec::Decoder as _;

const BLOCK: &[u8] = b"\0\0\0\x02\0\0\0\x0astreamtype\0\0\0\x04data\0\0\0\x04port\0\0\0\x0280";

fn frame(word: u32, flags: u32, payload: &[u8]) -> Vec<u8> {
    [
        &word.to_be_bytes(),
        &((flags << 24) | payload.len() as u32).to_be_bytes(),
        payload,
    ]
    .concat()
}

fn open(ids: &[u32], block: &[u8], level: u32) -> Vec<u8> {
    let mut compressor = Compress::new(Compression::new(level), true);
    compressor.set_dictionary(DICTIONARY).unwrap();
    let frames = ids.iter().flat_map(|id| {
        let mut payload = [&id.to_be_bytes()[..], &[0; 6]].concat();
        payload.reserve(block.len() + 64);
        compressor
            .compress_vec(block, &mut payload, FlushCompress::Sync)
            .unwrap();
        frame(0x8003_0001, 0, &payload)
    });
    frames.collect()
}

fn decode(input: &[u8], read_size: usize) -> Result<Vec<Frame>, String> {
    let (mut decoder, mut buffer, mut frames) = (Decoder::default(), BytesMut::new(), Vec::new());
    for read in input.chunks(read_size) {
        buffer.extend_from_slice(read);
        while let Some(frame) = decoder.decode(&mut buffer).map_err(|error| error.to_string())? {
            frames.push(frame);
        }
        assert!(buffer.len() < CHUNK_MAX);
    }
    Ok(frames)
}

#[test]
fn header_blocks_share_one_compressed_stream() {
    let headers = Headers {
        kind: Some(Kind::Data),
        port: Some(80),
        request_id: None,
    };
    let expected = [1, 3].map(|id| Frame::Open {
        id,
        headers: headers.clone(),
        fin: false,
    });
    assert_eq!(decode(&open(&[1, 3], BLOCK, 9), 1).unwrap(), expected);

    let mut client = Decompressor::default();
    for reply in [&[ZLIB_HEADER, EMPTY_BLOCK].concat()[..], EMPTY_BLOCK] {
        assert_eq!(client.read(reply).unwrap(), Headers::default());
    }
}

#[test]
fn only_the_last_chunk_of_a_frame_finishes() {
    let chunk = |length, fin| Frame::Data {
        id: 1,
        data: vec![7; length].into(),
        fin,
    };
    let frames = decode(&frame(1, 1, &[7; CHUNK_MAX + 1]), 1000).unwrap();
    assert_eq!(frames, [chunk(CHUNK_MAX, false), chunk(1, true)]);
}

#[test]
fn malformed_frames_are_refused() {
    for (input, reason) in [
        (frame(0, 0, b""), "stream 0"),
        (frame(0x8002_0006, 0, b"ping"), "version"),
        (frame(0x8003_0006, 0, b"p"), "type 6"),
        (b"\x80\x03\0\x01\0\xff\xff\xff".to_vec(), "control frame exceeds"),
        (open(&[2], BLOCK, 9), "stream 2"),
        (open(&[3, 3], BLOCK, 9), "stream 3"),
        (open(&[1], &vec![0; 1 << 20], 9), "headers exceed"),
        (open(&[1], &[0xff; 8], 9), "truncated"),
    ] {
        let error = decode(&input, 100).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn mutated_frames_decode_alike_however_they_are_split() {
    let controls = [(3, 8), (4, 12), (6, 4), (9, 8), (7, 8)]
        .map(|(kind, length)| frame(0x8003_0000 | kind, 0, &vec![1; length]));
    // Level 0 leaves the headers uncompressed, so that mutations reach their parser.
    let seeds = [0, 9].map(|level| {
        [
            open(&[1, 3], BLOCK, level),
            frame(1, 1, b"input"),
            controls.concat(),
        ]
        .concat()
    });
    assert_eq!(decode(&seeds[0], 7).unwrap().len(), 8);
    shoal_tests_mutate::mutations(&seeds, 5000, |input| {
        assert_eq!(decode(input, 7), decode(input, usize::MAX))
    });
}
