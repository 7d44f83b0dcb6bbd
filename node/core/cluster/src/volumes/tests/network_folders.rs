//! Host paths on a network file system that a node no longer has.

use super::{GROUP, World, spec};
use crate::data;
use crate::volumes::records;
use crate::volumes::survey::{self, Reports};
use shoal_raft_objects::{FeatureLevel, FoundVolume, VolumeQuery};

const PATH: &str = "/mnt/nas/app";

/// `found` is what the node has at the path.
fn report(world: &mut World, node: &str, found: Option<FoundVolume>) {
    let query = VolumeQuery {
        names: vec![PATH.into()],
        ..VolumeQuery::default()
    };
    let named = |found| FoundVolume {
        name: PATH.into(),
        ..found
    };
    let reports: Reports = [(node.into(), Vec::from_iter(found.map(named)))].into();
    assert!(survey::of_harmless_substitutes(&world.state, &node.into(), &reports[&node.into()]).is_none());
    world.write(survey::apply(&world.state, &query, &reports));
    world.settle();
}

fn folder(external: bool, substitute: bool) -> Option<FoundVolume> {
    Some(FoundVolume {
        external,
        substitute,
        empty: !external,
        ..FoundVolume::default()
    })
}

/// Of n1 and n2, which both had the mount.
fn waiting() -> World {
    let mut world = World::at_level(FeatureLevel::V8);
    report(&mut world, "n1", folder(true, false));
    report(&mut world, "n2", folder(true, false));
    report(&mut world, "n1", folder(false, true));
    report(&mut world, "n2", None);
    world.deploy(spec("app", GROUP, PATH, 1));
    world.expect_waiting("app", "/mnt/nas/app is missing");
    let task = world.state.tasks().iter().next().expect("a task");
    assert!(data::missing(&world.state, task, None).is_some());
    world
}

#[test]
fn a_replica_waits_until_a_node_has_the_mount() {
    let mut world = waiting();
    report(&mut world, "n2", folder(true, false));
    assert_eq!(world.places("app"), "n2");
    let task = world.state.tasks().iter().next().expect("a task");
    assert_eq!(task.existing_volumes, [PATH]);
}

#[test]
fn a_user_can_continue_without_the_mount() {
    let mut world = waiting();
    world.write(records::release(&world.state, PATH, None).expect("missing copies"));
    world.settle();
    assert_eq!(world.places("app").len(), 2);
}
