//! A node's beacon: an interface that answers other nodes on the data path for as long as the daemon or a task's shim lives.
//!
//! It is a VXLAN interface alone in a network namespace, which those processes hold by descriptor. Its UDP socket is the host's,
//! shared with the overlays. The kernel answers ARP requests there, and deletes the interface with the last descriptor.
//! The interface learns where a request came from, so it answers nodes that the daemon has never heard of.

use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType};
use shoal_node_core_network::overlay::BeaconPlan;

use super::echo::Responder;
use super::links::{CREATE, VXLAN_ID, VXLAN_LEARNING, VXLAN_LOCAL, VXLAN_PORT, is_here};
use crate::error::{Error, Result};
use crate::links::{self, LINK_HEAD_BYTES, UP, link_head};
use crate::netlink::{Family, Request, Socket};
use crate::netns::Netns;

const LINK: &str = "beacon";
/// Far above the ids that are allocated to networks.
const VNI: u32 = 0xff_ff5a;
/// The same on every node: beacons differ by their MAC addresses.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 0, 1);
const NO_ARP: u32 = libc::IFF_NOARP as u32;
const VXLAN_AGEING: u16 = 8;
const VXLAN_LIMIT: u16 = 9;
/// Bounds on the senders that the interface remembers.
const SENDERS_MAX: u32 = 16_384;
const SENDER_SECONDS: u32 = 30;
/// The EtherType, and an ARP header for IPv4 over Ethernet up to the low byte of its operation.
const ARP: [u8; 9] = [8, 6, 0, 1, 8, 0, 6, 4, 0];
const ARP_REQUEST: u8 = 1;
const ARP_REPLY: u8 = 2;
/// More than a socket's buffer holds. A flood must not keep its reader from a deadline.
pub(super) const FRAMES_MAX: usize = 1024;

#[derive(Debug)]
pub struct Beacon {
    netns: Netns,
    responder: Responder,
}

impl Beacon {
    /// Creates the namespace. Nothing answers before [`Beacon::configure`].
    pub fn create() -> Result<Beacon> {
        Netns::create().and_then(Self::of)
    }

    /// Takes over the beacon of an earlier daemon.
    pub fn of_fd(fd: OwnedFd) -> Result<Beacon> {
        Netns::of_fd(fd).and_then(Self::of)
    }

    fn of(netns: Netns) -> Result<Beacon> {
        let responder = Responder::start(&netns)?;
        Ok(Beacon { netns, responder })
    }

    /// Returns the socket on which a shim replies to echo requests.
    pub fn echo_socket(&self) -> Result<OwnedFd> {
        let socket = self.responder.socket.try_clone();
        socket.map_err(|e| Error::io("duplicate the socket for echo requests", e))
    }

    /// Sets the report of tasks that are down, which other nodes get with each echo.
    pub fn set_report(&self, report: String) {
        *self.responder.report.lock() = report;
    }

    /// Returns a descriptor that keeps the beacon alive.
    pub fn try_clone_fd(&self) -> Result<OwnedFd> {
        self.netns.try_clone_fd()
    }

    pub fn has_interface(&self) -> bool {
        links::link(&mut self.netns.socket().lock(), LINK).is_ok_and(|link| link.is_some())
    }

    /// Whether it answers ARP requests, which managers take as proof that this node's tasks exist.
    pub fn vouches(&self) -> bool {
        let link = links::link(&mut self.netns.socket().lock(), LINK).ok().flatten();
        link.and_then(|link| link.u32(8))
            .is_some_and(|flags| flags & NO_ARP == 0)
    }

    /// Sets up or removes the interface, for the calling thread's network namespace. One that is as planned is not interrupted.
    /// Unless it `vouches`, it carries only echoes and this node's own probes.
    pub fn configure(&self, plan: Option<BeaconPlan>, vouches: bool) -> Result<()> {
        let inside = &mut *self.netns.socket().lock();
        let link = links::link(inside, LINK)?;
        let mac = link
            .as_ref()
            .and_then(|link| link.attributes(LINK_HEAD_BYTES).get(libc::IFLA_ADDRESS));
        let is_current = plan.is_some_and(|plan| mac == Some(&plan.mac[..]));
        if link.is_some() && !is_current {
            let mut request = Request::new();
            request.begin(libc::RTM_DELLINK, 0, &link_head(0, 0, 0));
            request.put_text(libc::IFLA_IFNAME, LINK);
            inside.exchange(&mut request, |_| "remove the beacon interface".to_owned())?;
        }
        let Some(plan) = plan else { return Ok(()) };
        if !is_current {
            self.create_link(plan)?;
        }
        let index = links::link(inside, LINK)?
            .and_then(|link| link.u32(4))
            .unwrap_or(0);
        let head = [
            [libc::AF_INET as u8, 32, 0, libc::RT_SCOPE_LINK],
            index.to_ne_bytes(),
        ]
        .concat();
        let mut request = Request::new();
        request.begin(
            libc::RTM_NEWADDR,
            (libc::NLM_F_CREATE | libc::NLM_F_REPLACE) as u16,
            &head,
        );
        request.put(libc::IFA_LOCAL, &ADDRESS.octets());
        inside.exchange(&mut request, |_| "add the beacon's address".to_owned())?;
        let (mut request, flags) = (Request::new(), if vouches { 0 } else { NO_ARP });
        request.begin(libc::RTM_SETLINK, 0, &link_head(index, flags, NO_ARP));
        inside
            .exchange(&mut request, |_| "set whether the beacon answers ARP".to_owned())
            .map(drop)
    }

