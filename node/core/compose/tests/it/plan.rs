use crate::{cluster, deploy, stack, text};
use shoal_api_types::swarm::{ResolvedImage, ServiceExplanation};
use shoal_node_core_compose::{Action, Cluster, fit, images, plan, revision};

#[test]
fn changes_are_shown_with_their_effect() {
    let mut cluster = cluster();
    deploy(&mut cluster, "a: {image: i}", 1);
    for (keys, action, shown) in [
        ("x-own: 1", Action::Keep, ""),
        ("scale: 2", Action::Update, "Replicas: 1 -> 2"),
        ("environment: {A: b}", Action::Restart, "Env.A: (none) -> b"),
        (
            "environment: {URL: 'pg://a:b@c'}",
            Action::Restart,
            "Env.URL: (none) -> (hidden)",
        ),
        (
            "ports: [{target: 1, published: 2}]",
            Action::Restart,
            "Ports.2:1/tcp: (none) -> ingress",
        ),
        (
            "deploy: {placement: {constraints: [node.id==a]}}",
            Action::Relocate,
            r#"Placement.Constraints: (none) -> ["node.id==a"]"#,
        ),
    ] {
        let stack = stack(&format!("a: {{image: i, {keys}}}"));
        let step = plan(&stack, &cluster, &[], false).steps.remove(0);
        let changes: String = step.changes.iter().map(ToString::to_string).collect();
        assert_eq!((step.action, changes.as_str()), (action, shown));
    }
}

#[test]
fn a_new_lease_is_shown_as_a_restart() {
    let mut cluster = cluster();
    deploy(&mut cluster, "a: {image: i}", 1);
    for (policy, action) in [("wait", Action::Update), ("at-most-once", Action::Restart)] {
        let stack = stack(&format!(
            "a: {{image: i, deploy: {{labels: {{shoal.node-loss: {policy}}}}}}}"
        ));
        assert_eq!(plan(&stack, &cluster, &[], false).steps[0].action, action);
    }
}

#[test]
fn a_pinned_digest_stays_and_another_image_does_not() {
    let mut cluster = cluster();
    deploy(&mut cluster, "a: {image: i}", 1);
    for (running, action) in [("i:latest@sha256:00", Action::Keep), ("i:2", Action::Restart)] {
        cluster.services[0]
            .spec
            .task_template
            .container_spec
            .as_mut()
            .unwrap()
            .image = running.into();
        assert_eq!(
            plan(&stack("a: {image: i}"), &cluster, &[], false).steps[0].action,
            action
        );
    }
}

#[test]
fn conflicts_are_found_before_any_write() {
    let mut cluster = cluster();
    deploy(&mut cluster, "a: {image: i}", 1);
    let port = "ports: [{target: 1, published: 2}]";
    let stack = stack(&format!(
        "a: {{image: i, {port}, deploy: {{mode: global}}}}, b: {{image: i, {port}}}"
    ));
    let keys: Vec<String> = plan(&stack, &cluster, &[], false)
        .findings
        .refusals
        .into_iter()
        .map(|refusal| refusal.key)
        .collect();
    assert_eq!(keys, ["services.a.deploy.mode", "services.b.ports"]);
}

#[test]
fn reservations_add_up_across_services() {
    let cluster = cluster();
    let misfits = |services: &str| {
        text(&fit::check(&plan(&stack(services), &cluster, &[], false), &cluster.nodes, &[]).refusals)
    };
    let tied = "z: {image: i, mem_reservation: 600m, deploy: {placement: {constraints: [node.id==a]}}}";
    assert_eq!(
        misfits(&format!("x: {{image: i, mem_reservation: 600m}}, {tied}")),
        ""
    );
    assert!(
        misfits(&format!(
            "x: {{image: i, mem_reservation: 600m, scale: 2}}, {tied}"
        ))
        .starts_with("services.x: 1 of 2 tasks")
    );
    assert_eq!(misfits("x.y: {image: i, shm_size: 1g}"), "");
    assert!(misfits("x: {image: i, privileged: true}").contains("privileged"));
}

