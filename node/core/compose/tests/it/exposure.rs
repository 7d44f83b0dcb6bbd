//! Ports and routes that a file would expose by accident.

use super::{cluster, deploy, stack, text, translated};
use shoal_node_core_compose::{Action, plan};

const LABEL: &str = "shoal.publish.private";

#[test]
fn a_databases_port_without_an_address_is_private() {
    for (ports, expected) in [
        ("{target: 5432, published: 5432}", Some("5432")),
        ("{target: 5432, published: 15432, mode: host}", Some("5432")),
        ("{target: 6379}, {target: 3306}, {target: 80}", Some("3306,6379")),
        ("{target: 5432, published: 5432, host_ip: 0.0.0.0}", None),
        ("{target: 5432, published: 5432, host_ip: '::'}", None),
        ("{target: 5432, published: 5432, host_ip: 127.0.0.1}", None),
        (
            "{target: 5432, published: 1, host_ip: 127.0.0.1}, {target: 5432, published: 2}",
            Some("5432"),
        ),
        ("{target: 80, published: 5432}", None),
    ] {
        let (stack, findings) = translated(&format!("db: {{image: any, ports: [{ports}]}}"));
        assert_eq!(text(&findings.refusals), "");
        let label = stack.services[0].spec.labels.get(LABEL);
        assert_eq!(label.map(String::as_str), expected, "{ports}");
        let notes = text(&findings.notes);
        assert_eq!(
            notes.contains("only private addresses"),
            expected.is_some(),
            "{notes}"
        );
    }
    let own =
        stack("db: {image: any, ports: [{target: 5432}, {target: 81}], x-shoal: {publish: {private: [81]}}}");
    assert_eq!(own.services[0].spec.labels[LABEL], "81,5432");
    let moved = stack("db: {image: 'postgres:18', ports: [{target: 5444, published: 5444}]}");
    assert_eq!(moved.services[0].spec.labels[LABEL], "5444");
}

#[test]
fn closing_a_port_restarts_only_a_task_in_host_mode() {
    for (mode, action) in [("ingress", Action::Update), ("host", Action::Restart)] {
        let file = |address| {
            format!("db: {{image: any, ports: [{{target: 5432, published: 5432, mode: {mode}{address}}}]}}")
        };
        let mut cluster = cluster();
        deploy(&mut cluster, &file(", host_ip: 0.0.0.0"), 1);
        assert_eq!(
            plan(&stack(&file("")), &cluster, &[], false).steps[0].action,
            action
        );
    }
}

#[test]
fn ports_with_an_address_share_one_note() {
    let service = |n| {
        let ports = [1, 2, 3].map(|m| format!("{{target: {m}, published: {n}00{m}, host_ip: 127.0.0.1}}"));
        format!(
            "s{n}: {{image: any, restart: always, ports: [{}]}}",
            ports.join(", ")
        )
    };
    let (_, findings) = translated(&[1, 2].map(service).join(", "));
    assert_eq!(findings.notes.len(), 1, "{:?}", findings.notes);
    assert!(text(&findings.notes).contains("only on nodes that run a task (s1"));
}

#[test]
fn protection_that_would_not_hold_is_refused_until_the_file_confirms() {
    let login = "labels: {traefik.http.middlewares.m.basicauth.users: hidden}";
    let list = "labels: {traefik.http.middlewares.m.ipallowlist.sourcerange: 10.0.0.0/8}";
    let foreign = "deploy: {labels: {traefik.http.routers.r.middlewares: sso@file}}";
    let port = "ports: [{target: 80, published: 8080}]";
    for (http, rest, expected) in [
        (
            "",
            login,
            "the login in traefik.http.middlewares.m.basicauth.users",
        ),
        ("allow: private", login, "set shoal.http.auth"),
        ("auth: 'secret:s'", login, ""),
        ("auth: 'off'", login, ""),
        ("", list, "set shoal.http.allow"),
        ("allow: all", list, ""),
        ("", foreign, "middleware sso@file"),
        ("auth: 'off'", foreign, ""),
        ("", "labels: {traefik.http.routers.auth.rule: x}", ""),
        ("auth: 'secret:s'", port, "write 0.0.0.0:8080:80"),
        ("allow: private, port: 80", port, "write 0.0.0.0:8080:80"),
        ("allow: private, port: 81", port, ""),
        ("", port, ""),
        (
            "allow: private",
            "ports: [{target: 80, published: 8080, host_ip: 0.0.0.0}]",
            "",
        ),
        (
            "allow: private",
            "ports: [{target: 80, published: 8080, host_ip: 127.0.0.1}]",
            "",
        ),
    ] {
        let file = format!("web: {{image: any, {rest}, x-shoal: {{http: {{host: a.example, {http}}}}}}}");
        let refusals = text(&translated(&file).1.refusals);
        assert_eq!(refusals.is_empty(), expected.is_empty(), "{file}: {refusals}");
        assert!(
            refusals.contains(expected) && !refusals.contains("hidden"),
            "{file}: {refusals}"
        );
    }
    stack(&format!("behind_traefik: {{image: any, {login}}}"));
}
