//! Volumes that are restored together, and their identities.

use crate::Node;
use rustix::fs::{CWD, RenameFlags, renameat_with};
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
