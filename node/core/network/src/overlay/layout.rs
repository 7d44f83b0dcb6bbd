//! The plan and the names, brought along entry by entry: what changes with an entry costs as much as the service that it is
//! about, however many others there are.

use super::balance::{Leads, Target, Vip};
use super::departures::{Departed, Departures};
use super::down;
use super::entries::{Entries, Mac};
use super::ingress::Ingress;
use super::known::{Known, NetworkEntries};
use super::names::Names;
use super::paths::Paths;
use super::plan::{OverlayPlan, Segment, frame};
use super::preference::{Avoided, Preference, candidates, is_running};
use super::probes::{self, Probe};
use shoal_raft_objects::network_entry::EndpointEntry;
use shoal_raft_objects::{NetworkEntry, NetworkId, NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// What a node hears of the cluster's networks.
#[derive(Clone, Debug)]
pub enum NetworkUpdate {
    /// All of it, and which node this is; one without a name has left the cluster.
    Whole(NodeId, NetworkEntries),
    /// What changed since: by key, each entry as it is now, or nothing where it is gone. Of no entry: all that this host has
    /// is compared with what it should have.
    Changed(BTreeMap<String, Option<Arc<NetworkEntry>>>),
}

/// Parts of the plan, and names, whose values changed. Networks stand in keys by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub forwarding: BTreeSet<(String, Mac)>,
    pub neighbours: BTreeSet<(String, IpAddr)>,
    /// Of the ingress network.
    pub routes: BTreeSet<IpAddr>,
    pub near: BTreeSet<IpAddr>,
    pub ports: BTreeSet<Vip>,
    /// Some of the ports that this node itself accepts connections by, which ports are private, or where ports of SCTP lead.
    pub special: bool,
    pub addresses: BTreeMap<String, BTreeSet<Vip>>,
    pub names: BTreeMap<String, BTreeSet<String>>,
    pub reverse: BTreeSet<(String, IpAddr)>,
}

/// What belongs together: the tasks of a service with it, or one plain container.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Service(ServiceId),
    Alone(TaskId),
}

#[derive(Debug)]
pub struct Layout {
    sid: String,
    me: NodeId,
    network_entries: NetworkEntries,
    /// Tasks by service; those of none are plain containers.
    tasks: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    /// This node's tasks that do not run. Its agent has corrected their entries.
    own_down: BTreeSet<TaskId>,
    plan: OverlayPlan,
    names: Names,
    avoided: Avoided,
    /// Two groups want the same at the moment. Whose it is once one of them goes is found by making all anew.
    crowded: bool,
}

impl Layout {
    /// What node `me` should have; `sid` is the daemon's short id.
    pub fn of(sid: &str, me: &NodeId, network_entries: NetworkEntries) -> Self {
        let mut layout = Layout {
            sid: sid.to_owned(),
            me: me.clone(),
            network_entries,
            tasks: BTreeMap::new(),
            own_down: BTreeSet::new(),
            plan: OverlayPlan::default(),
            names: Names::new(),
            avoided: Avoided::default(),
            crowded: false,
        };
        layout.remake();
        layout
    }

    pub fn plan(&self) -> &OverlayPlan {
        &self.plan
    }

    pub fn names(&self) -> &Names {
        &self.names
    }

    /// Returns the packets that test this node's paths to the other nodes.
    pub fn probes(&self) -> Vec<Probe> {
        probes::plan(&self.me, &self.plan, Known(&self.network_entries))
    }

    /// Lists the paths to other nodes. Reads all entries.
    pub fn paths(&self) -> Paths {
        Paths::of(&self.me, &self.plan, Known(&self.network_entries))
    }

    /// Lists, by network, the tasks that have gone since `seen` was last passed. Reads all entries.
    pub fn departed(&self, seen: &mut Departures) -> BTreeMap<String, Departed> {
        seen.take(&self.me, &self.plan, Known(&self.network_entries))
    }

    /// Whether the managers have this node's data path on record as broken.
    pub fn is_isolated(&self) -> bool {
        Known(&self.network_entries)
            .peer(&self.me)
            .is_some_and(|own| own.isolated)
    }

    /// Replaces the findings of this node's probes. Returns whether plan and names may have changed.
    pub fn avoid(&mut self, avoided: Avoided) -> bool {
        let differs = self.avoided != avoided;
        if differs {
            self.avoided = avoided;
            self.remake();
        }
        differs
    }

