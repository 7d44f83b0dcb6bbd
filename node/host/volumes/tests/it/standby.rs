//! The standby store: rounds, recovery, promotion and retired volumes.

use crate::Node;
use futures_util::TryStreamExt;
use shoal_api_backend::{VolumeData, Volumes};
use shoal_node_drivers_archive::Mirror;
use shoal_node_volumes::{CopySpec, Round, is_full};
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::path::PathBuf;

pub const SET: &str = "db";
pub const BOTH: [&str; 2] = ["data", "wal"];

fn spec(name: &&str) -> CopySpec {
    CopySpec {
        name: name.to_string(),
        labels: [("of".to_owned(), name.to_string())].into(),
        ..CopySpec::default()
    }
}

impl Node {
    pub fn begin(&self, names: &[&str]) -> Round {
        self.table
            .standbys()
            .begin(SET, names.iter().map(spec).collect())
            .unwrap()
    }

    pub fn point(&self) -> Option<String> {
        Some(self.table.standbys().point(SET).unwrap()?.metadata)
    }

    fn in_set(&self, path: &str) -> PathBuf {
        self.table.driver().root().join(".standby-db").join(path)
    }

    /// A round after which each volume has one file with `text`, before its commit.
    pub fn round(&self, names: &[&str], text: &str) -> Round {
        let mut round = self.begin(names);
        for name in names {
            let pass = pass(mirror(&mut round, name), text);
            round.receive(name, &pass[..]).unwrap();
        }
        round
    }

    pub fn copy(&self, names: &[&str], text: &str) {
        self.round(names, text).commit(text.into()).unwrap();
    }

    pub fn activate(&self) -> shoal_api_backend::Result<Vec<String>> {
        self.table.standbys().activate(SET, &BOTH.map(String::from))
    }

    pub fn promoted(&self) -> [String; 2] {
        self.activate().unwrap();
        BOTH.map(|name| self.read(name))
    }
}

pub fn mirror(round: &mut Round, name: &str) -> Mirror {
    let mut manifest = Vec::new();
    round.manifest(name, &mut manifest).unwrap();
    Mirror::from_manifest(&manifest[..]).unwrap()
}

pub fn pass(mirror: Mirror, text: &str) -> Vec<u8> {
    let (source, mut pass) = (tempfile::tempdir().unwrap(), Vec::new());
    fs::write(source.path().join("file"), text).unwrap();
    mirror
        .send(File::open(&source).unwrap().as_fd(), None, &mut pass)
        .unwrap();
    pass
}

#[test]
fn only_a_commit_changes_the_point() {
    let node = Node::new();
    std::mem::forget(node.round(&BOTH, "partial"));
    let node = node.restarted();
    assert!(node.point().is_none() && node.activate().is_err());
    node.copy(&BOTH, "one");
    node.copy(&BOTH, "two");
    let node = node.restarted();
    std::mem::forget(node.round(&["data", "wal", "added"], "three"));
    let node = node.restarted();
    assert!(node.names().is_empty());
    assert_eq!(node.point().unwrap(), "two");
    assert_eq!(node.promoted(), ["two", "two"]);
    assert_eq!(node.names(), BOTH);
    assert_eq!(node.table.get("wal").unwrap().labels["of"], "wal");
    assert!(node.table.identity("wal").unwrap().filled);
}

#[test]
fn bad_rounds_keep_the_last_point() {
    let node = Node::new();
    node.copy(&BOTH, "good");
    let next = pass(mirror(&mut node.begin(&BOTH), "data"), "bad");
    for bad in [&next[..next.len() - 1], &pass(Mirror::new(0), "other base"), &[]] {
        let mut round = node.begin(&["data"]);
        assert!(round.receive("data", bad).is_err() && round.commit("bad".into()).is_err());
    }
    let mut round = node.begin(&BOTH);
    round.receive("data", &next[..]).unwrap();
    assert!(round.commit("without wal".into()).is_err());
    assert!(node.begin(&[]).commit("empty".into()).is_err());
    let store = node.table.standbys();
    assert!(store.begin(SET, vec![spec(&"../data")]).is_err() && store.discard("db/..").is_err());
    let huge = CopySpec {
        bytes: u64::MAX,
        ..spec(&"huge")
    };
    assert!(store.begin(SET, vec![huge]).is_err_and(|error| is_full(&error)));
    assert_eq!(node.promoted(), ["good", "good"]);
}

