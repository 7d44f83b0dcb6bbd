//! What one node has to know of the cluster's networks: those that its tasks are on and the one that published ports are
//! answered on, with every endpoint there, the services, and the nodes that they are on.
//!
//! Every node is on the ingress network. Outside a full [`mesh`], only a node that has a task there is told of all others: any
//! of them may pass it a client.

use crate::allocator::fixed;
use crate::concern::{Topic, Touched};
use crate::secret_versions::STACK_LABEL;
use crate::task::{is_desired, is_lost, occupies};
use crate::{mesh, port_options, target_ports};
use shoal_node_core_host::task::addresses::has_fixed;
use shoal_raft_objects::network_entry::{EndpointEntry, PeerEntry, ServiceEntry};
use shoal_raft_objects::{
    Attachment, ConditionKind, FeatureLevel, NetworkEntry, NetworkId, Node, NodeId, PortConfig, Service,
    ServiceId, Task, TaskState,
};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Docker's, where the cluster does not say.
const DATA_PATH_PORT: u16 = 4789;

/// By [`NetworkEntry::key`].
pub type NetworkEntries = BTreeMap<String, Arc<NetworkEntry>>;

/// The result of [`target_ports::choose`], for the few services that have one.
pub type ChosenPorts = BTreeMap<ServiceId, Vec<PortConfig>>;

pub fn of_node(view: &State, visible: &Visible) -> (NetworkEntries, ChosenPorts) {
    let services = visible
        .networks
        .iter()
        .flat_map(|id| view.services_of_network(id));
    let chosen = visible.choose_ports(view, services.map(|service| &service.id).collect());
    let mut network_entries = BTreeMap::new();
    let mut add = |entry: NetworkEntry| {
        network_entries.insert(entry.key(), Arc::new(entry));
    };
    let mut peers = BTreeSet::from([&visible.node]);
    let mut tasks = BTreeSet::new();
    for id in &visible.networks {
        if let Some(network) = view.network(id) {
            add(NetworkEntry::Network(shoal_raft_objects::Network::clone(network)));
        }
        for task in view.tasks_of_network(id).filter(|task| tasks.insert(&task.id)) {
            if let Some(entry) = visible.task(view, task, &chosen) {
                peers.insert(&task.node_id);
                add(entry);
            }
        }
        for service in view.services_of_network(id) {
            visible.service(service, &chosen).map(&mut add);
        }
    }
    let others = view
        .nodes()
        .iter()
        .filter(|node| visible.all_nodes || !node.fenced.is_empty());
    peers.extend(others.map(|node| &node.id));
    peers
        .into_iter()
        .filter_map(|id| visible.peer(view, id))
        .for_each(add);
    (network_entries, chosen)
}

/// Updates `chosen`, and returns the services for which it has changed.
fn renew_ports(
    view: &State,
    visible: &Visible,
    chosen: &mut ChosenPorts,
    touched: &Touched,
) -> BTreeSet<ServiceId> {
    let conflicts = |task: &&Arc<Task>| {
        let service = view.service(&task.service_id);
        service.is_some_and(|service| target_ports::conflicts(task, &service.endpoint.ports))
    };
    let tasks = touched.tasks.iter().filter_map(|id| view.task(id));
    let of_tasks = tasks.filter(conflicts).map(|task| &task.service_id);
    let before = std::mem::take(chosen);
    let services = before.keys().chain(&touched.services).chain(of_tasks);
    *chosen = visible.choose_ports(view, services.collect());
    let either = before.keys().chain(chosen.keys());
    either
        .filter(|id| before.get(*id) != chosen.get(*id))
        .cloned()
        .collect()
}

