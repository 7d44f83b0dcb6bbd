//! Whether the host forwards packets at all, and whether somebody else's rules stop them.

mod foreign;
mod legacy;
mod routers;

use std::collections::BTreeSet;
use std::fs;

use shoal_node_os::netns::in_engine;

use crate::error::{Error, Result};

pub use foreign::foreign_drop;
pub(crate) use foreign::{LEGACY_CHAIN, drops_all, drops_by_policy, verdict};
pub(crate) use legacy::drops_forwarded as legacy_drops;
pub(crate) use routers::leads_out;

const V4: &str = "/proc/sys/net/ipv4/ip_forward";
const V6: &str = "/proc/sys/net/ipv6/conf/all/forwarding";
const BRIDGED: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

/// Switches forwarding of a family on if it is off. Answers whether it was off.
///
/// From then on the host forwards between all of its interfaces: rules that bound this have to be there before.
pub fn enable(v6: bool) -> Result<bool> {
    if is_enabled(v6)? {
        return Ok(false);
    }
    if v6 && !shoal_node_os::netns::is_detached() {
        routers::go_on_hearing();
    }
    let file = file(v6);
    in_engine(|| fs::write(file, "1"))
        .map(|()| true)
        .map_err(|e| Error::io(format!("write {file}"), e))
}

/// Switches forwarding of a family off.
pub fn disable(v6: bool) -> Result<()> {
    let file = file(v6);
    in_engine(|| fs::write(file, "0")).map_err(|e| Error::io(format!("write {file}"), e))
}

pub fn is_enabled(v6: bool) -> Result<bool> {
    let file = file(v6);
    let text = in_engine(|| fs::read_to_string(file)).map_err(|e| Error::io(format!("read {file}"), e))?;
    Ok(text.trim() != "0")
}

/// The interfaces of default routes that do not forward IPv4. That may be deliberate, so it is only reported.
pub fn disabled_uplinks() -> BTreeSet<String> {
    let read = |file: &str| in_engine(|| fs::read_to_string(file)).unwrap_or_default();
    let is_off = |name: &&str| read(&format!("/proc/sys/net/ipv4/conf/{name}/forwarding")).trim() == "0";
    let routes = read("/proc/thread-self/net/route");
    let uplinks = routes.lines().filter_map(|line| {
        let (name, rest) = line.split_once('\t')?;
        rest.starts_with("00000000").then_some(name)
    });
    uplinks.filter(is_off).map(String::from).collect()
}

/// Whether the host's IP rules see what stays on a bridge, too.
pub fn is_bridged() -> bool {
    in_engine(|| fs::read_to_string(BRIDGED)).is_ok_and(|on| on.trim() == "1")
}

fn file(v6: bool) -> &'static str {
    if v6 { V6 } else { V4 }
}
