//! The node that a replica gets because of its data.

use super::{GROUP, STRICT, World, spec};
use crate::volumes::restore::Restore;
use crate::volumes::{is_system_path, records, survey};
use serde_json::json;
use shoal_api_types::backup::Subject;
use shoal_raft_objects::{Availability, Cluster, FoundVolume, Node, Proposal, TaskState, Time, Write};

#[test]
fn a_record_outlives_its_service_and_holds_the_next() {
    let mut world = World::new();
    world.find("data", &["n3"]);
    world.deploy(spec("db", STRICT, "data", 1));
    assert_eq!(world.places("db"), "n3");
    world.remove("db");
    world.set("n3", Availability::Pause);
    world.deploy(spec("renamed", STRICT, "data", 1));
    world.expect_waiting("renamed", "volume data is on n3");
    world.write(records::release(&world.state, "data", None).expect("it is idle"));
    world.settle();
    assert_eq!(world.places("renamed"), "n1");
}

#[test]
fn copies_of_unknown_age_wait_for_the_user() {
    let mut world = World::new();
    world.find("data", &["n2", "n3"]);
    world.deploy(spec("db", STRICT, "data", 1));
    world.expect_waiting("db", "none is known to be current: n2, n3");
    world.write(records::choose(&world.state, "data", &"n3".into()).expect("it exists"));
    world.settle();
    assert_eq!(world.places("db"), "n3");
    let refusal = records::choose(&world.state, "data", &"n2".into()).expect_err("db runs");
    assert!(refusal.contains("uses the copy on n3"), "{refusal}");
}

#[test]
fn the_copy_last_used_wins_after_a_sticky_drain() {
    let mut world = World::new();
    world.deploy(spec("db", "", "data", 1));
    world.set("n1", Availability::Drain);
    world.set("n1", Availability::Active);
    assert_eq!(world.places("db"), "n2");
    for labels in ["", STRICT] {
        world.remove("db");
        world.deploy(spec("db", labels, "data", 1));
        assert_eq!(world.places("db"), "n2");
    }
}

#[test]
fn a_removed_volume_holds_nothing() {
    let mut world = World::new();
    world.deploy(spec("db", STRICT, "data", 1));
    world.remove("db");
    world.set("n1", Availability::Drain);
    world.find("data", &[]);
    assert!(world.state.volumes().is_empty());
    world.deploy(spec("db", STRICT, "data", 1));
    assert_eq!(world.places("db"), "n2");
}

#[test]
fn a_group_goes_where_its_last_member_can_run() {
    let mut world = World::new();
    let mut group = [("a", "one"), ("b", "/srv/two"), ("c", "one /srv/two")]
        .map(|(name, sources)| spec(name, GROUP, sources, 1));
    group[2].task_template.placement =
        serde_json::from_value(json!({"Constraints": ["node.hostname==n3"]})).expect("a placement");
    let planned = world.plan(&group, "");
    assert!(
        planned
            .volumes
            .iter()
            .all(|volume| volume.new && volume.node == "n3"),
        "{planned:?}"
    );
    for spec in &group {
        world.deploy(spec.clone());
        assert_eq!(world.places(&spec.name), "n3");
    }
    world.deploy(spec("follower", "affinity=strict group=a follow=one", "", 1));
    assert_eq!(world.places("follower"), "n3");
    for name in ["a", "b", "c", "follower"] {
        world.remove(name);
    }
    let refusals = world.plan(&group[..2], "n1").refusals;
    assert!(
        refusals[0].message.contains("is on n3, not on the data node n1"),
        "{refusals:?}"
    );
}

#[test]
fn volumes_on_two_nodes_stop_a_strict_service() {
    let mut world = World::new();
    world.find("one", &["n1"]);
    world.find("two", &["n2"]);
    world.deploy(spec("db", STRICT, "one two", 1));
    world.expect_waiting("db", "volume one is on n1, but volume two is on n2");
}

#[test]
fn a_deploy_that_would_join_data_of_two_nodes_is_refused() {
    let mut world = World::new();
    for (name, node) in [("a", "n1"), ("b", "n2")] {
        world.find(name, &[node]);
        world.deploy(spec(name, STRICT, name, 1));
    }
    let mut member = spec("b", GROUP, "b", 1);
    let container = member.task_template.container_spec.as_mut().expect("a container");
    container.labels.insert("shoal.network-of".into(), "a".into());
    let mut elsewhere = spec("c", GROUP, "new", 1);
    elsewhere.task_template.placement =
        serde_json::from_value(json!({"Constraints": ["node.hostname==n3"]})).expect("a placement");
    for other in [spec("b", GROUP, "b new", 1), member, elsewhere] {
        let refusals = world.plan(&[spec("a", GROUP, "a new", 1), other], "").refusals;
        assert!(
            refusals
                .iter()
                .any(|refusal| refusal.message.contains("volume move")),
            "{refusals:?}"
        );
    }
    world.deploy(spec("idle", STRICT, "", 1));
    assert_eq!(world.places("idle"), "n3");
    world.deploy(spec("idle", "affinity=strict group=a follow=b", "", 1));
    assert_eq!(world.places("idle"), "n2");
}

