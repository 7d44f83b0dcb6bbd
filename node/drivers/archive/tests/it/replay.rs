//! Stored passes that are interrupted and repeated, and mirrors that start from a manifest.

use crate::exact::{churn, describe, directory, pass, top};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use shoal_node_drivers_archive::{Mirror, manifest, replay, verify};
use std::fs;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, symlink};
use tempfile::TempDir;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("SHOAL_SEEDS").map_or(4, |count| count.parse().unwrap())
}

/// Gives one tar block at a time, so that nothing is read ahead, and fails after so many.
struct Interrupted<'a>(Cursor<&'a [u8]>, usize);

impl Read for Interrupted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1 = self.1.checked_sub(1).ok_or_else(|| io::Error::other("killed"))?;
        self.0.by_ref().take(512).read(buffer)
    }
}

impl Seek for Interrupted<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}

/// Interrupts the next pass at every block, and after its end at random ones.
fn interrupt_everywhere(mirror: Mirror, from: &TempDir, to: &TempDir, seed: u64) -> Mirror {
    let (mut stream, pins, base) = (Vec::new(), directory(), mirror.version());
    let mirror = mirror.send(top(from).as_fd(), None, &mut stream).unwrap();
    let versions = verify(&stream[..]).unwrap().versions;
    assert_eq!((versions.base, versions.new), (base, mirror.version()));
    let attempt = |reads| match replay(
        top(to).as_fd(),
        top(&pins).as_fd(),
        Interrupted(Cursor::new(&stream), reads),
    ) {
        Err(error) if error.to_string().contains("killed") => false,
        Err(error) => panic!("seed {seed}, {reads} reads: {error}"),
        Ok(()) => true,
    };
    let needed = (0..usize::MAX).find(|reads| attempt(*reads)).unwrap();
    let mut random = StdRng::seed_from_u64(seed);
    for _ in 0..seed % 4 {
        attempt(random.random_range(needed / 2..needed));
    }
    assert!(seed.is_multiple_of(4) || attempt(needed));
    drop(pins);
    assert_eq!(describe(to.path()), describe(from.path()), "seed {seed}");
    mirror
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn random_changes_survive_every_interruption() {
    for seed in seeds() {
        let (from, to) = (directory(), directory());
        let (mut mirror, mut random) = (Mirror::new(0), StdRng::seed_from_u64(seed));
        for _ in 0..6 {
            churn(from.path(), &mut random, 25);
            mirror = interrupt_everywhere(mirror, &from, &to, seed);
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_repeated_rename_does_not_take_the_successor_of_its_source() {
    let (from, to) = (directory(), directory());
    let at = |name| from.path().join(name);
    for name in ["kept", "z"] {
        fs::create_dir(at(name)).unwrap();
    }
    for name in ["b", "c", "e", "kept/f", "z/f"] {
        fs::write(at(name), name).unwrap();
    }
    let mirror = pass(Mirror::new(0), &from, &to, None).0;
    for (old, new) in [("b", "a"), ("c", "b"), ("e", "d"), ("z/f", "f")] {
        fs::rename(at(old), at(new)).unwrap();
    }
    fs::hard_link(at("a"), at("c")).unwrap();
    fs::create_dir(at("e")).unwrap();
    fs::remove_dir(at("z")).unwrap();
    symlink("kept", at("z")).unwrap();
    interrupt_everywhere(mirror, &from, &to, 3);
}

fn manifest_of(copy: &TempDir) -> Vec<u8> {
    let mut bytes = Vec::new();
    manifest(top(copy).as_fd(), 0, 7, &mut bytes).unwrap();
    bytes
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_pass_after_a_manifest_repairs_any_copy_with_the_difference() {
    for seed in seeds() {
        let (from, to, mut random) = (directory(), directory(), StdRng::seed_from_u64(seed));
        let table = fs::File::create(from.path().join("table")).unwrap();
        table.write_all_at(&vec![1; 1 << 20], 0).unwrap();
        for round in 0..8 {
            table.write_all_at(b"new", round << 16).unwrap();
            churn(from.path(), &mut random, 20);
            churn(to.path(), &mut random, 20);
            let mirror = Mirror::from_manifest(&manifest_of(&to)[..]).unwrap();
            assert_eq!(mirror.version(), 7);
            let bytes = pass(mirror, &from, &to, None).1;
            assert!(round == 0 || bytes < 1 << 19, "seed {seed}: {bytes} bytes");
            assert_eq!(describe(to.path()), describe(from.path()), "seed {seed}");
        }
    }
}

#[test]
fn a_mutated_manifest_is_refused_or_harmless() {
    let copy = directory();
    fs::create_dir(copy.path().join("a")).unwrap();
    fs::write(copy.path().join("a/b"), [1; 20_000]).unwrap();
    let intact = manifest_of(&copy);
    let (body, trailer) = intact.split_at(intact.len() - 512);
    shoal_tests_mutate::mutations(&[body.to_vec()], 1000, |input| {
        assert_eq!(Mirror::from_manifest(input.chain(trailer)).is_ok(), input == body);
        let sum = format!("shoal xxh128 {:032x}\n", xxhash_rust::xxh3::xxh3_128(input));
        if let Ok(mirror) = Mirror::from_manifest(input.chain(format!("{sum:\0<512}").as_bytes())) {
            mirror.send(top(&copy).as_fd(), None, io::sink()).unwrap();
        }
    });
}
