//! The host's interfaces at one moment. Listing them holds the kernel's RTNL lock, so several checks share one list.

use std::collections::BTreeMap;

use super::{FILTER_SKIP_STATS, LINK_HEAD_BYTES, Links, Shown, parse};
use crate::error::Result;
use crate::netlink::{Message, Request};

/// By name: the interface without its addresses, and the index of its bridge.
#[derive(Debug, Default)]
pub struct Interfaces(pub(super) BTreeMap<String, (Shown, Option<u32>)>);

impl Interfaces {
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }
}

impl Links {
    pub fn list(&self) -> Result<Interfaces> {
        let build = |request: &mut Request| {
            request.begin(libc::RTM_GETLINK, 0, &[0; LINK_HEAD_BYTES]);
            request.put_u32(libc::IFLA_EXT_MASK, FILTER_SKIP_STATS);
        };
        let entry = |message: &Message| {
            let link = parse(message)?;
            let master = message.attributes(LINK_HEAD_BYTES).u32(libc::IFLA_MASTER);
            Some((link.name.clone(), (link, master)))
        };
        let messages = self.socket.lock().dump(build, "list interfaces")?;
        Ok(Interfaces(messages.iter().filter_map(entry).collect()))
    }

    /// Names of the interfaces that begin with `prefix` (see `netplan::link_prefix`).
    pub fn list_ours(&self, prefix: &str) -> Result<Vec<String>> {
        let names = self.list()?.0.into_keys();
        Ok(names.filter(|name| name.starts_with(prefix)).collect())
    }
}