#[test]
fn only_an_anonymous_volume_with_files_holds_its_replica() {
    for (empty, expected) in [(true, "n1"), (false, "is on n3")] {
        let (mut world, name) = (World::new(), "web.1.data-0123abcd");
        let mut web = spec("web", STRICT, "", 1);
        web.labels.insert("shoal.compose".into(), "true".into());
        let query = survey::of_services(&world.state, [&web]).expect("a query");
        let find = |world: &mut World, empty| {
            let found = FoundVolume {
                name: name.into(),
                empty,
                ..FoundVolume::default()
            };
            world.write(survey::apply(
                &world.state,
                &query,
                &[("n3".into(), vec![found])].into(),
            ));
            world.settle();
        };
        find(&mut world, false);
        world.deploy(web);
        world.set("n3", Availability::Drain);
        world.expect_waiting("web", "is on n3");
        find(&mut world, empty);
        world.expect_waiting("web", expected);
    }
}

#[test]
fn a_waiting_replica_does_not_block_the_update_of_others() {
    let mut world = World::new();
    let mut web = spec("web", STRICT, "d{{.Task.Slot}}", 2);
    world.deploy(web.clone());
    world.set("n1", Availability::Drain);
    web.task_template.force_update = 1;
    world.deploy(web);
    let mut running = world
        .state
        .tasks()
        .iter()
        .filter(|task| task.status.state == TaskState::Running);
    assert_eq!(running.next().map(|task| task.spec.force_update), Some(1));
}

#[test]
fn a_reader_runs_where_its_path_has_files() {
    let mut world = World::new();
    let mut reader = spec("reader", STRICT, "/srv/media", 2);
    reader.labels.insert("shoal.compose".into(), "true".into());
    reader
        .task_template
        .container_spec
        .as_mut()
        .expect("a container")
        .mounts[0]
        .read_only = true;
    world.find("/srv/media", &["n3"]);
    world.deploy(reader);
    assert_eq!(world.places("reader"), "n3 n3");
}

#[test]
fn system_paths_hold_no_data() {
    for path in [
        "/",
        "/var/run/docker.sock",
        "/etc/localtime",
        "/var/lib/docker/volumes",
        "/tmp/",
        "/usr/local/bin/docker",
        "/usr/share/zoneinfo",
        "/usr/local",
        "/usr/lib/x86_64-linux-gnu/libz.so.1",
        "/usr/lib/modules/6.1",
        "/etc/docker/daemon.json",
        "/var/lib/docker/containers",
    ] {
        assert!(is_system_path(path), "{path}");
    }
    for path in [
        "/srv/data",
        "/var/lib/postgresql",
        "/var/lib/docker-data",
        "/tmp/project/data",
        "/etc/letsencrypt",
        "/usr/local/mysql/data",
        "/usr/share/nginx/html",
        "/run/media/me/disk",
        "/etc/docker/compose/wiki/db",
        "/var/lib/docker/data/pg",
        "/usr/docker/mysql",
        "/usr/lib/unifi/data",
        "/usr/share/grafana",
        "/usr/src/app",
        "/var/lib/docker/volumes/app/db",
    ] {
        assert!(!is_system_path(path), "{path}");
    }
}

#[test]
fn sticky_replicas_wait_for_their_data_after_a_recovery() {
    let mut world = World::new();
    world.deploy(spec("db", "", "data", 1));
    world.deploy(spec("web", "", "cache", 4));
    let cluster = Cluster::clone(world.state.cluster().expect("a cluster"));
    let mut writes = vec![Write::Create(cluster.into())];
    writes.extend(world.state.nodes().iter().map(|node| {
        let id = format!("new-{}", node.id).as_str().into();
        Write::Create(
            Node {
                id,
                ..Node::clone(node)
            }
            .into(),
        )
    }));
    world.write(crate::recovery::left_behind(&world.state));
    let later = Proposal {
        at: Time(2),
        writes,
        ..Proposal::default()
    };
    world.state.apply(world.state.applied() + 1, &later);
    world.settle();
    assert!(world.places("db").contains("removed node"));
    assert!(world.places("db").contains("`shoal volume release data`"));
    let copy = records::named(&world.state, "cache").next().expect("a copy");
    assert_eq!(
        records::release_command(&world.state, copy),
        format!("shoal volume release {}/cache", copy.node)
    );
    assert!(world.state.tasks().iter().all(|task| task.node_id.is_empty()));

    let subject = Subject {
        owner: "db".into(),
        slot: 1,
        members: vec!["db".into()],
        ..Subject::default()
    };
    let restored = Restore::new(&world.state, &subject, &["data".into()]).writes(&"new-n3".into());
    world.write(restored.expect("an idle service"));
    world.write(records::release(&world.state, "cache", None).expect("an unused volume"));
    world.settle();
    assert_eq!(world.places("db"), "new-n3");
    assert!(world.state.tasks().iter().all(|task| !task.node_id.is_empty()));
}
