//! The settings of a container's interface that follow its cluster network while it runs.

use ipnet::IpNet;
use shoal_node_core_network::overlay::Segment;
use shoal_node_core_network::overlay::mtu::Mtu;

use super::routes::PROTOCOL;
use crate::error::Result;
use crate::expression::{address, octets};
use crate::links::{self, link_head};
use crate::netlink::{Family, Message, Request, Socket};
use crate::netns::Netns;

const ROUTE_HEAD_BYTES: usize = 12;
pub(super) const METRIC_MTU: u16 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceSettings {
    mtu: Mtu,
    /// The IPv4 subnets on the link. With two, tasks of the old and the new subnet reach each other.
    subnets: Vec<IpNet>,
}

impl InterfaceSettings {
    pub fn of(segment: &Segment) -> Self {
        let retired = segment.retired.map(|(subnet, _)| subnet);
        Self {
            mtu: segment.mtu,
            subnets: retired
                .into_iter()
                .chain([segment.subnet])
                .map(IpNet::V4)
                .collect(),
        }
    }

    /// Applies them to the veth whose ends are `name` and `host_link`, unless the container has renamed or disabled its end.
    pub fn apply(&self, netns: &Netns, name: &str, host_link: &str) -> Result<()> {
        let inside = &mut *netns.socket().lock();
        let Some(link) = links::link(inside, name)?
            .as_ref()
            .and_then(links::parse)
            .filter(|link| link.up)
        else {
            return Ok(());
        };
        if link.mtu != self.mtu.link {
            set_mtu(&mut Socket::open(Family::Route)?, host_link, self.mtu.link)?;
            set_mtu(inside, name, self.mtu.link)?;
        }
        let list = |request: &mut Request| {
            request.begin(libc::RTM_GETROUTE, 0, &route_head(0));
        };
        let routes = inside.dump(list, "list a container's routes")?;
        let routes: Vec<_> = routes
            .iter()
            .filter_map(|route| parse_route(route, link.index))
            .collect();
        let mut write = |kind: u16, flags: i32, subnet: &IpNet, mtu: u32| {
            let mut head = route_head(subnet.prefix_len());
            head[4..8].copy_from_slice(&[
                libc::RT_TABLE_MAIN,
                PROTOCOL,
                libc::RT_SCOPE_LINK,
                libc::RTN_UNICAST,
            ]);
            let mut request = Request::new();
            request.begin(kind, flags as u16, &head);
            request
                .put(libc::RTA_DST, &octets(subnet.addr()))
                .put_u32(libc::RTA_OIF, link.index);
            put_route_mtu(&mut request, mtu);
            inside
                .exchange(&mut request, |_| {
                    format!("change the route to {subnet} on {name}")
                })
                .map(drop)
        };
        let mtu = self.mtu.of_routes();
        for subnet in &self.subnets {
            if !routes
                .iter()
                .any(|route| (route.subnet, route.mtu) == (*subnet, mtu))
            {
                write(
                    libc::RTM_NEWROUTE,
                    libc::NLM_F_CREATE | libc::NLM_F_REPLACE,
                    subnet,
                    mtu,
                )?;
            }
        }
        for route in routes
            .iter()
            .filter(|route| route.is_ours && !self.subnets.contains(&route.subnet))
        {
            write(libc::RTM_DELROUTE, 0, &route.subnet, 0)?;
        }
        Ok(())
    }
}

struct Route {
    subnet: IpNet,
    mtu: u32,
    is_ours: bool,
}

fn parse_route(message: &Message, index: u32) -> Option<Route> {
    let attributes = message.attributes(ROUTE_HEAD_BYTES);
    if *message.body.get(4)? != libc::RT_TABLE_MAIN || attributes.u32(libc::RTA_OIF) != Some(index) {
        return None;
    }
    Some(Route {
        subnet: IpNet::new(address(attributes.get(libc::RTA_DST)?)?, *message.body.get(1)?).ok()?,
        mtu: attributes
            .nested(libc::RTA_METRICS)
            .and_then(|metrics| metrics.u32(METRIC_MTU))
            .unwrap_or(0),
        is_ours: *message.body.get(5)? == PROTOCOL,
    })
}

fn route_head(prefix_len: u8) -> [u8; ROUTE_HEAD_BYTES] {
    let mut head = [0; ROUTE_HEAD_BYTES];
    (head[0], head[1]) = (super::family(false), prefix_len);
    head
}

pub(super) fn put_route_mtu(route: &mut Request, mtu: u32) {
    if mtu != 0 {
        route.nest(libc::RTA_METRICS, |metrics| {
            metrics.put_u32(METRIC_MTU, mtu);
        });
    }
}

fn set_mtu(socket: &mut Socket, name: &str, mtu: u32) -> Result<()> {
    let mut request = Request::new();
    request.begin(libc::RTM_NEWLINK, 0, &link_head(0, 0, 0));
    request
        .put_text(libc::IFLA_IFNAME, name)
        .put_u32(libc::IFLA_MTU, mtu);
    socket
        .exchange(&mut request, |_| format!("set the MTU of {name} to {mtu}"))
        .map(drop)
}
