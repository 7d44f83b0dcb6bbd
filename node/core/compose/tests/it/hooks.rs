use crate::{cluster, deploy, stack, text, translated};
use serde_json::json;
use shoal_node_core_compose::{Action, plan, selection};

const WEB: &str = "db: {image: d}, web: {build: {context: /p}, command: [serve], user: app, environment: {A: a, B: b}, \
    ports: [{target: 80, published: 80}], networks: {default: {aliases: [www]}}, depends_on: {db: {condition: service_healthy}}, \
    volumes: [{type: volume, source: v, target: /v}, {type: volume, target: /own}], deploy: {labels: {traefik.enable: 'true'}}, \
    pre_start: [{command: [migrate], image: p-web, environment: {B: c}}, {image: busybox, command: [chown]}]}}, networks: {default: {}";

#[test]
fn each_pre_start_step_is_a_job_with_the_services_data_and_none_of_its_names() {
    let stack = stack(WEB);
    let keys = Vec::from_iter(stack.services.iter().map(|service| service.key.as_str()));
    assert_eq!(keys, ["db", "web-pre-start-1", "web-pre-start-2", "web"]);
    let [_, first, second, web] = &stack.services[..] else {
        unreachable!()
    };
    assert!(web.spec.labels["shoal.depends-on"].contains("web-pre-start-2:completed"));
    assert_eq!(
        second.spec.labels["shoal.depends-on"],
        "db:healthy,web-pre-start-1:completed"
    );
    assert_eq!((first.image(), &first.build), (web.image(), &None));
    assert_eq!((second.image(), &second.build), ("busybox", &None));
    for (step, args, user, b) in [(first, "migrate", "app", "B=c"), (second, "chown", "", "B=b")] {
        let container = step.spec.task_template.container_spec.as_ref().unwrap();
        assert_eq!(
            json!([container.args, container.user, container.env]),
            json!([[args], user, ["A=a", b]])
        );
        assert_eq!(
            Vec::from_iter(container.mounts.iter().map(|it| it.source.as_str())),
            ["p_v"]
        );
        let spec = json!(step.spec).to_string();
        assert!(step.spec.mode.is_job());
        assert_eq!(step.spec.labels["shoal.stack.pre-start"], web.spec.name);
        assert!(
            ["www", "traefik", "TargetPort"]
                .iter()
                .all(|word| !spec.contains(word)),
            "{spec}"
        );
    }
}

#[test]
fn pre_start_runs_again_only_with_new_tasks() {
    let file = |keys: &str| format!("web: {{image: i, pre_start: [{{command: [migrate]}}], {keys}}}");
    let mut cluster = cluster();
    deploy(&mut cluster, &file("command: [a]"), 2);
    for (keys, expected) in [
        ("command: [a]", Action::Keep),
        ("command: [a], scale: 3", Action::Keep),
        ("command: [b]", Action::RunAgain),
    ] {
        let mut stack = stack(&file(keys));
        selection::select(&mut stack, vec!["web".into()]).unwrap();
        let steps = plan(&stack, &cluster, &[], false).steps;
        assert_eq!(
            (steps[0].service.key.as_str(), steps[0].action),
            ("web-pre-start-1", expected),
            "{keys}"
        );
    }
}

#[test]
fn a_faulty_hook_is_refused_once_at_its_own_key() {
    for (keys, key) in [
        ("pre_start: [{command: [a], usr: b}]", "pre_start[0].usr"),
        (
            "pre_start: [{command: [a], per_replica: true}]",
            "pre_start[0].per_replica",
        ),
        ("pre_start: [{command: [a]}], usr: b", "usr"),
        ("post_start: [{user: root}]", "post_start[0].command"),
        (
            "pre_stop: [{command: [a], working_dir: b}]",
            "pre_stop[0].working_dir",
        ),
    ] {
        let refusals = translated(&format!("web: {{image: i, {keys}}}")).1.refusals;
        let found = Vec::from_iter(refusals.iter().map(|refusal| refusal.key.clone()));
        assert_eq!(found, [format!("services.web.{key}")], "{}", text(&refusals));
    }
}

#[test]
fn a_changed_hook_restarts_the_service_and_the_plan_hides_its_password() {
    let file =
        |word| format!("web: {{image: i, post_start: [{{command: [a], environment: {{DB_PASS: {word}}}}}]}}");
    let mut cluster = cluster();
    deploy(&mut cluster, &file("one"), 1);
    let stack = stack(&file("two"));
    let step = plan(&stack, &cluster, &[], false).steps.remove(0);
    assert_eq!(step.action, Action::Restart);
    let changes = Vec::from_iter(step.changes.iter().map(ToString::to_string));
    assert_eq!(changes, ["post_start[0].Env.DB_PASS: (hidden) -> (hidden)"]);
}

#[test]
fn a_step_that_leaves_the_file_needs_no_prune() {
    let mut cluster = cluster();
    deploy(
        &mut cluster,
        "web: {image: i, pre_start: [{command: [migrate]}]}",
        2,
    );
    for (file, pruned) in [("web: {image: i}", 1), ("other: {image: i}", 0)] {
        assert_eq!(
            plan(&stack(file), &cluster, &[], false).pruned.len(),
            pruned,
            "{file}"
        );
    }
}
