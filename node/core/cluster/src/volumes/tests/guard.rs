//! The changes that the guard refuses, and the ordinary ones that it admits.

use super::{GROUP, STRICT, World, spec};
use crate::volumes::survey::Reports;
use crate::volumes::{DERIVED_SHARING, Guard, rollback_obstacle, undeclared_sharing};
use serde_json::{from_value, json};
use shoal_api_types::event::STACK;
use shoal_node_core_host::task::volumes::generated_name;
use shoal_raft_objects::{Availability, FolderQuery, FoundFolder, FoundVolume, ServiceSpec, Time};

/// A name with `_` is in a stack. Each mount is `SOURCE[/SUBPATH]:TARGET[:ro]`.
pub(super) fn service(name: &str, labels: &str, mounts: &str) -> ServiceSpec {
    let mut spec = spec(name, labels, "", 1);
    spec.labels.extend(
        name.split_once('_')
            .map(|(stack, _)| (STACK.into(), stack.into())),
    );
    for text in mounts.split_whitespace() {
        let parts: Vec<&str> = text.split(':').collect();
        let mut mount = match parts[0].split_once('/').unwrap_or((parts[0], "")) {
            ("", path) if !path.is_empty() => json!({"Type": "bind", "Source": parts[0]}),
            (volume, subpath) => {
                json!({"Type": "volume", "Source": volume, "VolumeOptions": {"Subpath": subpath}})
            }
        };
        (mount["Target"], mount["ReadOnly"]) = (json!(parts[1]), json!(parts.len() > 2));
        let container = spec.task_template.container_spec.get_or_insert_default();
        container.mounts.push(from_value(mount).expect("a mount"));
    }
    spec
}

pub(super) fn compose(mut spec: ServiceSpec) -> ServiceSpec {
    spec.labels.insert("shoal.compose".into(), "true".into());
    spec
}

pub(super) fn disposable(mut spec: ServiceSpec) -> ServiceSpec {
    spec.labels.insert("shoal.data".into(), "disposable".into());
    spec
}

pub(super) fn on(node: &str, mut spec: ServiceSpec) -> ServiceSpec {
    let placement = json!({"Constraints": [format!("node.hostname=={node}")]});
    spec.task_template.placement = from_value(placement).expect("a placement");
    spec
}

fn running(spec: ServiceSpec) -> World {
    let mut world = World::new();
    world.deploy(spec);
    world
}

impl World {
    /// All data has files, unless its name says otherwise. `/link` is a link to `/srv`.
    fn refusal(&self, spec: ServiceSpec, pruned: &[String]) -> String {
        let specs = [spec];
        let mut guard = Guard::new(&self.state, Time(1), &specs, pruned);
        guard.add_removed_services();
        let found = |name: String| FoundVolume {
            empty: name.contains("empty"),
            real_path: name.replace("/link", "/srv"),
            name,
            ..FoundVolume::default()
        };
        let report = guard
            .query()
            .unwrap_or_default()
            .names
            .into_iter()
            .map(found)
            .collect();
        let refusals = guard.refusals(&[("n1".into(), report)].into());
        assert!(refusals.is_empty() || Guard::applies(&self.state, &specs[0]));
        refusals.into_iter().map(|refusal| refusal.message).collect()
    }

    /// `phrase` is empty for a change that is admitted.
    #[track_caller]
    fn expect_refusal(&self, spec: ServiceSpec, phrase: &str) {
        let refusal = self.refusal(spec, &[]);
        assert!(
            refusal.contains(phrase) && refusal.is_empty() == phrase.is_empty(),
            "{phrase:?} in {refusal:?}"
        );
    }
}

#[test]
fn only_a_new_plain_service_without_mounts_skips_the_guard() {
    let world = running(service("db", STRICT, "a:/d"));
    let applies = |name, labels, mounts| Guard::applies(&world.state, &service(name, labels, mounts));
    assert!(!applies("web", "", ""));
    assert!(applies("web", "", "a:/d") && applies("web", STRICT, "") && applies("s_web", "", ""));
    assert!(applies("db", "", ""));
}

