use super::*;
use shoal_raft_objects::network::{OVERLAY, mac_of};
use shoal_raft_objects::network_entry::{EndpointEntry, PeerEntry, ServiceEntry};
use shoal_raft_objects::{Attachment, Network, NetworkEntry, NodeId, PortConfig, Subnet, VirtualIp};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

fn shared(network_entries: &BTreeMap<String, NetworkEntry>) -> NetworkEntries {
    let entries = network_entries.iter();
    entries
        .map(|(key, entry)| (key.clone(), entry.clone().into()))
        .collect()
}

fn plan(sid: &str, me: &NodeId, network_entries: &BTreeMap<String, NetworkEntry>) -> OverlayPlan {
    Layout::of(sid, me, shared(network_entries)).plan().clone()
}

fn names(network_entries: &BTreeMap<String, NetworkEntry>) -> Names {
    Layout::of("abcdef01", &NodeId::from("n1"), shared(network_entries))
        .names()
        .clone()
}

fn led(balance: &Balance, vip: Vip) -> Vec<IpAddr> {
    let targets = balance.get(&vip).into_iter().flatten();
    targets.map(|target| target.address).collect()
}

fn network(id: &str, vni: u32, subnet: &str, ingress: bool) -> NetworkEntry {
    let mut network = Network {
        id: id.into(),
        vni: Some(vni),
        subnets: vec![Subnet {
            subnet: format!("{subnet}.0/24"),
            gateway: format!("{subnet}.1"),
            ..Default::default()
        }],
        ..Default::default()
    };
    network.spec.annotations.name = id.into();
    network.spec.driver = OVERLAY.into();
    network.spec.ingress = ingress;
    NetworkEntry::Network(network)
}

fn attachment(holder: &str, network: &str, address: &str) -> Attachment {
    Attachment {
        network: network.into(),
        address: address.parse().unwrap(),
        prefix_len: 24,
        address6: None,
        mac: mac_of(holder, network),
        aliases: vec!["alias".into()],
    }
}

fn peer(node: &str, addr: &str, ingress: &str) -> NetworkEntry {
    NetworkEntry::Peer(PeerEntry {
        node: node.into(),
        addr: addr.into(),
        port: 4789,
        attachments: vec![attachment(node, "ing", ingress)],
        ..Default::default()
    })
}

fn task(id: &str, node: &str, last: u8, live: bool) -> NetworkEntry {
    NetworkEntry::Endpoint(EndpointEntry {
        task: id.into(),
        service: "s".into(),
        node: node.into(),
        name: format!("web.{last}.{id}"),
        container: "0123456789abcdef".into(),
        attachments: vec![
            attachment(id, "mesh", &format!("10.0.1.{last}")),
            attachment(id, "ing", &format!("10.0.0.{last}")),
        ],
        live,
        ..Default::default()
    })
}

