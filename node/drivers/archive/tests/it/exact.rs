//! Backups and mirrors of a volume: the copy equals the original in everything but inode numbers and ctimes.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::fs::{CWD, FallocateFlags, FileType, Mode, SeekFrom, fallocate, mknodat, seek};
use shoal_node_drivers_archive::{Clones, Mirror, backup, restore, update};
use std::collections::BTreeMap;
use std::fs::{self, File, FileTimes};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;

/// `u::rw,u:7:r,g::r,m::r,o::` as the kernel stores it.
const ACL: &[u8] = b"\x02\0\0\0\x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\x07\0\0\0\x04\0\x04\0\xff\xff\xff\xff\x10\0\x04\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";

pub fn directory() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

pub fn top(directory: &TempDir) -> File {
    File::open(directory).unwrap()
}

pub fn describe(top: &Path) -> BTreeMap<PathBuf, String> {
    let (mut all, mut todo) = (BTreeMap::new(), vec![top.to_owned()]);
    while let Some(path) = todo.pop() {
        let m = path.symlink_metadata().unwrap();
        let xattrs: BTreeMap<_, _> = xattr::list(&path)
            .unwrap()
            .map(|name| (name.clone(), xattr::get(&path, name).unwrap()))
            .collect();
        let mut text = format!(
            "{:?}",
            (
                m.mode(),
                m.uid(),
                m.gid(),
                m.nlink(),
                m.rdev(),
                m.modified(),
                path.read_link().ok(),
                xattrs
            )
        );
        if m.is_dir() {
            todo.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if m.is_file() {
            let mut file = File::options()
                .read(true)
                .custom_flags(nix::libc::O_NOATIME)
                .open(&path)
                .unwrap();
            let mut data = Vec::new();
            file.read_to_end(&mut data).unwrap();
            let holes: Vec<_> = (0..m.len())
                .step_by(4096)
                .filter(|at| seek(&file, SeekFrom::Hole(*at)) == Ok(*at))
                .collect();
            text += &format!(
                "{:?}",
                (m.len(), m.accessed(), xxhash_rust::xxh3::xxh3_128(&data), holes)
            );
        }
        all.insert(path.strip_prefix(top).unwrap().to_owned(), text);
    }
    all
}

fn change(top: &Path, random: &mut StdRng) -> io::Result<()> {
    let mut any =
        || top.join(["a", "b", "c", "d", "a/a", "a/b", "b/ä", "a/a/a", "a.x"][random.random_range(0..9)]);
    let (path, other) = (any(), any());
    let (offset, length) = (
        random.random_range(0..60_000u64),
        random.random_range(1..20_000u64),
    );
    let file = || match path.symlink_metadata() {
        Ok(found) if !found.is_file() => Err(io::Error::other("no regular file")),
        _ => File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path),
    };
    match random.random_range(0..20) {
        0 | 1 => fs::create_dir(path),
        2 | 3 => fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)),
        4 | 5 => fs::rename(path, other),
        6 | 7 => fs::hard_link(path, other),
        8 => symlink("nowhere", path),
        9 => Ok(mknodat(
            CWD,
            path,
            [FileType::Fifo, FileType::Socket, FileType::CharacterDevice][length as usize % 3],
            Mode::RUSR,
            259,
        )?),
        10 => file()?.set_len(offset),
        11 => Ok(fallocate(
            file()?,
            FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
            offset,
            length,
        )?),
        12 => lchown(path, Some(offset as u32), Some(3_000_000_000)),
        13 => fs::set_permissions(path, fs::Permissions::from_mode(offset as u32 & 0o7777)),
        14 | 15 => {
            let name = [
                "user.a=%3D",
                "trusted.overlay.opaque",
                "system.posix_acl_access",
                "system.posix_acl_default",
            ][length as usize % 4];
            match xattr::get(&path, name)? {
                Some(_) => xattr::remove(path, name),
                None => xattr::set(path, name, ACL),
            }
        }
        16 => file()?
            .set_times(FileTimes::new().set_modified(UNIX_EPOCH - Duration::from_nanos(offset * length * 7))),
        _ => {
            let file = file()?;
            let modified = file.metadata()?.modified()?;
            file.write_all_at(&vec![random.random(); length as usize], offset)?;
            file.set_modified(modified)
        }
    }
}

/// Applies random changes, of which many are impossible.
pub fn churn(top: &Path, random: &mut StdRng, count: usize) {
    (0..count).for_each(|_| drop(change(top, random)));
}