    /// Names this node's tasks that are down, for the other nodes.
    pub fn down_report(&self) -> String {
        down::write(&self.own_down)
    }

    /// Returns the tasks that would get requests from here, and that the report of their `node` names.
    pub fn read_down_report(&self, node: &NodeId, report: &str) -> BTreeSet<TaskId> {
        down::read(Known(&self.network_entries), node, report)
    }

    /// Lists the addresses on the ingress network of the tasks that are known to be down, here or elsewhere.
    pub fn down_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        let ingress = self.plan.ingress.as_ref().map(|ingress| ingress.network.as_str());
        let tasks = self.own_down.iter().chain(&self.avoided.down);
        tasks
            .filter_map(|task| Known(&self.network_entries).endpoint(task))
            .flat_map(|task| &task.attachments)
            .filter(move |attachment| Some(attachment.network.as_str()) == ingress)
            .map(|attachment| attachment.address)
    }

    /// Lists the running tasks on the ingress network whose service has better ones, and those that this node is starting or
    /// restarting. Reads all entries.
    pub fn outranked_tasks(&self) -> BTreeSet<&TaskId> {
        let Some(ingress) = &self.plan.ingress else {
            return BTreeSet::new();
        };
        let (preference, network) = (self.preference(), NetworkId::from(ingress.network.as_str()));
        let is_starting = |task: &&TaskId| preference.known.endpoint(task).is_some_and(|own| own.starting);
        let mut outranked = BTreeSet::from_iter(self.own_down.iter().filter(is_starting));
        for tasks in self.tasks.values() {
            let tasks = Vec::from_iter(tasks.iter().filter_map(|task| preference.known.endpoint(task)));
            outranked.extend(candidates(&network, &tasks).map(|task| &task.task));
            for task in preference.select(&network, &tasks) {
                outranked.remove(&task.task);
            }
        }
        outranked
    }

    fn preference(&self) -> Preference<'_> {
        Preference {
            me: &self.me,
            known: Known(&self.network_entries),
            avoided: &self.avoided,
        }
    }

    /// Plain containers of this node.
    pub fn own_containers(&self) -> impl Iterator<Item = &EndpointEntry> {
        let alone = self.tasks.get(&ServiceId::default()).into_iter().flatten();
        let network_entries = alone.filter_map(|task| Known(&self.network_entries).endpoint(task));
        network_entries.filter(|entry| entry.node == self.me)
    }

    /// Takes entries in, each as it is now or nothing where it is gone. Answers where plan and names differ from before;
    /// nothing when they may differ anywhere.
    pub fn change(&mut self, entries: BTreeMap<String, Option<Arc<NetworkEntry>>>) -> Option<Changes> {
        let mut entries = entries;
        entries.retain(|key, entry| self.network_entries.get(key) != entry.as_ref());
        let of_frame = |key: &String| key.starts_with("n/") || key.starts_with("p/");
        let whole = self.crowded || entries.keys().any(of_frame);
        let mut groups = BTreeSet::new();
        for (key, entry) in &entries {
            for entry in [self.network_entries.get(key), entry.as_ref()]
                .into_iter()
                .flatten()
            {
                groups.extend(group(entry));
            }
        }
        let before = self.entries(&groups);
        for (key, entry) in entries {
            let old = match &entry {
                Some(entry) => self.network_entries.insert(key, entry.clone()),
                None => self.network_entries.remove(&key),
            };
            self.regroup(old.as_deref(), entry.as_deref());
        }
        if whole {
            self.remake();
            return None;
        }
        let after = self.entries(&groups);
        let (Some(before), Some(after)) = (before, after) else {
            self.remake();
            return None;
        };
        let mut changes = Changes::default();
        if !self.replace_entries(before, after, &mut changes) {
            self.remake();
            return None;
        }
        Some(changes)
    }

    fn remake(&mut self) {
        self.tasks.clear();
        let known = Known(&self.network_entries);
        for endpoint in known.endpoints() {
            let tasks = self.tasks.entry(endpoint.service.clone()).or_default();
            tasks.insert(endpoint.task.clone());
        }
        let own_down = known.endpoints().filter(|task| is_down_on(&self.me, task));
        self.own_down = own_down.map(|task| task.task.clone()).collect();
        self.plan = frame(&self.sid, &self.me, known);
        self.names.clear();
        let services = known.services().map(|s| Group::Service(s.service.clone()));
        let of_tasks = known.endpoints().map(of_endpoint);
        let groups: BTreeSet<Group> = services.chain(of_tasks).collect();
        self.crowded = false;
        for group in &groups {
            let entries = self.entries_of(group);
            let alone = self.replace_entries(Entries::default(), entries, &mut Changes::default());
            self.crowded |= !alone;
        }
    }

    /// `tasks` and `own_down` follow an entry.
    fn regroup(&mut self, old: Option<&NetworkEntry>, new: Option<&NetworkEntry>) {
        if let Some(NetworkEntry::Endpoint(endpoint)) = old
            && let Some(tasks) = self.tasks.get_mut(&endpoint.service)
        {
            self.own_down.remove(&endpoint.task);
            tasks.remove(&endpoint.task);
            if tasks.is_empty() {
                self.tasks.remove(&endpoint.service);
            }
        }
        if let Some(NetworkEntry::Endpoint(endpoint)) = new {
            let tasks = self.tasks.entry(endpoint.service.clone()).or_default();
            tasks.insert(endpoint.task.clone());
            if is_down_on(&self.me, endpoint) {
                self.own_down.insert(endpoint.task.clone());
            }
        }
    }

    /// Of all of them; nothing when two want the same.
    fn entries(&self, groups: &BTreeSet<Group>) -> Option<Entries> {
        let mut all = Entries::default();
        let alone = groups.iter().all(|group| all.take(self.entries_of(group)));
        alone.then_some(all)
    }

    fn entries_of(&self, group: &Group) -> Entries {
        let known = Known(&self.network_entries);
        let (service, tasks): (_, Vec<&EndpointEntry>) = match group {
            Group::Alone(task) => (None, known.endpoint(task).into_iter().collect()),
            Group::Service(id) => {
                let tasks = self.tasks.get(id).into_iter().flatten();
                let network_entries = tasks.filter_map(|task| known.endpoint(task));
                (known.service(id), network_entries.collect())
            }
        };
        Entries::of(&self.plan, self.preference(), service, &tasks)
    }

    /// Brings plan and names from what groups added before to what they add now. False when two want the same.
    fn replace_entries(&mut self, before: Entries, after: Entries, changes: &mut Changes) -> bool {
        let plan = &mut self.plan;
        let mut alone = replace_in_map(plan, before.forwarding, after.forwarding, forwarding, |key| {
            changes.forwarding.insert(key);
        });
        alone &= replace_in_map(plan, before.neighbours, after.neighbours, neighbours, |key| {
            changes.neighbours.insert(key);
        });
        alone &= replace_in_map(plan, before.reverse, after.reverse, reverse, |key| {
            changes.reverse.insert(key);
        });
        alone &= replace_in_map(plan, before.routes, after.routes, routes, |key| {
            changes.routes.insert(key);
        });
        alone &= replace_in_map(plan, before.near, after.near, near, |key| {
            changes.near.insert(key);
        });
        alone &= replace_in_map(
            plan,
            before.addresses,
            after.addresses,
            addresses,
            |(network, vip)| {
                changes.addresses.entry(network).or_default().insert(vip);
            },
        );
        alone &= replace_in_map(plan, before.relayed, after.relayed, relayed, |_| {
            changes.special = true
        });
        alone &= replace_in_map(
            plan,
            before.private_ports,
            after.private_ports,
            |plan, port| Some((&mut plan.private_ports, *port)),
            |_| changes.special = true,
        );
        let differs = |target: &Target| {
            before.associations.contains_key(target) != after.associations.contains_key(target)
        };
        let mut targets = before.associations.keys().chain(after.associations.keys());
        if targets.any(differs)
            && let Some(ingress) = ingress(plan)
        {
            changes.special = true;
            let of = &mut ingress.associations;
            of.retain(|target| !before.associations.contains_key(target));
            of.extend(after.associations.keys());
        }
        alone &= replace_in_map(plan, before.ports, after.ports, ports, |key| {
            changes.ports.insert(key);
        });
        for (network, name, claim) in before.names.keys().filter(|key| !after.names.contains_key(key)) {
            if let Some(names) = self.names.get_mut(network) {
                if let Some(found) = names.get_mut(name) {
                    found.remove(claim);
                    if found.is_unclaimed() {
                        names.remove(name);
                    }
                }
                if names.is_empty() {
                    self.names.remove(network);
                }
            }
            let changed = changes.names.entry(network.clone()).or_default();
            changed.insert(name.clone());
        }
        for (network, name, claim) in after.names.into_keys() {
            let key = (network, name, claim);
            if before.names.contains_key(&key) {
                continue;
            }
            let (network, name, claim) = key;
            let names = self.names.entry(network.clone()).or_default();
            alone &= names.entry(name.clone()).or_default().add(claim);
            changes.names.entry(network).or_default().insert(name);
        }
        alone
    }
}