/// Brings what a node was told to the present when only the `touched` objects may have changed. Answers what is new or
/// different, and the keys of what is gone.
pub fn renew(
    view: &State,
    visible: &Visible,
    network_entries: &mut NetworkEntries,
    chosen: &mut ChosenPorts,
    touched: &Touched,
) -> (Vec<Arc<NetworkEntry>>, Vec<String>) {
    let mut now: BTreeMap<String, Option<NetworkEntry>> = BTreeMap::new();
    // With the nodes that tasks came to or went from.
    let mut nodes = touched.nodes.clone();
    // A task's entry depends on whether its node is in service.
    let of_nodes = touched.nodes.iter().flat_map(|id| view.tasks_of_node(id));
    let of_nodes = of_nodes.filter(|task| visible.shows(task)).map(|task| &task.id);
    // Tasks that share a fixed address decide each other's entries.
    let sharing = touched
        .tasks
        .iter()
        .filter_map(|id| view.task(id))
        .filter(|task| has_fixed(&task.spec));
    let sharing = sharing
        .flat_map(|task| view.tasks_of_service(&task.service_id))
        .map(|task| &task.id);
    // A port's target and its tasks change together.
    let switched = renew_ports(view, visible, chosen, touched);
    let of_switched = switched.iter().flat_map(|id| view.tasks_of_service(id));
    let of_switched = of_switched.map(|task| &task.id);
    for id in touched
        .tasks
        .iter()
        .chain(of_nodes)
        .chain(sharing)
        .chain(of_switched)
    {
        let key = format!("e/{id}");
        let entry = view.task(id).and_then(|task| visible.task(view, task, chosen));
        for either in [network_entries.get(&key).map(Arc::as_ref), entry.as_ref()] {
            if let Some(NetworkEntry::Endpoint(endpoint)) = either {
                nodes.insert(endpoint.node.clone());
            }
        }
        now.insert(key, entry);
    }
    for id in touched.services.union(&switched) {
        let entry = view
            .service(id)
            .and_then(|service| visible.service(service, chosen));
        now.insert(format!("s/{id}"), entry);
    }
    now.extend(nodes.iter().map(|id| (format!("p/{id}"), visible.peer(view, id))));
    let (mut new, mut gone) = (Vec::new(), Vec::new());
    for (key, entry) in now {
        match entry {
            None if network_entries.remove(&key).is_some() => gone.push(key),
            None => {}
            Some(entry) if network_entries.get(&key).is_some_and(|told| **told == entry) => {}
            Some(entry) => {
                let entry = Arc::new(entry);
                network_entries.insert(key, entry.clone());
                new.push(entry);
            }
        }
    }
    (new, gone)
}

/// What one node sees of the others: what is on its networks.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Visible {
    node: NodeId,
    networks: BTreeSet<NetworkId>,
    /// Also the nodes that have no task there.
    all_nodes: bool,
    port: u16,
}

impl Visible {
    pub fn of(view: &State, node: &NodeId) -> Visible {
        let tasks = view.tasks_of_node(node).filter(|task| occupies(task));
        let mut networks: BTreeSet<_> = tasks
            .flat_map(|task| &task.networks)
            .map(|on| on.network.clone())
            .collect();
        let mut all_nodes = mesh::is_full(view);
        for ingress in view.node(node).into_iter().flat_map(|n| &n.attachments) {
            all_nodes |= !networks.insert(ingress.network.clone());
        }
        Visible {
            node: node.clone(),
            networks,
            all_nodes,
            port: port(view),
        }
    }

    /// The changes that the node's session has to hear of.
    pub fn topics(&self) -> BTreeSet<Topic> {
        let networks = self.networks.iter().cloned().map(Topic::Network);
        let own = Topic::Node(self.node.clone());
        networks
            .chain([own])
            .chain(self.all_nodes.then_some(Topic::AnyNode))
            .collect()
    }

    fn shows(&self, task: &Task) -> bool {
        occupies(task) && task.networks.iter().any(|on| self.networks.contains(&on.network))
    }

    fn choose_ports(&self, view: &State, services: BTreeSet<&ServiceId>) -> ChosenPorts {
        services
            .into_iter()
            .filter_map(|id| view.service(id))
            .filter(|service| service.networks().any(|id| self.networks.contains(&id)))
            .filter_map(|service| {
                Some((
                    service.id.clone(),
                    target_ports::choose(view, service, &self.node)?,
                ))
            })
            .collect()
    }

    fn task(&self, view: &State, task: &Task, chosen: &ChosenPorts) -> Option<NetworkEntry> {
        let node = || view.node(&task.node_id).map(|node| &**node);
        let is_on = |id: &NetworkId| self.networks.contains(id) && !fixed::yields(view, task, id);
        let mut entry = self.shows(task).then(|| endpoint(task, node(), is_on))?;
        // As a fallback it keeps its open connections and its own names.
        let ports = chosen.get(&task.service_id);
        if entry.live && ports.is_some_and(|ports| target_ports::conflicts(task, ports)) {
            (entry.live, entry.fallback) = (false, true);
        }
        Some(NetworkEntry::Endpoint(entry))
    }

    fn peer(&self, view: &State, id: &NodeId) -> Option<NetworkEntry> {
        let peer = view.node(id)?;
        let attachments = on(&self.networks, &peer.attachments);
        let by_address = !attachments.is_empty() && (self.all_nodes || *id == self.node);
        let fenced = on(&self.networks, &peer.fenced);
        (by_address || !fenced.is_empty() || view.tasks_of_node(id).any(|task| self.shows(task))).then(|| {
            NetworkEntry::Peer(PeerEntry {
                node: peer.id.clone(),
                name: peer.description.hostname.clone(),
                addr: peer.data_path().to_owned(),
                other_addresses: other_addresses(peer),
                port: self.port,
                key: peer.description.data_path_key.clone(),
                attachments,
                fenced,
                ..health(peer)
            })
        })
    }