/// Returns the size of the pass too.
pub fn pass(mirror: Mirror, from: &TempDir, to: &TempDir, now: Option<SystemTime>) -> (Mirror, usize) {
    let mut stream = Vec::new();
    let mirror = mirror.send(top(from).as_fd(), now, &mut stream).unwrap();
    update(top(to).as_fd(), &stream[..]).unwrap();
    (mirror, stream.len())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_mirror_follows_random_changes() {
    for seed in 0..std::env::var("SHOAL_SEEDS").map_or(8, |count| count.parse().unwrap()) {
        let (from, to, restored) = (directory(), directory(), directory());
        let (mut mirror, mut random) = (Mirror::new(0), StdRng::seed_from_u64(seed));
        for round in 0..15 {
            // Every other pass races with the changes.
            std::thread::scope(|scope| {
                scope.spawn(|| churn(from.path(), &mut random, round % 2 * 40));
                mirror = pass(std::mem::replace(&mut mirror, Mirror::new(0)), &from, &to, None).0;
            });
            churn(from.path(), &mut random, 12);
            mirror = pass(mirror, &from, &to, None).0;
            assert_eq!(
                describe(to.path()),
                describe(from.path()),
                "seed {seed}, round {round}"
            );
        }
        let labels = BTreeMap::from([("a".to_owned(), "b".to_owned())]);
        let archive = backup(top(&from).as_fd(), labels.clone(), Vec::new()).unwrap();
        assert_eq!(restore(top(&restored).as_fd(), &archive[..]).unwrap(), labels);
        assert_eq!(describe(restored.path()), describe(from.path()), "seed {seed}");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn mapped_writes_and_renames_cost_only_their_blocks() {
    let (from, to) = (directory(), directory());
    let path = from.path().join("table");
    fs::write(&path, vec![1; 9 << 20]).unwrap();
    let file = File::options().read(true).write(true).open(&path).unwrap();
    // SAFETY: nothing else changes or truncates the file.
    let mut mapped = unsafe { memmap2::MmapMut::map_mut(&file) }.unwrap();
    let mut mirror = pass(Mirror::new(0), &from, &to, None).0;
    // Only the first write to a dirty page sets the ctime. An hour later the file looks quiet.
    let later = Some(SystemTime::now() + Duration::from_secs(3600));
    for (value, now) in [(2, None), (3, None), (4, later), (5, None)] {
        mapped[5 << 20] = value;
        let bytes;
        (mirror, bytes) = pass(mirror, &from, &to, now);
        assert!(bytes < 16 << 10, "{bytes} bytes");
        assert_eq!(describe(to.path()), describe(from.path()));
        // The clock was faked, so the next write must at least fall into another tick.
        std::thread::sleep(Duration::from_millis(20));
    }
    fs::rename(&path, from.path().join("recycled")).unwrap();
    assert!(pass(mirror, &from, &to, None).1 < 8 << 10);
    assert_eq!(describe(to.path()), describe(from.path()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn gnu_tar_reads_a_backup_and_writes_one() {
    let (from, to, restored) = (directory(), directory(), directory());
    let file = File::create(from.path().join("sparse")).unwrap();
    file.write_all_at(b"data", 20_000)
        .and_then(|()| file.set_len(50_000))
        .unwrap();
    backup(
        top(&from).as_fd(),
        BTreeMap::new(),
        File::create(to.path().join("a.tar")).unwrap(),
    )
    .unwrap();
    let script = "tar -xf a.tar && tar -cz sparse";
    let out = std::process::Command::new("sh")
        .args(["-c", script])
        .current_dir(&to)
        .output()
        .unwrap();
    assert!(out.status.success() && out.stderr.is_empty(), "{out:?}");
    restore(top(&restored).as_fd(), &out.stdout[..]).unwrap();
    assert_eq!(
        fs::read(restored.path().join("sparse")).unwrap(),
        fs::read(from.path().join("sparse")).unwrap()
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_damaged_backup_is_refused() {
    let (from, to) = (directory(), directory());
    churn(from.path(), &mut StdRng::seed_from_u64(1), 30);
    let archive = backup(top(&from).as_fd(), BTreeMap::new(), Vec::new()).unwrap();
    for at in (0..archive.len()).step_by(512) {
        assert!(restore(top(&to).as_fd(), &archive[..at]).is_err(), "cut at {at}");
        let mut flipped = archive.clone();
        flipped[at + 70] ^= 1;
        assert!(
            restore(top(&to).as_fd(), &flipped[..]).is_err(),
            "changed at {at}"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_mutated_pass_is_refused_without_a_panic() {
    let (from, to) = (directory(), directory());
    let at = |name| from.path().join(name);
    fs::write(at("a"), "old")
        .and_then(|()| fs::write(at("b"), "gone"))
        .unwrap();
    let mirror = pass(Mirror::new(0), &from, &to, None).0;
    File::create(at("a")).unwrap().write_all_at(b"new", 8192).unwrap();
    fs::rename(at("a"), at("c"))
        .and_then(|()| fs::remove_file(at("b")))
        .unwrap();
    let mut stream = Vec::new();
    mirror.send(top(&from).as_fd(), None, &mut stream).unwrap();
    shoal_tests_mutate::mutations(std::slice::from_ref(&stream), 300, |input| {
        let (mut bytes, to) = (input.to_vec(), directory());
        crate::mutated::summed(&mut bytes);
        fs::write(to.path().join("a"), "old")
            .and_then(|()| fs::write(to.path().join("b"), "gone"))
            .unwrap();
        let is_intact = bytes == stream || bytes.ends_with(&[0; 512]);
        assert!(update(top(&to).as_fd(), &bytes[..]).is_err() || is_intact);
    });
}

/// A clock by which every file is quiet. It first waits for the next tick, so that a later write has another ctime.
fn much_later() -> SystemTime {
    std::thread::sleep(Duration::from_millis(20));
    SystemTime::now() + Duration::from_secs(3600)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_mirror_notices_every_change_of_a_quiet_file() {
    let (from, to) = (directory(), directory());
    let (mut mirror, mut random) = (Mirror::new(0), StdRng::seed_from_u64(0));
    // Several threads read it, and it begins and ends within a block.
    let large = File::create(from.path().join("large")).unwrap();
    large.write_all_at(&vec![1; 5 << 20], 5000).unwrap();
    for round in 0..40 {
        churn(from.path(), &mut random, 8);
        large
            .write_all_at(&vec![round; 300_000], random.random_range(5000..5 << 20))
            .unwrap();
        mirror = pass(mirror, &from, &to, Some(much_later())).0;
        assert_eq!(describe(to.path()), describe(from.path()), "round {round}");
    }
}

#[test]
#[ignore = "needs XFS and Btrfs"]
fn clones_keep_the_instant_of_their_capture() {
    for file_system in ["xfs", "btrfs"] {
        let disk = directory();
        // The mount ends with the thread's namespace.
        let run = || {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
            let script = "mount --make-rprivate / && truncate -s 512M image && mkfs.$0 -q image && mount -o loop image .";
            let mut mount = std::process::Command::new("sh");
            assert!(
                mount
                    .args(["-c", script, file_system])
                    .current_dir(&disk)
                    .status()
                    .unwrap()
                    .success()
            );
            check_clones(|| tempfile::tempdir_in(&disk).unwrap());
        };
        std::thread::scope(|scope| scope.spawn(run).join()).unwrap();
    }
}

fn check_clones(directory: impl Fn() -> TempDir) {
    // Without the list of holes: XFS reports those near a copied block as data.
    let describe = |top: &Path| {
        let mut all = describe(top);
        for text in all.values_mut().filter(|text| text.ends_with("])")) {
            text.truncate(text.rfind('[').unwrap());
        }
        all
    };
    let (from, to) = (directory(), directory());
    let (mut mirror, mut random) = (Mirror::new(0), StdRng::seed_from_u64(0));
    let segment = |round: u8| from.path().join(format!("segment-{round}"));
    // Only Btrfs has this flag.
    let _ = rustix::fs::ioctl_setflags(File::create(segment(0)).unwrap(), rustix::fs::IFlags::NOCOW);
    fs::write(segment(0), vec![1; 1 << 20]).unwrap();
    let file = File::options().read(true).write(true).open(segment(0)).unwrap();
    // SAFETY: nothing else changes or truncates the file.
    let mut mapped = unsafe { memmap2::MmapMut::map_mut(&file) }.unwrap();
    for round in 0..200 {
        let (scratch, source) = (directory(), top(&from));
        let mut both = [("changes", Some(&mirror)), ("tree", None)]
            .map(|(name, known)| (Clones::new(top(&scratch).as_fd(), name.into()).unwrap(), known));
        fs::rename(segment(round), segment(round + 1)).unwrap();
        mapped[0] = round;
        let now = much_later();
        for (clones, known) in &mut both {
            clones.prepare(source.as_fd(), *known, now).unwrap();
        }
        mapped[1] = round;
        churn(from.path(), &mut random, 4);
        for (clones, known) in &mut both {
            clones.capture(source.as_fd(), *known).unwrap();
        }
        let expected = describe(from.path());
        mapped[2] = round;
        churn(from.path(), &mut random, 4);

        let ([(changes, _), (tree, _)], mut stream) = (both, Vec::new());
        mirror = changes.send(mirror, &mut stream).unwrap();
        assert!(
            round == 0 || stream.len() < 1 << 19,
            "the renamed file was sent again"
        );
        update(top(&to).as_fd(), &stream[..]).unwrap();
        assert_eq!(describe(to.path()), expected, "round {round}");
        tree.arrange("volume", tempfile::tempfile().unwrap()).unwrap();
        assert_eq!(
            describe(&scratch.path().join("volume")),
            expected,
            "round {round}"
        );
    }
}
