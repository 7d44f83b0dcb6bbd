//! What users change, and what happens to hosts and leaders.

use super::{Host, World};
use crate::plane::agents::Agent;
use shoal_node_core_cluster::allocator::{SubnetRequest, networks};
use shoal_node_core_cluster::concern::Touched;
use shoal_node_core_cluster::{Memory, data, mesh};
use shoal_raft_objects::network::OVERLAY;
use shoal_raft_objects::node::Role;
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{
    Cluster, FeatureLevel, Kind, NetworkSpec, Node, NodeId, NodeState, Object, Service, ServiceId,
    ServiceSpec, UpdateStatus, Write,
};

impl World {
    /// From now on nodes are told of each other as in a large cluster.
    pub fn end_full_mesh(&mut self) {
        let Some(mut cluster) = self.state.cluster().map(|cluster| (**cluster).clone()) else {
            return;
        };
        cluster
            .spec
            .annotations
            .labels
            .insert(mesh::LIMIT_LABEL.into(), "0".into());
        let touched = cluster.meta.touched;
        self.must(vec![Write::Update {
            object: cluster.into(),
            touched,
        }]);
    }

    /// From now on volumes are modelled, recorded, and can have standby copies.
    pub fn add_disks(&mut self) {
        self.hosts
            .values_mut()
            .for_each(|host| host.agent.disk = Some(Default::default()));
        for id in self.hosts.keys().cloned().collect::<Vec<_>>() {
            self.redescribe(id.as_str(), |node| {
                node.description.images_addr = format!("{id}:2377")
            });
        }
        let mut cluster = Cluster::clone(self.state.cluster().expect("a cluster"));
        cluster.required_levels.nodes = FeatureLevel::CURRENT;
        self.must(vec![Write::Update {
            touched: cluster.meta.touched,
            object: cluster.into(),
        }]);
    }

    pub fn join(&mut self, name: &str, role: Role) {
        let mut node = Node {
            id: name.into(),
            role,
            ..Default::default()
        };
        node.spec.role = role;
        node.description.hostname = name.to_owned();
        node.description.os = "linux".into();
        node.description.architecture = "x86_64".into();
        node.description.nano_cpus = 4_000_000_000;
        node.description.memory_bytes = 8 << 30;
        node.description.set_feature_level(FeatureLevel::CURRENT);
        node.status.state = NodeState::Ready;
        node.status.since = self.now;
        let id = node.id.clone();
        self.must(vec![Write::Create(Object::from(node))]);
        let host = Host {
            agent: Agent::new(id.clone()),
            connected: true,
            alive: true,
            responds: false,
            wall_error: 0,
            sent: None,
            touched: Touched::default(),
            next_beat: self.now,
        };
        self.hosts.insert(id, host);
    }

    /// A cluster network with this subnet; its id is its name.
    pub fn network(&mut self, name: &str, subnet: &str, ingress: bool) {
        let mut spec = NetworkSpec {
            driver: OVERLAY.into(),
            ingress,
            ..Default::default()
        };
        spec.annotations.name = name.to_owned();
        let subnet = SubnetRequest {
            subnet: subnet.to_owned(),
            ..Default::default()
        };
        let network = networks::network(&self.state, name.into(), spec, &[subnet]);
        let network = network.expect("a network that fits");
        self.must(vec![Write::Create(Object::from(network))]);
    }

    pub fn service(&self, name: &str) -> Option<Service> {
        self.state.service_named(name).map(|s| Service::clone(s))
    }

    pub fn create(&mut self, spec: ServiceSpec) -> ServiceId {
        let service = Service {
            id: ServiceId::draw(&mut self.dice),
            spec,
            ..Default::default()
        };
        let id = service.id.clone();
        self.must(vec![Write::Create(Object::from(service))]);
        id
    }

    /// A user's change of a service; a name that does not exist changes nothing.
    pub fn change(&mut self, name: &str, change: impl FnOnce(&mut Service)) {
        if let Some(mut service) = self.service(name) {
            let stored = service.clone();
            change(&mut service);
            if service.update_status == stored.update_status {
                shoal_node_core_cluster::keep_working_spec(&self.state, &stored, &mut service, self.now);
            }
            let version = service.meta.version;
            self.must(vec![Write::Spec {
                object: Object::from(service),
                version,
            }]);
        }
    }

