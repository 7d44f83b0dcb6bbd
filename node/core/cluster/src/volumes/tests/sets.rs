//! Data sets, and the policies that they keep.

use super::guard::{compose, service};
use super::{GROUP, STRICT, World};
use crate::data::{self, DataSet, protection};
use crate::orchestrator::stopping;
use crate::volumes::restore::Restore;
use crate::volumes::{records, restore_hold};
use shoal_api_types::labels::{BACKUP, BACKUP_KEEP, STACK_REVISION};
use shoal_api_types::swarm::ServiceCommand;
use shoal_raft_objects::{Availability, ServiceSpec, TaskState, TaskStatus, Time, Write};

fn backed_up(mut spec: ServiceSpec) -> ServiceSpec {
    spec.labels.insert(BACKUP.into(), "store".into());
    spec
}

fn outline(world: &World) -> Vec<String> {
    let line = |set: &DataSet| {
        let mut words = vec![set.name()];
        words.extend(
            set.volumes
                .iter()
                .chain(&set.folders)
                .chain(&set.uncovered)
                .cloned(),
        );
        words.extend(
            set.policies
                .iter()
                .filter_map(|policy| policy.labels.get(BACKUP).cloned()),
        );
        words.extend(set.removed.then(|| "removed".into()));
        words.join(" ")
    };
    data::sets(&world.state).iter().map(line).collect()
}

#[test]
fn sets_have_folders_and_outlive_their_services() {
    let mut world = World::new();
    world.deploy(service(
        "plain",
        "",
        "/srv/files:/d /run/x.sock:/s /srv/conf:/c:ro",
    ));
    world.deploy(service("stateless", "", ""));
    world.deploy(service("s_db", GROUP, "a:/d /srv/db:/e"));
    world.deploy(service("s_admin", GROUP, "a:/d:ro"));
    assert_eq!(outline(&world), ["plain.1 /srv/files", "s_db.1 a /srv/db"]);
    let before = data::sets(&world.state).remove(1);
    for name in ["plain", "s_db", "s_admin"] {
        world.remove(name);
    }
    assert_eq!(
        outline(&world),
        ["plain.1 /srv/files removed", "s_db.1 a /srv/db removed"]
    );
    let after = data::sets(&world.state).remove(1);
    assert_eq!(
        (after.members, after.mounts, after.node, after.stack),
        (before.members, before.mounts, before.node, before.stack)
    );
}

#[test]
fn a_group_keeps_the_backups_of_a_removed_member_until_they_are_ended() {
    let mut world = World::new();
    world.deploy(backed_up(service("s_db", GROUP, "a:/d b:/e")));
    world.deploy(service("s_web", GROUP, "a:/d"));
    world.remove("s_db");
    assert_eq!(outline(&world), ["s_web.1 a b store"]);
    assert!(data::end_inherited(&world.state, "s_web", |name| name == "s_db").is_empty());
    world.write(data::end_inherited(&world.state, "s_web", |_| false));
    world.settle();
    assert_eq!(outline(&world), ["s_db.1 b removed", "s_web.1 a"]);
}

#[test]
fn members_without_data_join_their_set() {
    let mut world = World::new();
    for (name, mounts) in [("s_a", "a:/a"), ("s_b", "b:/b"), ("s_both", "a:/a b:/b")] {
        world.deploy(compose(service(name, GROUP, mounts)));
        assert_eq!(world.places(name), "n1");
    }
    assert_eq!(outline(&world), ["s_a.1 a b"]);
}