#[test]
fn other_data_at_a_path_needs_its_own_confirmation() {
    for (old, new, name) in [
        ("a:/d", "b:/d", "a:/d"),
        ("a:/d", "", "a:/d"),
        ("a:/d", "a:/e", "a:/d"),
        ("a:/d", "a/sub:/d", "a:/d"),
        ("a:/d", ":/d", "a:/d"),
        ("a:/d", "a:/d b:/d/in", "a/in:/d/in"),
        ("a:/d b:/e", "b:/d a:/e", "a:/d,b:/e"),
        ("a{{.Task.Slot}}:/d", "b:/d", "a1:/d"),
        (
            "s_bind.data/files:/d",
            "/checkout/data:/d",
            "s_bind.data/files:/d",
        ),
        ("/srv/db:/d", "/srv:/d", "/srv/db:/d"),
    ] {
        for (service_name, labels) in [("s_db", ""), ("s_db", GROUP), ("db", STRICT)] {
            let world = running(service(service_name, labels, old));
            let first = name.split(',').next().unwrap_or_default();
            world.expect_refusal(
                service(service_name, "leave=x:/d", new),
                &format!("--leave-data {first},"),
            );
            world.expect_refusal(service(service_name, &format!("leave={name}"), new), "");
        }
        running(service("db", "", old)).expect_refusal(service("db", "", new), "");
    }
}

#[test]
fn ordinary_changes_of_mounts_are_admitted() {
    for (old, new) in [
        ("empty:/d", "b:/d"),
        ("a:/d:ro /srv/conf:/c:ro", ""),
        (
            "/var/run/docker.sock:/s /etc/localtime:/t :/anonymous t{{.Task.ID}}:/u",
            "",
        ),
        ("a:/d", "b:/e a:/d/ /srv/conf:/d/conf:ro"),
        ("a:/d", "a:/d:ro"),
        ("a:/d", "/var/lib/docker/volumes/a/_data:/d"),
        ("/srv/app/db/:/app/db", "/srv/app:/app"),
    ] {
        running(service("s_db", GROUP, old)).expect_refusal(service("s_db", GROUP, new), "");
    }
}

#[test]
fn data_is_guarded_without_its_node_or_its_service() {
    let mut world = running(service("s_db", GROUP, "a:/d"));
    let renamed = [service("s_db", GROUP, "b:/d")];
    assert_eq!(
        Guard::new(&world.state, Time(1), &renamed, &[])
            .refusals(&Reports::new())
            .len(),
        1
    );
    world.remove("s_db");
    world.expect_refusal(service("s_db", GROUP, "b:/d"), "a:/d");
    world.expect_refusal(service("s_db", "", "a:/d"), "");
}

#[test]
fn a_deploy_does_not_send_a_replica_to_another_node() {
    for source in ["a", "/srv/db"] {
        let db = || service("s_db", "", &format!("{source}:/d"));
        running(db()).expect_refusal(on("n2", db()), &format!("{source}@n1"));
        running(db()).expect_refusal(on("n1", db()), "");
    }
    let mut world = running(service("s_db", STRICT, "a:/d"));
    world.set("n1", Availability::Drain);
    for _ in 0..2 {
        world.expect_refusal(service("s_db", "affinity=sticky", "a:/d"), "a@n1");
        world.expect_refusal(on("n2", service("s_db", "", "a:/d")), "a@n1");
        world.expect_refusal(service("s_db", "affinity=none", "a:/d"), "");
        world.expect_refusal(disposable(service("s_db", "", "a:/d")), "");
        // It waits.
        world.expect_refusal(service("s_db", "", "a:/d"), "");
        if world.state.service_named("s_db").is_some() {
            world.remove("s_db");
        }
    }
}

#[test]
fn anonymous_volumes_are_guarded_like_named_ones() {
    let (mut world, name) = (World::new(), generated_name("s_db", 1, "/d"));
    world.find(&name, &["n1"]);
    world.deploy(compose(service("s_db", STRICT, "")));
    world.expect_refusal(service("s_db", "", ""), &name);
    world.expect_refusal(compose(service("s_db", STRICT, "a:/d")), &name);
    for mounts in ["", ":/d", "a:/e", &format!("{name}:/d")] {
        world.expect_refusal(compose(service("s_db", STRICT, mounts)), "");
    }
    let renamed = |mounts: &str| world.refusal(compose(service("s_pg", STRICT, mounts)), &["s_db".into()]);
    assert!(renamed("").contains(&name));
    assert_eq!(renamed(&format!("{name}:/d")), "");

    world.remove("s_db");
    world.expect_refusal(compose(service("s_pg", STRICT, "")), &name);
    world.expect_refusal(service("s_pg", &format!("leave={name}"), ""), "");
    world.expect_refusal(service("s_pg", "", &format!("{name}:/d")), "");
    world.expect_refusal(service("other_pg", "", ""), "");
    let by_docker = [service("s_pg", "", "")];
    assert!(
        Guard::new(&world.state, Time(1), &by_docker, &[])
            .query()
            .is_some()
    );
    let both = ["s_pg", "s_db"].map(|name| compose(service(name, STRICT, "")));
    let mut guard = Guard::new(&world.state, Time(1), &both, &[]);
    guard.add_removed_services();
    assert_eq!(guard.query(), None);
}

