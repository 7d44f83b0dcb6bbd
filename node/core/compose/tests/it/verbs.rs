//! Named services, the default order, unset variables, removals and one-off commands.

use super::{cluster, deploy, stack, text};
use serde_json::{from_value, json};
use shoal_api_types::swarm::{ServiceSpec, VolumeRecord};
use shoal_node_core_compose::removal::{self, Fate};
use shoal_node_core_compose::{Action, Cluster, Document, Stack, one_off, plan, selection, unset};

fn deployed(services: &str) -> Cluster {
    let mut cluster = cluster();
    deploy(&mut cluster, services, usize::MAX);
    cluster
}

fn only(services: &str, keys: &str, cluster: &Cluster) -> (Stack, String) {
    let mut stack = stack(services);
    selection::select(&mut stack, keys.split(' ').map(Into::into).collect()).unwrap();
    let notes = text(&selection::narrow(&mut stack, cluster).notes);
    (stack, notes)
}

const DATA: &str = "volumes: [{type: volume, source: v, target: /d}]";
const PORT: &str = "ports: [{target: 80, published: 80}]";

#[test]
fn only_named_services_are_planned() {
    let cluster = deployed("db: {image: a}, web: {image: a}, gone: {image: a}");
    let (stack, _) = only("db: {image: b}, web: {image: b}, new: {image: b}", "db", &cluster);
    let plan = plan(&stack, &cluster, &[], true);
    let steps: Vec<_> = plan
        .steps
        .iter()
        .map(|step| (step.service.key.as_str(), step.action))
        .collect();
    assert_eq!(steps, [("db", Action::Restart)]);
    assert!(plan.pruned.is_empty() && plan.findings.notes.is_empty() && plan.findings.refusals.is_empty());
    let error = selection::select(&mut super::stack("db: {image: a}"), vec!["bd".into()]).unwrap_err();
    assert!(error.contains("no such service: bd"), "{error}");
}

#[test]
fn a_named_service_needs_its_dependencies_and_its_group() {
    let cluster = deployed(&format!("db: {{image: a, {DATA}}}"));
    let file = format!(
        "db: {{image: a, {DATA}}}, side: {{image: b, {DATA}}}, web: {{image: c, depends_on: {{side: {{condition: service_started}}}}}}"
    );
    let refusals = |keys| {
        text(
            &plan(&only(&file, keys, &cluster).0, &cluster, &[], false)
                .findings
                .refusals,
        )
    };
    assert!(refusals("web").contains("side is not deployed: name it too"));
    assert!(refusals("side").contains("their group changes: name db too"));
    assert_eq!(refusals("db side"), "");
}

#[test]
fn a_named_service_gets_the_build_of_its_image() {
    let file = "a: {image: app, build: {context: ., additional_contexts: {x: 'service:d'}}}, b: {image: 'app:latest'}, \
        c: {build: {context: .}}, d: {build: {context: .}}";
    let (stack, _) = only(file, "b", &cluster());
    let built = selection::needed_builds(&stack).into_iter();
    assert_eq!(
        Vec::from_iter(built.map(|service| service.key.as_str())),
        ["a", "d"]
    );
}

#[test]
fn new_stateless_servers_start_their_successor_first() {
    let order = |cluster: &Cluster, keys: &str| {
        let stack = stack(&format!("a: {{image: a, {keys}}}"));
        let spec = plan(&stack, cluster, &[], false).steps.remove(0).spec;
        spec.update_config
            .is_some_and(|config| config.order == "start-first")
    };
    let explicit = format!("{PORT}, deploy: {{update_config: {{order: stop-first}}}}");
    let with_data = format!("{PORT}, {DATA}");
    for (keys, starts_first) in [
        (PORT, true),
        (
            "deploy: {labels: {shoal.http.host: a.example.com}, update_config: {delay: 1s}}",
            true,
        ),
        ("init: true", false),
        (&explicit, false),
        (&with_data, false),
        ("ports: [{target: 80, published: 80, mode: host}]", false),
        (
            "ports: [{target: 80, published: 80}], deploy: {labels: {shoal.node-loss: at-most-once}}",
            false,
        ),
    ] {
        assert_eq!(order(&cluster(), keys), starts_first, "{keys}");
    }
    assert!(!order(&deployed(&format!("a: {{image: a, {explicit}}}")), PORT));
    let file = format!("a: {{image: a, {PORT}}}");
    let cluster = deployed(&file);
    assert_eq!(
        plan(&stack(&file), &cluster, &[], false).steps[0].action,
        Action::Keep
    );
    assert!(!order(&cluster, &with_data));
}