#[test]
fn a_restore_stops_nothing_on_a_paused_node_and_awaits_no_finished_replica() {
    let (mut world, mut seed) = (World::new(), service("s_seed", GROUP, "a:/d"));
    seed.task_template.restart_policy = serde_json::from_str(r#"{"Condition": "none"}"#).expect("a policy");
    world.deploy(seed);
    let hold = |world: &World| {
        restore_hold::hold(
            &world.state,
            &Default::default(),
            &["s_seed".to_owned()].into(),
            Time(1).into(),
        )
    };
    world.set("n1", Availability::Pause);
    assert!(hold(&world).is_err_and(|why| why.contains("n1 is paused")));
    world.set("n1", Availability::Active);

    let task = world.state.tasks().iter().next().expect("a task").id.clone();
    let status = TaskStatus {
        state: TaskState::Complete,
        ..TaskStatus::default()
    };
    world.write(vec![Write::Status { task, status }]);
    world.settle();
    world.write(hold(&world).expect("it may stop"));
    world.settle();
    world.write(restore_hold::release(&world.state, 0, true));
    world.settle();
    let seed = world.state.service_named("s_seed").expect("a service");
    assert!(!seed.stopped && !restore_hold::is_starting(&world.state, seed));
}

#[test]
fn only_a_strict_replica_stays_with_its_folder() {
    for (labels, place) in [(STRICT, "/srv/db is on n1"), ("", "n2")] {
        let mut world = World::new();
        world.deploy(service("db", labels, "/srv/db:/d"));
        world.set("n1", Availability::Drain);
        world.expect_waiting("db", place);
        world.write(records::release(&world.state, "/srv/db", Some(&"n1".into())).expect("it is idle"));
        world.settle();
        assert_eq!(world.places("db"), "n2");
    }
}

#[test]
fn an_expressly_sticky_replica_waits_for_its_folder_until_its_node_is_drained() {
    let mut world = World::new();
    world.deploy(service("s_db", "affinity=sticky", "/srv/db:/d"));
    let task = world.state.tasks().iter().next().expect("a task").clone();
    let bound =
        |world: &World| crate::volumes::binding(&world.state, &task).map(|binding| binding.to_string());
    assert_eq!(bound(&world).as_deref(), Some("volume /srv/db is on n1"));
    world.set("n1", Availability::Drain);
    world.settle();
    assert_eq!(world.places("s_db"), "n2");
}

#[test]
fn a_task_creates_no_substitute_for_the_data_of_another_service() {
    let mut world = World::new();
    world.set("n2", Availability::Pause);
    world.set("n3", Availability::Pause);
    world.deploy(service("s_db", STRICT, "a:/d"));
    world.deploy(service("s_viewer", "affinity=none", "a:/d:ro"));
    let viewer = world
        .state
        .tasks()
        .iter()
        .find(|task| task.service.name == "s_viewer");
    assert_eq!(viewer.expect("a task").existing_volumes, ["a"]);
}

#[test]
fn a_file_ends_the_label_that_an_earlier_release_deployed_from_it() {
    let file = |revision: u64| {
        let mut spec = compose(service("s_db", GROUP, "a:/d"));
        spec.labels.insert(STACK_REVISION.into(), format!("{revision}/1"));
        spec
    };
    // The specs that the earlier release stored. A label that was added by hand has the revision of the spec before it.
    for (history, is_kept) in [
        (vec![backed_up(file(1))], false),
        (vec![file(1), backed_up(file(2))], false),
        (vec![file(1), backed_up(file(1))], true),
    ] {
        let mut world = World::new();
        history.into_iter().for_each(|spec| world.deploy(spec));
        let stored = |world: &World| world.state.service_named("s_db").expect("a service").spec.clone();
        for mut spec in [stored(&world), file(3), file(4)] {
            protection::apply(&world.state, Some(&stored(&world)), &mut spec, false).expect("no conflict");
            world.deploy(spec);
        }
        assert_eq!(stored(&world).labels.contains_key(BACKUP), is_kept);
    }
}

#[test]
fn a_global_service_has_a_set_on_each_node() {
    let mut world = World::new();
    world.deploy(service("db", STRICT, "rows:/d"));
    let mounts = "own:/a rows:/b /srv/state:/c /srv/conf:/d:ro /var/run/docker.sock:/e /proc:/f";
    let mut agent = backed_up(service("agent", "shared=true", mounts));
    agent.mode = serde_json::from_str(r#"{"Global": {}}"#).expect("a mode");
    world.deploy(agent);
    world.set("n3", Availability::Drain);
    assert_eq!(
        outline(&world),
        [
            "agent.n1 own /srv/state store",
            "agent.n2 own rows /srv/state store",
            "db.1 rows"
        ]
    );

    let subject = |node: &str| shoal_api_types::backup::Subject {
        node_id: node.into(),
        node: node.into(),
        ..Default::default()
    };
    let nodes = |own: &str, requested: Option<&str>| {
        let (subject, requested) = (subject(own), requested.map(Into::into));
        let nodes = Restore::new(&world.state, &subject, &[]).nodes(requested.as_ref());
        nodes.map_or(String::new(), |all| {
            all.iter().map(|node| node.id.as_str()).collect()
        })
    };
    let requests = [
        ("n2", None),
        ("n2", Some("n1")),
        ("gone", None),
        ("gone", Some("n1")),
    ];
    assert_eq!(
        requests.map(|(own, requested)| nodes(own, requested)),
        ["n2", "", "", "n1"]
    );
}

impl World {
    /// Writes the spec as a manager does.
    fn submit(&mut self, mut spec: ServiceSpec) {
        let old = self.state.service_named(&spec.name).map(|old| &old.spec);
        protection::apply(&self.state, old, &mut spec, false).expect("no conflict");
        self.deploy(spec);
    }

    fn command(&mut self, name: &str, command: ServiceCommand) {
        let old = self.state.service_named(name).expect("a service");
        let next = stopping::request(&self.state, old, command, Time(1).into()).expect("no refusal");
        self.write(vec![Write::Update {
            touched: next.meta.touched,
            object: next.into(),
        }]);
        self.settle();
    }

    fn label(&self, name: &str, key: &str) -> Option<&str> {
        let service = self.state.service_named(name).expect("a service");
        service.spec.labels.get(key).map(String::as_str)
    }
}

#[test]
fn a_former_name_returns_with_the_labels_of_the_later_one() {
    let file = |name| compose(service(name, GROUP, "a:/d"));
    let keeping = |name, keep: &str| {
        let mut spec = backed_up(file(name));
        spec.labels.insert(BACKUP_KEEP.into(), keep.into());
        spec
    };
    for had_label in [false, true] {
        for way in ["start", "update", "create", "stop"] {
            let mut world = World::new();
            world.submit(if had_label {
                keeping("s_db", "last=1")
            } else {
                file("s_db")
            });
            world.command("s_db", ServiceCommand::Stop);
            world.submit(file("s_pg"));
            world.submit(keeping("s_pg", "all"));
            if way == "create" {
                world.remove("s_db");
            }
            match way {
                "stop" => world.command("s_pg", ServiceCommand::Stop),
                _ => world.remove("s_pg"),
            }
            match way {
                "start" | "stop" => world.command("s_db", ServiceCommand::Start),
                _ => world.submit(file("s_db")),
            }
            let labels = [BACKUP, BACKUP_KEEP].map(|key| world.label("s_db", key));
            assert_eq!(labels, [Some("store"), Some("all")], "{way}, {had_label}");

            let mut off = file("s_db");
            off.labels.insert(BACKUP.into(), "off".into());
            world.submit(off);
            world.submit(file("s_db"));
            assert_eq!(world.label("s_db", BACKUP), None, "{way}, {had_label}");
        }
    }
}

#[test]
fn a_sibling_takes_no_labels() {
    let mut world = World::new();
    let mut web = compose(service("s_web", GROUP, "a:/d"));
    web.task_template.container_spec.get_or_insert_default().args = vec!["web".into()];
    world.submit(web.clone());
    world.submit(backed_up(compose(service("s_worker", GROUP, "a:/d"))));
    world.remove("s_web");
    world.remove("s_worker");
    world.submit(web);
    assert_eq!(world.label("s_web", BACKUP), None);
}

#[test]
fn copies_that_other_data_has_displaced_are_not_pruned() {
    let displaced =
        |world: &World| ["n1", "n2", "n3"].map(|node| records::is_displaced(&world.state, "a", &node.into()));
    let mut world = World::new();
    world.find("a", &["n1", "n2", "n3"]);
    assert_eq!(displaced(&world), [false; 3]);
    world.write(records::choose(&world.state, "a", &"n1".into()).expect("it exists"));
    world.write(records::choose(&world.state, "a", &"n2".into()).expect("it exists"));
    assert_eq!(displaced(&world), [true, false, true]);
    world.write(records::release(&world.state, "a", Some(&"n2".into())).expect("it is idle"));
    assert_eq!(displaced(&world), [true, true, false]);
}

#[test]
fn a_folder_stays_in_its_set_while_an_earlier_task_writes_to_it() {
    let mut world = World::new();
    world.deploy(service("db", "", "a:/d /srv/db:/e"));
    world.deploy(super::guard::on("nowhere", service("db", "", "a:/d")));
    assert_eq!(outline(&world), ["db.1 a /srv/db"]);
    let mounts = data::sets(&world.state).remove(0).mounts;
    assert!(mounts.iter().any(|mount| mount.path == "/e" && mount.writes));
    world.deploy(service("db", "", "a:/d"));
    assert_eq!(outline(&world), ["db.1 a"]);
}
