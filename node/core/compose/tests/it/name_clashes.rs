//! Short names on a network that stacks share.

use super::{Client, cluster, text};
use serde_json::{from_value, json};
use shoal_api_types::swarm::Service;
use shoal_node_core_compose::{Cluster, Document, plan, translate};

/// Deploys the stack, and returns its notes about names.
fn deploy(cluster: &mut Cluster, name: &str, services: &[(&str, &str)]) -> String {
    let service =
        |(key, network): &(&str, &str)| format!("{key}: {{image: a, networks: {{{network}: {{}}}}}}");
    let services = Vec::from_iter(services.iter().map(service)).join(", ");
    let networks = "{default: {}, shared: {name: shared, external: true}}";
    let file = format!("{{name: {name}, networks: {networks}, services: {{{services}}}}}");
    let (stack, _) = translate(&Document::parse(&file).unwrap(), name, &cluster.nodes, &Client);
    let mut plan = plan(&stack, cluster, &[], false);
    plan.findings
        .notes
        .retain(|note| note.message.contains("the name"));
    let notes = text(&plan.findings.notes);
    for mut spec in Vec::from_iter(plan.steps.into_iter().map(|step| step.spec)) {
        for network in &mut spec.task_template.networks {
            network.target = network.target.replace("shared", "id");
        }
        cluster.services.retain(|old| old.id != spec.name);
        cluster.services.push(Service {
            id: spec.name.clone(),
            spec,
            ..Service::default()
        });
    }
    notes
}

fn with_shared_network() -> Cluster {
    Cluster {
        networks: from_value(json!([{"Id": "id", "Name": "shared", "Scope": "swarm"}])).unwrap(),
        ..cluster()
    }
}

#[test]
fn a_name_of_two_stacks_is_noted_only_where_a_third_sees_it() {
    let cluster = &mut with_shared_network();
    assert_eq!(deploy(cluster, "shop", &[("app", "shared")]), "");
    assert_eq!(deploy(cluster, "blog", &[("app", "shared")]), "");
    let note = deploy(cluster, "edge", &[("front", "shared")]);
    let expected = "for edge_front, the name app can mean blog_app, shop_app on shared";
    assert!(note.contains(expected), "{note}");
    let note = deploy(cluster, "wiki", &[("app", "shared")]);
    let expected = "for edge_front, the name app can mean blog_app, shop_app, wiki_app on shared";
    assert!(note.contains(expected), "{note}");
    assert_eq!(deploy(cluster, "wiki", &[("app", "shared")]), "");
}

#[test]
fn a_name_of_the_own_stack_is_noted_if_only_another_stacks_is_reachable() {
    let cluster = &mut with_shared_network();
    assert_eq!(
        deploy(cluster, "shop", &[("web", "shared"), ("redis", "default")]),
        ""
    );
    let note = deploy(cluster, "blog", &[("redis", "shared")]);
    assert!(
        note.contains("for shop_web, the name redis can mean blog_redis on shared"),
        "{note}"
    );
}
