//! Putting veths back onto a bridge that somebody deleted and that was made anew.

use super::veth::set_port;
use super::{Interfaces, Links, UP, link_head};
use crate::error::Result;
use crate::netlink::Request;

/// The bridge that a veth in use belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BridgePort {
    pub host_link: String,
    pub bridge: String,
    pub isolated: bool,
}

impl Links {
    /// Attaches every veth that is there but on no bridge, or on a wrong one. Answers their names.
    pub fn reattach(&self, ports: &[BridgePort], interfaces: &Interfaces) -> Result<Vec<String>> {
        let mut socket = self.socket.lock();
        let find = |name: &str| interfaces.0.get(name).map(|(link, master)| (&link.index, master));
        let mut attached = Vec::new();
        for port in ports {
            let (Some((index, master)), Some((bridge, _))) = (find(&port.host_link), find(&port.bridge))
            else {
                continue;
            };
            if *master == Some(*bridge) {
                continue;
            }
            let mut request = Request::new();
            request.begin(libc::RTM_NEWLINK, 0, &link_head(*index, UP, UP));
            request.put_u32(libc::IFLA_MASTER, *bridge);
            set_port(&mut request, &port.host_link, port.isolated);
            match socket.exchange(&mut request, |_| {
                format!("attach {} to {}", port.host_link, port.bridge)
            }) {
                Ok(_) => attached.push(port.host_link.clone()),
                // Its container ended meanwhile.
                Err(e) if e.is_not_found() => {}
                Err(e) => return Err(e),
            }
        }
        Ok(attached)
    }
}
