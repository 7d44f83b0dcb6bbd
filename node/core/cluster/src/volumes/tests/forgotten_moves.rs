//! Data that has moved after the managers' state was saved.

use super::{GROUP, World, spec};
use crate::volumes::records;
use crate::volumes::survey::{self, Reports};
use shoal_raft_objects::{CopyState, FoundVolume, TaskState, TaskStatus, VolumeQuery, Write};

/// The replica has run on n1, which has given its data away.
fn reverted(labels: &str, name: &str) -> World {
    let mut world = World::new();
    world.find(name, &["n1"]);
    world.deploy(spec("db", labels, name, 1));
    assert_eq!(world.places("db"), "n1");
    let task = world.state.tasks().iter().next().expect("a task");
    let status = TaskStatus {
        state: TaskState::Failed,
        ..task.status.clone()
    };
    let task = task.id.clone();
    world.write(vec![Write::Status { task, status }]);
    world
}

fn report(world: &mut World, name: &str, holders: &[&str]) {
    let query = VolumeQuery {
        names: vec![name.into()],
        ..VolumeQuery::default()
    };
    let found = FoundVolume {
        name: name.into(),
        ..FoundVolume::default()
    };
    let left = FoundVolume {
        outgoing: true,
        removed: !name.starts_with('/'),
        substitute: name.starts_with('/'),
        ..found.clone()
    };
    let mut reports: Reports = [("n1".into(), vec![left])].into();
    reports.extend(holders.iter().map(|node| ((*node).into(), vec![found.clone()])));
    for (node, report) in &reports {
        assert!(survey::of_harmless_substitutes(&world.state, node, report).is_none());
    }
    world.write(survey::apply(&world.state, &query, &reports));
}

fn is_live(world: &World, name: &str, node: &str) -> bool {
    records::get(&world.state, name, &node.into())
        .is_some_and(|copy| copy.state == CopyState::Current && !copy.missing)
}

#[test]
fn a_volume_is_missing_until_only_one_other_node_has_it() {
    let mut world = reverted(GROUP, "data");
    for holders in [&[][..], &["n2", "n3"], &["n3"]] {
        report(&mut world, "data", holders);
        assert!(records::get(&world.state, "data", &"n1".into()).is_some_and(|copy| copy.missing));
    }
    let mut world = reverted(GROUP, "data");
    report(&mut world, "data", &["n3"]);
    assert!(is_live(&world, "data", "n3") && !is_live(&world, "data", "n1"));
}

#[test]
fn a_folder_waits_for_the_users_choice() {
    for labels in [GROUP, "group=a"] {
        let mut world = reverted(labels, "/srv/db");
        report(&mut world, "/srv/db", &["n3"]);
        let task = world.state.tasks().iter().next().expect("a task");
        let missing = crate::data::missing(&world.state, task, None).expect(labels);
        assert!(missing.message.contains("`shoal volume use n3//srv/db`"));
        world.write(records::choose(&world.state, "/srv/db", &"n3".into()).expect("a choice"));
        report(&mut world, "/srv/db", &["n3"]);
        assert!(is_live(&world, "/srv/db", "n3") && !is_live(&world, "/srv/db", "n1"));
    }
}