#[test]
fn a_backend_starts_first_if_it_turns_out_to_be_a_server() {
    let order = |cluster: &Cluster, file: &str| {
        let stack = stack(file);
        let steps = plan(&stack, cluster, &[], false).steps;
        let step = steps.into_iter().find(|step| step.service.key == "a").unwrap();
        let starts_first = step
            .spec
            .update_config
            .is_some_and(|it| it.order == "start-first");
        let is_conditional = step.spec.labels.contains_key("stack.start-first-if-server");
        (starts_first, is_conditional, step.action)
    };
    let front = format!("front: {{image: a, {PORT}, depends_on: {{a: {{condition: service_started}}}}}}");
    let explicit = "deploy: {update_config: {order: start-first}}";
    for (file, starts_first, is_conditional) in [
        (format!("a: {{image: a}}, {front}"), true, true),
        ("a: {image: a, expose: ['80']}".to_owned(), true, true),
        (format!("a: {{image: a, {PORT}}}, {front}"), true, false),
        (format!("a: {{image: a, {explicit}}}, {front}"), true, false),
        (format!("a: {{image: a, {DATA}}}, {front}"), false, false),
        (format!("a: {{image: a}}, b: {{image: a, {PORT}}}"), false, false),
    ] {
        for (cluster, action) in [(cluster(), Action::Create), (deployed(&file), Action::Keep)] {
            assert_eq!(
                order(&cluster, &file),
                (starts_first, is_conditional, action),
                "{file}"
            );
        }
    }
    let published = deployed(&format!("a: {{image: a, {PORT}}}"));
    assert_eq!(order(&published, "a: {image: a}"), (true, true, Action::Restart));
    assert!(!order(&deployed("a: {image: a}"), &format!("a: {{image: a}}, {front}")).0);
}

#[test]
fn a_rollback_follows_the_order_of_the_update() {
    let step = |cluster: &Cluster, keys: &str| {
        let stack = stack(&format!("a: {{image: a, {keys}}}"));
        let step = plan(&stack, cluster, &[], false).steps.remove(0);
        let config = step.spec.rollback_config;
        (config.is_some_and(|it| it.order == "start-first"), step.action)
    };
    let explicit = "deploy: {update_config: {order: start-first}}";
    let both = "deploy: {update_config: {order: start-first}, rollback_config: {order: stop-first}}";
    for (keys, starts_first) in [
        (PORT, true),
        (explicit, true),
        (&format!("{PORT}, {explicit}"), true),
        (&format!("{PORT}, {both}"), false),
        ("init: true", false),
    ] {
        assert_eq!(step(&cluster(), keys).0, starts_first, "{keys}");
    }
    let mut cluster = deployed(&format!("a: {{image: a, {explicit}}}"));
    assert_eq!(step(&cluster, explicit), (true, Action::Keep));
    // As an earlier release has stored it.
    cluster.services[0].spec.rollback_config = None;
    assert_eq!(step(&cluster, explicit), (false, Action::Keep));
    assert_eq!(step(&deployed("a: {image: a}"), explicit), (true, Action::Update));
}

#[test]
fn a_deployed_server_that_stops_first_gets_a_note() {
    let explicit = format!("{PORT}, deploy: {{update_config: {{order: stop-first}}}}");
    let cluster = deployed(&format!("a: {{image: a, {explicit}}}"));
    for (keys, has_note) in [(PORT, true), (&explicit, false)] {
        let stack = stack(&format!("a: {{image: a, {keys}}}"));
        let notes = plan(&stack, &cluster, &[], false).findings.notes;
        assert_eq!(
            crate::text(&notes).contains("is down during its updates"),
            has_note
        );
    }
}

