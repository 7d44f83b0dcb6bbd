//! What the history says that a revision changed.

use crate::{cluster, deploy, stack};
use serde_json::{Value, from_value, json};
use shoal_api_types::swarm::{Differences, RevisionOutcome, Service, ServiceSpec};
use shoal_node_core_compose::{Live, differences, history, plan};
use shoal_raft_objects::Revision;

fn spec(name: &str, task: Value) -> ServiceSpec {
    from_value(json!({"Name": name, "TaskTemplate": task})).unwrap()
}

fn lines(all: &Differences) -> Vec<String> {
    let listed = all.listed.iter();
    listed
        .map(|it| format!("{} {}: {} -> {}", it.service, it.field, it.old, it.new))
        .collect()
}

fn between(old: Value, new: Value) -> Differences {
    let mut all = Differences::default();
    differences::add(&mut all, Some(&spec("web", old)), Some(&spec("web", new)));
    all
}

#[test]
fn a_deploy_has_the_lines_of_its_diff() {
    let mut cluster = cluster();
    deploy(&mut cluster, "web: {image: 'web:1', environment: {MODE: a}}", 9);
    let stack = stack("web: {image: 'web:1', user: www, environment: {MODE: b}}, db: {image: 'db:3'}");
    let mut all = Differences::default();
    for step in plan(&stack, &cluster, &[], false).steps {
        differences::add_step(&mut all, &step, &cluster);
    }
    assert_eq!(
        lines(&all),
        [
            "p_db Service: (none) -> db:3",
            "p_web Env.MODE: (hidden) -> (hidden)",
            "p_web User: (none) -> www"
        ]
    );
}

#[test]
fn no_value_is_stored_that_a_viewer_or_the_diff_hides() {
    let task = |hush: &str, image: &str| {
        let volume = json!({"DriverConfig": {"Name": "local", "Options": {"o": hush}}});
        json!({
            "ContainerSpec": {
                "Image": image, "Env": [format!("PLAIN={hush}")], "Command": [hush], "Args": ["serve", hush],
                "Healthcheck": {"Test": ["CMD", hush]}, "Labels": {"api-key": hush}, "PullAuth": hush, "Future": hush,
                "Mounts": [{"Type": "volume", "Source": "v", "Target": "/d", "VolumeOptions": volume}],
            },
            "LogDriver": {"Name": "splunk", "Options": {"url": hush}},
        })
    };
    let bare = json!({"ContainerSpec": {"Image": "web:1"}});
    for old in [task("hush1", "web:1"), bare] {
        let text = lines(&between(old, task("hush2", "web:2"))).join("\n");
        assert!(!text.contains("hush"), "{text}");
        assert!(text.contains("web Image: web:1 -> web:2"), "{text}");
        for field in [
            "Env.PLAIN",
            "Command",
            "Args",
            "Test",
            "api-key",
            "Options.o",
            "Options.url",
        ] {
            let is_named = |line: &str| line.contains(&format!("{field}: ")) && line.ends_with("-> (hidden)");
            assert!(text.lines().any(is_named), "{field}: {text}");
        }
    }
}

#[test]
fn differences_are_bounded_and_printable() {
    let labels = |value: &str| {
        let labels = (0..150).map(|n| (format!("\x1b[2J{n}"), json!(value)));
        json!({"ContainerSpec": {"Labels": Value::Object(labels.collect())}})
    };
    let (old, new) = (spec("a", labels("x")), spec("a", labels(&"€".repeat(999))));
    let mut all = Differences::default();
    for _ in 0..3 {
        differences::add(&mut all, Some(&old), Some(&new));
    }
    differences::add(&mut all, Some(&old), None);
    assert_eq!((all.listed.len(), all.omitted), (200, 251));
    assert_eq!(all.listed[0].field, "ContainerLabels. [2J0");
    assert_eq!(all.listed[0].new, "€".repeat(66) + "…");
}

#[test]
fn networks_have_their_names_while_they_exist() {
    let on = |id| json!({"Networks": [{"Target": id}]});
    let mut all = between(on("id1"), on("id2"));
    differences::name_networks(&mut all, |id| (id == "id2").then(|| "front".into()));
    assert_eq!(
        lines(&all),
        [
            "web Networks.id1: aliases [] -> (none)",
            "web Networks.front: (none) -> aliases []"
        ]
    );
}

#[test]
fn no_revision_serves_after_a_failure_that_stayed_or_another_clients_change() {
    let live = |name: &str, image: &str| {
        Live::from(Service {
            spec: spec(name, json!({"ContainerSpec": {"Image": image}})),
            ..Service::default()
        })
    };
    let deployed = [live("web", "web:1"), live("db", "db:1")];
    let mut revisions = history::settle(&[], &deployed, || false);
    assert_eq!(revisions[0].differences, Differences::default());
    assert_eq!(history::serving(&revisions, &deployed), Some(1));

    let changed = [live("web", "web:2"), live("cache", "cache:1")];
    assert_eq!(history::serving(&revisions, &changed), None);
    assert_eq!(history::drift(&revisions, &changed), ["web", "cache", "db"]);
    assert_eq!(
        lines(&history::settle(&revisions, &changed, || false)[1].differences),
        [
            "web Image: web:1 -> web:2",
            "cache Service: (none) -> cache:1",
            "db Service: db:1 -> (none)"
        ]
    );

    revisions.push(Revision {
        number: 2,
        restored: Some(1),
        ..revisions[0].clone()
    });
    for (outcome, serving) in [
        (RevisionOutcome::Succeeded, Some(2)),
        (RevisionOutcome::Returned, Some(1)),
        (RevisionOutcome::Failed, None),
        (RevisionOutcome::Applying, None),
    ] {
        revisions[1].outcome = outcome;
        assert_eq!(history::serving(&revisions, &deployed), serving, "{outcome:?}");
    }
    assert!(history::drift(&revisions, &changed).is_empty());
}
