//! Stop, start and restart of whole services.

use super::{perform, unreliable, watch};
use shoal_api_types::swarm::ServiceCommand::{self, Restart, Start, Stop};
use shoal_node_core_cluster::orchestrator::lacks_task;
use shoal_raft_objects::{NodeId, TaskState, image_of};
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeSet;

fn play(world: &mut World, lines: &[&str]) {
    lines.iter().for_each(|line| perform(world, line));
}

fn send(world: &mut World, command: ServiceCommand, names: &[&str], wait: &str) {
    names
        .iter()
        .for_each(|name| world.command(name, command).unwrap());
    perform(world, &format!("run {wait}"));
}

fn running(world: &World, name: &str) -> BTreeSet<(u64, NodeId)> {
    let id = world.service(name).unwrap().id;
    let tasks = world
        .state
        .tasks_of_service(&id)
        .filter(|task| task.status.state == TaskState::Running);
    tasks.map(|task| (task.slot, task.node_id.clone())).collect()
}

#[test]
fn replicas_return_in_order_and_to_their_data() {
    for seed in 1..4 {
        let world = &mut unreliable(seed, 3);
        play(
            world,
            &[
                "create db image=slow replicas=2 restart=none volume=d{{.Task.Slot}}",
                "create web mode=global shoal.depends-on=db:healthy",
                "run 60s",
            ],
        );
        let both = |world: &World| [running(world, "db"), running(world, "web")];
        let before = both(world);
        assert_eq!(before[1].len(), 3);
        send(world, Stop, &["web", "db"], "30s");
        assert!(both(world).iter().all(BTreeSet::is_empty));
        send(world, Start, &["web", "db"], "0s");
        watch(world, 60, |world| {
            assert!(running(world, "web").is_empty() || running(world, "db").len() == 2)
        });
        assert_eq!(both(world), before);
    }
}

#[test]
fn only_an_interrupted_job_runs_again() {
    let world = &mut World::new(1, 1);
    play(
        world,
        &[
            "create done image=once:2 job=1",
            "create cut image=once:200 job=1 restart=none",
            "create timed image=once:50 job=1 shoal.cron=*~*~*~*~*",
            "run 70s",
        ],
    );
    let (all, runs) = (
        ["done", "cut", "timed"],
        world.service("timed").unwrap().job_iteration,
    );
    send(world, Stop, &all, "3m");
    assert!(all.iter().all(|name| running(world, name).is_empty()));
    assert_eq!(world.service("timed").unwrap().job_iteration, runs);
    assert!(world.run_job("timed").is_err());
    send(world, Start, &all, "0s");
    watch(world, 60, |world| assert!(running(world, "done").is_empty()));
    assert_eq!(running(world, "cut").len(), 1);
    assert_eq!(world.service("timed").unwrap().job_iteration, runs + 1);
}

#[test]
fn a_failed_restart_brings_back_no_earlier_release() {
    let world = &mut World::new(1, 1);
    play(
        world,
        &[
            "create web image=one action=rollback monitor=20s",
            "run 5s",
            "update web image=two",
            "run 60s",
        ],
    );
    send(world, Restart, &["web"], "10s");
    play(world, &["crash web", "run 30s"]);
    let web = world.service("web").unwrap();
    assert_eq!(image_of(&web.spec.task_template), "two");
    assert_eq!(image_of(&web.previous_spec.unwrap().task_template), "one");
    assert_eq!(running(world, "web").len(), 1);
}

#[test]
fn a_failed_update_does_not_spread_through_a_stop() {
    let world = &mut World::new(1, 1);
    play(
        world,
        &[
            "create migrate image=once job=1 restart=none",
            "create held shoal.depends-on=migrate:completed",
            "create web replicas=3 parallelism=1",
            "run 20s",
            "update migrate image=crash force=1",
            "update held image=broken",
            "update web image=broken",
            "run 30s",
        ],
    );
    assert!(world.command("web", Restart).is_err());
    send(world, Stop, &["web", "held"], "30s");
    send(world, Start, &["web", "held"], "30s");
    assert_eq!(["web", "held"].map(|name| running(world, name).len()), [3, 1]);
}

#[test]
fn a_stuck_update_keeps_no_dependent_down_after_a_stop() {
    for change in ["run 0s", "update web env=A=1"] {
        let world = &mut World::new(1, 1);
        play(world, &["create db", "create web shoal.depends-on=db", "run 20s"]);
        play(world, &["update db cpus=99", change, "run 20s"]);
        send(world, Stop, &["web", "db"], "10s");
        send(world, Start, &["web", "db"], "10s");
        assert_eq!(
            ["db", "web"].map(|name| running(world, name).len()),
            [1, 1],
            "{change}"
        );
    }
}

#[test]
fn an_update_during_a_held_restart_keeps_the_release() {
    let world = &mut World::new(1, 1);
    play(
        world,
        &["create db", "create web image=one shoal.depends-on=db", "run 20s"],
    );
    send(world, Stop, &["db"], "10s");
    send(world, Restart, &["web"], "10s");
    perform(world, "update web image=two");
    let previous = world.service("web").unwrap().previous_spec.unwrap();
    assert_eq!(image_of(&previous.task_template), "one");
}

#[test]
fn a_started_global_service_lacks_a_task_until_it_gets_one() {
    let world = &mut World::new(1, 1);
    let lacks = |world: &World| lacks_task(&world.state, &world.service("agent").unwrap());
    play(world, &["create agent mode=global", "run 10s"]);
    send(world, Stop, &["agent"], "10s");
    assert!(lacks(world));
    send(world, Start, &["agent"], "10s");
    assert!(!lacks(world));
    play(world, &["drain n1", "run 10s"]);
    assert!(!lacks(world));
}