#[test]
fn volumes_join_and_leave_a_set() {
    let node = Node::new();
    node.copy(&["data", "gone"], "one");
    node.copy(&BOTH, "two");
    assert_eq!(node.promoted(), ["two", "two"]);
    assert!(!node.in_set("gone").exists());
    node.table.standbys().discard(SET).unwrap();
    assert!(node.table.standbys().list().unwrap().is_empty());
    assert_eq!(node.names(), BOTH);
}

#[test]
fn a_damaged_copy_is_not_promoted_until_a_round_repairs_it() {
    let damages: [fn(&Node) -> std::io::Result<()>; 4] = [
        |node| fs::remove_dir_all(node.in_set("wal")),
        |node| fs::remove_file(node.in_set("wal/file")),
        |node| fs::write(node.in_set(".round-2/1"), "damaged"),
        |node| fs::write(node.in_set(".state.json"), "damaged"),
    ];
    for damage in damages {
        let node = Node::new();
        node.copy(&BOTH, "one");
        node.copy(&BOTH, "two");
        damage(&node).unwrap();
        drop(node.begin(&BOTH));
        assert!(node.point().is_none() && node.activate().is_err());
        node.copy(&BOTH, "three");
        assert_eq!(node.promoted(), ["three", "three"]);
    }
}

#[test]
fn an_activation_resumes_and_keeps_what_was_in_its_way() {
    let node = Node::new();
    node.copy(&BOTH, "copy");
    node.restore(&["data"], "other");
    let obstacle = node.table.driver().root().join("wal");
    fs::write(&obstacle, "").unwrap();
    assert!(node.activate().is_err());
    fs::remove_file(obstacle).unwrap();
    let node = node.restarted();
    assert_eq!(node.promoted(), ["copy", "copy"]);
    node.write("data", "newer");
    assert_eq!(node.promoted(), ["newer", "copy"]);
    assert_eq!(
        Vec::from_iter(node.table.retired().iter().map(|name| node.read(name))),
        ["other"]
    );
}

#[test]
fn a_copy_that_nobody_wants_is_kept_beside_the_live_volume() {
    let node = Node::new();
    let store = node.table.standbys();
    node.restore(&["data"], "live");
    drop(node.round(&BOTH, "partial"));
    assert!(store.set_aside(SET).unwrap().is_empty());
    node.copy(&["data"], "copy");
    assert!(node.activate().is_err());
    let kept = store.set_aside(SET).unwrap();
    assert!(store.list().unwrap().is_empty() && node.table.is_locked(&kept[0]));
    assert_eq!([node.read("data"), node.read(&kept[0])], ["live", "copy"]);
}

#[test]
fn a_retired_volume_stays_until_the_user_removes_it() {
    let (node, names, text) = (Node::new(), BOTH.map(String::from), "x".repeat(100_000));
    node.restore(&BOTH, &text);
    node.run("db.1", true, "wal", true);
    assert!(node.table.standbys().retire(&names).is_err() && node.table.is_locked("data"));
    let node = node.restarted();
    let kept = node.table.standbys().retire(&names).unwrap();
    assert_eq!(node.table.standbys().retire(&names).unwrap(), kept);
    let node = node.restarted();
    assert_eq!(node.names(), kept);
    assert!(node.volumes.named().is_empty() && node.table.driver().renamed("data").is_none());
    let seeded = mirror(&mut node.begin(&BOTH), "data");
    assert!(pass(seeded, &text).len() < 10_000);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        assert!(node.volumes.unused().await.unwrap().is_empty());
        let backup = node.table.backup(&kept[0], false).await.unwrap();
        assert!(backup.try_collect::<Vec<_>>().await.unwrap().concat().len() > text.len());
        assert!(node.volumes.remove(&kept[0], false).await.is_err());
        node.volumes.remove(&kept[0], true).await.unwrap();
    });
    assert_eq!(node.table.retired(), kept[1..]);
}