/// The refusals if n1 has only `file`, as `VOLUME/PATH` or a host path.
fn refusals_with(world: &World, spec: ServiceSpec, file: &str) -> Vec<String> {
    let specs = [spec];
    let guard = Guard::new(&world.state, Time(1), &specs, &[]);
    let query = guard.query().unwrap_or_default();
    let has = |path: &str| std::path::Path::new(file).starts_with(path);
    let folder = |own: &FolderQuery| FoundFolder {
        query: own.clone(),
        files: Vec::from_iter(has(&format!("{}/{}", own.volume, own.subpath)).then(|| file.to_owned())),
    };
    let found = |name: &String| FoundVolume {
        name: name.clone(),
        empty: !has(name),
        folders: query.folders.iter().map(folder).collect(),
        ..FoundVolume::default()
    };
    let reports: Reports = [("n1".into(), query.names.iter().map(found).collect())].into();
    guard
        .refusals(&reports)
        .into_iter()
        .map(|it| it.message)
        .collect()
}

#[test]
fn a_new_mount_does_not_hide_files_of_an_anonymous_volume() {
    for own in ["", ":/d"] {
        let (mut world, name) = (World::new(), generated_name("s_db", 1, "/d"));
        world.find(&name, &["n1"]);
        let db = |labels: &str, mounts: &str| compose(service("s_db", labels, &format!("{own} {mounts}")));
        world.deploy(db(STRICT, ""));
        let (file, subject) = (format!("{name}/in/up/photo"), format!("{name}/in/up:/d/in/up"));
        let refusals = refusals_with(&world, db(STRICT, "b:/d/in/up"), &file);
        assert!(
            matches!(&refusals[..], [only] if only.contains(&format!("--leave-data {subject},"))),
            "{refusals:?}"
        );
        for admitted in [
            db(&format!("leave={subject}"), "b:/d/in/up"),
            db(STRICT, "b:/d/in/new"),
            db(STRICT, "b:/d/in/up:ro"),
            db(STRICT, &format!("{name}/in/up:/d/in/up")),
        ] {
            assert_eq!(refusals_with(&world, admitted, &file), [""; 0]);
        }
        world.deploy(db(STRICT, "b:/d/in"));
        assert_eq!(
            refusals_with(&world, db(STRICT, "b:/d/in c:/d/in/up"), &file),
            [""; 0]
        );
    }
}

#[test]
fn subpaths_and_inner_mounts_are_compared_with_a_removed_service() {
    let anonymous = generated_name("s_db", 1, "/d");
    let in_anonymous = format!("{anonymous}/in/x");
    // The old and the new mounts, the only file, and whether the change is refused.
    for (old, new, file, is_refused) in [
        ("a:/d", "a:/d b:/d/in", "a/in/x", true),
        ("a:/d", "a:/d b:/d/in", "a/x", false),
        ("a:/d", "a:/d b:/d/in:ro", "a/in/x", false),
        ("a:/d b:/d/in", "a:/d b:/d/in", "a/in/x", false),
        ("a:/d b:/d/in:ro", "a:/d b:/d/in", "a/in/x", false),
        ("/srv/db:/d", "/srv/db:/d b:/d/in", "/srv/db/in/x", true),
        ("", "b:/d/in", in_anonymous.as_str(), true),
        (":/d", ":/d b:/d/in", in_anonymous.as_str(), true),
        ("b:/d/in", "b:/d/in", in_anonymous.as_str(), false),
        ("a:/d", "a/sub:/d", "a/x", true),
        ("a/one:/d", "a/two:/d", "a/one/x", true),
        ("a/one:/d a/two:/e", "a/two:/e", "a/one/x", true),
        ("a/one:/d a/two:/e", "a/one:/d a/two:/e", "a/one/x", false),
    ] {
        let mut world = World::new();
        if file == in_anonymous {
            world.find(&anonymous, &["n1"]);
        }
        let db = |mounts| compose(service("s_db", STRICT, mounts));
        world.deploy(db(old));
        let refusals = refusals_with(&world, db(new), file);
        assert_eq!(refusals.len(), usize::from(is_refused), "{old} to {new}");
        world.remove("s_db");
        assert_eq!(refusals_with(&world, db(new), file), refusals, "{old} to {new}");
    }
}