fn is_down_on(node: &NodeId, task: &EndpointEntry) -> bool {
    task.node == *node && !is_running(task)
}

fn group(entry: &NetworkEntry) -> Option<Group> {
    match entry {
        NetworkEntry::Service(service) => Some(Group::Service(service.service.clone())),
        NetworkEntry::Endpoint(endpoint) => Some(of_endpoint(endpoint)),
        _ => None,
    }
}

fn of_endpoint(endpoint: &EndpointEntry) -> Group {
    match endpoint.service.is_empty() {
        true => Group::Alone(endpoint.task.clone()),
        false => Group::Service(endpoint.service.clone()),
    }
}

/// Where in the plan something with this key stands.
type Locate<K, I, V> = for<'p> fn(&'p mut OverlayPlan, &K) -> Option<(&'p mut BTreeMap<I, V>, I)>;

fn replace_in_map<K: Ord, I: Ord, V: PartialEq>(
    plan: &mut OverlayPlan,
    before: BTreeMap<K, V>,
    after: BTreeMap<K, V>,
    locate: Locate<K, I, V>,
    mut changed: impl FnMut(K),
) -> bool {
    let mut alone = true;
    let mut same = BTreeSet::new();
    for (key, value) in before {
        match after.get(&key) {
            Some(now) if *now == value => drop(same.insert(key)),
            // Its value is replaced below.
            Some(_) => {
                if let Some((map, at)) = locate(plan, &key) {
                    map.remove(&at);
                }
            }
            None => {
                if let Some((map, at)) = locate(plan, &key) {
                    map.remove(&at);
                }
                changed(key);
            }
        }
    }
    for (key, value) in after {
        if same.contains(&key) {
            continue;
        }
        if let Some((map, at)) = locate(plan, &key) {
            alone &= map.insert(at, value).is_none();
        }
        changed(key);
    }
    alone
}

fn segment<'p>(plan: &'p mut OverlayPlan, id: &str) -> Option<&'p mut Segment> {
    plan.segments.get_mut(id).map(Arc::make_mut)
}