    fn service(&self, service: &Service, chosen: &ChosenPorts) -> Option<NetworkEntry> {
        service_entry(service, &self.networks, chosen)
    }
}

/// A node behind a floating address, or without root, sends from the address that its host's routes choose.
pub(crate) fn other_addresses(node: &Node) -> Vec<std::net::Ipv4Addr> {
    let all = node.description.underlay.iter().flat_map(|own| &own.addresses);
    all.filter_map(|net| net.split('/').next())
        .filter(|address| *address != node.data_path())
        .filter_map(|address| address.parse().ok())
        .collect()
}

/// Whether the balancers avoid the tasks of this node.
pub(crate) fn is_avoided(node: &Node) -> bool {
    shoal_node_core_network::overlay::is_impaired(&health(node))
}

/// The part of a node's entry by which other nodes rank its tasks.
pub(crate) fn health(node: &Node) -> PeerEntry {
    use ConditionKind::{DataPathBroken, DiskFull, DiskHung, MemoryPressure};
    PeerEntry {
        lost: !node.is_in_service(),
        degraded: [DiskFull, DiskHung, MemoryPressure]
            .into_iter()
            .any(|kind| node.has_condition(kind)),
        isolated: node.has_condition(DataPathBroken),
        echoes: node.description.feature_level() >= FeatureLevel::V8,
        silent: node.is_in_service() && is_lost(Some(node)),
        ..PeerEntry::default()
    }
}

pub(crate) fn port(view: &State) -> u16 {
    let port = view.cluster().map_or(0, |c| c.data_path_port);
    let port = u16::try_from(port).ok().filter(|p| *p > 0);
    port.unwrap_or(DATA_PATH_PORT)
}

/// As nodes see it that are `on` some of its networks. `in_service` is that of its node.
pub(crate) fn endpoint(task: &Task, node: Option<&Node>, on: impl Fn(&NetworkId) -> bool) -> EndpointEntry {
    let container = task.status.container.as_ref();
    let in_service = node.is_some_and(Node::is_in_service);
    let is_in = |state| task.status.state == state && is_desired(task);
    EndpointEntry {
        task: task.id.clone(),
        service: task.service_id.clone(),
        node: task.node_id.clone(),
        name: task.name(),
        container: container.map(|c| c.container_id.clone()).unwrap_or_default(),
        hostname: container.map(|c| c.hostname.clone()).unwrap_or_default(),
        attachments: task
            .networks
            .iter()
            .filter(|attachment| on(&attachment.network))
            .cloned()
            .collect(),
        live: is_in(TaskState::Running) && in_service,
        fallback: is_in(TaskState::Running) && !in_service,
        unattended: in_service && is_lost(node) && !task.spec.networks.is_empty(),
        starting: is_in(TaskState::Starting) && in_service && container.is_some(),
    }
}

fn on(networks: &BTreeSet<NetworkId>, attachments: &[Attachment]) -> Vec<Attachment> {
    attachments
        .iter()
        .filter(|p| networks.contains(&p.network))
        .cloned()
        .collect()
}

fn service_entry(
    service: &Service,
    networks: &BTreeSet<NetworkId>,
    chosen: &ChosenPorts,
) -> Option<NetworkEntry> {
    let endpoint = &service.endpoint;
    let virtual_ips: Vec<_> = endpoint
        .virtual_ips
        .iter()
        .filter(|vip| networks.contains(&vip.network))
        .cloned()
        .collect();
    let named = &service.spec.task_template.networks;
    let mut on: Vec<NetworkId> = named.iter().map(|n| NetworkId::from(n.target.as_str())).collect();
    on.extend(virtual_ips.iter().map(|vip| vip.network.clone()));
    on.retain(|id| networks.contains(id));
    on.sort();
    on.dedup();
    if on.is_empty() {
        return None;
    }
    let aliases = named
        .iter()
        .map(|n| (NetworkId::from(n.target.as_str()), n.aliases.clone()))
        .filter(|(id, aliases)| on.contains(id) && !aliases.is_empty());
    let published = || target_ports::published(service).cloned().collect();
    let ports: Vec<PortConfig> = chosen.get(&service.id).cloned().unwrap_or_else(published);
    let named = |label: &str| port_options::named(&service.spec.labels, label, ports.iter());
    let container = service.spec.task_template.container_spec.as_ref();
    Some(NetworkEntry::Service(ServiceEntry {
        stack: service.spec.labels.get(STACK_LABEL).cloned().unwrap_or_default(),
        hostname: container.map(|spec| spec.hostname.clone()).unwrap_or_default(),
        local_first: named(port_options::LOCAL_FIRST),
        proxied: named(port_options::PROXY_PROTOCOL),
        private: port_options::private(service, &ports),
        service: service.id.clone(),
        name: service.spec.name.clone(),
        aliases: aliases.collect(),
        networks: on,
        virtual_ips,
        ports,
    }))
}
