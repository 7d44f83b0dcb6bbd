//! The part of the plan and of the names that comes from one service or standalone container.

use super::balance::{Target, Vip};
use super::known::Known;
use super::names::Claim;
use super::plan::OverlayPlan;
use super::preference::{Preference, is_running};
use crate::dns::scoped;
use crate::netplan::Protocol;
use shoal_raft_objects::network_entry::{EndpointEntry, ServiceEntry};
use shoal_raft_objects::{NetworkId, NodeId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) type Mac = [u8; 6];

/// Each value has one position in the plan, which its key says; networks stand in keys by their ids.
#[derive(Default)]
pub(super) struct Entries {
    /// To which node frames for a MAC address go.
    pub forwarding: BTreeMap<(String, Mac), Ipv4Addr>,
    pub neighbours: BTreeMap<(String, IpAddr), Mac>,
    /// Of the ingress network: by which node's address a task is reached, and who is on this node's own bridge.
    pub routes: BTreeMap<IpAddr, IpAddr>,
    pub near: BTreeMap<IpAddr, Mac>,
    pub addresses: BTreeMap<(String, Vip), BTreeSet<Target>>,
    pub ports: BTreeMap<Vip, BTreeSet<Target>>,
    pub relayed: BTreeMap<Vip, BTreeSet<Target>>,
    pub private_ports: BTreeMap<(Protocol, u16), ()>,
    /// Where ports of SCTP lead.
    pub associations: BTreeMap<Target, ()>,
    pub names: BTreeMap<(String, String, Claim), ()>,
    pub reverse: BTreeMap<(String, IpAddr), String>,
}

impl Entries {
    /// `tasks` are those of the service, or one container alone. Networks and nodes are as in `frame`, of which nothing else
    /// is looked at.
    pub fn of(
        frame: &OverlayPlan,
        preference: Preference<'_>,
        service: Option<&ServiceEntry>,
        tasks: &[&EndpointEntry],
    ) -> Entries {
        let Preference { me, known, .. } = preference;
        let mut entries = Entries::default();
        for task in tasks {
            entries.ways(me, frame, known, task);
        }
        if let Some(service) = service {
            entries.addresses(frame, preference, service, tasks);
            entries.ports(frame, preference, service, tasks);
        }
        entries.names(preference, service, tasks);
        if let Some(service) = service.filter(|service| !service.stack.is_empty()) {
            entries.scope_names(service, tasks);
        }
        entries.reverse(frame, service, tasks);
        entries
    }

    /// Takes the others in. False when two want the same.
    pub fn take(&mut self, others: Entries) -> bool {
        fn all<K: Ord, V>(own: &mut BTreeMap<K, V>, others: BTreeMap<K, V>) -> bool {
            others.into_iter().fold(true, |alone, (key, value)| {
                own.insert(key, value).is_none() && alone
            })
        }
        [
            all(&mut self.forwarding, others.forwarding),
            all(&mut self.neighbours, others.neighbours),
            all(&mut self.routes, others.routes),
            all(&mut self.near, others.near),
            all(&mut self.addresses, others.addresses),
            all(&mut self.ports, others.ports),
            all(&mut self.relayed, others.relayed),
            all(&mut self.private_ports, others.private_ports),
            all(&mut self.associations, others.associations),
            all(&mut self.names, others.names),
            all(&mut self.reverse, others.reverse),
        ]
        .iter()
        .all(|alone| *alone)
    }

