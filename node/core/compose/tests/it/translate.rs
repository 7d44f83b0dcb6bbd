use crate::{Client, cluster, stack, text, translated};
use serde_json::json;
use shoal_node_core_compose::{ContentKind, Document, fit, plan, translate};

#[test]
fn refusals_name_service_key_and_remedy() {
    for (keys, key, remedy) in [
        ("imagee: x", "imagee", "unknown key"),
        (
            "deploy: {resources: {limit: {}}}",
            "deploy.resources.limit",
            "unknown key",
        ),
        ("volumes_from: [db]", "volumes_from", "named volume"),
        ("network_mode: 'container:db'", "network_mode", "names no service"),
        ("depends_on: {web: {}}", "depends_on", "cycle"),
        (
            "deploy: {labels: {shoal.cron: '61 * * * *'}}",
            "deploy.labels",
            "shoal.cron",
        ),
        ("deploy: {replicas: 1000000}", "deploy", "replicas"),
        ("mem_limit: much", "mem_limit", "256m"),
    ] {
        let refusals = text(&translated(&format!("web: {{image: i, {keys}}}")).1.refusals);
        assert!(
            refusals.starts_with(&format!("services.web.{key}: ")) && refusals.contains(remedy),
            "{keys}: {refusals}"
        );
    }
}