/// Two nodes, a service of three tasks of which one does not run yet.
fn network_entries() -> BTreeMap<String, NetworkEntry> {
    let service = NetworkEntry::Service(ServiceEntry {
        service: "s".into(),
        name: "Web".into(),
        networks: vec!["mesh".into(), "ing".into()],
        virtual_ips: vec![VirtualIp {
            network: "mesh".into(),
            address: Ipv4Addr::new(10, 0, 1, 2),
            prefix_len: 24,
        }],
        aliases: vec![("mesh".into(), vec!["front".into()])],
        ports: vec![PortConfig {
            protocol: "tcp".into(),
            target_port: 80,
            published_port: 8080,
            publish_mode: "ingress".into(),
            ..Default::default()
        }],
        ..Default::default()
    });
    let all = [
        network("ing", 4096, "10.0.0", true),
        network("mesh", 4097, "10.0.1", false),
        peer("n1", "192.0.2.1", "10.0.0.2"),
        peer("n2", "192.0.2.2", "10.0.0.3"),
        task("t1", "n1", 11, true),
        task("t2", "n2", 12, true),
        task("t3", "n2", 13, false),
        service,
    ];
    all.into_iter().map(|t| (t.key(), t)).collect()
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn four(text: &str) -> Ipv4Addr {
    text.parse().unwrap()
}

#[test]
fn every_place_on_another_node_is_known_and_none_of_ones_own() {
    let plan = plan("abcdef01", &NodeId::from("n1"), &network_entries());
    assert!(plan.problems.is_empty());
    let mesh = &plan.segments["mesh"];
    assert_eq!(
        (mesh.bridge.as_str(), mesh.vxlan.as_str()),
        ("obabcdef1001", "ovabcdef1001")
    );
    assert_eq!(
        (mesh.local, mesh.port, mesh.mtu.link),
        (four("192.0.2.1"), 4789, 1450)
    );
    let known: Vec<_> = mesh.neighbours.keys().copied().collect();
    assert_eq!(
        known,
        [ip("10.0.1.12"), ip("10.0.1.13")],
        "also what does not run yet"
    );
    assert_eq!(mesh.forwarding[&mac_of("t2", "mesh")], four("192.0.2.2"));
}

#[test]
fn a_virtual_address_leads_to_live_tasks_alone() {
    let plan = plan("abcdef01", &NodeId::from("n1"), &network_entries());
    let vip = Vip::Address(ip("10.0.1.2"));
    let targets = led(&plan.segments["mesh"].balance, vip);
    assert_eq!(targets, [ip("10.0.1.11"), ip("10.0.1.12")]);
    let mut none = network_entries();
    none.retain(|key, _| !key.starts_with("e/"));
    let plan = self::plan("abcdef01", &NodeId::from("n1"), &none);
    let balance = &plan.segments["mesh"].balance;
    assert!(balance.get(&vip).is_some_and(|targets| targets.is_empty()));
}

#[test]
fn a_port_that_is_local_first_leads_to_the_own_tasks_while_there_are_any() {
    let mut network_entries = network_entries();
    if let Some(NetworkEntry::Service(service)) = network_entries.get_mut("s/s") {
        service.local_first = vec![("tcp".into(), 8080)];
    }
    let targets = |network_entries: &BTreeMap<String, NetworkEntry>, node: &str| -> Vec<IpAddr> {
        let plan = plan("abcdef01", &NodeId::from(node), network_entries);
        led(&plan.ingress.unwrap().balance, Vip::Port(6, 8080))
    };
    assert_eq!(targets(&network_entries, "n1"), [ip("10.0.0.11")]);
    assert_eq!(targets(&network_entries, "n2"), [ip("10.0.0.12")]);
    network_entries.remove("e/t1");
    assert_eq!(targets(&network_entries, "n1"), [ip("10.0.0.12")]);
    // The PROXY protocol goes with it.
    if let Some(NetworkEntry::Service(service)) = network_entries.get_mut("s/s") {
        service.proxied = vec![("tcp".into(), 8080)];
    }
    let ingress = plan("abcdef01", &NodeId::from("n1"), &network_entries)
        .ingress
        .unwrap();
    assert!(ingress.balance.is_empty(), "{:?}", ingress.balance);
    let relayed: Vec<_> = ingress.relayed[&Vip::Port(6, 8080)].iter().collect();
    assert_eq!(
        (relayed.len(), relayed[0].address, relayed[0].port),
        (1, ip("10.0.0.12"), 80)
    );
    // The names inside lead to all of them.
    let mesh = &plan("abcdef01", &NodeId::from("n2"), &self::network_entries()).segments["mesh"];
    assert_eq!(led(&mesh.balance, Vip::Address(ip("10.0.1.2"))).len(), 2);
}

#[test]
fn a_published_port_goes_through_the_tasks_node_and_comes_back_the_same_way() {
    let plan = plan("abcdef01", &NodeId::from("n1"), &network_entries());
    let ingress = plan.ingress.unwrap();
    assert_eq!(ingress.address.to_string(), "10.0.0.2/24");
    assert_eq!(ingress.routes[&ip("10.0.0.12")], ip("10.0.0.3"));
    assert!(
        !ingress.routes.contains_key(&ip("10.0.0.11")),
        "its own task is on its own bridge"
    );
    let target = ingress
        .balance
        .get(&Vip::Port(6, 8080))
        .and_then(|all| all.last());
    assert_eq!(target.map(|t| (t.address, t.port)), Some((ip("10.0.0.12"), 80)));
    assert_eq!(ingress.peers[&four("10.0.0.3")].mac, mac_of("n2", "ing"));
}

#[test]
fn names_lead_to_the_virtual_address_and_to_tasks() {
    let names = names(&network_entries());
    let on = |name: &str| -> Vec<String> {
        let found = names["mesh"]
            .get(name)
            .map(|n| n.addresses.clone())
            .unwrap_or_default();
        found.iter().map(ToString::to_string).collect()
    };
    assert_eq!(on("web"), ["10.0.1.2"]);
    assert_eq!(on("front"), ["10.0.1.2"]);
    assert_eq!(on("tasks.web"), ["10.0.1.11", "10.0.1.12"]);
    assert_eq!(on("web.11.t1"), ["10.0.1.11"]);
    assert!(on("web.13.t3").is_empty(), "it does not run yet");
}

#[test]
fn a_starting_task_has_only_its_own_names() {
    let mut entries = network_entries();
    let resolve = |entries: &BTreeMap<String, NetworkEntry>, name: &str| -> Vec<String> {
        let found = names(entries)["mesh"].get(name).cloned().unwrap_or_default();
        found.addresses.iter().map(ToString::to_string).collect()
    };
    if let Some(NetworkEntry::Endpoint(task)) = entries.get_mut("e/t3") {
        task.starting = true;
        task.hostname = "p-3".into();
    }
    assert_eq!(resolve(&entries, "web.13.t3"), ["10.0.1.13"]);
    assert_eq!(resolve(&entries, "p-3"), ["10.0.1.13"]);
    assert_eq!(resolve(&entries, "tasks.web"), ["10.0.1.11", "10.0.1.12"]);
    // The task that it replaces is still healthy.
    if let Some(NetworkEntry::Endpoint(task)) = entries.get_mut("e/t1") {
        task.hostname = "p-3".into();
    }
    assert_eq!(resolve(&entries, "p-3"), ["10.0.1.11"]);
}

#[test]
fn an_encrypted_network_is_never_planned_plain() {
    let mut network_entries = network_entries();
    if let Some(NetworkEntry::Network(network)) = network_entries.get_mut("n/mesh") {
        network
            .spec
            .driver_options
            .insert("encrypted".into(), String::new());
    }
    let plan = plan("abcdef01", &NodeId::from("n1"), &network_entries);
    assert!(!plan.segments.contains_key("mesh"));
    assert!(plan.problems["mesh"].why.contains("encrypted"));
    assert_eq!(plan.tunnel, None);

    // With a key of its own it goes by the tunnel, to those who have one, too.
    for (node, key) in [("p/n1", 1), ("p/n2", 2)] {
        if let Some(NetworkEntry::Peer(peer)) = network_entries.get_mut(node) {
            peer.key = write_key(&[key; 32]);
        }
    }
    let whole = self::plan("abcdef01", &NodeId::from("n1"), &network_entries);
    let mesh = &whole.segments["mesh"];
    assert_eq!(mesh.tunnel.as_deref(), Some("owabcdef"));
    assert_eq!(mesh.mtu.link, 1390);
    assert_eq!(whole.segments["ing"].tunnel, None);
    let tunnel = whole.tunnel.unwrap();
    assert_eq!((tunnel.port, tunnel.vxlan_port, tunnel.mtu), (4790, 4789, 1440));
    assert_eq!(tunnel.vnis, [mesh.vni].into());
    let addr = mesh.forwarding.values().next().unwrap();
    assert_eq!(tunnel.peers, [([2; 32], *addr)].into());

    // The former node of a reinstalled host does not compete for its address.
    let mut reinstalled = network_entries.clone();
    let mut former = reinstalled["p/n2"].clone();
    if let NetworkEntry::Peer(peer) = &mut former {
        (peer.node, peer.key, peer.lost) = ("n9".into(), write_key(&[9; 32]), true);
    }
    reinstalled.insert("p/n9".into(), former);
    let replaced = self::plan("abcdef01", &NodeId::from("n1"), &reinstalled);
    assert_eq!(replaced.tunnel.unwrap().peers, tunnel.peers);

    if let Some(NetworkEntry::Peer(peer)) = network_entries.get_mut("p/n2") {
        peer.key = "no key".into();
    }
    let without = self::plan("abcdef01", &NodeId::from("n1"), &network_entries);
    assert!(without.segments["mesh"].forwarding.is_empty());
    assert!(without.tunnel.unwrap().peers.is_empty());
}

#[test]
fn a_network_with_ipv6_has_everything_in_both_families() {
    let mut network_entries = network_entries();
    for (key, subnet) in [("n/mesh", "fd00:1::"), ("n/ing", "fd00:2::")] {
        if let Some(NetworkEntry::Network(network)) = network_entries.get_mut(key) {
            network.subnets.push(Subnet {
                subnet: format!("{subnet}/64"),
                gateway: format!("{subnet}1"),
                ..Default::default()
            });
        }
    }
    let plan = plan("abcdef01", &NodeId::from("n1"), &network_entries);
    let mesh = &plan.segments["mesh"];
    assert_eq!(mesh.neighbours[&ip("fd00:1::a00:10c")], mac_of("t2", "mesh"));
    let vip = Vip::Address(ip("fd00:1::a00:102"));
    assert_eq!(
        led(&mesh.balance, vip),
        [ip("fd00:1::a00:10b"), ip("fd00:1::a00:10c")]
    );
    let ingress = plan.ingress.as_ref().unwrap();
    assert_eq!(ingress.address6.unwrap().to_string(), "fd00:2::a00:2/64");
    assert_eq!(ingress.routes[&ip("fd00:2::a00:c")], ip("fd00:2::a00:3"));
    let target = ingress
        .balance
        .get(&Vip::Port6(6, 8080))
        .and_then(|all| all.last());
    assert_eq!(
        target.map(|t| (t.address, t.port)),
        Some((ip("fd00:2::a00:c"), 80))
    );
    let four = plan.without_six();
    let mesh = &four.segments["mesh"];
    assert!(mesh.six.is_none() && mesh.neighbours.len() == 2 && mesh.balance.iter().count() == 1);
    assert!(
        four.ingress
            .is_some_and(|i| i.address6.is_none() && i.balance.iter().count() == 1)
    );
    let names = names(&network_entries);
    let web: Vec<_> = names["mesh"]["web"]
        .addresses
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(web, ["10.0.1.2", "fd00:1::a00:102"]);
}

/// The view of `n1`, with the task `tN` on each node `nN` in the given state.
fn layout_with(states: [&str; 3]) -> Layout {
    let mut entries = network_entries();
    let mut avoided = Avoided::default();
    for (n, state) in (1_u8..).zip(states) {
        let node = format!("n{n}");
        let mut peer = peer(&node, &format!("192.0.2.{n}"), &format!("10.0.0.{}", n + 1));
        let mut task = task(
            &format!("t{n}"),
            &node,
            10 + n,
            !["lost", "stopped"].contains(&state),
        );
        if let (NetworkEntry::Peer(peer), NetworkEntry::Endpoint(task)) = (&mut peer, &mut task) {
            (peer.degraded, peer.isolated) = (state == "degraded", state == "isolated");
            task.unattended = state == "silent";
            (peer.lost, task.fallback) = (state == "lost", state == "lost");
        }
        if state == "stalled" {
            avoided.stalled.insert(node.as_str().into());
        }
        if state == "down" {
            avoided.down.insert(format!("t{n}").into());
        }
        if state.starts_with("cut") {
            avoided.broken.insert(Path {
                node: node.as_str().into(),
                encrypted: state == "cut tunnel",
            });
        }
        entries.extend([peer, task].map(|entry| (entry.key(), entry)));
    }
    let mut layout = Layout::of("abcdef01", &"n1".into(), shared(&entries));
    layout.avoid(avoided);
    layout
}

#[test]
fn addresses_ports_names_and_the_proxy_use_the_best_tasks() {
    for (states, expected) in [
        (["ok", "degraded", "lost"], vec![11]),
        (["stopped", "degraded", "lost"], vec![12]),
        (["stopped", "lost", "lost"], vec![12, 13]),
        (["stopped", "cut", "lost"], vec![13]),
        (["stopped", "cut", "stopped"], vec![12]),
        (["degraded", "cut", "isolated"], vec![11]),
        (["ok", "ok", "silent"], vec![11, 12]),
        (["ok", "silent", "silent"], vec![11, 12, 13]),
        (["stopped", "silent", "lost"], vec![12]),
        (["isolated", "ok", "ok"], vec![11]),
        (["ok", "cut tunnel", "cut"], vec![11, 12]),
        (["degraded", "stalled", "stalled"], vec![11]),
        (["stopped", "stalled", "lost"], vec![12]),
        (["stopped", "stalled", "cut"], vec![12]),
        (["ok", "down", "ok"], vec![11, 13]),
        (["stopped", "down", "cut"], vec![13]),
        (["stopped", "down", "down"], vec![12, 13]),
    ] {
        let layout = layout_with(states);
        let on = |net: u8| Vec::from_iter(expected.iter().map(|last: &u8| IpAddr::from([10, 0, net, *last])));
        let (mesh, ingress) = (
            &layout.plan().segments["mesh"],
            layout.plan().ingress.as_ref().unwrap(),
        );
        assert_eq!(
            led(&mesh.balance, Vip::Address(ip("10.0.1.2"))),
            on(1),
            "{states:?}"
        );
        assert_eq!(led(&ingress.balance, Vip::Port(6, 8080)), on(0), "{states:?}");
        let outranked = layout.outranked_tasks();
        for (n, state) in (1_u8..).zip(states) {
            assert_eq!(
                outranked.iter().any(|task| task.as_str() == format!("t{n}")),
                state != "stopped" && !expected.contains(&(10 + n)),
                "{states:?}"
            );
        }
        let names = &layout.names()["mesh"];
        assert_eq!(
            Vec::from_iter(names["tasks.web"].addresses.clone()),
            on(1),
            "{states:?}"
        );
        // An avoided task keeps its name, and the routes that its connections use.
        assert!(names.contains_key("web.12.t2"), "{states:?}");
        assert_eq!(
            (ingress.routes.len(), mesh.forwarding.len()),
            (2, 2),
            "{states:?}"
        );
    }
}

#[test]
fn a_node_reports_its_own_tasks_that_are_down() {
    let id = |n: usize| format!("{n:07}abcdefghijklmnopqr");
    let set = |layout: &mut Layout, n: usize, live: bool| {
        let mut entry = task(&id(n), "n2", 50, live);
        if let NetworkEntry::Endpoint(task) = &mut entry {
            task.starting = !live;
            task.attachments.retain(|_| n == 0);
        }
        layout.change([(entry.key(), Some(entry.into()))].into());
    };
    let [mut other, mut own] =
        ["n1", "n2"].map(|node| Layout::of("abcdef01", &node.into(), shared(&network_entries())));
    let read = |other: &Layout, node: &str, report: &str| {
        let tasks = other.read_down_report(&node.into(), report);
        Vec::from_iter(tasks.iter().map(ToString::to_string))
    };
    set(&mut own, 0, false);
    set(&mut other, 0, false);
    assert!(read(&other, "n2", &own.down_report()).is_empty());
    set(&mut other, 0, true);
    assert_eq!(read(&other, "n2", &own.down_report()), [id(0)]);
    assert!(read(&other, "n3", &own.down_report()).is_empty());
    assert!(read(&other, "n2", "0 \0 ~~~ é").is_empty());
    assert!(own.outranked_tasks().iter().any(|task| task.as_str() == id(0)));
    assert!(
        own.down_addresses()
            .any(|address| address == Ipv4Addr::new(10, 0, 0, 50))
    );
    set(&mut own, 0, true);
    assert!(read(&other, "n2", &own.down_report()).is_empty());

    (1..300).for_each(|n| set(&mut own, n, false));
    assert!(own.down_report().len() <= REPORT_BYTES_MAX);
}

#[test]
fn a_bare_kernel_is_no_evidence_of_living_tasks() {
    let paths = layout_with(["ok", "lost", "stopped"]).paths();
    let targets = |probe: HostProbe| Vec::from_iter(probe.pings.iter().map(|ping| ping.target.1.to_string()));
    assert_eq!(
        targets(paths.liveness_probe(&"n2".into(), Evidence::Tasks)),
        ["10.0.1.12", "10.0.0.12"]
    );
    assert_eq!(
        paths.liveness_probe(&"n3".into(), Evidence::Tasks),
        HostProbe::default()
    );
    assert_eq!(
        targets(paths.path_probe(&Path {
            node: "n3".into(),
            encrypted: false
        })),
        ["10.0.0.2"]
    );
}

#[test]
fn a_task_departs_once_when_it_is_given_up_or_its_entry_goes() {
    let (mut entries, mut seen) = (network_entries(), Departures::default());
    let mut departed = |entries: &BTreeMap<String, NetworkEntry>| {
        let layout = Layout::of("abcdef01", &NodeId::from("n1"), shared(entries));
        layout.departed(&mut seen).remove("mesh")
    };
    let only = |task| {
        Some(Departed {
            tasks: [ip(task)].into(),
            services: [ip("10.0.1.2")].into(),
        })
    };
    assert_eq!(departed(&entries), None, "t3 may be draining");

    for entry in entries.values_mut() {
        match entry {
            NetworkEntry::Peer(peer) => peer.lost = peer.node.as_str() == "n2",
            NetworkEntry::Endpoint(task) if task.task.as_str() == "t2" => {
                (task.live, task.fallback) = (false, true)
            }
            _ => {}
        }
    }
    assert_eq!(departed(&entries), only("10.0.1.13"), "t2 is still wanted");
    assert_eq!(departed(&entries), None);

    entries.remove("e/t2");
    entries.remove("e/t3");
    assert_eq!(departed(&entries), only("10.0.1.12"));

    entries.remove("e/t1");
    entries.insert("e/t4".into(), task("t4", "n1", 11, true));
    assert_eq!(departed(&entries), None, "the address has a new task");
}
