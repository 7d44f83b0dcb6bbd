//! Judges the kernel's record of recent connections. It finds visitors that are not served, whatever the cause.

use crate::netplan::{Protocol, Published};
use crate::overlay::{Ingress, Vip, link_prefixes};
use crate::underlay::Interface;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

/// The time since each endpoint was recorded.
pub type Ages = BTreeMap<SocketAddrV4, Duration>;

/// Shorter failures are an application's start or reload.
const FAILING_MIN: Duration = Duration::from_secs(10);
/// A task may have been down this long after it was last reported so.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);
const REPORTED_MAX: usize = 8;

/// Returns the endpoints whose last attempt came long after the last connection that they accepted. `down` has the time
/// since each task was last known to be down, which explains the attempts until then.
pub fn unanswered(
    tried: &Ages,
    accepted: &Ages,
    down: &BTreeMap<Ipv4Addr, Duration>,
) -> BTreeSet<SocketAddr> {
    let failing = tried.iter().filter(|(endpoint, age)| {
        let was_up = down
            .get(endpoint.ip())
            .is_none_or(|since| *since > **age + REPORT_AGE_MAX);
        was_up
            && accepted
                .get(*endpoint)
                .is_some_and(|since| *since >= **age + FAILING_MIN)
    });
    failing.map(|(endpoint, _)| SocketAddr::V4(*endpoint)).collect()
}

/// Returns a warning for each published TCP port that still leads to one of the `failing` endpoints.
pub fn dead_ports(
    failing: &BTreeSet<SocketAddr>,
    published: &BTreeSet<Published>,
    ingress: Option<&Ingress>,
) -> Vec<String> {
    let own = published.iter().filter(|port| port.protocol == Protocol::Tcp);
    let mut all: Vec<_> = own
        .map(|port| {
            (
                port.host_port,
                SocketAddr::new(port.container_ip, port.container_port),
            )
        })
        .collect();
    for (vip, targets) in ingress.into_iter().flat_map(|ingress| ingress.balance.iter()) {
        if let Vip::Port(protocol, port) = *vip
            && protocol == Protocol::Tcp.number()
        {
            all.extend(
                targets
                    .iter()
                    .map(|target| (port, SocketAddr::new(target.address, target.port))),
            );
        }
    }
    let dead: BTreeMap<u16, SocketAddr> = all.into_iter().filter(|(_, to)| failing.contains(to)).collect();
    let warning = |(port, to): (u16, SocketAddr)| {
        let firewall = match ingress.is_some_and(|ingress| ingress.routes.contains_key(&to.ip())) {
            true => {
                ". If the port works on the task's own node, run `shoal network doctor`, and if that passes, exempt `iifgroup 0x5a5a` from the reverse path filter in that node's firewall"
            }
            false => "",
        };
        format!(
            "visitors of the published port {port} fail, because the container at {} accepts no connection; \
             fix: make it listen on 0.0.0.0:{} (some programs need HOSTNAME=0.0.0.0), or correct or remove the published port{firewall}",
            to.ip(),
            to.port()
        )
    };
    dead.into_iter().take(REPORTED_MAX).map(warning).collect()
}

/// Returns a warning for each container network into which the host routes its replies to some of these outside clients.
pub fn hidden_clients(sid: &str, interfaces: &[Interface], clients: &[Ipv4Addr]) -> Vec<String> {
    let [overlay, _] = link_prefixes(sid);
    let mut hidden = BTreeMap::new();
    for client in clients {
        let routes = interfaces
            .iter()
            .flat_map(|link| link.routes.iter().map(move |route| (link, route)));
        // The default routes of the ingress network apply only to packets that come from it.
        let best = routes
            .filter(|(_, route)| route.prefix_len() > 0 && route.contains(&IpAddr::V4(*client)))
            .max_by_key(|(_, route)| route.prefix_len());
        if let Some((link, _)) = best.filter(|(link, _)| link.for_containers) {
            let first = hidden.entry(&link.name).or_insert(*client);
            *first = (*first).min(*client);
        }
    }
    let warning = |(link, client): (&String, Ipv4Addr)| {
        let (network, fix) = match link.starts_with(&overlay) {
            true => (
                "the ingress network".into(),
                "shoal network update ingress --subnet auto".into(),
            ),
            false => (
                format!("the bridge {link}"),
                format!(
                    "on that host, run `ip route add {client} via GATEWAY`, or route the client's whole subnet, and make it permanent"
                ),
            ),
        };
        format!(
            "client {client} gets no replies, because its address is in the subnet of {network}; fix: {fix}"
        )
    };
    hidden.into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_failures_count() {
        let ages =
            |seconds: u64| Ages::from([("10.0.0.1:80".parse().unwrap(), Duration::from_secs(seconds))]);
        for (tried, accepted, failing) in [(50, 50, 0), (50, 55, 0), (50, 1, 0), (0, 10, 1), (50, 900, 1)] {
            assert_eq!(
                unanswered(&ages(tried), &ages(accepted), &BTreeMap::new()).len(),
                failing
            );
        }
        assert!(unanswered(&ages(0), &Ages::new(), &BTreeMap::new()).is_empty());
        for (tried, down, failing) in [(0, 1, 0), (30, 0, 0), (30, 31, 0), (5, 30, 1)] {
            let down = BTreeMap::from([([10, 0, 0, 1].into(), Duration::from_secs(down))]);
            assert_eq!(unanswered(&ages(tried), &ages(900), &down).len(), failing);
        }
    }
}
