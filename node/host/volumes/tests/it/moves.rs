//! A node's part in a move that the managers repeat or undo after their state has gone back.

use crate::Node;
use shoal_api_backend::{Result, VolumeData};
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_api_types::transfer::{Transfer, TransferAction as Action, TransferReport};
use shoal_node_drivers_volumes::Mark;
use shoal_node_volumes::Mounts;
use shoal_raft_objects::{FoundVolume, VolumeQuery};
use std::fs;

async fn step(node: &Node, volume: &str, epoch: u64, action: Action) -> Result<TransferReport> {
    let transfer = Transfer {
        move_id: "m".into(),
        volume: volume.into(),
        epoch,
    };
    node.table.step(transfer, action).await
}

async fn survey(node: &Node, name: &str) -> FoundVolume {
    let query = VolumeQuery {
        names: vec![name.into()],
        removals: true,
        ..VolumeQuery::default()
    };
    node.volumes.survey(&query).await.unwrap().remove(0)
}

#[tokio::test]
async fn an_undo_deletes_only_a_copy_that_no_container_has_used() {
    for is_used in [false, true] {
        let node = Node::new();
        let reserve = Action::Reserve(TransferReport::default());
        step(&node, "data", 0, reserve).await.unwrap();
        node.write("data", "moved");
        step(&node, "data", 7, Action::Activate).await.unwrap();
        if is_used {
            let point = MountPoint {
                kind: MountType::Volume,
                name: "data".into(),
                driver: "local".into(),
                ..MountPoint::default()
            };
            let mounts = Mounts {
                container: "removed".into(),
                points: vec![point],
            };
            node.table.mount_all(&mounts).await.unwrap();
        }
        let node = if is_used { node.restarted() } else { node };
        step(&node, "data", 3, Action::Discard).await.unwrap();
        assert_eq!(node.names().len(), usize::from(is_used));
    }
}

#[tokio::test]
async fn an_undo_leaves_the_mark_of_a_folder_that_has_moved() {
    let mut node = Node::new();
    let path = node.dir.path().join("folder").display().to_string();
    fs::create_dir(&path).unwrap();
    fs::write(format!("{path}/file"), "old").unwrap();
    step(&node, &path, 7, Action::Delete).await.unwrap();
    for _ in 0..2 {
        step(&node, &path, 5, Action::Release).await.unwrap();
        assert!(survey(&node, &path).await.outgoing);
        node = node.restarted();
    }
}

#[tokio::test]
async fn a_volume_that_has_left_its_own_disk_is_reported_as_moved() {
    let node = Node::new();
    node.create("data", &[], &[]).await;
    let (link, disk) = (node.table.path("data"), node.dir.path().join("disk"));
    fs::rename(&link, &disk).unwrap();
    std::os::unix::fs::symlink(&disk, &link).unwrap();
    node.write("data", "old");
    let mark = Some(Mark::Outgoing("m".into()));
    node.table.driver().set_mark("data", mark).unwrap();
    step(&node, "data", 7, Action::Delete).await.unwrap();
    let found = survey(&node, "data").await;
    assert!(found.removed && found.outgoing, "{found:?}");
}

#[tokio::test]
async fn only_a_move_to_the_standby_sets_another_copy_aside() {
    let node = Node::new();
    node.create("data", &[], &[]).await;
    node.write("data", "outdated");
    let reserve = || step(&node, "data", 0, Action::Reserve(TransferReport::default()));
    assert!(reserve().await.is_err());
    node.copy(&["data"], "copy");
    reserve().await.unwrap();
    let kept = node.table.retired();
    assert_eq!(
        Vec::from_iter(kept.iter().map(|name| node.read(name))),
        ["outdated"]
    );
}

#[tokio::test]
async fn a_source_remembers_that_its_move_was_committed() {
    let mut node = Node::new();
    node.create("data", &[], &[]).await;
    let mark = Some(Mark::Outgoing("m".into()));
    node.table.driver().set_mark("data", mark).unwrap();
    for is_committed in [false, true] {
        step(&node, "data", 7, Action::Status).await.unwrap();
        let found = step(&node, "data", 0, Action::Recall).await.unwrap();
        assert_eq!((found.is_outgoing, found.is_committed), (true, is_committed));
        step(&node, "", 7, Action::Commit).await.unwrap();
        node = node.restarted();
    }
    step(&node, "data", 8, Action::Release).await.unwrap();
    assert!(!step(&node, "data", 0, Action::Recall).await.unwrap().is_outgoing);
}

#[tokio::test]
async fn accepting_unlocks_the_original_of_a_move_and_nothing_else() {
    let outgoing = Mark::Outgoing("m".into());
    for (mark, accept, stays_locked) in [
        (outgoing.clone(), false, true),
        (outgoing, true, false),
        (Mark::Incoming("m".into()), true, true),
        (Mark::retired(), true, true),
    ] {
        let node = Node::new();
        node.create("data", &[], &[]).await;
        node.write("data", "old");
        node.table.driver().set_mark("data", Some(mark)).unwrap();
        let query = VolumeQuery {
            names: vec!["data".into()],
            accept,
            ..VolumeQuery::default()
        };
        node.volumes.survey(&query).await.unwrap();
        assert_eq!(node.table.is_locked("data"), stays_locked);
        if !stays_locked {
            // A late request of the move.
            step(&node, "data", 7, Action::Delete).await.unwrap();
            assert_eq!(node.read("data"), "old");
        }
    }
}

#[tokio::test]
async fn an_activation_can_be_repeated_after_later_phases() {
    let node = Node::new();
    let reserve = Action::Reserve(TransferReport::default());
    step(&node, "data", 0, reserve).await.unwrap();
    for epoch in [7, 5] {
        step(&node, "data", epoch, Action::Activate).await.unwrap();
    }
}

#[tokio::test]
async fn a_retired_volume_is_reported_as_moved() {
    let node = Node::new();
    node.create("data", &[], &[]).await;
    node.write("data", "old");
    let table = node.table.clone();
    let retire = tokio::task::spawn_blocking(move || table.standbys().retire(&["data".into()]));
    retire.await.unwrap().unwrap();
    let found = survey(&node, "data").await;
    assert!(found.removed && found.outgoing, "{found:?}");
}