#[test]
fn rollback_undoes_just_the_last_deploy_however_interrupted() {
    let chosen = |cluster: &Cluster| -> Vec<String> {
        let (services, _) = revision::rollback(&cluster.services.iter().collect::<Vec<_>>());
        services.iter().map(|service| service.id.clone()).collect()
    };
    for writes in 0..=2 {
        let mut cluster = cluster();
        deploy(&mut cluster, "a: {image: v1}, b: {image: v1}, c: {image: v1}", 3);
        deploy(&mut cluster, "a: {image: v2}, b: {image: v1}, c: {image: v1}", 3);
        for writes in [writes, 3] {
            deploy(
                &mut cluster,
                "a: {image: v2}, b: {image: v3}, c: {image: v3}",
                writes,
            );
        }
        assert_eq!(chosen(&cluster), ["p_b", "p_c"]);
        for (name, left) in [("p_b", &["p_c"][..]), ("p_c", &[])] {
            let service = cluster
                .services
                .iter_mut()
                .find(|service| service.id == name)
                .unwrap();
            std::mem::swap(&mut service.spec, service.previous_spec.as_mut().unwrap());
            assert_eq!(chosen(&cluster), left);
        }
    }
}

#[test]
fn a_new_database_is_migrated() {
    let file = |node: &str| {
        format!(
            "db: {{image: i, volumes: [{{type: volume, source: v, target: /v}}], deploy: {{placement: {{constraints: [node.id=={node}]}}}}}}, \
             job: {{image: i, depends_on: {{db: {{}}}}, deploy: {{mode: replicated-job}}}}"
        )
    };
    let mut cluster = cluster();
    deploy(&mut cluster, &file("a"), 2);
    cluster.services.remove(0);
    assert_eq!(
        plan(&stack(&file("b")), &cluster, &[], false).steps[1].action,
        Action::RunAgain
    );
}

