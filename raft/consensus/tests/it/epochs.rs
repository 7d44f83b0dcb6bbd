//! One manager starts over with what its log holds.

use crate::world::{Manager, create, join, leader, three};
use shoal_raft_consensus::{Config, epoch};
use shoal_raft_objects::RaftId;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_epoch_keeps_entries_past_the_commit_mark() {
    let dir = tempfile::tempdir().unwrap();
    let config = |id: RaftId| {
        let node = format!("node{}", id.0).into();
        Config::new(id, node, "127.0.0.1:1", dir.path().join(id.0.to_string()))
    };
    let mut managers = three(dir.path()).await;
    let survivor = managers.remove(leader(&managers).await);
    survivor.consensus.propose(&create("early")).await.unwrap();
    managers.into_iter().for_each(Manager::kill);
    let late = create("late");
    let _ = tokio::time::timeout(Duration::from_millis(500), survivor.consensus.propose(&late)).await;
    let old = survivor.peer().id;
    survivor.kill();

    let mut state = loop {
        match epoch::salvage(config(old)).await {
            Err(error) if error.is_in_use() => tokio::time::sleep(Duration::from_millis(20)).await,
            state => break state.unwrap(),
        }
    };
    let id = epoch::after(&state);
    assert_eq!((epoch::of(old), epoch::of(id)), (0, 1));
    state.skip(id.0);
    epoch::begin(config(id), state).await.unwrap();

    let first = Manager::start(dir.path(), id.0, None).await;
    leader(std::slice::from_ref(&first)).await;
    first.consensus.set_address(&first.peer()).await.unwrap();
    let second = Manager::start(dir.path(), id.0 + 5, None).await;
    join(&first, &second).await;
    let state = second.consensus.barrier().await.unwrap();
    assert!(state.service_named("early").is_some());
    assert!(state.service_named("late").is_some());
    first.kill();
    second.kill();
}
