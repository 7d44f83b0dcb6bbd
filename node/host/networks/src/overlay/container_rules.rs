//! The rules inside a container on cluster networks: load balancing of service addresses, return routes for published ports,
//! and the MTU and subnets of its interfaces.

use super::OverlayNetworks;
use crate::driver::Driver;
use crate::endpoint::Endpoint;
use crate::table::NetworkTable;
use ipnet::IpNet;
use parking_lot::Mutex;
use shoal_api_backend::{Error, Result};
use shoal_node_core_network::netplan::Protocol;
use shoal_node_core_network::overlay::{Attachment, Balance, Changes, OverlayPlan, Target};
use shoal_node_drivers_network::overlay::{
    Inside, InterfaceSettings, answer_over, reset_connections, reset_stranded,
};
use shoal_node_drivers_network::{Error as DriverError, Netns, conntrack};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

pub(super) struct ContainerRules {
    inside: Inside,
    netns: Arc<Netns>,
    networks: Vec<String>,
    /// The bridge and the address of each attachment.
    attachments: Vec<(String, IpAddr)>,
    /// SCTP ports that have a return route.
    answered: Mutex<BTreeSet<Target>>,
    /// By the container's address: the gateway and the MTU of its return route.
    return_routes: Mutex<BTreeMap<IpAddr, (IpAddr, u32)>>,
    interfaces: Vec<Interface>,
}

struct Interface {
    network: String,
    name: String,
    host_link: String,
    /// Settings are written only when they change, so a privileged container can keep its own.
    applied: Mutex<Option<InterfaceSettings>>,
}

impl ContainerRules {
    fn update_interfaces(&self, plan: &OverlayPlan) -> std::result::Result<(), DriverError> {
        for interface in &self.interfaces {
            let Some(segment) = plan.segments.get(&interface.network) else {
                continue;
            };
            let (wanted, mut applied) = (InterfaceSettings::of(segment), interface.applied.lock());
            if applied.as_ref() != Some(&wanted) {
                wanted.apply(&self.netns, &interface.name, &interface.host_link)?;
                *applied = Some(wanted);
            }
        }
        Ok(())
    }

    pub fn converge(
        &self,
        plan: &OverlayPlan,
        recheck: bool,
        change: bool,
    ) -> std::result::Result<Vec<String>, DriverError> {
        if change {
            self.update_interfaces(plan)?;
        }
        let mut balance = Balance::default();
        for segment in self.networks.iter().filter_map(|id| plan.segments.get(id)) {
            balance.merge(&segment.balance);
        }
        if let Some(ingress) = plan.ingress.as_ref().filter(|_| change) {
            let published = self
                .attachments
                .iter()
                .filter(|(bridge, ..)| *bridge == ingress.bridge);
            for (_, address) in published {
                let gateway = match (address, ingress.address6) {
                    (IpAddr::V4(_), _) => IpAddr::V4(ingress.address.addr()),
                    (IpAddr::V6(_), Some(own)) => IpAddr::V6(own.addr()),
                    (IpAddr::V6(_), None) => continue,
                };
                let own = ingress.associations.iter().filter(|to| to.address == *address);
                let own: BTreeSet<Target> = own.copied().collect();
                let mut answered = self.answered.lock();
                let segment = plan.segments.get(&ingress.network).filter(|_| address.is_ipv4());
                let mtu = segment.map_or(0, |segment| segment.mtu.of_routes());
                let before = self.return_routes.lock().insert(*address, (gateway, mtu));
                if recheck || before != Some((gateway, mtu)) || !own.is_subset(&answered) {
                    let ports = own.iter().map(|to| to.port).collect();
                    answer_over(&self.netns, *address, gateway, mtu, &ports)?;
                    answered.extend(own);
                }
            }
        }
        self.inside.balance(&balance, recheck, change)
    }

