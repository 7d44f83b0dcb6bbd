//! Subnets and settings that follow from the nodes' reports.

use super::{
    DEFAULT_POOL, HostNetworks, Pools, Quarantine, SubnetRequest, allocate, networks, renumber, settings,
};
use crate::draft::Draft;
use shoal_node_core_network::overlay::mtu::Mtu;
use shoal_raft_objects::node::Underlay;
use shoal_raft_objects::service::NetworkAttachmentConfig;
use shoal_raft_objects::{
    Cluster, FeatureLevel, Kind, Network, NetworkSpec, Node, Object, Proposal, Service, ServiceId, Time,
    Write,
};
use shoal_raft_store::{Outcome, State, snapshot};
use std::net::Ipv4Addr;

fn create(state: &mut State, object: impl Into<Object>) {
    let proposal = Proposal {
        writes: vec![Write::Create(object.into())],
        ..Proposal::default()
    };
    assert!(matches!(
        state.apply(state.applied() + 1, &proposal),
        Outcome::Applied(_)
    ));
}

fn node(address: &str, routes: &str, mtu: u32) -> Node {
    let mut node = Node {
        id: address.into(),
        ..Node::default()
    };
    node.description.set_feature_level(FeatureLevel::V8);
    node.description.underlay = Some(Box::new(Underlay {
        addresses: vec![address.into()],
        routes: routes.split_whitespace().map(Into::into).collect(),
        mtu: Some(mtu),
        ..Underlay::default()
    }));
    node
}

fn cluster(pool: &str, node: Node) -> State {
    let mut state = State::default();
    create(
        &mut state,
        Cluster {
            id: "c".into(),
            default_addr_pool: vec![pool.into()],
            ..Cluster::default()
        },
    );
    create(&mut state, node);
    state
}

fn overlay(state: &State, name: &str, subnet: &str) -> Result<Network, networks::Error> {
    let mut spec = NetworkSpec {
        driver: "overlay".into(),
        ingress: name == "ingress",
        ..NetworkSpec::default()
    };
    spec.annotations.name = name.into();
    let request = SubnetRequest {
        subnet: subnet.into(),
        ..SubnetRequest::default()
    };
    networks::network(state, name.into(), spec, &[request])
}

#[test]
fn subnets_keep_away_from_the_hosts_networks() {
    #[rustfmt::skip]
    let cases = [
        (DEFAULT_POOL, "10.0.0.2/32", "", "10.232.0.0/24", "10.255.0.0/16"),
        (DEFAULT_POOL, "10.0.0.2/32", "10.232.0.0/16 10.255.3.0/24", "10.233.0.0/24", "10.254.0.0/16"),
        (DEFAULT_POOL, "10.0.0.2/32", "10.0.0.0/8", "172.16.0.0/24", "172.16.240.0/20"),
        (DEFAULT_POOL, "10.0.0.2/8", "172.16.0.0/12", "198.18.0.0/24", "198.19.224.0/19"),
        (DEFAULT_POOL, "10.128.0.2/32", "", "10.0.0.0/24", "10.127.0.0/16"),
        ("10.0.0.0/12", "10.0.0.2/32", "", "10.1.0.0/24", "10.15.0.0/16"),
        ("10.0.0.0/17", "10.0.0.2/32", "10.0.0.0/16", "10.0.1.0/24", "10.0.120.0/21"),
    ];
    for (pool, address, routes, first, ingress) in cases {
        let state = cluster(pool, node(address, routes, 1500));
        for (name, expected) in [("app", first), ("ingress", ingress)] {
            let network = overlay(&state, name, "").unwrap();
            assert_eq!(network.subnets[0].subnet, expected, "{pool} {address} {routes}");
            assert_eq!(HostNetworks::of(&state).overlap(&network), None);
        }
    }
}

#[test]
fn an_older_nodes_address_can_exhaust_the_pool() {
    let mut old = Node {
        id: "old".into(),
        ..Node::default()
    };
    old.status.addr = "10.0.0.2".into();
    let error = overlay(&cluster("10.0.0.0/24", old), "app", "").unwrap_err();
    assert!(error.to_string().ends_with("give this one a subnet"), "{error}");
}

