//! Tests whether the processes of another host run. Requests go to its beacon, where its daemon or a task's shim replies.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SocketType};
use shoal_node_core_network::overlay::{BeaconPlan, Station};
use shoal_node_os::echo::{REPLY, REQUEST};

use super::beacon::{self, Beacon};
use super::host_probe::{ATTEMPTS, HOSTS_PER_SOCKET};
use crate::error::{Error, Result};
use crate::netns::Netns;

/// IEEE's first EtherType for local use.
const ETHER_TYPE: u16 = 0x88b5;

/// The daemon's thread that replies. Shims of earlier builds do not.
#[derive(Debug)]
pub(super) struct Responder {
    pub socket: Arc<OwnedFd>,
    stop: Arc<OwnedFd>,
}

impl Responder {
    pub fn start(netns: &Netns) -> Result<Self> {
        let what = "start replying to echo requests";
        let socket = Arc::new(beacon::packet_socket(netns, SocketType::DGRAM, ETHER_TYPE)?);
        let stop = Arc::new(eventfd(0, EventfdFlags::CLOEXEC).map_err(|e| Error::io(what, e))?);
        let fds = [socket.clone(), stop.clone()];
        let serve = move || {
            loop {
                let mut events = fds.each_ref().map(|fd| PollFd::new(fd, PollFlags::IN));
                match poll(&mut events, None) {
                    Ok(_) if !events[1].revents().is_empty() => return,
                    Ok(_) | Err(Errno::INTR) => shoal_node_os::echo::reply(&fds[0]),
                    // The kernel is short of memory.
                    Err(_) => std::thread::sleep(Duration::from_millis(100)),
                }
            }
        };
        std::thread::Builder::new()
            .name("echo".into())
            .spawn(serve)
            .map_err(|e| Error::io(what, e))?;
        Ok(Self { socket, stop })
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        let _ = rustix::io::write(&*self.stop, &1_u64.to_ne_bytes());
    }
}

/// Returns for each beacon whether its kernel replied within `timeout`, and no process did.
pub fn find_stalled(
    own: &Beacon,
    plan: BeaconPlan,
    hosts: &[Station],
    timeout: Duration,
) -> Result<Vec<bool>> {
    let (arp, echo) = (own.listen()?, own.listen_for(ETHER_TYPE)?);
    let (mut kernels, mut waiting) = (Vec::new(), hosts.to_vec());
    for _ in 0..ATTEMPTS {
        for hosts in waiting.chunks(HOSTS_PER_SOCKET) {
            let socket = beacon::sender(&plan)?;
            for (mac, address) in hosts {
                let [high, low] = ETHER_TYPE.to_be_bytes();
                let request = beacon::frame(plan.mac, *mac, &[high, low, REQUEST]);
                for packet in [request, beacon::request(plan.mac, *mac)] {
                    // A failed send is a probe without a reply.
                    let _ = socket.send_to(&packet, (*address, plan.port));
                }
            }
        }
        let deadline = Instant::now() + timeout / ATTEMPTS;
        // The kernels' replies are read before the wait, so that each counted one has left its process time to follow.
        kernels.extend(beacon::replies(&arp).map(|(sender, _)| sender));
        while !waiting.is_empty()
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            let limit = Timespec::try_from(left).unwrap_or_default();
            let _ = poll(&mut [PollFd::new(&echo, PollFlags::IN)], Some(&limit));
            for sender in replies(&echo) {
                waiting.retain(|(mac, _)| *mac != sender);
            }
        }
    }
    let is_stalled = |host: &Station| waiting.contains(host) && kernels.contains(&host.0);
    Ok(hosts.iter().map(is_stalled).collect())
}

/// Returns the sender of each reply that is waiting.
fn replies(socket: &OwnedFd) -> impl Iterator<Item = [u8; 6]> {
    let frames = std::iter::from_fn(move || {
        let mut frame = [0_u8; 15];
        rustix::net::recv(socket, &mut frame, RecvFlags::empty()).ok()?;
        Some(frame)
    });
    frames
        .take(beacon::FRAMES_MAX)
        .filter_map(|[.., a, b, c, d, e, f, _, _, message]| (message == REPLY).then_some([a, b, c, d, e, f]))
}