    /// Applies only the changes to service addresses and SCTP ports.
    pub fn change(&self, plan: &OverlayPlan, changes: &Changes) -> std::result::Result<(), DriverError> {
        if changes.special {
            return self.converge(plan, false, true).map(drop);
        }
        let segments = self.networks.iter().filter_map(|id| plan.segments.get(id));
        let changed: Vec<_> = segments
            .clone()
            .filter_map(|segment| Some((segment, changes.addresses.get(&segment.id)?)))
            .flat_map(|(segment, vips)| vips.iter().map(|vip| (*vip, segment.balance.get(vip))))
            .collect();
        if changed.is_empty() {
            return Ok(());
        }
        // A container without service addresses has no table, and an incremental change cannot create one.
        let some = segments.into_iter().any(|segment| !segment.balance.is_empty());
        match some && self.inside.change(&changed)? {
            true => Ok(()),
            false => self.converge(plan, false, true).map(drop),
        }
    }
}

impl OverlayNetworks {
    /// Resets the connections that nodes have opened to these ports of a container's attachment, and returns their number. Blocks.
    pub fn reset_connections(&self, container: &str, on: &Attachment, ports: &[u16]) -> Result<usize> {
        let Some(rules) = self.0.inner.overlay.now.lock().inside.get(container).cloned() else {
            return Ok(0);
        };
        let subnet = IpNet::new(on.address.into(), on.prefix_len).map_err(Error::internal)?;
        let is_chosen =
            |own: SocketAddr, other: SocketAddr| ports.contains(&own.port()) && subnet.contains(&other.ip());
        reset_connections(&rules.netns, is_chosen).map_err(Error::internal)
    }

    /// Ends the connections with the tasks that have gone since the last call. Blocks.
    pub(super) fn reset_stranded(&self, plan: &OverlayPlan) {
        let (departed, containers) = {
            let now = &mut *self.0.inner.overlay.now.lock();
            let Some(layout) = &now.layout else { return };
            (layout.departed(&mut now.departures), now.inside.clone())
        };
        for (network, gone) in &departed {
            // A visitor's next packet then reaches another task, which resets the connection.
            if plan
                .ingress
                .as_ref()
                .is_some_and(|ingress| ingress.network == *network)
            {
                if let Err(error) = conntrack::forget(Protocol::Tcp, &gone.tasks) {
                    tracing::warn!(%error, "could not end published connections to tasks that are gone");
                }
                continue;
            }
            for (container, rules) in containers
                .iter()
                .filter(|(_, rules)| rules.networks.contains(network))
            {
                match reset_stranded(&rules.netns, gone) {
                    Ok(0) => {}
                    Ok(count) => {
                        tracing::info!(%container, count, "reset connections with tasks that are gone")
                    }
                    Err(error) => {
                        tracing::warn!(%container, %error, "could not reset connections with tasks that are gone")
                    }
                }
            }
        }
    }
}

impl NetworkTable {
    /// Installs the rules in a container that was attached or recovered.
    pub(crate) fn enter_overlays(
        &self,
        container: &str,
        netns: &Arc<Netns>,
        endpoints: &[Endpoint],
    ) -> Result<()> {
        let on: Vec<&Endpoint> = endpoints.iter().filter(|e| e.driver == Driver::Overlay).collect();
        if on.is_empty() && !self.inner.overlay.now.lock().inside.contains_key(container) {
            return Ok(());
        }
        let attachments = |e: &&Endpoint| -> Vec<(String, IpAddr)> {
            let bridge = e.bridge().map(str::to_owned);
            let addresses = e.addresses().into_iter();
            bridge.map_or_else(Vec::new, |bridge| {
                addresses.map(|a| (bridge.clone(), a)).collect()
            })
        };
        let interface = |e: &&Endpoint| {
            Some(Interface {
                network: e.network_id.clone(),
                name: e.name.clone(),
                host_link: e.host_link()?.to_owned(),
                applied: Mutex::default(),
            })
        };
        let part = Arc::new(ContainerRules {
            inside: Inside::of(netns).map_err(Error::internal)?,
            netns: netns.clone(),
            networks: on.iter().map(|e| e.network_id.clone()).collect(),
            attachments: on.iter().flat_map(attachments).collect(),
            answered: Mutex::default(),
            return_routes: Mutex::default(),
            interfaces: on.iter().filter_map(interface).collect(),
        });
        let now = || {
            let now = self.inner.overlay.now.lock();
            (now.plan().cloned(), now.updates)
        };
        let inside = &self.inner.overlay.now;
        inside.lock().inside.insert(container.to_owned(), part.clone());
        let (mut plan, mut updates) = now();
        if let Some(plan) = &plan {
            self.bypass(plan, false);
        }
        // A daemon that has just started has no plan; the container keeps its rules.
        while let Some(present) = plan.take() {
            part.converge(&present, true, true).map_err(Error::internal)?;
            // A newer plan may have been applied before this one.
            let (next, after) = now();
            plan = next.filter(|_| after != updates);
            updates = after;
        }
        if part.networks.is_empty() {
            // The container has left its last cluster network.
            self.leave_overlays(container);
        }
        Ok(())
    }