    /// How a task is reached from this node, whatever it does at the moment.
    fn ways(&mut self, me: &NodeId, frame: &OverlayPlan, known: Known<'_>, task: &EndpointEntry) {
        for attachment in &task.attachments {
            let Some(segment) = frame.segments.get(attachment.network.as_str()) else {
                continue;
            };
            let addr = known.addr_on(segment, &task.node).filter(|_| task.node != *me);
            if let Some(addr) = addr {
                self.forwarding.insert((segment.id.clone(), attachment.mac), addr);
                let both = segment.addresses(attachment);
                self.neighbours
                    .extend(both.map(|address| ((segment.id.clone(), address), attachment.mac)));
            }
            let Some(ingress) = frame.ingress.as_ref().filter(|i| i.network == segment.id) else {
                continue;
            };
            if task.node == *me {
                if segment.retired.is_some() && !ingress.address.contains(&attachment.address) {
                    self.routes
                        .insert(attachment.address.into(), attachment.address.into());
                }
                let both = segment.both(attachment.address);
                self.near.extend(both.map(|address| (address, attachment.mac)));
            } else if let Some(gateway) = gateway(frame, known, &task.node) {
                let ways = segment.both(attachment.address).zip(segment.both(gateway));
                self.routes.extend(ways);
            }
        }
    }

    fn addresses(
        &mut self,
        frame: &OverlayPlan,
        preference: Preference<'_>,
        service: &ServiceEntry,
        tasks: &[&EndpointEntry],
    ) {
        for vip in &service.virtual_ips {
            let Some(segment) = frame.segments.get(vip.network.as_str()) else {
                continue;
            };
            let selected = preference.select(&vip.network, tasks);
            for address in segment.both(vip.address) {
                let attachments = selected.iter().flat_map(|task| &task.attachments);
                let targets = attachments
                    .filter(|attachment| attachment.network == vip.network)
                    .flat_map(|attachment| segment.addresses(attachment))
                    .filter(|target| target.is_ipv6() == address.is_ipv6())
                    .map(|address| Target { address, port: 0 });
                self.addresses
                    .insert((segment.id.clone(), Vip::Address(address)), targets.collect());
            }
        }
    }

    /// Where published ports lead. A task whose node cannot be reached over the ingress network yet is none.
    fn ports(
        &mut self,
        frame: &OverlayPlan,
        preference: Preference<'_>,
        service: &ServiceEntry,
        tasks: &[&EndpointEntry],
    ) {
        let Some(ingress) = &frame.ingress else { return };
        let Some(segment) = frame.segments.get(&ingress.network) else {
            return;
        };
        let mut live: BTreeSet<Ipv4Addr> = BTreeSet::new();
        let mut here: BTreeSet<Ipv4Addr> = BTreeSet::new();
        let Preference { me, known, .. } = preference;
        let mut routed = tasks.to_vec();
        routed.retain(|task| task.node == *me || gateway(frame, known, &task.node).is_some());
        // Other nodes may prefer a task that this one avoids.
        let own = tasks.iter().filter(|task| task.node == *me && is_running(task));
        let own = own
            .flat_map(|task| &task.attachments)
            .filter(|a| a.network.as_str() == ingress.network);
        let own: Vec<IpAddr> = own
            .flat_map(|attachment| segment.both(attachment.address))
            .collect();
        for task in preference.select(&ingress.network.as_str().into(), &routed) {
            for attachment in task
                .attachments
                .iter()
                .filter(|p| p.network.as_str() == ingress.network)
            {
                if task.node == *me {
                    here.insert(attachment.address);
                }
                live.insert(attachment.address);
            }
        }
        for port in &service.ports {
            let Some(protocol) = Protocol::parse(&port.protocol) else {
                continue;
            };
            let (number, published) = (protocol.number(), port.published_port);
            let named = |ports: &[(String, u16)]| ports.contains(&(port.protocol.clone(), published));
            if named(&service.private) {
                self.private_ports.insert((protocol, published), ());
            }
            let targets = match named(&service.local_first) && !here.is_empty() {
                true => &here,
                false => &live,
            };
            let families = [Vip::Port(number, published), Vip::Port6(number, published)];
            for vip in families
                .into_iter()
                .filter(|vip| !vip.is_v6() || segment.six.is_some())
            {
                let targets: BTreeSet<Target> = targets
                    .iter()
                    .flat_map(|address| segment.both(*address))
                    .filter(|address| address.is_ipv6() == vip.is_v6())
                    .map(|address| Target {
                        address,
                        port: port.target_port,
                    })
                    .collect();
                if protocol == Protocol::Sctp {
                    let own = own.iter().map(|&address| Target {
                        address,
                        port: port.target_port,
                    });
                    self.associations
                        .extend(targets.iter().copied().chain(own).map(|target| (target, ())));
                }
                match named(&service.proxied) && !targets.is_empty() {
                    true => self.relayed.insert(vip, targets),
                    false => self.ports.insert(vip, targets),
                };
            }
        }
    }

