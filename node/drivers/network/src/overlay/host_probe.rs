//! Tests whether other nodes reply on the data path: from their beacons, or else to pings.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shoal_node_core_network::overlay::{BeaconPlan, HostProbe, Outcome};

use super::beacon::{self, Beacon};
use super::probe::Pinger;
use crate::error::Result;

/// With 20 % loss in each direction, all attempts fail once in 165 rounds.
pub(super) const ATTEMPTS: u32 = 5;
/// Packets for dead hosts wait for ARP, and fill their socket's buffer meanwhile.
pub(super) const HOSTS_PER_SOCKET: usize = 32;

/// Returns whether each host replied within `timeout`; `None` if there was nothing to send to it. Other beacons reply to this
/// node's `own`. Works in the calling thread's network namespace.
pub fn probe_hosts(
    own: Option<(&Beacon, BeaconPlan)>,
    probes: &[HostProbe],
    timeout: Duration,
) -> Result<Vec<Option<bool>>> {
    let own = own.filter(|_| probes.iter().any(|probe| probe.beacon.is_some()));
    let mut round = Round {
        probes,
        outcomes: vec![Outcome::NoReply; probes.len()],
        beacon: own
            .map(|(beacon, plan)| beacon.listen().map(|socket| (socket, plan)))
            .transpose()?,
        pinger: None,
    };
    for attempt in 0..ATTEMPTS {
        let waiting: Vec<usize> = round.waiting().collect();
        for hosts in waiting.chunks(HOSTS_PER_SOCKET) {
            round.query_beacons(hosts)?;
            round.ping(hosts, attempt > 0)?;
            round.receive();
        }
        round.wait(timeout / ATTEMPTS);
    }
    let result = |index| round.can_probe(index).then(|| round.has_replied(index));
    Ok((0..probes.len()).map(result).collect())
}

struct Round<'a> {
    probes: &'a [HostProbe],
    outcomes: Vec<Outcome>,
    beacon: Option<(OwnedFd, BeaconPlan)>,
    /// Opened only when it is needed, because its filter runs for every packet of the host.
    pinger: Option<Pinger>,
}

impl Round<'_> {
    fn uses_beacon(&self, index: usize) -> bool {
        self.beacon.is_some() && self.probes[index].beacon.is_some()
    }

    fn can_probe(&self, index: usize) -> bool {
        self.uses_beacon(index) || !self.probes[index].pings.is_empty()
    }

    fn has_replied(&self, index: usize) -> bool {
        self.outcomes[index] != Outcome::NoReply
    }

    fn waiting(&self) -> impl Iterator<Item = usize> {
        (0..self.probes.len()).filter(|index| self.can_probe(*index) && !self.has_replied(*index))
    }

    fn query_beacons(&self, hosts: &[usize]) -> Result<()> {
        let Some((_, own)) = &self.beacon else {
            return Ok(());
        };
        let socket = beacon::sender(own)?;
        for (mac, address) in hosts.iter().filter_map(|index| self.probes[*index].beacon) {
            // A failed send is a probe without a reply.
            let _ = socket.send_to(&beacon::request(own.mac, mac), (address, own.port));
        }
        Ok(())
    }

    fn ping(&mut self, hosts: &[usize], is_retry: bool) -> Result<()> {
        for &index in hosts {
            if self.uses_beacon(index) && !is_retry {
                continue;
            }
            for ping in &self.probes[index].pings {
                let pinger = self.pinger.take().map_or_else(Pinger::open, Ok)?;
                self.pinger
                    .insert(pinger)
                    .send(index, &ping.link, &ping.source, &ping.target, None);
            }
        }
        Ok(())
    }

    fn receive(&mut self) {
        if let Some(pinger) = &self.pinger {
            pinger.receive(&mut self.outcomes);
        }
        let Some((socket, _)) = &self.beacon else { return };
        for (sender, _) in beacon::replies(socket) {
            let is_sender = |probe: &HostProbe| probe.beacon.is_some_and(|(mac, _)| mac == sender);
            if let Some(index) = self.probes.iter().position(is_sender) {
                self.outcomes[index] = Outcome::Reachable;
            }
        }
    }

    fn wait(&mut self, limit: Duration) {
        let deadline = Instant::now() + limit;
        while self.waiting().next().is_some()
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            let beacon = self.beacon.iter().map(|(socket, _)| socket);
            let sockets = beacon.chain(self.pinger.iter().map(|pinger| &pinger.socket));
            let mut sockets: Vec<_> = sockets.map(|socket| PollFd::new(socket, PollFlags::IN)).collect();
            let _ = poll(&mut sockets, Some(&Timespec::try_from(left).unwrap_or_default()));
            self.receive();
        }
    }
}
