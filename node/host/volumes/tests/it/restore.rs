//! Volumes that are restored together, and their identities.

use crate::Node;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use shoal_api_types::backup::Replace;
use shoal_node_volumes::{Restoring, Wanted};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;

#[test]
fn only_a_recreated_volume_breaks_the_line_of_identities() {
    let node = Node::new();
    node.restore(&["data"], "old");
    let first = node.table.identity("data").unwrap();
    let driver = node.table.driver();
    driver.remove("data").unwrap();
    driver
        .create("data", BTreeMap::new(), BTreeMap::new(), Default::default())
        .unwrap();
    let recreated = node.table.identity("data").unwrap();
    assert!(!recreated.continues(&first));
    let node = node.restarted();
    assert_eq!(node.table.identity("data").unwrap(), recreated);
    node.restore(&["data"], "new");
    assert!(node.restarted().table.identity("data").unwrap().continues(&first));
}

#[test]
fn a_failure_of_one_volume_publishes_none() {
    let node = Node::new();
    node.restore(&["data"], "old");
    std::fs::write(node.table.driver().root().join("wal"), "in the way").unwrap();
    let staged = ["data", "wal"].map(|name| (node.stage(name, "new"), BTreeMap::new()));
    assert!(node.table.publish_all(staged.into(), true).is_err());
    assert_eq!(node.names(), ["data"]);
    assert_eq!(node.restarted().read("data"), "old");
}

#[test]
fn a_start_finishes_an_interrupted_publication() {
    for done in 0..=2 {
        let node = Node::new();
        node.restore(&["data", "wal"], "old");
        let (root, mut intent) = (node.table.driver().root(), Vec::new());
        for name in ["data", "wal"] {
            let staged = std::mem::ManuallyDrop::new(node.stage(name, "new")).path();
            let staged = staged.parent().unwrap();
            intent.push(serde_json::json!({
                "name": name, "staged": staged.file_name().unwrap().to_str(),
                "inode": staged.metadata().unwrap().ino(), "replaces": true,
            }));
            if intent.len() <= done {
                renameat_with(CWD, staged, CWD, root.join(name), RenameFlags::EXCHANGE).unwrap();
            }
        }
        std::fs::write(
            root.join(".publishing.json"),
            serde_json::to_vec(&intent).unwrap(),
        )
        .unwrap();
        let node = node.restarted();
        assert_eq!([node.read("data"), node.read("wal")], ["new", "new"]);
    }
}

/// Fills and locks restore `id`, with one file in each volume or folder.
fn fill(node: &Node, id: i64, names: &[&str], replace: Replace) -> Restoring {
    let restoring = node.table.restoring(Some(id)).unwrap();
    let wanted = |name: &&str| Wanted {
        name: name.to_string(),
        replace,
        ..Wanted::default()
    };
    let copies = restoring.add(names.iter().map(wanted).collect(), true).unwrap();
    restoring.lock(vec![format!("user{id}")]).unwrap();
    restoring.prepare(&copies).unwrap();
    for copy in &copies {
        std::fs::write(copy.directory.join("file"), id.to_string()).unwrap();
        restoring.filled(copy).unwrap();
    }
    restoring
}

#[test]
fn an_interrupted_switch_is_finished_and_keeps_one_version() {
    let (node, host) = (Node::new(), tempfile::tempdir().unwrap());
    let folder = host.path().join("folder");
    let names = [folder.to_str().unwrap(), "data", "wal"];
    fill(&node, 1, &names, Replace::Refuse).switch().unwrap();
    let obstacle = node.table.directory().join("wal.until2");
    std::fs::write(&obstacle, "").unwrap();
    assert!(fill(&node, 2, &names, Replace::Keep).switch().is_err());
    assert_eq!([node.read("data"), node.read("wal")], ["2", "1"]);

    std::fs::remove_file(obstacle).unwrap();
    let node = node.restarted();
    for restoring in node.table.abandoned_restores().unwrap() {
        assert_eq!(restoring.settle().unwrap().len(), 1);
    }
    assert_eq!(
        ["data", "wal", "data.until2", "wal.until2"].map(|name| node.read(name)),
        ["2", "2", "1", "1"]
    );
    let kept = node.table.kept().unwrap();
    assert_eq!(Vec::from_iter(kept.iter().map(|copy| copy.until)), [2; 3]);
    assert_eq!(
        std::fs::read_to_string(format!("{}/file", kept[0].location)).unwrap(),
        "1"
    );
}

#[test]
fn an_interrupted_discard_starts_nothing_until_the_next_restore() {
    let node = Node::new();
    node.restore(&["data"], "old");
    assert!(
        fill(&node, 1, &["data"], Replace::Discard)
            .settle()
            .unwrap()
            .is_empty()
    );
    let node = node.restarted();
    assert!(node.names().is_empty() && node.table.abandoned_restores().unwrap().is_empty());
    let next = fill(&node, 2, &["data"], Replace::Keep);
    next.switch().unwrap();
    assert_eq!(Vec::from_iter(next.settle().unwrap()), ["user1", "user2"]);
    assert_eq!(node.read("data"), "2");
}

#[test]
fn only_what_force_has_replaced_yields_to_a_full_disk() {
    let node = Node::new();
    node.restore(&["data"], "old");
    fill(&node, 1, &["data"], Replace::Keep).switch().unwrap();
    fill(&node, 2, &["data"], Replace::Expire).switch().unwrap();
    node.table.expire_kept(0).unwrap();
    assert_eq!(node.table.retired(), ["data.until1", "data.until2"]);
    node.table.expire_kept(u64::MAX).unwrap();
    assert_eq!(node.table.retired(), ["data.until1"]);
}

#[test]
fn a_path_cannot_leave_its_volume() {
    let node = Node::new();
    node.restore(&["data"], "old");
    std::os::unix::fs::symlink(node.dir.path(), node.table.path("data").join("link")).unwrap();
    for (name, path) in [
        ("data", "link/file"),
        ("data", "../file"),
        (node.dir.path().to_str().unwrap(), ""),
    ] {
        let wanted = Wanted {
            name: name.into(),
            path: path.into(),
            replace: Replace::Keep,
            ..Wanted::default()
        };
        assert!(
            node.table
                .restoring(None)
                .unwrap()
                .add(vec![wanted], true)
                .is_err(),
            "{name} {path}"
        );
    }
}

#[test]
fn the_id_of_a_finished_restore_restores_no_other_data() {
    let node = Node::new();
    fill(&node, 1, &["data"], Replace::Keep).switch().unwrap();
    let add = |name: &str| {
        let wanted = Wanted {
            name: name.into(),
            ..Wanted::default()
        };
        node.table.restoring(Some(1)).unwrap().add(vec![wanted], true)
    };
    assert!(add("data").unwrap().is_empty() && add("copy").is_err());
}