#[test]
fn subnets_are_checked_before_any_write() {
    let mut cluster = cluster();
    let taken = serde_json::json!([{"Name": "taken", "Scope": "swarm", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.1.0.0/16"}]}}]);
    cluster.networks = serde_json::from_value(taken).unwrap();
    for (subnet, refusal) in [
        ("10.3.0.0/24", ""),
        (
            "10.1.7.0/24",
            "networks.y.ipam: 10.1.7.0/24 overlaps 10.1.0.0/16 of the network taken",
        ),
        ("10.2.0.0/25", "overlaps 10.2.0.0/24 of the network p_x"),
        ("10.3.0.0", "is not a subnet"),
    ] {
        let [x, y] = ["10.2.0.0/24", subnet].map(|net| format!("{{ipam: {{config: [{{subnet: {net}}}]}}}}"));
        let stack = stack(&format!(
            "a: {{image: i, networks: {{x: {{}}, y: {{}}}}}}}}, networks: {{x: {x}, y: {y}"
        ));
        let found = text(&plan(&stack, &cluster, &[], false).findings.refusals);
        assert!(
            found.contains(refusal) && found.is_empty() == refusal.is_empty(),
            "{subnet}: {found}"
        );
    }
}

#[test]
fn a_label_that_the_daemon_adds_for_a_deployer_is_no_change() {
    let (mut cluster, file) = (cluster(), "a: {image: i, volumes: [{type: volume, target: /v}]}");
    deploy(&mut cluster, file, 1);
    let container = cluster.services[0]
        .spec
        .task_template
        .container_spec
        .as_mut()
        .unwrap();
    let labels = container.mounts[0]
        .volume_options
        .get_or_insert_default()
        .labels
        .to_mut();
    labels.insert(shoal_node_core_compose::STACK_LABEL.into(), "p".into());
    assert_eq!(
        plan(&stack(file), &cluster, &[], false).steps[0].action,
        Action::Keep
    );
}

#[test]
fn the_daemons_spelling_of_a_spec_is_no_change() {
    let mut cluster = cluster();
    let shared = serde_json::json!([{"Id": "n1", "Name": "p_default", "Scope": "swarm", "Labels": {"shoal.shared-with": "p"}}]);
    cluster.networks = serde_json::from_value(shared).unwrap();
    let file = "a: {image: i, cap_drop: [CHOWN, KILL], networks: {default: {aliases: [p_x, p_y]}}}}, networks: {default: {}";
    deploy(&mut cluster, file, 1);
    let task = &mut cluster.services[0].spec.task_template;
    task.networks[0].target = "n1".into();
    task.networks[0].aliases = vec!["p_y".into(), "p_x".into()];
    let container = task.container_spec.as_mut().unwrap();
    container.capability_drop.reverse();
    container.image = "i".into();
    assert_eq!(plan(&stack(file), &cluster, &[], false).steps[0].changes, []);
}

#[test]
fn a_deployed_image_is_recognised_by_digest_or_id() {
    for (stored, running, newest, expected) in [
        ("i:1", &["sha256:d"][..], "i:1@sha256:d", true),
        ("i:1", &["sha256:id"], "i:1@sha256:d", true),
        ("i:1", &["sha256:id", "sha256:d"], "sha256:id", true),
        ("sha256:id", &["sha256:id"], "i:1@sha256:d", true),
        ("i:1", &["sha256:d"], "i:1@sha256:new", false),
        ("i:1", &["sha256:built", "sha256:d"], "i:1@sha256:d", false),
        ("i:0", &["sha256:d"], "i:1@sha256:d", false),
        ("i:1", &[], "i:1@sha256:d", false),
    ] {
        let resolved = |image: &&str| ResolvedImage {
            image: (*image).into(),
            ..Default::default()
        };
        let deployed = ServiceExplanation {
            image: stored.into(),
            resolved_image: running.iter().map(resolved).collect(),
            ..Default::default()
        };
        let found = images::is_deployed("i:1", newest, Some("sha256:id"), &deployed);
        assert_eq!(found, expected, "{stored} {running:?} {newest}");
    }
}

#[test]
fn ambiguous_days_are_accepted() {
    let file = "a: {image: i, deploy: {labels: {shoal.cron: '0 3 1-7 * */7'}}}";
    assert_eq!(
        text(&plan(&stack(file), &cluster(), &[], false).findings.refusals),
        ""
    );
}

#[test]
fn a_guarded_path_has_its_successor_before_it_is_given_up() {
    let (mut cluster, admin) = (cluster(), "path: /admin, allow: private");
    let web = |more: &str| format!("a: {{image: i, x-shoal: {{http: {{host: h.example{more}}}}}}}");
    deploy(
        &mut cluster,
        &web(&format!(", routes: {{admin: {{{admin}}}}}")),
        1,
    );
    let split = format!(
        "{}, b: {{image: i, x-shoal: {{http: {{host: h.example, {admin}}}}}}}, c: {{image: i}}",
        web("")
    );
    let stack = stack(&split);
    let steps = plan(&stack, &cluster, &[], false).steps;
    let names = Vec::from_iter(steps.iter().map(|step| step.spec.name.as_str()));
    assert_eq!(names, ["p_b", "p_a", "p_c"]);
}

#[test]
fn a_login_that_leads_nowhere_is_refused_before_any_write() {
    let file = |url: &str, login: &str| {
        format!("web: {{image: i, x-shoal: {{http: {{host: w.example, auth: 'http://{url}/v'}}}}}}, {login}")
    };
    let refusals =
        |cluster: &Cluster, file: &str| text(&plan(&stack(file), cluster, &[], true).findings.refusals);
    let routed = "sso: {image: i, x-shoal: {http: {host: s.example, port: 80}}}";
    let mut cluster = cluster();
    assert_eq!(refusals(&cluster, &file("sso:80", routed)), "");
    deploy(&mut cluster, &file("sso:80", routed), 2);
    for (url, login, expected) in [
        ("sos:80", routed, "sos does not exist"),
        ("p_sso:80", "", "p_sso does not exist"),
        ("sso:80", "sso: {image: i}", "p_sso has no route"),
        ("sso:81", routed, "port 81 of p_sso"),
        ("sso:80", &routed.replace("80", "81"), "port 80 of p_sso"),
        ("sso:81", &routed.replace(", port: 80", ""), ""),
        (
            "sso:81",
            &routed.replace("80", "80, routes: {r: {path: /v, port: 81}}"),
            "",
        ),
    ] {
        let found = refusals(&cluster, &file(url, login));
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{url}, {login}: {found}"
        );
    }
    for (is_partial, url, is_refused) in [
        (false, "q_sso:80", true),
        (true, "q_sso:80", false),
        (true, "q.example", false),
        (true, "sos:80", true),
        (true, "p_sos:80", true),
    ] {
        cluster.is_partial = is_partial;
        let file = file(url, routed).replace("http://q.", "https://q.");
        assert_eq!(
            refusals(&cluster, &file).contains("admit nobody"),
            is_refused,
            "{url}"
        );
    }
    cluster.is_partial = false;
    let renamed = file("login:80", &routed.replace("sso:", "login:"));
    assert_eq!(refusals(&cluster, &renamed), "");
    let web = cluster.services.iter().find(|it| it.spec.name == "p_web");
    let mut other = web.unwrap().clone();
    other.spec.name = "q_web".into();
    for (key, value) in [
        ("com.docker.stack.namespace", "q"),
        ("shoal.http.host", "q.example"),
    ] {
        other.spec.labels.insert(key.into(), value.into());
    }
    cluster.services.push(other);
    let found = refusals(&cluster, &renamed);
    assert!(
        found.contains("service q_web: its login would admit nobody"),
        "{found}"
    );
    cluster.services.pop();
    deploy(&mut cluster, &file("sos:80", routed), 2);
    assert_eq!(refusals(&cluster, &file("sos:80", routed)), "");
}

#[test]
fn pruning_a_guarded_path_says_that_another_service_takes_it() {
    let site = "web: {image: i, x-shoal: {http: {host: w.example}}}";
    let admin = "admin: {image: i, x-shoal: {http: {host: w.example, path: /admin, allow: private}}}";
    let mut cluster = cluster();
    deploy(&mut cluster, &format!("{site}, {admin}"), 2);
    let notes = |file: &str| text(&plan(&stack(file), &cluster, &[], true).findings.notes);
    assert!(notes(site).contains("p_admin: its removal ends the protection of w.example/admin"));
    let renamed = format!("{site}, {}", admin.replace("admin:", "staff:"));
    assert!(!notes(&renamed).contains("ends the protection"));
}

#[test]
fn a_names_first_route_does_not_take_its_other_paths_down() {
    let file = |routes: &str| format!("web: {{image: i, x-shoal: {{http: {{host: '*.w.lan'{routes}}}}}}}");
    let admin = "admin: {host: a.w.lan, path: /admin, allow: private}";
    let mut cluster = cluster();
    let refusals =
        |cluster: &Cluster, file: &str| text(&plan(&stack(file), cluster, &[], true).findings.refusals);
    let hiding = file(&format!(", routes: {{{admin}}}"));
    assert_eq!(refusals(&cluster, &hiding), "", "nothing is served yet");
    deploy(&mut cluster, &file(""), 2);
    assert!(refusals(&cluster, &hiding).contains("a.w.lan/ would get 404"));
    for accepted in [
        hiding.replace("'*.w.lan'", "['*.w.lan', a.w.lan]"),
        file(&format!(
            ", routes: {{{admin}, rest: {{host: a.w.lan, allow: none}}}}"
        )),
        file("") + ", released: {image: i, x-shoal: {http: {host: a.w.lan, path: /api}}}",
    ] {
        assert_eq!(refusals(&cluster, &accepted), "", "{accepted}");
    }
}

#[test]
fn a_port_is_freed_before_it_is_taken() {
    let (mut cluster, port) = (cluster(), "ports: [{target: 1, published: 2}]");
    deploy(
        &mut cluster,
        &format!("a: {{image: i}}, b: {{image: i, {port}}}"),
        2,
    );
    for service in &mut cluster.services {
        service.endpoint.ports = service.spec.endpoint_spec.clone().unwrap_or_default().ports;
    }
    let stack = stack(&format!("a: {{image: i, {port}}}, b: {{image: i}}"));
    let plan = plan(&stack, &cluster, &[], false);
    assert_eq!(text(&plan.findings.refusals), "");
    assert_eq!(plan.steps[0].spec.name, "p_b");
}

#[test]
fn a_port_of_the_https_ingress_is_refused_before_any_write() {
    let mut cluster = cluster();
    let is_refused = |cluster: &Cluster, port: &str| {
        let stack = stack(&format!("a: {{image: i, ports: [{{{port}}}]}}"));
        let found = plan(&stack, cluster, &[], false).findings;
        text(&found.refusals).contains("in use by the HTTPS ingress")
    };
    assert!(!is_refused(&cluster, "published: 80, target: 80"));
    cluster.proxy_ports = vec![80, 443];
    assert!(is_refused(&cluster, "published: 80, target: 80"));
    assert!(!is_refused(&cluster, "published: 8080, target: 80"));
    assert!(!is_refused(
        &cluster,
        "published: 443, target: 443, protocol: udp"
    ));
}

#[test]
fn a_service_behind_traefik_starts_first_from_its_next_deploy() {
    let mut deployed = cluster();
    deploy(&mut deployed, "a: {image: i}", 1);
    for (keys, expected) in [
        ("deploy: {labels: {traefik.enable: 'true'}}", true),
        ("labels: {traefik.enable: 'true'}", true),
        ("labels: {traefik.enable: 'false'}", false),
        (
            "labels: {traefik.enable: 'true'}, deploy: {update_config: {order: stop-first}}",
            false,
        ),
        (
            "labels: {traefik.enable: 'true'}, volumes: [{type: volume, source: v, target: /v}]",
            false,
        ),
    ] {
        let stack = stack(&format!("a: {{image: i, {keys}}}"));
        for cluster in [&cluster(), &deployed] {
            let steps = shoal_node_core_compose::plan(&stack, cluster, &[], false).steps;
            let config = steps[0].spec.update_config.as_ref();
            assert_eq!(
                config.is_some_and(|it| it.order == "start-first"),
                expected,
                "{keys}"
            );
        }
    }
}

#[test]
fn another_owner_restarts_only_for_a_private_file() {
    for (name, expected) in [("app.conf", Action::Keep), ("key.pem", Action::Restart)] {
        let file = format!(
            "a: {{image: i, volumes: [{{type: bind, source: /p/{name}, target: /f, read_only: true}}]}}"
        );
        let mut cluster = cluster();
        deploy(&mut cluster, &file, 1);
        let container = cluster.services[0]
            .spec
            .task_template
            .container_spec
            .as_mut()
            .unwrap();
        let secrets = container.secrets.iter_mut().map(|secret| &mut secret.file);
        for file in secrets.chain(container.configs.iter_mut().map(|config| &mut config.file)) {
            file.as_mut().unwrap().uid = "1001".into();
        }
        assert_eq!(
            plan(&stack(&file), &cluster, &[], false).steps[0].action,
            expected,
            "{name}"
        );
    }
}

#[test]
fn traefiks_port_does_not_change_together_with_the_tasks() {
    let file = |image: &str, port: u16| {
        let labels =
            format!("traefik.enable: 'true', traefik.http.services.a.loadbalancer.server.port: '{port}'");
        format!("a: {{image: {image}, deploy: {{labels: {{{labels}}}}}}}")
    };
    let mut cluster = cluster();
    deploy(&mut cluster, &file("i", 80), 1);
    for (image, port, is_stopped, refusals) in [
        ("j", 81, false, 1),
        ("j", 80, false, 0),
        ("i", 81, false, 0),
        ("j", 81, true, 0),
    ] {
        cluster.services[0].stopped = is_stopped;
        let stack = stack(&file(image, port));
        let findings = shoal_node_core_compose::plan(&stack, &cluster, &[], false).findings;
        assert_eq!(findings.refusals.len(), refusals, "{image} {port}");
    }
}