/// `setting` is a variable, or arguments.
fn database(labels: &str, mounts: &str, setting: &str) -> ServiceSpec {
    let mut spec = compose(service("s_db", labels, mounts));
    let container = spec.task_template.container_spec.get_or_insert_default();
    match setting.starts_with("PG") {
        true => container.env.push(setting.into()),
        false => container
            .args
            .extend(setting.split_whitespace().map(String::from)),
    }
    spec
}

#[test]
fn a_database_is_not_pointed_away_from_its_files() {
    let (pg, sub) = ("/var/lib/postgresql/data", "PGDATA=/var/lib/postgresql/data/sub");
    let anonymous = generated_name("s_db", 1, pg);
    let in_anonymous = format!("{anonymous}/PG_VERSION");
    let (named, bound) = (format!("a:{pg}"), format!("/srv/db:{pg}"));
    // Mounts, the old and the new setting, the only file, and whether the change is refused.
    for (mounts, old, new, file, is_refused) in [
        (named.as_str(), "", sub, "a/PG_VERSION", true),
        (bound.as_str(), "", sub, "/srv/db/PG_VERSION", true),
        ("", "", sub, in_anonymous.as_str(), true),
        (named.as_str(), sub, "", "a/sub/PG_VERSION", true),
        ("a:/var/lib/postgresql", "", sub, "a/18/docker/PG_VERSION", true),
        (
            "a:/var/lib/mysql",
            "",
            "--datadir=/var/lib/mysql/sub",
            "a/mysql/db.frm",
            true,
        ),
        ("a:/d", "--dbpath /d/1", "--dbpath /d/2", "a/1/WiredTiger", true),
        ("a:/d", "--dbpath /d/1", "--dbpath=/d/1/", "a/1/WiredTiger", false),
        ("a:/d", "--dbpath /d/1", "--dbpath $DIR", "a/1/WiredTiger", false),
        ("a:/data", "", "--dir /site", "a/dump.rdb", false),
        (
            named.as_str(),
            "",
            "PGDATA=/var/lib/postgresql/data/",
            "a/PG_VERSION",
            false,
        ),
        (named.as_str(), "", sub, "a/sub/PG_VERSION", false),
        ("a:/uploads", "", sub, "a/PG_VERSION", false),
    ] {
        let mut world = World::new();
        if mounts.is_empty() {
            world.find(&anonymous, &["n1"]);
        }
        world.deploy(database(STRICT, mounts, old));
        let refusals = refusals_with(&world, database(STRICT, mounts, new), file);
        assert_eq!(
            refusals.len(),
            usize::from(is_refused),
            "{mounts} {old} {new}: {refusals:?}"
        );
        world.remove("s_db");
        let after_removal = |setting| refusals_with(&world, database(STRICT, mounts, setting), file);
        assert_eq!(after_removal(new), refusals, "{mounts} {old} {new}");
        assert_eq!(after_removal(old), [""; 0]);
    }

    let (mut world, confirmed) = (running(database(STRICT, &named, "")), format!("leave={named}"));
    assert_eq!(
        refusals_with(&world, database(&confirmed, &named, sub), "a/PG_VERSION"),
        [""; 0]
    );
    world.deploy(database(STRICT, &named, sub));
    let db = world.state.service_named("s_db").expect("a service");
    assert!(rollback_obstacle(&world.state, db).is_some());
    // The upgrade to PostgreSQL 18 needs one confirmation, also if it drops the variable.
    let upgraded = database(&confirmed, "b:/var/lib/postgresql", "");
    assert_eq!(refusals_with(&world, upgraded, "a/sub/PG_VERSION"), [""; 0]);

    world.remove("s_db");
    let renamed = |setting| ServiceSpec {
        name: "s_postgres".into(),
        ..database(STRICT, &named, setting)
    };
    world.expect_refusal(renamed(""), "PGDATA would no longer point to");
    world.expect_refusal(renamed(sub), "");
}

