//! Which revision a stack returns to.

mod returns;

use crate::text;
use serde_json::{Value, from_value, json};
use shoal_api_types::swarm::RevisionOutcome::{self, *};
use shoal_api_types::swarm::{RevisionKind, Service, Task};
use shoal_node_core_compose::restore::{self, Failure, Restoration};
use shoal_node_core_compose::{Live, earlier_data, history};
use shoal_raft_objects::{ResolvedImage, Revision, ServiceImage, ServiceVersion, Time, image_of};
use std::sync::Arc;

fn service(name: &str, image: &str, mode: Value, mounts: Value) -> Live {
    let container = json!({"Image": image, "Mounts": mounts});
    let spec = json!({"Name": name, "Mode": mode, "TaskTemplate": {"ContainerSpec": container}});
    Live::from(from_value::<Service>(json!({"ID": name, "Spec": spec})).unwrap())
}

fn web(image: &str, replicas: u64) -> Live {
    service(
        "web",
        image,
        json!({"Replicated": {"Replicas": replicas}}),
        json!([]),
    )
}

fn db(image: &str, volume: &str) -> Live {
    let mounts = json!([{"Type": "volume", "Source": volume, "Target": "/d"}]);
    service("db", image, json!({"Replicated": {"Replicas": 1}}), mounts)
}

fn job(image: &str) -> Live {
    service("job", image, json!({"ReplicatedJob": {}}), json!([]))
}

fn updating(mut now: Live, state: &str) -> Live {
    now.service.update_status = from_value(json!({"State": state})).unwrap();
    now
}

fn versions(live: &[Live]) -> Vec<ServiceVersion> {
    live.iter().map(Live::version).collect()
}

fn good(live: &[Live]) -> history::Target {
    history::Target {
        number: Some(1),
        services: versions(live),
        ..Default::default()
    }
}

fn written(plan: &Restoration<'_>) -> Vec<String> {
    let writes = plan.writes.iter().map(|write| &write.spec);
    writes
        .map(|spec| format!("{}={}", spec.name, image_of(&spec.task_template)))
        .collect()
}

#[derive(Default)]
struct Stack {
    revisions: Vec<Revision>,
    live: Vec<Live>,
}

impl Stack {
    fn change(&mut self, kind: RevisionKind, left: Vec<Live>, outcome: RevisionOutcome) {
        self.revisions = history::settle(&self.revisions, &self.live, || false);
        self.revisions.push(Revision {
            number: history::next_number(&self.revisions),
            kind,
            changed: vec!["web".into()],
            ..Revision::default()
        });
        self.live = left;
        if outcome != Applying {
            history::finish(&mut self.revisions, outcome, &self.live);
        }
    }

    fn deploy(&mut self, image: &str, outcome: RevisionOutcome) {
        self.change(RevisionKind::Deploy, vec![web(image, 1)], outcome);
    }

    fn rollback(&self, to: Option<u64>) -> Result<history::Target, String> {
        history::rollback(
            &history::settle(&self.revisions, &self.live, || false),
            &self.live,
            to,
        )
    }
}

#[test]
fn a_rollback_reaches_the_last_good_revision_after_any_failures() {
    let mut stack = Stack::default();
    stack.deploy("old", Succeeded);
    stack.deploy("good", Succeeded);
    for attempt in 0..50 {
        stack.deploy(&format!("bad{attempt}"), [Failed, Applying][attempt % 2]);
        let target = stack.rollback(None).unwrap();
        assert_eq!(
            written(&restore::rollback(&stack.live, &target, &[], true)),
            ["web=good"]
        );
        let settled = history::settle(&stack.revisions, &stack.live, || false);
        assert_eq!(history::fallback(&settled, &stack.live).number, Some(2));
        assert!(stack.revisions.len() <= 21);
    }
    assert_eq!(stack.rollback(Some(1)).unwrap().number, Some(1));
    assert!(
        stack
            .rollback(Some(51))
            .unwrap_err()
            .ends_with("choose one of 2, 1")
    );
    stack.change(RevisionKind::Rollback, vec![web("good", 1)], Succeeded);
    assert!(stack.rollback(None).unwrap_err().contains("rolled back already"));
}

#[test]
fn only_five_good_revisions_keep_their_services() {
    let mut stack = Stack::default();
    for number in 1..=30 {
        stack.deploy(&format!("v{number}"), [Succeeded, Returned][number % 2]);
    }
    let restorable = stack.revisions.iter().filter(|it| !it.services.is_empty());
    assert_eq!(
        restorable.map(|it| it.number).collect::<Vec<_>>(),
        [22, 24, 26, 28, 30]
    );
    assert_eq!(stack.revisions.len(), 9);
}

#[test]
fn scaling_is_no_revision_and_survives_a_rollback() {
    let mut stack = Stack::default();
    stack.deploy("one", Succeeded);
    stack.deploy("two", Succeeded);
    stack.live = vec![web("two", 5)];
    assert_eq!(
        history::settle(&stack.revisions, &stack.live, || false),
        stack.revisions
    );
    assert_eq!(stack.rollback(None).unwrap().services, versions(&[web("one", 5)]));
    assert_eq!(
        history::fallback(&stack.revisions, &stack.live).services,
        versions(&stack.live)
    );
}