    /// `docker service rollback`; changes nothing without a previous spec.
    pub fn roll_back(&mut self, name: &str) {
        if let Some(mut previous) = self.service(name).and_then(|service| service.previous_spec) {
            let started_at = Some(self.now);
            self.change(name, |service| {
                data::protection::roll_back(&service.spec, &mut previous);
                service.spec = previous;
                service.update_status = Some(UpdateStatus {
                    state: UpdateState::RollbackStarted,
                    started_at,
                    message: "manually requested rollback".into(),
                    ..Default::default()
                });
            });
        }
    }

    /// Every running container of the service dies.
    pub fn crash(&mut self, service: &str) {
        for host in self.hosts.values_mut() {
            host.agent.crash(service, self.now);
        }
    }

    pub fn change_node(&mut self, name: &str, change: impl FnOnce(&mut Node)) {
        if let Some(node) = self.state.node(&name.into()) {
            let mut node = Node::clone(node);
            change(&mut node);
            let version = node.meta.version;
            self.must(vec![Write::Spec {
                object: Object::from(node),
                version,
            }]);
        }
    }

    /// What a node says of itself changed.
    pub fn redescribe(&mut self, name: &str, change: impl FnOnce(&mut Node)) {
        if let Some(node) = self.state.node(&name.into()) {
            let mut node = Node::clone(node);
            change(&mut node);
            let touched = node.meta.touched;
            self.must(vec![Write::Update {
                object: Object::from(node),
                touched,
            }]);
        }
    }

    pub fn remove(&mut self, service: &str) {
        if let Some(service) = self.service(service) {
            self.must(vec![Write::Delete {
                kind: Kind::Service,
                id: service.id.as_str().to_owned(),
                touched: None,
            }]);
        }
    }

    pub fn remove_node(&mut self, name: &str) {
        self.hosts.remove(&name.into());
        self.expel(name);
    }

    /// `node rm --force`, while the host keeps running.
    pub fn expel(&mut self, name: &str) {
        self.disconnect(name);
        self.must(vec![Write::Delete {
            kind: Kind::Node,
            id: name.to_owned(),
            touched: None,
        }]);
    }

    /// The host and everything on it is gone at once.
    pub fn kill(&mut self, name: &str) {
        if let Some(host) = self.hosts.get_mut(&name.into()) {
            host.alive = false;
            host.responds = false;
            host.sent = None;
            host.agent.lose_everything();
        }
    }

    /// The host announces its shutdown, if it can.
    pub fn shut_down(&mut self, name: &str) {
        if self
            .hosts
            .get(&name.into())
            .is_some_and(|host| host.alive && host.connected)
        {
            self.memory.liveness.left(&name.into());
        }
        self.kill(name);
    }

    /// Nothing is decided until the next leader. Returns the nodes that have lost their sessions.
    pub fn lose_quorum(&mut self) -> Vec<NodeId> {
        let connected = self.hosts.values().filter(|host| host.connected);
        let connected: Vec<_> = connected.map(|host| host.agent.id.clone()).collect();
        connected.iter().for_each(|id| self.disconnect(id.as_str()));
        (self.reports, self.leader_wakes) = Default::default();
        connected
    }

    /// A killed host comes back, empty.
    pub fn boot(&mut self, name: &str) {
        if let Some(host) = self.hosts.get_mut(&name.into()) {
            host.alive = true;
            host.next_beat = self.now;
        }
    }

    pub fn disconnect(&mut self, name: &str) {
        if let Some(host) = self.hosts.get_mut(&name.into()) {
            host.connected = false;
            host.responds = false;
            host.sent = None;
        }
    }

    /// The daemon falls silent, and the host keeps responding on the data path.
    pub fn silence(&mut self, name: &str) {
        self.disconnect(name);
        if let Some(host) = self.hosts.get_mut(&name.into()) {
            host.responds = host.alive;
        }
    }

    /// A new leader among managers that have all just started.
    pub fn start_cold(&mut self) {
        self.change_leader();
        self.memory.liveness.cold_start(self.now);
    }

    pub fn connect(&mut self, name: &str) {
        if let Some(host) = self.hosts.get_mut(&name.into()) {
            host.connected = true;
            host.next_beat = self.now;
        }
    }

    /// Another manager leads: nothing that the old one remembered is left. Sessions go on.
    pub fn change_leader(&mut self) {
        self.memory = Memory::new(self.now);
        self.leader_wakes = Some(self.now);
    }
}
