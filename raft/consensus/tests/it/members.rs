//! Changes of the managers that nobody waits for any more.

use crate::world::{Manager, create, join, leader};
use shoal_raft_consensus::MembershipError;
use std::path::Path;
use std::time::Duration;

const FROZEN: Duration = Duration::from_millis(2500);

/// Two managers and a third that is let in while the second stands still: the first gives up waiting.
async fn half_done(dir: &Path) -> Vec<Manager> {
    let first = Manager::start_with(dir, 1, None, |c| c.timing.propose = Duration::from_millis(700)).await;
    first.consensus.bootstrap().await.unwrap();
    let second = Manager::start(dir, 11, None).await;
    join(&first, &second).await;
    let third = Manager::start(dir, 12, None).await;
    first.consensus.add_manager(&third.peer()).await.unwrap();
    second.freeze(FROZEN);
    let promoted = first
        .consensus
        .promote_manager(third.peer().id, Duration::from_secs(10))
        .await;
    assert!(matches!(promoted, Err(MembershipError::NoQuorum)), "{promoted:?}");
    vec![first, second, third]
}

/// Two of three are enough, whichever they are.
async fn lives_without(mut managers: Vec<Manager>, lost: usize) {
    managers.remove(lost).kill();
    let mut written = Err(String::new());
    for _ in 0..20 {
        let leads = leader(&managers).await;
        written = managers[leads]
            .consensus
            .propose(&create("web"))
            .await
            .map_err(|e| e.to_string());
        if written.is_ok() {
            break;
        }
    }
    written.unwrap();
    for manager in managers {
        manager.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_is_finished_though_nobody_waits() {
    let dir = tempfile::tempdir().unwrap();
    let managers = half_done(dir.path()).await;
    tokio::time::sleep(FROZEN).await;
    // Nothing is asked for here; the change went on by itself.
    lives_without(managers, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_finishes_what_the_last_one_left() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = half_done(dir.path()).await;
    let first = managers.remove(0);
    let addr = first.addr.clone();
    first.kill();
    managers.insert(0, Manager::start(dir.path(), 1, Some(&addr)).await);
    let leads = leader(&managers).await;
    managers[leads]
        .consensus
        .finish_membership_change()
        .await
        .unwrap();
    lives_without(managers, 1).await;
}

/// The repair of a reverted log relies on the entry with both sets of voters.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_comes_and_goes_in_two_entries() {
    let dir = tempfile::tempdir().unwrap();
    let first = Manager::start(dir.path(), 1, None).await;
    first.consensus.bootstrap().await.unwrap();
    let second = Manager::start(dir.path(), 11, None).await;
    let applied = || first.consensus.state().applied();
    let before = applied();
    join(&first, &second).await;
    assert_eq!(applied() - before, 3, "one for the learner, two for the voter");
    first.consensus.remove_manager(second.peer().id).await.unwrap();
    assert_eq!(applied() - before, 5);
    assert_eq!(first.consensus.members().len(), 1);
    second.close().await;
    first.close().await;
}
