use crate::{Client, cluster, text};
use serde_json::{from_value, json};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_compose::{Cluster, Document, Findings, Stack, plan, translate};

const SUBNET: &str = "ipam: {config: [{subnet: 172.20.0.0/24}]}";

/// A project with the network `n`, and the findings of its translation and plan.
fn planned(cluster: &Cluster, network: &str, services: &str) -> (Stack, Findings) {
    let file = format!("{{name: p, networks: {{n: {{{network}}}}}, services: {{{services}}}}}");
    let (stack, mut findings) = translate(&Document::parse(&file).unwrap(), "p", &cluster.nodes, &Client);
    let more = plan(&stack, cluster, &[], false).findings;
    findings.refusals.extend(more.refusals);
    findings.notes.extend(more.notes);
    (stack, findings)
}

fn accepted(network: &str, services: &str) -> Stack {
    let (stack, findings) = planned(&cluster(), network, services);
    assert_eq!(text(&findings.refusals), "");
    stack
}

#[track_caller]
fn refused(cluster: &Cluster, network: &str, services: &str, phrase: &str) {
    let refusals = text(&planned(cluster, network, services).1.refusals);
    assert!(refusals.contains(phrase), "{services}: {refusals}");
}

fn spec<'a>(stack: &'a Stack, key: &str) -> &'a ServiceSpec {
    &stack
        .services
        .iter()
        .find(|service| service.key == key)
        .unwrap()
        .spec
}

fn container_label<'a>(spec: &'a ServiceSpec, key: &str) -> &'a str {
    &spec.task_template.container_spec.as_ref().unwrap().labels[key]
}

fn many(count: usize) -> String {
    (0..count)
        .map(|n| format!("s{n}: {{image: i, networks: {{n: }}}},"))
        .collect()
}

fn with_network() -> Cluster {
    let network = json!([{
        "Name": "p_n", "Id": "id", "Scope": "swarm", "Driver": "overlay",
        "IPAM": {"Config": [{"Subnet": "10.0.1.0/24", "Gateway": "10.0.1.1"}]},
    }]);
    Cluster {
        networks: from_value(network).unwrap(),
        ..cluster()
    }
}

#[test]
fn every_service_on_a_network_reserves_its_fixed_addresses() {
    let services = "a: {image: i, networks: {n: }}, b: {image: i, networks: {n: {ipv4_address: 172.20.0.2}}}";
    let stack = accepted(SUBNET, services);
    assert_eq!(spec(&stack, "a").labels["shoal.addresses.reserved"], "172.20.0.2");
    assert_eq!(
        container_label(spec(&stack, "b"), "shoal.addresses"),
        "p_n=172.20.0.2"
    );
}

#[test]
fn impossible_addresses_are_refused_before_any_write() {
    let one = |key: &str, address: &str| format!("{key}: {{image: i, networks: {{n: {{{address}}}}}}},");
    let good = "ipv4_address: 172.20.0.2";
    for (services, phrase) in [
        (
            one("a", "ipv4_address: 172.21.0.2"),
            "not a host's address in the subnet 172.20.0.0/24",
        ),
        (one("a", "ipv4_address: 172.20.0.255"), "not a host's address"),
        (one("a", "ipv4_address: 172.20.0.1"), "gateway"),
        (one("a", "ipv4_address: 'fd00::2'"), "should be an IPv4 address"),
        (
            one("a", "ipv6_address: 'fd00::2'"),
            "no given subnet of that family",
        ),
        (one("a", good) + &one("b", good), "the service p_a has it"),
        (
            one("a", good).replace("image", "scale: 2, image"),
            "fits one task only",
        ),
        (
            one("a", good).replace("image", "deploy: {mode: global}, image"),
            "fits one task only",
        ),
    ] {
        refused(&cluster(), SUBNET, &services, phrase);
    }
    let mut cluster = with_network();
    let other = json!([{"Spec": {"Name": "x"}, "Endpoint": {"VirtualIPs": [{"NetworkID": "id", "Addr": "10.0.1.2/24"}]}}]);
    cluster.services = from_value(other).unwrap();
    refused(
        &cluster,
        "",
        &one("a", "ipv4_address: 10.0.1.2"),
        "the virtual IP of the service x has it",
    );
}

