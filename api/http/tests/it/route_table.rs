//! Every route has a rule in the table of roles. axum does not list its routes, so this test reads their source.

use shoal_node_core_access::RULES;
use std::collections::BTreeSet;
use std::path::Path;

const METHODS: [&str; 7] = ["get", "head", "post", "put", "delete", "patch", "any"];

/// The text of each `.route(…)` call's arguments.
fn route_calls(source: &str) -> impl Iterator<Item = &str> {
    source.split(".route(").skip(1).map(|rest| {
        let mut depth = 1;
        let end = rest.find(|c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            depth == 0
        });
        &rest[..end.unwrap()]
    })
}

/// Method and pattern of each route in `directory`.
fn routes(directory: &Path) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::new();
    for path in std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if path.is_dir() {
            found.extend(routes(&path));
            continue;
        }
        let source = std::fs::read_to_string(&path).unwrap();
        for other in [".nest(", ".nest_service(", ".route_service("] {
            assert!(
                !source.contains(other),
                "this test cannot read {other} in {path:?}"
            );
        }
        for call in route_calls(&source) {
            let [_, pattern, handlers] = call.splitn(3, '"').collect::<Vec<_>>()[..] else {
                panic!("the pattern must be a literal: {call}");
            };
            let words = handlers.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_');
            let called = words.filter_map(|word| word.strip_suffix('('));
            let methods: Vec<_> = called.filter(|word| METHODS.contains(word)).collect();
            assert!(!methods.is_empty(), "no method in {call}");
            found.extend(
                methods
                    .iter()
                    .map(|method| (method.to_uppercase(), pattern.to_owned())),
            );
        }
    }
    found
}

/// Whether a rule's pattern stands for a route's. A wildcard in either one covers the rest of the other.
fn corresponds(rule: &str, route: &str) -> bool {
    let below = |wildcard: &str, other: &str| {
        let start = wildcard.split_once("{*").map(|(start, _)| format!("{start}{{"));
        start.is_some_and(|start| other.starts_with(&start))
    };
    rule == route || below(route, rule) || (rule.ends_with('}') && below(rule, route))
}

#[test]
fn every_route_has_a_rule_and_every_rule_a_route() {
    let routes = routes(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/routes"));
    for (method, pattern) in &routes {
        let mut rules = RULES.iter().filter(|rule| rule.method == method);
        assert!(
            rules.any(|rule| corresponds(rule.pattern, pattern)),
            "add {method} {pattern} to node/core/access/src/table.rs"
        );
    }
    // A route for GET serves HEAD too.
    for rule in RULES.iter().filter(|rule| rule.method != "HEAD") {
        let mut routes = routes.iter().filter(|(method, _)| method == rule.method);
        assert!(
            routes.any(|(_, pattern)| corresponds(rule.pattern, pattern)),
            "no route for {rule:?}"
        );
    }
}