#[test]
fn values_that_no_task_could_start_with_are_refused() {
    let long = format!("environment: {{BIG: {}}}", "x".repeat(200_000));
    let mut nodes = cluster().nodes;
    nodes[0].description.resources.nano_cpus = 2_000_000_000;
    nodes[1].description.resources.nano_cpus = 8_000_000_000;
    let refusals = |keys: &str| {
        let document = Document::parse(&format!("{{name: p, services: {{web: {{image: i, {keys}}}}}}}"));
        text(&translate(&document.unwrap(), "p", &nodes, &Client).1.refusals)
    };
    for (keys, key, cause) in [
        ("cpus: 500", "cpus", "only 8 CPUs"),
        ("mem_limit: 5m", "mem_limit", "6MB"),
        (&long, "environment.BIG", "128 KiB"),
        (r#"environment: {A: "hunter2\0"}"#, "environment.A", "null byte"),
        (
            r#"pre_stop: [{command: ["\0"]}]"#,
            "pre_stop[0].command[0]",
            "null byte",
        ),
        ("ulimits: {nofile: {soft: 9, hard: 1}}", "ulimits", "9 > 1"),
        ("stop_signal: SIGNOPE", "stop_signal", "invalid signal"),
        ("working_dir: app", "working_dir", "absolute"),
        ("cap_add: [nope]", "cap_add", "NOPE"),
        ("dns: [name]", "dns", "nameserver"),
        ("sysctls: {vm.max_map_count: 1}", "sysctls", "namespace"),
        ("tmpfs: ['/t:colour=red']", "tmpfs", "colour"),
        (
            "volumes: [{type: tmpfs, target: /}]",
            "volumes[0]",
            "can't be '/'",
        ),
    ] {
        let found = refusals(keys);
        let is_named = found.starts_with(&format!("services.web.{key}: ")) && found.contains(cause);
        assert!(is_named && !found.contains("hunter2"), "{key}: {found:.300}");
    }
    assert_eq!(refusals("cpus: 8"), "");
}

#[test]
fn a_tmpfs_keeps_its_options_and_a_service_its_umask() {
    let stack = stack("a: {image: i, umask: 23, tmpfs: ['/run:uid=1000,gid=1000,size=1k,exec']}");
    let container = json!(stack.services[0].spec.task_template.container_spec);
    assert_eq!(
        container["Mounts"][0]["TmpfsOptions"],
        json!({"SizeBytes": 1024, "Options": [["uid", "1000"], ["gid", "1000"], ["exec"]]})
    );
    assert_eq!(container["Labels"]["shoal.run.umask"], "027");
}

#[test]
fn restart_supplies_what_the_restart_policy_leaves_out() {
    for (restart, policy, condition, attempts) in [
        ("'no'", "delay: 1s", "none", 0),
        ("on-failure", "max_attempts: 2", "on-failure", 2),
        ("'on-failure:3'", "delay: 1s", "on-failure", 3),
        ("'on-failure:3'", "condition: any", "any", 0),
    ] {
        let keys = format!("restart: {restart}, deploy: {{restart_policy: {{{policy}}}}}");
        let mut stack = stack(&format!("a: {{image: i, {keys}}}"));
        let found = stack
            .services
            .remove(0)
            .spec
            .task_template
            .restart_policy
            .unwrap();
        assert_eq!(
            (found.condition.as_str(), found.max_attempts.unwrap_or(0)),
            (condition, attempts),
            "{keys}"
        );
    }
}

#[test]
fn keys_of_newer_compose_releases_name_their_alternative() {
    let refusals = text(
        &translated("a: {image: i, mounts: []}}, jobs: {b: {image: i}")
            .1
            .refusals,
    );
    assert!(
        refusals.contains("x-shoal.cron") && refusals.contains("long syntax of volumes"),
        "{refusals}"
    );
}

#[test]
fn an_awaited_service_is_a_job_and_comes_first() {
    let stack = stack(
        "a: {image: i, depends_on: {z: {condition: service_completed_successfully}, absent: {required: false}}}, z: {image: i}",
    );
    assert!(stack.services[0].spec.mode.is_job());
    assert_eq!(stack.services[1].spec.labels["shoal.depends-on"], "z:completed");
}

#[test]
fn private_files_and_ports_stay_private() {
    let bind = |name| format!("{{type: bind, source: /p/{name}, target: /{name}, read_only: true}}");
    let stack = stack(&format!(
        "a: {{image: i, volumes: [{}, {}], ports: [{{target: 1, published: 2, host_ip: 127.0.0.1}}]}}",
        bind("app.conf"),
        bind("key.pem")
    ));
    assert_eq!(
        [stack.contents[0].kind, stack.contents[1].kind],
        [ContentKind::Config, ContentKind::Secret]
    );
    let spec = json!(stack.services[0].spec);
    assert_eq!(
        spec["TaskTemplate"]["ContainerSpec"]["Labels"]["shoal.run.publish-address"],
        "127.0.0.1:2"
    );
}

#[test]
fn malformed_projects_cause_no_panic() {
    let seed = "name: p\nservices:\n a:\n  image: i\n  cpus: 0.5\n  mem_limit: 8m\n  memswap_limit: 9m\n  scale: 2\n  tmpfs: ['/t:size=1m']\n  \
        ports: [{target: 1, published: 2-3}]\n  volumes: [{type: bind, source: /p/app.conf, target: /é, read_only: true}]\n  \
        depends_on: {b: {}}\n b: {build: {args: {A: $$b}}, devices: ['/a:/b'], environment: {A: '{{b}}'}}\n";
    let (cluster, mut accepted) = (cluster(), 0);
    shoal_tests_mutate::mutations(&[seed], 800, |input| {
        let Ok(document) = Document::parse(&String::from_utf8_lossy(input)) else {
            return;
        };
        let (stack, findings) = translate(&document, "p", &cluster.nodes, &Client);
        if findings.refusals.is_empty() {
            fit::check(&plan(&stack, &cluster, &[], true), &cluster.nodes, &[]);
            accepted += 1;
        }
    });
    assert!(accepted > 0);
}

#[test]
fn a_secret_that_only_builds_use_is_not_stored() {
    for (mounted, stored) in [("", 0), (", secrets: [{source: t}]", 1)] {
        let service = format!("a: {{build: {{context: ., secrets: [{{source: t}}]}}{mounted}}}");
        let (stack, _) = translated(&format!("{service}}}, secrets: {{t: {{content: token}}"));
        assert_eq!(stack.contents.len(), stored);
    }
}

#[test]
fn a_build_needs_a_session_only_for_keys_that_take_effect() {
    let build = |keys: &str| {
        let file = format!("a: {{build: {{context: ., {keys}}}}}}}, secrets: {{t: {{environment: UNSET}}");
        translated(&file).0.services.remove(0).build.unwrap()
    };
    let plain = "secrets: [{source: t, target: id}]";
    assert_eq!(
        build(plain).secrets["id"],
        shoal_node_core_compose::BuildSecret::Variable("UNSET".into())
    );
    for keys in [
        "[default, 'k: C:\\key']",
        "[default, 'k=C:\\key']",
        "{default: null, k: 'C:\\key'}",
    ] {
        let ssh = build(&format!("{plain}, ssh: {keys}")).ssh;
        assert_eq!(
            Vec::from_iter(ssh),
            [("default".into(), None), ("k".into(), Some("C:\\key".into()))]
        );
    }
    for (keys, expected) in [
        (
            "platforms: [linux/arm64], privileged: false, sbom: false, cache_from: [a]",
            None,
        ),
        ("platforms: [linux/arm64, linux/amd64]", Some("platforms")),
        ("privileged: true", Some("entitlements")),
        ("no_cache_filter: a", Some("no_cache_filter")),
        ("provenance: mode=max", Some("provenance")),
    ] {
        let (stack, _) = translated(&format!("a: {{build: {{context: ., {keys}}}}}"));
        assert_eq!(
            stack.services[0].build.as_ref().unwrap().session_key(),
            expected,
            "{keys}"
        );
    }
}

#[test]
fn the_socket_note_is_omitted_where_the_file_follows_it() {
    let pinned = "deploy: {placement: {constraints: ['node.hostname == a']}}";
    for (proxy, web, is_noted) in [
        (
            "command: [--providers.docker]",
            "labels: {traefik.enable: 'true'}",
            true,
        ),
        ("command: [--providers.swarm.network=proxy]", "init: true", false),
        ("init: true", "deploy: {labels: {traefik.enable: 'true'}}", false),
        (pinned, "labels: {traefik.enable: 'true'}", true),
        (
            pinned,
            &format!("labels: {{traefik.enable: 'true'}}, {pinned}"),
            false,
        ),
    ] {
        let socket = "volumes: [{type: bind, source: /var/run/docker.sock, target: /s}]";
        let file = format!("proxy: {{image: traefik, {socket}, {proxy}}}, web: {{image: i, {web}}}");
        let notes = text(&translated(&file).1.notes);
        assert_eq!(notes.contains("Swarm mode"), is_noted, "{proxy}; {web}");
    }
}

#[test]
fn one_cause_gets_one_note() {
    let service = |key| format!("{key}: {{image: i, restart: always, attach: false}}");
    let notes = translated(&["a", "b", "c"].map(service).join(", ")).1.notes;
    assert_eq!(
        Vec::from_iter(
            shoal_node_core_compose::merged(&notes)
                .iter()
                .map(ToString::to_string)
        ),
        ["services.a.attach, b.attach, c.attach: has no effect: it is for `docker compose up`"]
    );
}
