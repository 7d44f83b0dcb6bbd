//! Tests whether the processes of another host run. Requests go to its beacon, where its daemon or a task's shim replies.
//!
//! The daemon also sends its report of tasks that are down, from a socket of its own that gets a copy of each request.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, SocketType, recvfrom, sendto};
use shoal_node_core_network::overlay::{BeaconPlan, REPORT_BYTES_MAX, Station};
use shoal_node_os::echo::{REPLY, REQUEST};

use super::beacon::{self, Beacon};
use super::host_probe::{ATTEMPTS, HOSTS_PER_SOCKET};
use crate::error::{Error, Result};
use crate::netns::Netns;

/// IEEE's first EtherType for local use.
const ETHER_TYPE: u16 = 0x88b5;
/// The third message beside `REQUEST` and `REPLY`. Text follows it.
const REPORT: u8 = 3;
/// The Ethernet header and the message.
const HEAD_BYTES: usize = 15;

/// The daemon's thread that replies. Shims of earlier builds do not.
#[derive(Debug)]
pub(super) struct Responder {
    pub socket: Arc<OwnedFd>,
    pub report: Arc<Mutex<String>>,
    stop: Arc<OwnedFd>,
}

impl Responder {
    pub fn start(netns: &Netns) -> Result<Self> {
        let what = "start replying to echo requests";
        let socket = Arc::new(beacon::packet_socket(netns, SocketType::DGRAM, ETHER_TYPE)?);
        let stop = Arc::new(eventfd(0, EventfdFlags::CLOEXEC).map_err(|e| Error::io(what, e))?);
        let own = Arc::new(beacon::packet_socket(netns, SocketType::DGRAM, ETHER_TYPE)?);
        let report = Arc::<Mutex<String>>::default();
        let (fds, current) = ([socket.clone(), stop.clone(), own], report.clone());
        let serve = move || {
            loop {
                let mut events = fds.each_ref().map(|fd| PollFd::new(fd, PollFlags::IN));
                match poll(&mut events, None) {
                    Ok(_) if !events[1].revents().is_empty() => return,
                    Ok(_) | Err(Errno::INTR) => {
                        shoal_node_os::echo::reply(&fds[0]);
                        send_report(&fds[2], &current);
                    }
                    // The kernel is short of memory.
                    Err(_) => std::thread::sleep(Duration::from_millis(100)),
                }
            }
        };
        std::thread::Builder::new()
            .name("echo".into())
            .spawn(serve)
            .map_err(|e| Error::io(what, e))?;
        Ok(Self { socket, report, stop })
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        let _ = rustix::io::write(&*self.stop, &1_u64.to_ne_bytes());
    }
}

/// Responds to the waiting requests with the report. Never blocks.
fn send_report(socket: &OwnedFd, report: &Mutex<String>) {
    for _ in 0..beacon::FRAMES_MAX {
        let mut message = [0_u8; 1];
        let Ok((_, _, Some(sender))) = recvfrom(socket, &mut message, RecvFlags::DONTWAIT) else {
            return;
        };
        if message == [REQUEST] {
            let response = [&[REPORT], report.lock().as_bytes()].concat();
            // The sender repeats its request.
            let _ = sendto(socket, &response, SendFlags::DONTWAIT, &sender);
        }
    }
}

/// What a host has sent in response to echo requests.
#[derive(Clone, Debug, Default)]
pub struct Echo {
    kernel: bool,
    process: bool,
    /// Of its tasks that are down. Only a daemon sends it.
    pub report: Option<String>,
}

impl Echo {
    pub fn is_stalled(&self) -> bool {
        self.kernel && !self.process
    }
}

/// Returns what each beacon has sent within `timeout`.
pub fn request_echoes(
    own: &Beacon,
    plan: BeaconPlan,
    hosts: &[Station],
    timeout: Duration,
) -> Result<Vec<Echo>> {
    let (arp, socket) = (own.listen()?, own.listen_for(ETHER_TYPE)?);
    let mut echoes = vec![Echo::default(); hosts.len()];
    let index = |sender: [u8; 6]| hosts.iter().position(|(mac, _)| *mac == sender);
    for _ in 0..ATTEMPTS {
        let waiting = hosts
            .iter()
            .zip(&echoes)
            .filter(|(_, echo)| echo.report.is_none());
        for hosts in Vec::from_iter(waiting.map(|(host, _)| *host)).chunks(HOSTS_PER_SOCKET) {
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
        for host in beacon::replies(&arp).filter_map(|(sender, _)| index(sender)) {
            echoes[host].kernel = true;
        }
        while echoes.iter().any(|echo| echo.report.is_none())
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            let limit = Timespec::try_from(left).unwrap_or_default();
            let _ = poll(&mut [PollFd::new(&socket, PollFlags::IN)], Some(&limit));
            for (sender, report) in replies(&socket) {
                if let Some(echo) = index(sender).map(|host| &mut echoes[host]) {
                    echo.process = true;
                    echo.report = report.or(echo.report.take());
                }
            }
        }
    }
    Ok(echoes)
}

/// Returns the sender of each reply that is waiting, and its report if it has one.
fn replies(socket: &OwnedFd) -> impl Iterator<Item = ([u8; 6], Option<String>)> {
    let frames = std::iter::from_fn(move || {
        let mut frame = vec![0_u8; HEAD_BYTES + REPORT_BYTES_MAX];
        let (length, _) = rustix::net::recv(socket, &mut frame[..], RecvFlags::empty()).ok()?;
        frame.truncate(length);
        Some(frame)
    });
    frames.take(beacon::FRAMES_MAX).filter_map(|frame| {
        let (&[.., a, b, c, d, e, f, _, _, message], text) = frame.split_first_chunk::<HEAD_BYTES>()?;
        let report = (message == REPORT).then(|| String::from_utf8_lossy(text).into_owned());
        matches!(message, REPLY | REPORT).then_some(([a, b, c, d, e, f], report))
    })
}