fn forwarding<'p>(
    plan: &'p mut OverlayPlan,
    (id, mac): &(String, Mac),
) -> Option<(&'p mut BTreeMap<Mac, Ipv4Addr>, Mac)> {
    Some((&mut segment(plan, id)?.forwarding, *mac))
}

fn neighbours<'p>(
    plan: &'p mut OverlayPlan,
    (id, address): &(String, IpAddr),
) -> Option<(&'p mut BTreeMap<IpAddr, Mac>, IpAddr)> {
    Some((&mut segment(plan, id)?.neighbours, *address))
}

fn reverse<'p>(
    plan: &'p mut OverlayPlan,
    (id, address): &(String, IpAddr),
) -> Option<(&'p mut BTreeMap<IpAddr, String>, IpAddr)> {
    Some((&mut segment(plan, id)?.reverse, *address))
}

fn addresses<'p>(plan: &'p mut OverlayPlan, (id, vip): &(String, Vip)) -> Option<(&'p mut Leads, Vip)> {
    Some((segment(plan, id)?.balance.leads(), *vip))
}

fn routes<'p>(
    plan: &'p mut OverlayPlan,
    task: &IpAddr,
) -> Option<(&'p mut BTreeMap<IpAddr, IpAddr>, IpAddr)> {
    Some((&mut ingress(plan)?.routes, *task))
}

fn near<'p>(plan: &'p mut OverlayPlan, address: &IpAddr) -> Option<(&'p mut BTreeMap<IpAddr, Mac>, IpAddr)> {
    Some((&mut ingress(plan)?.neighbours, *address))
}

fn ports<'p>(plan: &'p mut OverlayPlan, vip: &Vip) -> Option<(&'p mut Leads, Vip)> {
    Some((ingress(plan)?.balance.leads(), *vip))
}

fn relayed<'p>(plan: &'p mut OverlayPlan, vip: &Vip) -> Option<(&'p mut Leads, Vip)> {
    Some((&mut ingress(plan)?.relayed, *vip))
}

fn ingress(plan: &mut OverlayPlan) -> Option<&mut Ingress> {
    plan.ingress.as_mut().map(Arc::make_mut)
}