#[test]
fn a_second_server_is_refused_or_else_reported() {
    let mut world = running(service(
        "prod_db",
        GROUP,
        "a:/d /srv/db:/e /run/x.sock:/s empty:/f",
    ));
    for mounts in [
        "a:/x",
        "a/sub:/x",
        "/srv/db/:/x",
        "/srv/db/base:/x",
        "/srv:/x",
        "/link/db:/x",
        "/link/db/base:/x",
        "/link:/x",
        "/var/lib/docker/volumes/a/_data:/x",
    ] {
        for name in ["staging_db", "plain"] {
            world.expect_refusal(service(name, "", mounts), "service prod_db writes to");
            world.expect_refusal(service(name, "shared=true", mounts), "");
            world.expect_refusal(service(name, "", &format!("{mounts}:ro")), "");
            world.expect_refusal(on("n2", service(name, "", mounts)), "");
        }
        world.expect_refusal(service("prod_worker", "", mounts), "");
    }
    world.expect_refusal(
        service(
            "staging_db",
            "",
            "/srv/db2:/x /link/db3:/y /run/x.sock:/s /:/host empty:/f",
        ),
        "",
    );
    assert!(undeclared_sharing(&world.state).is_empty());
    world.deploy(on("n1", service("staging_db", "", "/srv/db:/e")));
    assert_eq!(undeclared_sharing(&world.state).len(), 1);
    world.expect_refusal(service("staging_db", "", "/srv/db:/e b:/b"), "");

    let world = running(compose(service("s_db", GROUP, "a:/d")));
    world.expect_refusal(service("s_renamed", "", "a:/d"), "service s_db writes to");
}

#[test]
fn a_service_and_its_volume_are_not_renamed_together_unnoticed() {
    let mut world = running(service("s_db", "", "a:/d"));
    world.remove("s_db");
    world.expect_refusal(service("s_postgres", "", "b:/d"), "--leave-data a:/d");
    for mounts in ["a:/d", "b:/other", ""] {
        world.expect_refusal(service("s_postgres", "", mounts), "");
    }
    world.expect_refusal(service("t_postgres", "", "b:/d"), "");
}

#[test]
fn a_second_replica_on_the_same_files_needs_confirmation() {
    let scaled = |name, labels, mounts| ServiceSpec {
        mode: spec(name, "", "", 2).mode,
        ..service(name, labels, mounts)
    };
    let world = running(service("s_db", "", "a:/d"));
    world.expect_refusal(scaled("s_db", "", "a:/d"), "shared=replicas");
    world.expect_refusal(scaled("s_db", STRICT, "a:/d"), "");
    let mut declared = scaled("s_db", "shared=replicas", "a:/d");
    world.expect_refusal(declared.clone(), "");
    declared.labels.insert(DERIVED_SHARING.into(), "true".into());
    world.expect_refusal(declared, "shared=replicas");

    let mut overlapping = service("s_db", "", "a:/d");
    overlapping.update_config = from_value(json!({"Order": "start-first"})).expect("a configuration");
    world.expect_refusal(overlapping, "");
    world.expect_refusal(disposable(scaled("s_db", "", "a:/d")), "");

    for (first, phrase) in [
        (service("s_db", "", "a:/d"), "keep one replica"),
        (scaled("s_db", "", "a:/d"), ""),
    ] {
        let mut world = running(first);
        world.remove("s_db");
        world.expect_refusal(scaled("s_db", "", "a:/d"), phrase);
        world.expect_refusal(scaled("s_renamed", "", "a:/d"), phrase);
    }
    for (name, mounts) in [("plain", "a:/d"), ("s_db", "empty:/d"), ("s_db", "a:/d:ro")] {
        running(service(name, "", mounts)).expect_refusal(scaled(name, "", mounts), "");
    }
    running(scaled("s_web", "", "a:/d")).expect_refusal(scaled("s_web", "", "a:/d"), "");
}

#[test]
fn the_leader_does_not_roll_back_from_data_in_use() {
    for (mounts, is_held) in [("b:/d", true), ("a:/d b:/e", false)] {
        let mut world = running(service("s_db", STRICT, "a:/d"));
        world.deploy(service("s_db", STRICT, mounts));
        let db = world.state.service_named("s_db").expect("a service");
        assert_eq!(rollback_obstacle(&world.state, db).is_some(), is_held);
    }
}