    /// Makes the next check write the settings of all interfaces, after some were recreated.
    pub(crate) fn forget_interface_settings(&self) {
        let now = self.inner.overlay.now.lock();
        for interface in now.inside.values().flat_map(|rules| &rules.interfaces) {
            *interface.applied.lock() = None;
        }
    }

    pub(crate) fn leave_overlays(&self, container: &str) {
        self.inner.overlay.now.lock().inside.remove(container);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_core_network::overlay::{Ingress, Vip};
    use std::process::Command;

    const OWN: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 1, 5));
    const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 1, 6));

    fn run(line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        let done = Command::new(words[0]).args(&words[1..]).output().expect(line);
        assert!(done.status.success(), "{line}: {done:?}");
        String::from_utf8_lossy(&done.stdout).into_owned()
    }

    /// A plan with SCTP tasks at these addresses.
    fn plan(targets: &[(IpAddr, u16)]) -> OverlayPlan {
        let target = |(address, port): &(IpAddr, u16)| Target {
            address: *address,
            port: *port,
        };
        let ingress = Ingress {
            network: "ing".into(),
            bridge: "ob".into(),
            address: "10.0.0.2/16".parse().expect("an address"),
            address6: None,
            peers: BTreeMap::new(),
            routes: BTreeMap::new(),
            neighbours: BTreeMap::new(),
            balance: Balance::default(),
            relayed: BTreeMap::<Vip, BTreeSet<Target>>::new(),
            associations: targets.iter().map(target).collect(),
        };
        OverlayPlan {
            ingress: Some(Arc::new(ingress)),
            ..Default::default()
        }
    }

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_new_sctp_port_gets_only_its_own_return_route() {
        let netns = Arc::new(Netns::create().expect("a namespace"));
        let attached = netns.run(|| {
            run("ip link add d0 type veth peer name d1");
            run("ip address add 10.0.1.5/16 dev d0");
            run("ip link set d0 up");
            run("ip link set d1 up");
        });
        attached.expect("a container");
        let rules = || netns.run(|| run("ip -4 rule")).expect("its rules");
        let part = ContainerRules {
            inside: Inside::of(&netns).expect("its tables"),
            netns: netns.clone(),
            networks: Vec::new(),
            attachments: vec![("ob".to_owned(), OWN)],
            answered: Mutex::default(),
            return_routes: Mutex::default(),
            interfaces: Vec::new(),
        };
        part.converge(&plan(&[]), false, true).expect("brought");
        assert!(!rules().contains("sctp"), "{}", rules());

        let special = Changes {
            special: true,
            ..Default::default()
        };
        let both = [(OWN, 5000), (OTHER, 6000)];
        part.change(&plan(&both), &Changes::default())
            .expect("a change of something else");
        assert!(!rules().contains("sctp"), "{}", rules());
        part.change(&plan(&both), &special).expect("a change");
        let now = rules();
        // One rule for on-link neighbours, one for the gateway.
        assert_eq!(now.matches("ipproto sctp sport 5000").count(), 2, "{now}");
        assert!(!now.contains("6000"), "another's port: {now}");
        // Repeating the change adds nothing.
        part.change(&plan(&both), &special).expect("the same change");
        assert_eq!(rules(), now);
    }
}