#[test]
fn only_the_loss_of_a_deployed_value_is_refused() {
    let warning = r#"warning: The "PW" variable is not set. Defaulting to a blank string."#;
    let variables = Vec::from_iter(unset::variables(&[warning.into(), "other".into()]));
    assert_eq!(variables, ["PW"]);
    for (keys, was, is_refused) in [
        ("environment: {A: '@'}", "secret", true),
        ("environment: {A: 'pg://u:@;db/@'}", "secret", true),
        ("command: [serve, '--password=@']", "secret", true),
        ("environment: {A: 'pg://u:@;db'}", "", false),
    ] {
        let file = |value: &str| format!("a: {{image: a, {}}}", keys.replace('@', value));
        let (cluster, marked) = (deployed(&file(was)), [stack(&file(&unset::marker(0)))]);
        let document = Document::parse("{name: p}").unwrap();
        let refusals = unset::check(&document, &stack(&file("")), &marked, &variables, &cluster);
        assert_eq!(refusals.len(), usize::from(is_refused), "{keys}");
        assert!(
            refusals
                .iter()
                .all(|it| it.message.contains("PW") && !it.message.contains("secret"))
        );
    }
    let passed = "a: {image: a, environment: {PW: null}}";
    let document = Document::parse(&format!("{{services: {{{passed}}}}}")).unwrap();
    let cluster = deployed("a: {image: a, environment: {PW: secret}}");
    assert_eq!(
        unset::check(&document, &stack(passed), &[], &[], &cluster).len(),
        1
    );
}

#[test]
fn an_empty_variable_blanks_no_deployed_secret() {
    let project = |variable: &str| {
        let file = json!({
            "name": "p",
            "secrets": {"pw": {"environment": variable}},
            "services": {"a": {"image": "a", "secrets": [{"source": "pw"}]}},
        });
        let document = Document::parse(&file.to_string()).unwrap();
        let stack = shoal_node_core_compose::translate(&document, "p", &cluster().nodes, &super::Client).0;
        (document, stack)
    };
    for (old, new, count) in [
        (Some("FILLED"), "EMPTY", 1),
        (Some("FILLED"), "FILLED", 0),
        (Some("EMPTY"), "EMPTY", 0),
        (None, "EMPTY", 0),
    ] {
        let mut cluster = cluster();
        if let Some(old) = old {
            let mut spec = project(old).1.contents.remove(0).spec;
            spec.data.clear();
            cluster.secrets.push(shoal_api_types::swarm::Secret {
                spec,
                ..Default::default()
            });
        }
        let (document, stack) = project(new);
        let refusals = unset::check(&document, &stack, &[], &[], &cluster);
        assert_eq!(refusals.len(), count, "{old:?}, then {new}");
        assert!(refusals.iter().all(|it| it.message.contains("EMPTY is empty")));
    }
}

#[test]
fn a_pruned_service_goes_first_only_for_its_successor() {
    let mut old = deployed(&format!("old: {{image: a, {DATA}}}")).services.remove(0);
    old.endpoint.ports = from_value(json!([{"PublishedPort": 80}])).unwrap();
    for (keys, precedes) in [
        (DATA, true),
        (PORT, true),
        ("ports: [{target: 80, published: 81}]", false),
    ] {
        let new = stack(&format!("new: {{image: a, {keys}}}"));
        assert_eq!(
            removal::must_precede(&old, &new.services[0].spec),
            precedes,
            "{keys}"
        );
    }
}

#[test]
fn a_renamed_service_serves_until_its_successor_is_ready() {
    let route = "deploy: {labels: {shoal.http.host: a.example.com}}";
    for (keys, creates_service, waits) in [
        (route, false, true),
        ("user: a", true, true),
        ("user: a", false, false),
        (
            "deploy: {resources: {reservations: {memory: 100000000}}}",
            true,
            false,
        ),
    ] {
        let cluster = deployed(&format!("old: {{image: a, {keys}}}"));
        let new = stack(&format!("new: {{image: a, {keys}}}"));
        let (old, steps) = (&cluster.services[0], plan(&new, &cluster, &[], true).steps);
        assert!(!removal::must_precede(old, &steps[0].spec), "{keys}");
        assert_eq!(
            removal::awaits_successor(old, &steps, creates_service),
            waits,
            "{keys}"
        );
    }
}