#[test]
fn an_overlap_is_reported_until_the_subnet_changes() {
    for (subnet, hides_host) in [("10.0.0.0/24", true), ("10.0.1.0/24", false)] {
        let mut state = cluster(DEFAULT_POOL, node("10.0.0.2/32", "10.0.0.0/16", 1450));
        let mut network = overlay(&state, "app", subnet).unwrap();
        create(&mut state, network.clone());
        let overlap = HostNetworks::of(&state).overlap(&network).unwrap();
        assert_eq!(overlap.hides_host, hides_host);
        assert_eq!(overlap.remedy, "shoal network update app --subnet auto");
        for bad in ["10.0.0.0/25", "10.0.0.0/8", "fd00::/64", "10.9.0.1/24", "any"] {
            assert!(
                renumber::begin(&state, &mut network.clone(), bad).is_err(),
                "{bad}"
            );
        }
        for wanted in ["10.0.200.0/24", "auto"] {
            renumber::begin(&state, &mut network, wanted).unwrap();
            assert_eq!(renumber::progress(&state, &network).subnet, "10.0.200.0/24");
        }
    }
}

#[test]
fn a_narrower_node_lowers_the_mtu_unless_one_is_older() {
    for (level, expected) in [(FeatureLevel::V8, 1230), (FeatureLevel::V7, 1400)] {
        let mut state = cluster(DEFAULT_POOL, node("10.0.0.1/32", "", 1450));
        let network = overlay(&state, "app", "").unwrap();
        create(&mut state, network);
        let mut narrow = node("10.0.0.2/32", "", 1280);
        narrow.description.set_feature_level(level);
        create(&mut state, narrow);
        let mut draft = Draft::new(&state, Time::ZERO);
        settings::update_networks(&mut draft, true);
        for proposal in draft.finish(10) {
            state.apply(state.applied() + 1, &proposal);
        }
        assert_eq!(
            Mtu::of(&state.network(&"app".into()).unwrap().spec).link,
            expected
        );
    }
}

/// Creates a service on the network `app`, under a new leader to which no node has reported.
fn virtual_ip(state: &mut State, id: &str, name: &str) -> Ipv4Addr {
    let id = ServiceId::from(id);
    let mut service = Service {
        id: id.clone(),
        ..Service::default()
    };
    service.spec.name = name.into();
    service.spec.task_template.networks.push(NetworkAttachmentConfig {
        target: "app".into(),
        ..Default::default()
    });
    create(state, service);
    let (view, mut quarantine) = (state.clone(), Quarantine::default());
    quarantine.update(&view, 0);
    let mut pools = Pools::new(&view, &mut quarantine, 0, Default::default());
    let mut draft = Draft::new(&view, Time::ZERO);
    assert!(allocate(&mut draft, &mut pools, &id));
    for proposal in draft.finish(10) {
        state.apply(state.applied() + 1, &proposal);
    }
    state.service(&id).unwrap().endpoint.virtual_ips[0].address
}

#[test]
fn a_service_that_is_created_again_gets_its_virtual_ip_back() {
    let mut state = cluster(DEFAULT_POOL, node("10.0.0.1/32", "", 1450));
    let network = overlay(&state, "app", "").unwrap();
    create(&mut state, network);
    let first = virtual_ip(&mut state, "s1", "web");
    let removal = Proposal {
        writes: vec![Write::Delete {
            kind: Kind::Service,
            id: "s1".into(),
            touched: None,
        }],
        ..Proposal::default()
    };
    state.apply(state.applied() + 1, &removal);
    let mut decoder = snapshot::Decoder::default();
    for chunk in snapshot::encode(&state, 1 << 20) {
        decoder.push(&chunk.unwrap()).unwrap();
    }
    let mut state = decoder.finish().unwrap();
    assert_ne!(virtual_ip(&mut state, "s2", "other"), first);
    assert_eq!(virtual_ip(&mut state, "s3", "web"), first);
}