    /// Names the addresses for reverse lookups, for as long as they are allocated.
    fn reverse(&mut self, frame: &OverlayPlan, service: Option<&ServiceEntry>, tasks: &[&EndpointEntry]) {
        for (service, vip) in service
            .iter()
            .flat_map(|s| s.virtual_ips.iter().map(move |vip| (s, vip)))
        {
            if let Some(segment) = frame.segments.get(vip.network.as_str()) {
                let named = |address| ((segment.id.clone(), address), service.name.clone());
                self.reverse.extend(segment.both(vip.address).map(named));
            }
        }
        for (task, attachment) in tasks
            .iter()
            .flat_map(|t| t.attachments.iter().map(move |a| (t, a)))
        {
            if let Some(segment) = frame.segments.get(attachment.network.as_str()) {
                let named = |address| ((segment.id.clone(), address), task.name.clone());
                self.reverse.extend(segment.addresses(attachment).map(named));
            }
        }
    }

    /// A service is its virtual address (or, without one, its preferred tasks), `tasks.` before its name always those tasks.
    /// A task's own names resolve from its start: members of a database cluster must find each other to become healthy.
    fn names(
        &mut self,
        preference: Preference<'_>,
        service: Option<&ServiceEntry>,
        tasks: &[&EndpointEntry],
    ) {
        let known = preference.known;
        let mut add = |network: &NetworkId, name: &str, addresses: &[IpAddr]| {
            if name.is_empty() {
                return;
            }
            let name = name.to_lowercase();
            let keys = addresses
                .iter()
                .map(|address| ((network.to_string(), name.clone(), Claim::Address(*address)), ()));
            self.names.extend(keys);
        };
        let both = |four: Ipv4Addr, six: Option<(Ipv6Addr, u8)>| -> Vec<IpAddr> {
            let six = six.map(|(address, _)| IpAddr::V6(address));
            std::iter::once(IpAddr::V4(four)).chain(six).collect()
        };
        // While a subnet is replaced, a service has two addresses on the network. Its name resolves to the later one.
        let vips: BTreeMap<_, _> = service
            .iter()
            .flat_map(|s| s.virtual_ips.iter().map(move |vip| (&vip.network, (s, vip))))
            .collect();
        let mut virtual_addresses = BTreeMap::new();
        for (service, vip) in vips.into_values() {
            let network = known.network(&vip.network);
            let addresses = both(vip.address, network.and_then(|n| n.six(vip.address)));
            add(&vip.network, &service.name, &addresses);
            let aliases = service.aliases.iter().filter(|(id, _)| *id == vip.network);
            for alias in aliases.flat_map(|(_, aliases)| aliases) {
                add(&vip.network, alias, &addresses);
            }
            virtual_addresses.insert(&vip.network, addresses);
        }
        let live = tasks.iter().filter(|task| task.live);
        let live_hostnames: BTreeSet<&str> = live.map(|task| task.hostname.as_str()).collect();
        let starting = tasks.iter().filter(|task| task.starting);
        let starting_hostnames: BTreeSet<&str> = starting.map(|task| task.hostname.as_str()).collect();
        let mut selected: BTreeMap<&NetworkId, BTreeSet<&TaskId>> = BTreeMap::new();
        let started = tasks.iter().filter(|task| is_running(task) || task.starting);
        for (task, attachment) in
            started.flat_map(|task| task.attachments.iter().map(move |attachment| (task, attachment)))
        {
            let network = known.network(&attachment.network);
            let addresses = both(attachment.address, network.and_then(|n| n.six_of(attachment)));
            add(&attachment.network, &task.name, &addresses);
            if let Some(short) = task.container.get(..12) {
                add(&attachment.network, short, &addresses);
            }
            let Some(service) = service else {
                // A plain container: its aliases are its own.
                for alias in &attachment.aliases {
                    add(&attachment.network, alias, &addresses);
                }
                continue;
            };
            // A task that is called as its service is found by the service's address alone.
            let called = |name: &String| name.eq_ignore_ascii_case(&task.hostname);
            // A host name that a healthy task has too, as during a start-first update, resolves to that task alone.
            // The replacement of a lost task has the name from its start.
            let yields = (!task.live && live_hostnames.contains(task.hostname.as_str()))
                || (task.fallback && starting_hostnames.contains(task.hostname.as_str()));
            if !yields && !called(&service.name) && !attachment.aliases.iter().any(called) {
                add(&attachment.network, &task.hostname, &addresses);
            }
            let selected = selected.entry(&attachment.network).or_insert_with(|| {
                let tasks = preference.select(&attachment.network, tasks);
                tasks.into_iter().map(|task| &task.task).collect()
            });
            if !selected.contains(&task.task) {
                continue;
            }
            for name in std::iter::once(&service.name).chain(&attachment.aliases) {
                add(&attachment.network, &format!("tasks.{name}"), &addresses);
            }
            // An alias or a network that an update removes keeps its names while a task has it.
            let addresses = virtual_addresses.get(&attachment.network).unwrap_or(&addresses);
            for name in std::iter::once(&service.name).chain(&attachment.aliases) {
                add(&attachment.network, name, addresses);
            }
        }
    }

