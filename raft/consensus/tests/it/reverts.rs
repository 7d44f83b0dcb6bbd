//! A follower that comes back with an older copy of its log.

use crate::world::{Manager, create, join};
use shoal_raft_consensus::{Config, LogRepair};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Starts a manager that calls no election, so that the first one stays the leader on a loaded machine.
async fn follower(dir: &Path, id: u64, addr: Option<&str>) -> Manager {
    let patient = |config: &mut Config| {
        config.timing.election_min = Duration::from_secs(30);
        config.timing.election_max = Duration::from_secs(31);
    };
    Manager::start_with(dir, id, addr, patient).await
}

async fn write(leader: &Manager, name: &str) {
    for _ in 0..100 {
        if leader.consensus.propose(&create(name)).await.is_ok() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("could not write {name}");
}

async fn await_repair(leader: &Manager, wanted: LogRepair) {
    for _ in 0..1000 {
        let member = leader.consensus.members().remove(1);
        if member.log_repair == Some(wanted) && member.reachable == Some(wanted == LogRepair::Done) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("not {wanted:?}: {:?}", leader.consensus.members());
}

async fn revert_while_the_third_is_away(set: fn(&mut Config)) {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (dir, copy) = (dir.path(), copy.path());
    let leader = Manager::start_with(dir, 1, None, set).await;
    leader.consensus.bootstrap().await.unwrap();
    let (second, third) = (follower(dir, 11, None).await, follower(dir, 12, None).await);
    join(&leader, &second).await;
    join(&leader, &third).await;
    let (second_addr, third_addr) = (second.addr.clone(), third.addr.clone());
    second.close().await;
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(dir.join("11"))
            .arg(copy)
            .status()
            .unwrap()
            .success()
    );
    let second = follower(dir, 11, Some(&second_addr)).await;
    third.kill();
    for n in 0..150 {
        write(&leader, &format!("s{n}")).await;
    }
    assert_eq!(
        leader.consensus.members()[1].log_repair,
        None,
        "a restart is no revert"
    );
    second.kill();

    // For all that the leader knows, the other two have elected another one meanwhile.
    let second = follower(copy, 11, Some(&second_addr)).await;
    await_repair(&leader, LogRepair::Waiting).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(second.consensus.state().services().len(), 0);
    assert!(!leader.consensus.has_quorum());

    let third = follower(dir, 12, Some(&third_addr)).await;
    await_repair(&leader, LogRepair::Done).await;
    third.kill();
    write(&leader, "last").await;
    assert_eq!(second.consensus.barrier().await.unwrap().services().len(), 151);
    second.kill();
    leader.kill();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_log_is_repaired_only_under_a_confirmed_leader() {
    revert_while_the_third_is_away(|_| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_log_is_repaired_from_a_snapshot() {
    revert_while_the_third_is_away(|config| (config.snapshot_every, config.keep) = (40, 0)).await;
}