#[test]
fn a_bridges_options_are_notes_or_translated() {
    let network = "driver: bridge, ipam: {config: [{subnet: 172.20.0.0/24, gateway: 172.20.0.9, ip_range: 172.20.0.128/25}]}, \
        driver_opts: {com.docker.network.bridge.name: br0, com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}";
    let service = "a: {image: i, networks: {n: }, ports: [{target: 80, published: 81}]}";
    let (stack, findings) = planned(&cluster(), network, service);
    assert_eq!(text(&findings.refusals), "");
    assert!(text(&findings.notes).contains("bridge.name: has no effect"));
    assert!(stack.networks[0].request.options.is_empty());
    assert_eq!(
        container_label(spec(&stack, "a"), "shoal.run.publish-address"),
        "127.0.0.1:81"
    );
}

#[test]
fn the_subnet_fits_the_stack_or_is_refused() {
    let stack = accepted("", &many(300));
    assert_eq!(
        stack.networks[0]
            .request
            .ipam
            .as_ref()
            .unwrap()
            .options
            .get("shoal.capacity")
            .unwrap(),
        "600"
    );
    accepted(SUBNET, &many(126));
    refused(
        &cluster(),
        SUBNET,
        &many(127),
        "has 253 addresses, and its services need 254",
    );
    refused(&with_network(), "", &many(130), "a network cannot grow");
}

#[test]
fn a_member_names_its_owner_and_starts_after_it() {
    for mode in ["service:vpn", "container:tunnel"] {
        let services = format!(
            "vpn: {{image: i, container_name: tunnel, depends_on: {{app: {{}}}}}}, app: {{image: i, network_mode: '{mode}'}}"
        );
        let stack = accepted("", &services);
        let app = spec(&stack, "app");
        assert_eq!(container_label(app, "shoal.network-of"), "p_vpn");
        assert_eq!(app.labels["shoal.depends-on"], "vpn:started");
        assert!(app.task_template.networks.is_empty());
    }
    for (keys, phrase) in [
        ("networks: {n: }", "cannot have networks"),
        ("ports: [{target: 80}]", "cannot have published ports"),
        ("hostname: h", "cannot have a host name"),
        ("deploy: {mode: global}", "does not run on every node"),
    ] {
        let services = format!("vpn: {{image: i}}, app: {{image: i, network_mode: 'service:vpn', {keys}}}");
        refused(&cluster(), "", &services, phrase);
    }
    refused(
        &cluster(),
        "",
        "a: {image: i, network_mode: 'service:a'}",
        "this service itself",
    );
}

#[test]
fn exposed_ports_leave_the_task_template_alone() {
    let (with, without) = (
        accepted("", "a: {image: i, expose: [80, 53/udp]}"),
        accepted("", "a: {image: i}"),
    );
    assert_eq!(spec(&with, "a").labels["shoal.expose"], "80,53/udp");
    assert_eq!(spec(&with, "a").task_template, spec(&without, "a").task_template);
    refused(
        &cluster(),
        "",
        "a: {image: i, expose: [http]}",
        "services.a.expose[0]",
    );
}

#[test]
fn a_deploy_keeps_a_later_subnet_and_encryption() {
    let (mut cluster, encrypted) = (with_network(), "driver_opts: {encrypted: ''}");
    let original = "ipam: {config: [{subnet: 10.0.0.0/24}]}";
    refused(
        &cluster,
        encrypted,
        &many(1),
        "shoal network update p_n --encrypt",
    );
    refused(&cluster, original, &many(1), "ipam differs");
    for (key, value) in [("encrypted", "cluster"), ("original-subnet", "10.0.0.0/24")] {
        cluster.networks[0].options.insert(key, value.to_owned());
    }
    for network in ["", encrypted, original] {
        assert_eq!(text(&planned(&cluster, network, &many(1)).1.refusals), "");
    }
}
