//! The standby store on a disk that is full, or loses power.

use crate::Node;
use crate::standby::{BOTH, SET, mirror, pass};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use shoal_node_drivers_archive::Mirror;
use shoal_node_volumes::{CopySpec, is_full};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Relative paths of regular files, and their contents.
type Files = BTreeMap<PathBuf, Vec<u8>>;

fn sh(directory: &Path, script: &str) {
    let out = Command::new("sh")
        .args(["-ec", script])
        .current_dir(directory)
        .output()
        .unwrap();
    assert!(out.status.success(), "{script}: {out:?}");
}

/// `mount` mounts the directory `volumes`, in a mount namespace that ends with this thread.
fn node_on(mount: &str) -> Node {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
    let dir = tempfile::tempdir().unwrap();
    sh(
        dir.path(),
        &format!("mount --make-rprivate /; mkdir volumes; {mount}"),
    );
    Node::open(dir)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_full_standby_keeps_its_point_and_the_reserve() {
    let node = node_on("mount -t tmpfs -o size=20m tmpfs volumes");
    node.copy(&BOTH, "good");
    // The journal fits, but not a second time.
    let refused = node.round(&BOTH, &"x".repeat(6 << 20)).commit("large".into());
    assert!(is_full(&refused.unwrap_err()));
    for name in ["data", "added"] {
        let mut round = node.begin(&[name]);
        let pass = pass(mirror(&mut round, name), &"x".repeat(21 << 20));
        assert!(is_full(&round.receive(name, &pass[..]).unwrap_err()));
        fs::write(node.table.driver().root().join(".other"), vec![1; 512 << 10]).unwrap();
    }
    assert_eq!(node.promoted(), ["good", "good"]);
    sh(node.dir.path(), "umount -l volumes");
}

fn files(top: &Path) -> Files {
    let (mut all, mut todo) = (Files::new(), vec![top.to_owned()]);
    while let Some(path) = todo.pop() {
        match path.read_dir() {
            Ok(entries) => todo.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => drop(all.insert(path.strip_prefix(top).unwrap().into(), fs::read(&path).unwrap())),
        }
    }
    all
}

fn change(top: &Path, random: &mut StdRng) -> std::io::Result<()> {
    let mut any = || top.join(["a", "b", "c", "d", "e", "a/a", "b/a"][random.random_range(0..7)]);
    let (path, other) = (any(), any());
    match random.random_range(0..10) {
        0 => fs::create_dir(path),
        1 => fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)),
        2 => fs::hard_link(path, other),
        3..6 => fs::rename(path, other),
        _ => {
            let file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(path)?;
            file.write_all_at(&[random.random(); 9000], random.random_range(0..50_000))
        }
    }
}

/// Commits rounds of two passes for each volume, and then activates. `points` gets what each round is about to commit.
fn work(
    node: &Node,
    seed: u64,
    points: &mut Vec<[Files; 2]>,
    acknowledged: &mut usize,
) -> shoal_api_backend::Result<()> {
    let (store, mut random) = (node.table.standbys(), StdRng::seed_from_u64(seed));
    let mut sources = BOTH.map(|name| (name, tempfile::tempdir().unwrap(), Mirror::new(0)));
    let specs = BOTH.map(|name| CopySpec {
        name: name.into(),
        ..CopySpec::default()
    });
    for number in 1..=4 {
        let mut round = store.begin(SET, specs.to_vec())?;
        for index in [0, 1, 0, 1] {
            let ((name, source, mirror), mut pass) = (&mut sources[index], Vec::new());
            (0..12).for_each(|_| drop(change(source.path(), &mut random)));
            *mirror = mirror
                .clone()
                .send(File::open(source).unwrap().as_fd(), None, &mut pass)
                .unwrap();
            round.receive(name, &pass[..])?;
        }
        points.push(sources.each_ref().map(|source| files(source.1.path())));
        round.commit(number.to_string())?;
        *acknowledged = number;
    }
    node.activate().map(drop)
}

#[test]
#[ignore = "needs root and a loop device"]
fn a_power_cut_leaves_the_last_committed_point() {
    const MOUNT: &str = "mount -o loop,commit=300 disk volumes";
    let (mut span, mut found) = (Duration::from_millis(100), [0; 5]);
    for seed in 0..std::env::var("SHOAL_CUTS").map_or(20, |count| count.parse().unwrap()) {
        let node = node_on(&format!(
            "truncate -s 64M disk; mkfs.ext4 -q -b 4096 disk; {MOUNT}"
        ));
        let (mut points, mut acknowledged) = (Vec::new(), 0);
        std::thread::scope(|scope| {
            let worker = scope.spawn(|| work(&node, seed, &mut points, &mut acknowledged));
            std::thread::sleep(span.mul_f64(StdRng::seed_from_u64(seed).random()));
            // EXT4_IOC_SHUTDOWN, with and without a flush of the file system's journal.
            let cut = format!(
                r#"open(D, "volumes") and ioctl(D, 0x8004587d, $f = pack("L", {})) or die $!"#,
                1 + seed % 2
            );
            sh(
                node.dir.path(),
                &format!("mountpoint -q volumes; perl -e '{cut}'"),
            );
            // Spreads the cuts over the work, whatever the disk's speed.
            span = span.mul_f64(if worker.join().unwrap().is_ok() { 0.8 } else { 1.04 });
        });
        sh(
            node.dir.path(),
            &format!("for _ in $(seq 100); do umount volumes && break; sleep 0.1; done; {MOUNT}"),
        );
        let node = node.restarted();
        let number: usize = node.point().map_or(0, |text| text.parse().unwrap());
        assert!(
            number >= acknowledged,
            "seed {seed}: {number} of {acknowledged} rounds"
        );
        if number > 0 {
            assert_eq!(node.activate(), Ok(Vec::new()), "seed {seed}");
            assert!(
                BOTH.map(|name| files(&node.table.path(name))) == points[number - 1],
                "seed {seed}"
            );
        }
        found[number] += 1;
        sh(node.dir.path(), "umount -l volumes");
    }
    println!("cuts by the number of committed rounds: {found:?}");
}