#[test]
fn the_change_of_another_client_is_recorded_and_is_good_unless_it_has_paused() {
    for (state, outcome, fallback) in [("completed", Succeeded, "fix"), ("paused", Failed, "one")] {
        let mut stack = Stack::default();
        stack.deploy("one", Succeeded);
        stack.live = vec![web("fix", 1)];
        stack.live[0].service.update_status = from_value(json!({"State": state})).unwrap();
        let settled = history::settle(&stack.revisions, &stack.live, || false);
        assert_eq!(
            (settled[1].kind, settled[1].outcome),
            (RevisionKind::Found, outcome)
        );
        assert_eq!(
            history::fallback(&settled, &stack.live).services,
            versions(&[web(fallback, 1)])
        );
    }
}

#[test]
fn a_good_version_of_another_client_outlasts_its_next_failure() {
    for (previous, number) in [("one", 1), ("two", 2)] {
        let mut stack = Stack::default();
        stack.deploy("one", Succeeded);
        stack.live = vec![updating(web("bad", 1), "paused")];
        stack.live[0].service.previous_spec = Some(web(previous, 1).service.spec);
        let settled = history::settle(&stack.revisions, &stack.live, || false);
        assert_eq!(settled.last().unwrap().changed, ["web"]);
        let rollback = stack.rollback(None).unwrap();
        for target in [history::fallback(&settled, &stack.live), rollback] {
            assert_eq!(target.number, Some(number));
            assert_eq!(target.services, versions(&[web(previous, 1)]));
        }
    }
}

#[test]
fn a_failed_revision_that_has_recovered_is_good() {
    let mut stack = Stack::default();
    stack.deploy("slow", Failed);
    for (is_steady, fallback) in [(false, None), (true, Some(2))] {
        let settled = history::settle(&stack.revisions, &stack.live, || is_steady);
        assert_eq!(history::fallback(&settled, &stack.live).number, fallback);
    }
}

#[test]
fn a_moved_tag_returns_by_its_digest() {
    let resolved = |name: &str, digest: &str| Live {
        image: Some(Arc::new(ServiceImage::Resolved(ResolvedImage {
            digest: digest.into(),
            ..ResolvedImage::default()
        }))),
        ..web(name, 1)
    };
    let target = good(&[resolved("app:1", "sha256:a")]);
    let plan = |live: Live| written(&restore::rollback(&[live], &target, &[], true));
    assert_eq!(plan(resolved("app:1", "sha256:b")), ["web=app:1@sha256:a"]);
    assert_eq!(plan(resolved("app:2", "sha256:c")), ["web=app:1@sha256:a"]);
    assert_eq!(plan(resolved("app:1", "sha256:a")), [""; 0]);
    assert_eq!(plan(web("app:1@sha256:a", 1)), [""; 0]);
}

#[test]
fn data_from_before_a_new_image_or_login_names_its_revision() {
    let with_password = |image: &str, password: &str| {
        let mut now = web(image, 1);
        let container = now.service.spec.task_template.container_spec.as_mut().unwrap();
        container.env.push(format!("MYSQL_PASSWORD={password}"));
        now
    };
    let mut stack = Stack::default();
    for (image, password) in [("a", "old"), ("b", "old"), ("b", "new")] {
        stack.change(
            RevisionKind::Deploy,
            vec![with_password(image, password)],
            Succeeded,
        );
    }
    for (revision, time) in stack.revisions.iter_mut().zip([10, 20, 30]) {
        revision.meta.created_at = Time(time);
    }
    let check = |now: Live, saved| {
        let found = earlier_data::mismatch(&stack.revisions, &[now.version()], Time(saved));
        found.map(|it| (it.changes, it.number))
    };
    let both = "the image of web, MYSQL_PASSWORD of web";
    for (saved, expected) in [
        (5, Some((both.to_owned(), None))),
        (15, Some((both.to_owned(), Some(1)))),
        (25, Some(("MYSQL_PASSWORD of web".to_owned(), Some(2)))),
        (35, None),
    ] {
        assert_eq!(check(with_password("b", "new"), saved), expected, "{saved}");
    }
    // It is rolled back already.
    assert_eq!(check(with_password("a", "old"), 15), None);
    // Another client may have changed it before the data was saved.
    assert_eq!(check(with_password("c", "new"), 35), None);
}

#[test]
fn a_paused_rollback_is_repeated_in_a_stopped_stack() {
    let mut live = [updating(web("old", 1), "rollback_paused"), db("db", "data")];
    let target = good(&live);
    live[0].service.stopped = true;
    assert!(restore::rollback(&live, &target, &[], true).writes.is_empty());
    live[1].service.stopped = true;
    assert_eq!(
        written(&restore::rollback(&live, &target, &[], true)),
        ["web=old"]
    );
}
