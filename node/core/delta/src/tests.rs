use std::io::{self, Cursor, Read};

use shoal_tests_mutate::{Dice, mutations};

use crate::{
    Decoder, Upload, count_new_bytes, encode, encode_upload, encode_without_base, list_chunks, size_max,
};

type Files = Vec<(String, Vec<u8>)>;

fn noise(dice: &mut Dice, size: usize) -> Vec<u8> {
    (0..size).map(|_| dice.below(256) as u8).collect()
}

fn archive(files: &Files, time: u64) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, data) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(data.len() as u64);
        header.set_mtime(time);
        tar.append_data(&mut header, name, &data[..]).unwrap();
    }
    tar.into_inner().unwrap()
}

fn decode(base: &[u8], delta: &[u8], size: usize) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    Decoder::new(Cursor::new(base), delta, size as u64)?.read_to_end(&mut out)?;
    Ok(out)
}

fn round_trip(base: &[u8], new: &[u8]) -> Vec<u8> {
    let mut delta = Vec::new();
    encode(base, new, &mut delta).unwrap();
    assert!(decode(base, &delta, new.len()).unwrap() == new);
    assert!(delta.len() as u64 <= size_max(new.len() as u64));
    let upload = upload(base, new);
    assert!(receive(Some(base), &upload, new.len()).unwrap() == new);
    assert!(upload.len() < 2 * delta.len() + 100);
    delta
}

fn upload(base: &[u8], new: &[u8]) -> Vec<u8> {
    let mut delta = Vec::new();
    encode_upload(&list_chunks(base).unwrap(), new, &mut delta).unwrap();
    delta
}

fn receive(base: Option<&[u8]>, delta: &[u8], size_max: usize) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    Upload::new(base.map(Cursor::new), delta, size_max as u64)?.read_to_end(&mut out)?;
    Ok(out)
}

#[test]
fn a_delta_without_a_base_only_compresses() {
    for (bytes, length_max) in [
        (vec![7; 500_000], 500),
        (noise(&mut Dice::new(1), 500_000), 500_500),
    ] {
        let mut delta = Vec::new();
        encode_without_base(&bytes[..], &mut delta).unwrap();
        assert!(decode(&[], &delta, bytes.len()).unwrap() == bytes);
        assert!(delta.len() < length_max, "{} bytes", delta.len());
    }
}

#[test]
fn new_bytes_are_counted_before_compression() {
    let mut files = vec![("old".into(), noise(&mut Dice::new(1), 50_000))];
    let list = list_chunks(&archive(&files, 1)[..]).unwrap();
    files.push(("new".into(), vec![7; 10_240]));
    assert_eq!(
        count_new_bytes(&list, &archive(&files, 1)[..]).unwrap(),
        512 + 10_240
    );
}

#[test]
fn an_upload_arrives_as_it_was_sent_or_not_at_all() {
    let files = |first: u8| vec![("a".into(), vec![first; 700]), ("b".into(), vec![9; 700])];
    let (base, other, new) = (
        archive(&files(1), 1),
        archive(&files(2), 1),
        archive(&files(1), 2),
    );
    let (delta, room) = (upload(&base, &new), new.len());
    assert!(receive(Some(&other), &delta, room).is_err(), "another base");
    assert!(receive(None, &delta, room).is_err(), "no base");
    assert!(receive(Some(&base), &delta, room - 1).is_err(), "too large");
    for end in 0..delta.len() {
        assert!(receive(Some(&base), &delta[..end], room).is_err(), "cut at {end}");
    }
    mutations(&[zstd::decode_all(&delta[..]).unwrap()], 1000, |runs| {
        let received = receive(Some(&base), &zstd::encode_all(runs, 1).unwrap(), room);
        assert!(received.map_or(true, |out| out == new));
    });
    mutations(&[list_chunks(&base[..]).unwrap()], 300, |list| {
        let mut delta = Vec::new();
        if encode_upload(list, &new[..], &mut delta).is_ok() {
            assert!(receive(Some(&base), &delta, room).map_or(true, |out| out == new));
        }
    });
    let mut first = Vec::new();
    encode_upload(&[], &new[..], &mut first).unwrap();
    assert!(receive(None, &first, room).unwrap() == new);
}

#[test]
fn usual_edits_give_small_deltas() {
    let dice = &mut Dice::new(1);
    let mut files: Files = (0..500)
        .map(|n| (format!("src/{n}"), noise(dice, n * 20)))
        .collect();
    files.push(("program".into(), noise(dice, 8 << 20)));
    let base = archive(&files, 1);
    let check = |what: &str, limit: usize, time: u64, edit: &dyn Fn(&mut Files)| {
        let mut files = files.clone();
        edit(&mut files);
        let size = round_trip(&base, &archive(&files, time)).len();
        assert!(size < limit, "{what}: {size} bytes");
    };
    check("nothing", 100, 1, &|_| {});
    check("a longer file", 3000, 1, &|files| files[100].1.extend([7; 1000]));
    check("removed files", 200, 1, &|files| drop(files.drain(10..400)));
    check("a new checkout", 20_000, 2, &|_| {});
    check("another order", 10_000, 1, &|files| files.reverse());
    check("long names", 30_000, 1, &|files| {
        files
            .iter_mut()
            .for_each(|file| file.0.insert_str(0, &"d/".repeat(80)))
    });
    check("an insertion", 400_000, 1, &|files| {
        files[500].1.insert(1 << 20, 0)
    });
}

#[test]
fn any_bytes_survive_with_any_base() {
    let dice = &mut Dice::new(2);
    let base = archive(&vec![("a".into(), noise(dice, 700)), ("b".into(), Vec::new())], 1);
    mutations(&[&base], 300, |changed| {
        round_trip(&base, changed);
        round_trip(changed, &base);
    });
    for size in [0, 1, 511, 512, 513, (128 << 10) + 512, (1 << 20) + 1] {
        let bytes = noise(dice, size);
        round_trip(&[], &bytes);
        assert!(round_trip(&bytes, &bytes).len() < 100);
    }
}

const RUNS: &[u8] = b"\x02\0\0\0\0\0\0\0\x03\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff\x02\0\0\0xy";

#[test]
fn the_format_is_stable() {
    let delta = zstd::encode_all(RUNS, 1).unwrap();
    assert_eq!(decode(b"abcdef", &delta, 5).unwrap(), b"cdexy");
    for (base, size) in [("abcd", 5), ("abcdef", 4), ("abcdef", 6)] {
        assert!(decode(base.as_bytes(), &delta, size).is_err(), "{base} {size}");
    }
}

#[test]
fn a_damaged_delta_gives_the_declared_size_or_an_error() {
    let check = |delta: &[u8]| assert_eq!(decode(b"abcdef", delta, 5).map_or(5, |out| out.len()), 5);
    mutations(&[RUNS], 1000, |runs| check(&zstd::encode_all(runs, 1).unwrap()));
    mutations(&[zstd::encode_all(RUNS, 1).unwrap()], 1000, check);
}
