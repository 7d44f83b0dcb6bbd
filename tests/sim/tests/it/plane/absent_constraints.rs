//! Constraints that exclude a task from a node which is down.

use super::node_loss::{cluster, containers, play, spread};

#[test]
fn a_task_without_a_successor_outlasts_an_absence_of_its_node() {
    for options in [
        "replicas=1",
        "volume=data",
        "volume=data affinity=strict",
        "shoal.node-loss=wait",
    ] {
        for change in ["update db constraint=node.id==typo", "label n1 db=no"] {
            let create =
                format!("label n1 db=yes; create db constraint=node.labels.db==yes {options}; run 2s");
            let mut world = cluster(3, &create);
            let before = containers(&world);
            play(
                &mut world,
                &format!("{change}; run 5s; cut n1; run 8s; mend n1; run 20s"),
            );
            assert_eq!(containers(&world), before, "{options}; {change}");
        }
    }
}

#[test]
fn a_leased_replica_fails_over_during_an_impossible_update() {
    let mut world = cluster(3, "create db shoal.node-loss=at-most-once; run 2s");
    play(
        &mut world,
        "update db constraint=node.id==typo; run 5s; kill n1; run 90s",
    );
    assert_eq!((containers(&world).len(), spread(&world)[0]), (1, 0));
}

#[test]
fn a_replica_leaves_its_dead_node_once_another_meets_its_constraints() {
    let mut world = cluster(3, "create db shoal.node-loss=wait; run 2s; kill n1; run 10s");
    play(
        &mut world,
        "update db constraint=node.labels.db==yes; run 10s; label n2 db=yes; run 2s",
    );
    let tasks = world.state.tasks().iter();
    let desired = tasks.filter(|task| shoal_node_core_cluster::is_desired(task));
    assert_eq!(Vec::from_iter(desired.map(|task| task.node_id.as_str())), ["n2"]);
}