#[test]
fn only_a_stack_s_own_local_volumes_are_deleted() {
    let mut services = deployed(&format!("db: {{image: a, {DATA}}}")).services;
    let mounting = |name: &str, stack: &str, source: &str| {
        let mounts = json!([{"Type": "volume", "Source": source, "Target": "/d"}]);
        let labels = json!({"com.docker.stack.namespace": stack});
        from_value(json!({"Spec": {"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}}})).unwrap()
    };
    services.extend([
        mounting("p_x", "p", "outside"),
        mounting("q_x", "q", "p_slot{{.Task.Slot}}"),
    ]);
    for (name, owner, device, expected) in [
        ("p_v", "p", None, "delete"),
        ("p_unused", "p", None, "delete"),
        ("p_v", "q", None, "it is external"),
        ("outside", "p", None, "it is external"),
        ("p_slot1", "p", None, "the service q_x uses it"),
        ("p_v.until17", "p", None, "kept version"),
        ("p_v", "p", Some("/srv"), "host folder"),
        ("p_other", "p_o", None, "unrelated"),
    ] {
        let options = device.map_or(json!({}), |device| json!({"device": device}));
        let labels = json!({"com.docker.stack.namespace": owner});
        let volume =
            json!({"Name": format!("a/{name}"), "Driver": "local", "Labels": labels, "Options": options});
        let fate = match removal::fate("p", &from_value(volume).unwrap(), &services) {
            Some(Fate::Delete) => "delete".into(),
            Some(Fate::Keep(why)) => why,
            None => "unrelated".into(),
        };
        assert!(fate.contains(expected), "{name}: {fate}");
    }
}

fn run_in(cluster: &Cluster, writes_data: bool) -> Result<ServiceSpec, String> {
    let records: Vec<VolumeRecord> = from_value(json!([
        {"Name": "p_v", "NodeID": "a", "Node": "a", "State": "outdated"},
        {"Name": "p_v", "NodeID": "b", "Node": "b", "State": "current"},
    ]))
    .unwrap();
    let request = one_off::Request {
        service: &cluster.services[0],
        tasks: &[],
        images: &from_value::<Vec<_>>(json!([{"Image": "sha256:1"}])).unwrap(),
        records: &records,
        command: vec!["psql".into()],
        entrypoint: None,
        writes_data,
        random: 1,
    };
    one_off::plan(request, cluster).map(|run| run.spec)
}

#[test]
fn a_run_is_beside_the_data_and_serves_nothing() {
    let labels = "labels: {traefik.enable: 'true'}, deploy: {labels: {shoal.http.host: a.example.com, shoal.backup: t}}";
    let mut cluster = deployed(&format!(
        "db: {{image: a, environment: {{A: b}}, {DATA}, {PORT}, {labels}}}"
    ));
    assert!(
        run_in(&cluster, false)
            .unwrap_err()
            .contains("p_v is on b, which is down")
    );
    let node = &mut cluster.nodes[1];
    (node.status.state, node.spec.availability) = ("ready".into(), "active".into());
    let run = run_in(&cluster, false).unwrap();
    let shown = json!(run).to_string();
    for part in [
        "p_db-run-00000001",
        "node.id==b",
        "a:latest@sha256:1",
        "A=b",
        r#""Args":["psql"]"#,
        r#""ReadOnly":true"#,
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    for part in [
        "shoal.http",
        "shoal.backup",
        "traefik",
        "PublishedPort",
        "Aliases",
        "volumes.group",
    ] {
        assert!(!shown.contains(part), "{part}: {shown}");
    }
    assert!(
        run_in(&cluster, true)
            .unwrap()
            .task_template
            .mounts()
            .all(|mount| !mount.read_only)
    );
    cluster.services.push(from_value(json!({"Spec": run})).unwrap());
    assert_eq!(cluster.services_of("p").count(), 1);
}
