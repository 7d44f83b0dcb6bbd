//! Measures how large a packet reaches other nodes, with padded requests to their beacons. It needs no ICMP.
//!
//! The kernel sets "don't fragment" on datagrams that fit the route. A request has its size in its source MAC address, to which
//! the reply is addressed.

use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shoal_node_core_network::overlay::path_mtu::{Measurement, SIZES};
use shoal_node_core_network::overlay::{BeaconPlan, Station};

use super::beacon::{self, Beacon};
use crate::error::Result;

const ATTEMPTS: usize = 4;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(200);
const IP_AND_UDP_BYTES: usize = 28;
/// The first byte of a request's source: locally administered, and unlike that of any beacon.
const SIZED: u8 = 0x06;

/// Returns a measurement for each target, within a second.
pub fn measure_paths(beacon: &Beacon, own: BeaconPlan, targets: &[Station]) -> Result<Vec<Measurement>> {
    let replies = beacon.listen()?;
    let (mut sockets, mut results) = (Vec::new(), Vec::new());
    for (_, address) in targets {
        let socket = beacon::sender(&own)?;
        let route = socket.connect((*address, own.port)).ok();
        let route = route.and_then(|()| rustix::net::sockopt::ip_mtu(&socket).ok());
        results.push(Measurement { route, replied: None });
        sockets.push(socket);
    }
    for attempt in 0..ATTEMPTS {
        for (((mac, _), socket), result) in targets.iter().zip(&sockets).zip(&mut results) {
            // An ICMP error may have lowered it. A larger request would now arrive in fragments.
            result.route = result.route.min(rustix::net::sockopt::ip_mtu(socket).ok());
            let _ = socket.take_error();
            let smaller = SIZES
                .into_iter()
                .filter(|size| attempt > 0 && Some(*size) < result.route);
            for size in smaller
                .chain(result.route)
                .filter(|size| Some(*size) > result.replied)
            {
                let ([.., a, b, c], [.., high, low]) = (own.mac, size.to_be_bytes());
                let mut request = beacon::request([SIZED, a, b, c, high, low], *mac);
                request.resize((size as usize).saturating_sub(IP_AND_UDP_BYTES), 0);
                // A failed send is a probe without a reply.
                let _ = socket.send(&request);
            }
        }
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        while results.iter().any(|result| result.replied < result.route)
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            let timeout = Timespec::try_from(left).unwrap_or_default();
            let _ = poll(&mut [PollFd::new(&replies, PollFlags::IN)], Some(&timeout));
            for (sender, receiver) in beacon::replies(&replies) {
                if let [SIZED, .., high, low] = receiver
                    && let Some(index) = targets.iter().position(|(mac, _)| *mac == sender)
                {
                    let (result, size) = (&mut results[index], u16::from_be_bytes([high, low]));
                    result.replied = result.replied.max(Some(size.into())).min(result.route);
                }
            }
        }
    }
    Ok(results)
}