    fn create_link(&self, plan: BeaconPlan) -> Result<()> {
        let mut request = Request::new();
        request.begin(libc::RTM_NEWLINK, CREATE, &link_head(0, UP | NO_ARP, UP | NO_ARP));
        request
            .put_text(libc::IFLA_IFNAME, LINK)
            .put(libc::IFLA_ADDRESS, &plan.mac)
            .put_u32(libc::IFLA_NET_NS_FD, self.netns.as_fd().as_raw_fd() as u32)
            .nest(libc::IFLA_LINKINFO, |info| {
                info.put_text(libc::IFLA_INFO_KIND, "vxlan");
                info.nest(libc::IFLA_INFO_DATA, |data| {
                    data.put_u32(VXLAN_ID, VNI)
                        .put_u8(VXLAN_LEARNING, 1)
                        .put_u32(VXLAN_AGEING, SENDER_SECONDS)
                        .put_u32(VXLAN_LIMIT, SENDERS_MAX)
                        .put(VXLAN_PORT, &plan.port.to_be_bytes());
                    super::data_path::limit_source_ports(data);
                    if is_here(plan.local) {
                        data.put(VXLAN_LOCAL, &plan.local.octets());
                    }
                });
            });
        let what = |_| {
            format!(
                "create the beacon interface with VXLAN id {VNI} on {}/udp",
                plan.port
            )
        };
        Socket::open(Family::Route)?
            .exchange(&mut request, what)
            .map(drop)
    }

    /// Opens a socket for [`replies`].
    pub(super) fn listen(&self) -> Result<OwnedFd> {
        self.listen_for(libc::ETH_P_ARP as u16)
    }

    pub(super) fn listen_for(&self, ether_type: u16) -> Result<OwnedFd> {
        packet_socket(&self.netns, SocketType::RAW, ether_type)
    }
}

pub(super) fn packet_socket(netns: &Netns, kind: SocketType, ether_type: u16) -> Result<OwnedFd> {
    let protocol = std::num::NonZeroU32::new(ether_type.to_be().into()).map(Protocol::from_raw);
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    netns.visit(|| {
        rustix::net::socket_with(AddressFamily::PACKET, kind, flags, protocol)
            .map_err(|e| Error::io("open a packet socket on the beacon", e))
    })
}

/// Opens a socket for requests.
pub(super) fn sender(own: &BeaconPlan) -> Result<UdpSocket> {
    // Behind NAT, the node's address is not the host's.
    UdpSocket::bind((own.local, 0))
        .or_else(|_| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))
        .and_then(|socket| socket.set_nonblocking(true).map(|()| socket))
        .map_err(|e| Error::io("open a UDP socket for probes", e))
}

/// Builds the UDP payload of a request from one beacon to another. It has no sender IP address, so the reply needs no route.
pub(super) fn request(source: [u8; 6], target: [u8; 6]) -> Vec<u8> {
    let parts: [&[u8]; 5] = [&ARP, &[ARP_REQUEST], &source, &[0; 10], &ADDRESS.octets()];
    frame(source, target, &parts.concat())
}

/// Builds the UDP payload of any frame between beacons. `body` begins with the EtherType.
pub(super) fn frame(source: [u8; 6], target: [u8; 6], body: &[u8]) -> Vec<u8> {
    let parts: [&[u8]; 5] = [&[8, 0, 0, 0], &(VNI << 8).to_be_bytes(), &target, &source, body];
    parts.concat()
}

/// Returns the sender and the receiver of each reply that is waiting.
pub(super) fn replies(socket: &OwnedFd) -> impl Iterator<Item = ([u8; 6], [u8; 6])> {
    let frames = std::iter::from_fn(move || {
        let mut frame = [0_u8; 28];
        rustix::net::recv(socket, &mut frame, RecvFlags::empty()).ok()?;
        Some(frame)
    });
    frames
        .take(FRAMES_MAX)
        .filter_map(|frame @ [.., operation, a, b, c, d, e, f]| {
            (operation == ARP_REPLY).then_some(([a, b, c, d, e, f], *frame.first_chunk()?))
        })
}
