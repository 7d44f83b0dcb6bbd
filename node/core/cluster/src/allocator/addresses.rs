//! Gives services and tasks their addresses on networks.

use super::former::Withheld;
use super::pool::{Pool, survey};
use super::quarantine::Quarantine;
use shoal_raft_objects::{Attachment, Network, NetworkId, Service, Task, network};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The networks' addresses as one step sees them; made for a network when it is first asked for.
pub(crate) struct Pools<'m> {
    pools: BTreeMap<NetworkId, Pool>,
    /// Not the draft: a holder that this step deletes is not in the quarantine yet, and nodes may still know it.
    view: &'m State,
    quarantine: &'m mut Quarantine,
    acknowledged: u64,
    withheld: Withheld,
}

impl<'m> Pools<'m> {
    pub fn new(
        view: &'m State,
        quarantine: &'m mut Quarantine,
        acknowledged: u64,
        withheld: Withheld,
    ) -> Self {
        Self {
            pools: BTreeMap::new(),
            view,
            quarantine,
            acknowledged,
            withheld,
        }
    }

    /// Whether addresses are held back for a node that has reported nothing to this leader yet.
    pub fn awaits_first_reports(&self) -> bool {
        self.acknowledged == 0 && !self.quarantine.resting.is_empty()
    }

    /// Attaches `holder` to `network` with a free address.
    pub fn take(&mut self, network: &Network, holder: &str) -> Result<Attachment, String> {
        let name = &network.spec.annotations.name;
        let (address, prefix_len) = self.pool(network).take().ok_or_else(|| {
            let subnets: Vec<&str> = network.subnets.iter().map(|s| s.subnet.as_str()).collect();
            let remedy = self.withheld.remedy().filter(|_| network.spec.ingress);
            format!(
                "could not find an available IP address on network {name} ({}): all are in use or not yet given up by every node{}",
                subnets.join(", "),
                remedy.map_or_else(String::new, |remedy| format!("; {remedy}"))
            )
        })?;
        self.quarantine.last.insert(network.id.clone(), address);
        Ok(attachment(network, address, prefix_len, holder))
    }

    /// The same for a service. It gets the address that its name last had, because clients such as nginx resolve a name only once.
    pub fn take_virtual(&mut self, network: &Network, service: &Service) -> Result<Attachment, String> {
        let holder = service.id.as_str();
        match self.pool(network).take_former(&service.spec.name) {
            Some((address, prefix_len)) => Ok(attachment(network, address, prefix_len, holder)),
            None => self.take(network, holder),
        }
    }

    /// The same for a task. It prefers an address that is withheld for its own service, so that updates use up no others.
    pub fn take_for(&mut self, network: &Network, task: &Task) -> Result<Attachment, String> {
        match self.pool(network).take_back(&task.service_id) {
            Some((address, prefix_len)) => Ok(attachment(network, address, prefix_len, task.id.as_str())),
            None => self.take(network, task.id.as_str()),
        }
    }

    /// The same with the address that a user asks for.
    pub fn take_this(
        &mut self,
        network: &Network,
        holder: &str,
        address: Ipv4Addr,
    ) -> Result<Attachment, String> {
        let taken = self.pool(network).take_this(address);
        let prefix_len = taken.map_err(|why| refused(network, address.into(), why))?;
        Ok(attachment(network, address, prefix_len, holder))
    }

    /// The same for an address that the holder's predecessor still has.
    pub fn share(
        &mut self,
        network: &Network,
        holder: &str,
        address: Ipv4Addr,
    ) -> Result<Attachment, String> {
        let prefix_len = self.pool(network).prefix_len(address);
        let prefix_len = prefix_len.map_err(|why| refused(network, address.into(), why))?;
        Ok(attachment(network, address, prefix_len, holder))
    }

    pub fn refuse_reserved(&mut self, network: &Network, address: IpAddr) -> Result<(), String> {
        match self.pool(network).reserved.contains(&address) {
            true => Err(refused(network, address, "it is reserved for a service")),
            false => Ok(()),
        }
    }

    /// The attachment with the IPv6 address that a user asks for. If that one is taken, the attachment is given back.
    pub fn with_six(
        &mut self,
        network: &Network,
        attachment: Attachment,
        address: Ipv6Addr,
    ) -> Result<Attachment, String> {
        let pool = self.pool(network);
        match pool.ipv6.take(address, attachment.address, &pool.used) {
            Ok(address6) => {
                // Nobody gets the IPv4 address that goes with it meanwhile.
                pool.used
                    .extend(address6.and_then(|address| pool.ipv6.note(address)));
                Ok(Attachment {
                    address6,
                    ..attachment
                })
            }
            Err(why) => {
                self.give_back(&attachment);
                Err(refused(network, address.into(), why))
            }
        }
    }

    /// It was not needed after all.
    pub fn give_back(&mut self, attachment: &Attachment) {
        if let Some(pool) = self.pools.get_mut(&attachment.network) {
            pool.used.remove(&attachment.address);
            if let Some(address) = attachment.address6 {
                pool.ipv6.give_back(address);
            }
        }
    }

    fn pool(&mut self, network: &Network) -> &mut Pool {
        let survey = || {
            let mut pool = survey(self.quarantine, self.acknowledged, self.view, network);
            if network.spec.ingress {
                pool.withheld.clone_from(&self.withheld.addresses);
            }
            pool
        };
        self.pools.entry(network.id.clone()).or_insert_with(survey)
    }
}

fn refused(network: &Network, address: IpAddr, why: &str) -> String {
    let name = &network.spec.annotations.name;
    format!("address {address} of network {name} cannot be given: {why}")
}

fn attachment(network: &Network, address: Ipv4Addr, prefix_len: u8, holder: &str) -> Attachment {
    Attachment {
        network: network.id.clone(),
        address,
        prefix_len,
        address6: None,
        mac: network::mac_of(holder, network.id.as_str()),
        aliases: Vec::new(),
    }
}
