//! The variables and env files that a deploy records, and misses.

use super::{cluster, deploy, stack, text};
use shoal_api_types::swarm::{RevisionOutcome, Service};
use shoal_node_core_compose::inputs::{Inputs, Source};
use shoal_node_core_compose::{Document, Live, history};
use shoal_raft_objects::Revision;

const RESOLVED: &str = "a: {image: a, volumes: [{type: volume, source: v, target: /v}]}, b: {image: b}";

fn document() -> Document {
    Document::parse(&format!("{{services: {{{RESOLVED}}}}}")).unwrap()
}

/// Every input has `value`.
fn inputs(file: &str, value: &str) -> Inputs {
    let look_up = |sources: &[Source]| Some(vec![value.to_owned(); sources.len()]);
    Inputs::read(&[file.to_owned()], look_up).unwrap()
}

/// The refusals and the notes of a deploy of `new` without any value, after one of `old` with all.
fn after(old: &str, new: &str) -> (String, String) {
    let (document, stack) = (document(), stack(RESOLVED));
    let record = inputs(old, "value").record(&document, &stack, &cluster(), &[]);
    let findings = inputs(old, "other").check(&document, &stack, &record);
    assert!(findings.refusals.is_empty() && findings.notes.is_empty());
    let findings = inputs(new, "").check(&document, &stack, &record);
    (text(&findings.refusals), text(&findings.notes))
}

#[test]
fn a_lost_input_is_refused_unless_it_is_minor() {
    let lost = "services.a: was deployed with a value for X, and now has none";
    for (keys, is_refused, is_noted) in [
        ("environment: {A: 'pg://u:${X:-dev}@db'}", true, false),
        ("environment: [X]", true, false),
        ("environment: {X: null}", true, false),
        ("build: {args: ['A=$X']}", true, false),
        ("build: {args: [X]}", true, false),
        ("ports: ['${X-0.0.0.0}:80:80']", true, false),
        ("x-shoal: {http: {host: '${X:-a.localhost}'}}", true, false),
        ("deploy: {labels: ['shoal.http.host=${X}']}", true, false),
        ("image: 'a:${X:-latest}', command: '${X:+a}'", true, false),
        ("image: 'a:${X:-latest}'", false, true),
        ("deploy: {replicas: '${X:-1}', labels: {commit: $X}}", false, true),
        (
            "labels: ['commit=$X'], build: {labels: {commit: $X}}",
            false,
            true,
        ),
        ("command: 'echo $$X $${X} $1', environment: [X=1]", false, false),
        ("environment: {A: '${X:-value}'}", false, false),
        ("x-unused: $X", false, false),
    ] {
        let file = format!("services: {{a: {{{keys}}}}}");
        let (refusals, notes) = after(&file, &file);
        let said = (refusals.starts_with(lost), notes.starts_with(lost));
        assert_eq!(said, (is_refused, is_noted), "{keys}: {refusals}{notes}");
    }
    let file = "volumes: {v: {name: '${X:-dev}'}, unused: {name: $Y}}";
    assert_eq!(
        after(file, file).0,
        format!("{lost}: export it or add it to .env, or pass --allow-unset")
    );
    let file = "services: {a: {env_file: [{path: ./prod.env, required: false}]}}";
    assert!(
        after(file, file)
            .0
            .contains("env_file prod.env, which is now missing")
    );
    for new in ["fixed", "'${Y:-new}'"] {
        let file = |command: &str| format!("services: {{a: {{command: {command}}}}}");
        assert_eq!(after(&file("$X"), &file(new)).0, "");
    }
}

#[test]
fn a_deploy_of_named_services_keeps_the_inputs_of_the_others() {
    let file = "services: {a: {command: $X}, b: {command: $X}}";
    let (document, whole, mut named) = (document(), stack(RESOLVED), stack(RESOLVED));
    named.target.only = vec!["a".into()];
    let mut cluster = cluster();
    deploy(&mut cluster, RESOLVED, usize::MAX);
    let record = inputs(file, "value").record(&document, &whole, &cluster, &[]);
    let without = inputs(file, "");
    let record = without.record(&document, &named, &cluster, &record);
    assert!(without.check(&document, &named, &record).refusals.is_empty());
    let refusals = without.check(&document, &whole, &record).refusals;
    assert_eq!(
        Vec::from_iter(refusals.iter().map(|it| it.key.as_str())),
        ["services.b"]
    );
}

#[test]
fn the_inputs_in_force_follow_the_services() {
    use RevisionOutcome::{Failed, Returned, Succeeded};
    let live = [Live::from(Service {
        spec: stack("a: {image: a}").services.remove(0).spec,
        ..Service::default()
    })];
    let mut first = history::settle(&[], &live, || false);
    first[0].inputs = vec!["old".into()];
    for (outcome, changes, in_force) in [
        (Succeeded, true, "new"),
        (Succeeded, false, "new"),
        (Failed, true, "new"),
        (Failed, false, "old"),
        (Returned, true, "old"),
    ] {
        let mut revisions = first.clone();
        revisions.push(Revision {
            number: 2,
            inputs: vec!["new".into()],
            changed: Vec::from_iter(changes.then(|| "p_a".to_owned())),
            ..Revision::default()
        });
        history::finish(&mut revisions, outcome, &live);
        assert_eq!(history::inputs(&revisions, None), [in_force], "{outcome:?}");
        let mut drifted = live[0].service.clone();
        drifted.spec.name = "p_b".into();
        let settled = history::settle(&revisions, &[Live::from(drifted)], || false);
        assert_eq!(history::inputs(&settled, None), [in_force], "{outcome:?}");
        if changes {
            assert_eq!(history::inputs(&revisions, Some(1)), ["old"]);
        }
    }
}