    /// Repeats the service's names in the scope of its stack. There they also exist without a task, so that they never
    /// resolve to another stack's service.
    fn scope_names(&mut self, service: &ServiceEntry, tasks: &[&EndpointEntry]) {
        let unique: BTreeSet<String> = tasks
            .iter()
            .flat_map(|task| [task.name.as_str(), task.container.get(..12).unwrap_or_default()])
            .map(str::to_lowercase)
            .collect();
        let mut claims = Vec::from_iter(self.names.keys().filter(|key| !unique.contains(&key.1)).cloned());
        // One with a dot may also exist outside the cluster.
        let hostname = Some(&service.hostname).filter(|name| !name.is_empty() && !name.contains('.'));
        for network in &service.networks {
            let aliases = service.aliases.iter().filter(|(id, _)| id == network);
            let names = aliases.flat_map(|(_, aliases)| aliases).chain([&service.name]);
            let names = names.flat_map(|name| [name.clone(), format!("tasks.{name}")]);
            let names = names.chain(hostname.cloned());
            let reservation = Claim::Reservation(service.service.clone());
            claims.extend(names.map(|name| (network.to_string(), name, reservation.clone())));
        }
        // A deployer's service lacks the alias `web` for `shop_web` on a shared network, which matters only to other stacks.
        let full = service.name.to_lowercase();
        let short = full.strip_prefix(&format!("{}_", service.stack.to_lowercase()));
        for (network, name, claim) in claims {
            let name = name.to_lowercase();
            if let Some((short, prefix @ ("" | "tasks."))) = short.zip(name.strip_suffix(&full)) {
                let short = scoped(&service.stack, &format!("{prefix}{short}"));
                self.names.insert((network.clone(), short, claim.clone()), ());
            }
            self.names
                .insert((network, scoped(&service.stack, &name), claim), ());
        }
    }
}

/// A node's address on the ingress network, if it can be reached there.
fn gateway(frame: &OverlayPlan, known: Known<'_>, node: &NodeId) -> Option<Ipv4Addr> {
    let ingress = frame.ingress.as_ref()?;
    let attachments = &known.peer(node)?.attachments;
    let attachment = attachments
        .iter()
        .find(|p| p.network.as_str() == ingress.network)?;
    ingress
        .peers
        .contains_key(&attachment.address)
        .then_some(attachment.address)
}
