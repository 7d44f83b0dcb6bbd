//! Neither a hold nor a full subnet keeps a stateless service down. Nodes n1 to n3 are managers.

use super::node_loss::{cluster, containers, hold, play, spread};
use super::random::service;
use shoal_node_core_cluster::is_desired;
use shoal_raft_objects::{HoldReason, Write};
use shoal_tests_sim::plane::world::World;

/// Creates a service whose replicas are all on the two workers.
fn on_workers(options: &str) -> World {
    cluster(
        5,
        &format!(
            "pause n1; pause n2; pause n3; create web {options}; run 2s; activate n1; activate n2; activate n3"
        ),
    )
}

#[test]
fn a_service_without_a_reachable_replica_gets_one_despite_a_hold() {
    let mut world = on_workers("replicas=4");
    play(&mut world, "kill n4; kill n5; run 6s");
    assert_eq!(hold(&world, "n4"), Some(HoldReason::MassSilence));
    assert_eq!(containers(&world).len(), 1);
    play(&mut world, "leader; run 30s");
    assert_eq!(containers(&world).len(), 1);
    // The original has ended with its host, so the spare stays.
    let spare = containers(&world);
    play(&mut world, "boot n4; boot n5; run 15s");
    assert!(containers(&world).is_superset(&spare));
    assert_eq!(containers(&world).len(), 4);
}

#[test]
fn a_spare_gives_way_to_an_original_that_still_runs() {
    let mut world = on_workers("replicas=2");
    let before = containers(&world);
    play(&mut world, "cut n4; cut n5; run 20s");
    assert_eq!(containers(&world).len(), 3);
    play(&mut world, "mend n4; mend n5; run 10s");
    assert_eq!(containers(&world), before);
}

#[test]
fn a_daemon_that_hangs_during_an_update_keeps_no_stateless_service_down() {
    for steps in [
        "silence n4; silence n5; update web env=A=1",
        "update web env=A=1; run 1s; silence n4; silence n5",
    ] {
        let mut world = on_workers("image=lingering");
        let before = containers(&world);
        play(&mut world, &format!("{steps}; run 20s"));
        assert_eq!(containers(&world).difference(&before).count(), 1, "{steps}");
    }
}

#[test]
fn a_task_that_is_starting_on_a_silent_node_gets_a_spare() {
    let mut world = on_workers("image=unhealthy");
    play(&mut world, "silence n4; silence n5; run 20s");
    let tasks = world.state.tasks();
    assert_eq!(tasks.iter().filter(|task| is_desired(task)).count(), 2);
    assert_eq!(tasks.iter().count(), 2);
}

#[test]
fn a_task_that_must_not_overlap_serves_until_its_successor_can_start() {
    let mut world = on_workers("shoal.node-loss=wait");
    let before = containers(&world);
    play(&mut world, "silence n4; silence n5; update web env=A=1; run 20s");
    assert!(before.iter().all(|id| is_desired(world.state.task(id).unwrap())));
}

#[test]
fn only_replicas_that_may_overlap_get_a_spare() {
    for options in [
        "volume=data affinity=none",
        "restart=none",
        "shoal.node-loss=wait",
        "shoal.node-loss=at-most-once",
        "job=1 image=once:100",
    ] {
        let mut world = on_workers(options);
        play(&mut world, "kill n4; kill n5; run 20s");
        assert_eq!(spread(&world), [0; 5], "{options}");
    }
}

#[test]
fn an_images_volume_allows_a_spare_only_with_the_affinity_none() {
    for (options, spares) in [("affinity=none", 1), ("affinity=sticky", 0)] {
        let mut world = on_workers(options);
        let task = world.state.tasks().iter().next().unwrap();
        let (task, mut status) = (task.id.clone(), task.status.clone());
        status.container.get_or_insert_default().writes_volume = true;
        world.must(vec![Write::Status { task, status }]);
        play(&mut world, "kill n4; kill n5; run 20s");
        assert_eq!(containers(&world).len(), spares, "{options}");
    }
}

#[test]
fn a_cold_start_does_not_keep_an_only_replica_down() {
    let mut world = cluster(
        3,
        "create web; run 2s; kill n1; kill n2; kill n3; boot n2; boot n3",
    );
    world.start_cold();
    play(&mut world, "run 12s");
    assert_eq!(hold(&world, "n1"), Some(HoldReason::ColdStart));
    assert_eq!(containers(&world).len(), 1);
}

#[test]
fn lost_tasks_give_their_addresses_to_their_replacements() {
    // With 12 replicas and the virtual IP, the subnet is full.
    for (replicas, loss) in [(9, "kill n1"), (12, "kill n1; run 6s; drain n1")] {
        let mut world = World::new(1, 1);
        world.network("small", "10.0.1.0/28", false);
        let mut spec = service("web", "web", replicas);
        spec.task_template.networks =
            serde_json::from_value(serde_json::json!([{"Target": "small"}])).unwrap();
        world.create(spec);
        play(&mut world, &format!("run 2s; join n2; {loss}; run 15s"));
        assert_eq!(spread(&world), [0, replicas as usize], "{loss}");
        play(&mut world, "boot n1; run 10s");
        assert_eq!(spread(&world), [0, replicas as usize], "{loss}");
    }
}

#[test]
fn no_client_is_replaced_while_its_databases_host_has_no_daemon() {
    for (mounts, replacements) in [
        (r#"[{"Type": "volume", "Source": "data", "Target": "/data"}]"#, 0),
        ("[]", 2),
    ] {
        let mut world = World::new(1, 1);
        world.network("back", "10.0.1.0/24", false);
        for (name, mounts) in [("db", mounts), ("web", "[]")] {
            let mut spec = service(name, name, 1);
            spec.labels
                .insert("shoal.volumes.affinity".into(), "strict".into());
            spec.task_template.networks = serde_json::from_str(r#"[{"Target": "back"}]"#).unwrap();
            spec.task_template.container_spec.as_mut().unwrap().mounts =
                serde_json::from_str(mounts).unwrap();
            world.create(spec);
        }
        play(
            &mut world,
            "run 2s; join n2; join n3; run 2s; silence n1; run 200s",
        );
        assert_eq!(containers(&world).len(), 2 + replacements);
        if replacements == 0 {
            let before = containers(&world);
            play(&mut world, "update web env=A=1; run 30s");
            assert_eq!(containers(&world), before);
        }
        play(&mut world, "kill n1; run 15s");
        assert_eq!(containers(&world).len(), replacements.max(1));
    }
}

#[test]
fn an_update_waits_for_the_daemon_of_the_databases_node() {
    let mut world = World::new(1, 3);
    world.network("back", "10.0.1.0/24", false);
    for (name, node, policy) in [("db", "n3", "wait"), ("web", "n2", "replace")] {
        let mut spec = service(name, name, 1);
        spec.task_template.networks = serde_json::from_str(r#"[{"Target": "back"}]"#).unwrap();
        world.create(spec);
        let options = format!("constraint=node.hostname=={node} shoal.node-loss={policy}");
        play(&mut world, &format!("update {name} {options}; run 10s"));
    }
    let before = containers(&world);
    play(&mut world, "silence n3; run 10s; update web env=A=1; run 60s");
    assert_eq!(containers(&world), before);
    play(&mut world, "mend n3; run 15s");
    assert_eq!(containers(&world).difference(&before).count(), 1);
}
