//! Keeps the host's firewall from dropping the traffic of this daemon's bridges. A failure here never fails a request: containers
//! still run, and `docker info` names the chain that drops.

use crate::record::Record;
use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use shoal_node_core_network::overlay::link_prefixes;
use shoal_node_drivers_network::unloadable_rulesets;

impl NetworkTable {
    pub(crate) fn configure_firewall(&self) -> Result<()> {
        let firewall = &self.inner.firewall;
        firewall
            .allow(|| self.firewall_interfaces())
            .map_err(Error::internal)
    }

    pub fn open_in_firewall(&self, ports: Vec<u16>) -> Result<()> {
        self.inner.firewall.set_ports(ports).map_err(Error::internal)
    }

    /// Lists the daemon's bridges, those of cluster networks as one wildcard. A bridge of the user may be the host's uplink, and
    /// stays under the firewall's rules.
    pub(crate) fn firewall_interfaces(&self) -> Vec<String> {
        let [overlays, _] = link_prefixes(&self.inner.sid);
        let own = self.own_bridges().into_iter().map(|bridge| bridge.name);
        own.chain([format!("{overlays}+")]).collect()
    }

    pub(crate) fn add_to_firewall(&self, record: &Record) {
        if !record.link_of_user
            && let Err(error) = self.inner.firewall.add_bridge(&record.link)
        {
            tracing::warn!(bridge = record.link, %error, "could not add bridge to firewalld");
        }
    }

    pub(crate) fn remove_from_firewall(&self, bridges: &[String]) {
        if let Err(error) = self.inner.firewall.remove_bridges(bridges) {
            tracing::warn!(?bridges, %error, "could not remove bridges from firewalld");
        }
    }

    /// One for each chain that closes a port of the ingress, and for saved rules that will not load.
    /// `status` and `doctor` show the part after "; fix: " as the remedy.
    pub fn firewall_warnings(&self) -> Vec<String> {
        let found = self.inner.firewall.closed_ports().unwrap_or_else(|error| {
            tracing::debug!(%error, "could not check the ingress's ports in the host's firewall");
            Vec::new()
        });
        let warnings = found.iter().map(|closed| {
            let ports = Vec::from_iter(closed.ports.iter().map(|port| format!("{port}/tcp"))).join(" and ");
            format!(
                "the host's firewall closes the ingress's {ports} to visitors in chain {}; fix: run `{}` on that host, \
                 and add the rule to the firewall's saved rules. It may be limited to your visitors' addresses",
                closed.chain, closed.command
            )
        });
        warnings.chain(unloadable_rulesets()).collect()
    }

    /// Returns another program's chain that drops what containers send, if there is one.
    pub fn foreign_drop(&self) -> Option<String> {
        let chain = self.inner.firewall.dropping_chain(self.inner.nft.table());
        chain.ok().flatten()
    }
}
