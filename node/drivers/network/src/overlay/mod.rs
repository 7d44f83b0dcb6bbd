//! Cluster networks in the kernel: bridges with VXLAN interfaces, what they forward and answer, the way of published
//! ports and back, and the tables by which one address leads to many targets.
//!
//! The whole is read, compared with the plan of `core/network::overlay` and changed where it differs; between two such looks what
//! is known to have changed is changed alone ([`Overlays::change`]), at a cost that has nothing to do with how much else there
//! is. What is not of this daemon's naming is never touched.

mod addresses;
mod beacon;
mod bypass;
mod change;
mod data_path;
mod detour;
mod echo;
mod follow;
mod hairpin;
mod host_probe;
mod inside;
mod interface;
mod links;
mod listeners;
mod maps;
mod neighbour_limits;
mod neighbours;
mod path_mtu;
mod port_probe;
mod probe;
mod relay;
mod reset;
pub(crate) mod routes;
pub(crate) mod ruleset;
mod seal;
mod sockets;
pub(crate) mod table;
mod tunnel;

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;

use parking_lot::Mutex;
use shoal_node_core_network::overlay::{Key, OverlayPlan, link_prefixes};
use shoal_node_core_network::private::PrivatePorts;

use crate::error::{Error, Result};
use crate::expression::address;
use crate::netlink::{Family, Socket};
use bypass::Bypass;
use relay::Relays;
use sockets::Sockets;
use table::Tables;
use tunnel::Path;

pub use beacon::Beacon;
pub use bypass::Port;
pub use detour::{Detour, set_detours};
pub use echo::{Echo, request_echoes};
pub use host_probe::probe_hosts;
pub use inside::{Inside, answer_over};
pub use interface::InterfaceSettings;
pub use path_mtu::measure_paths;
pub use port_probe::PortProbe;
pub use probe::send_probes;
pub use reset::{reset_connections, reset_stranded};

/// The overlay half of the namespace that opened this (the daemon's).
#[derive(Debug)]
pub struct Overlays {
    sid: String,
    route: Mutex<Socket>,
    tables: Mutex<Tables>,
    /// Drops the VXLAN packets of strangers, and unencrypted ones of encrypted networks.
    seal: Mutex<Tables>,
    path: Mutex<Path>,
    relays: Mutex<Relays>,
    sockets: Mutex<Sockets>,
    data_path: Mutex<data_path::DataPath>,
    bypass: Mutex<Bypass>,
    /// The interfaces, as they were found or made last; nothing when not all is as planned.
    known: Mutex<Option<Known>>,
    /// By network id: why its VXLAN interface could not be set up the last time.
    unusable: Mutex<BTreeMap<String, String>>,
}

const IPV6: &str = "/proc/sys/net/ipv6/conf";

/// What a comparison found, in words: empty when the kernel is as planned.
pub type Differences = Vec<String>;

impl Overlays {
    pub fn open(sid: &str) -> Result<Overlays> {
        Ok(Overlays {
            sid: sid.to_owned(),
            route: Mutex::new(Socket::open(Family::Route)?),
            tables: Mutex::new(Tables::open(ruleset::host_table(sid))?),
            seal: Mutex::new(Tables::open(seal::table(sid))?),
            path: Mutex::new(Path::open(sid)?),
            relays: Mutex::default(),
            sockets: Mutex::default(),
            data_path: Mutex::default(),
            bypass: Mutex::new(Bypass::open(sid)?),
            known: Mutex::default(),
            unusable: Mutex::default(),
        })
    }

    /// Brings the kernel to the plan. Answers what was not as planned before. A network that cannot be had does not keep
    /// the others from being applied; the first error is told in the end. `recheck` reads the nftables rules, too.
    pub fn converge(&self, plan: &OverlayPlan, recheck: bool) -> (Differences, Result<()>) {
        let mut applied = self.known.lock();
        *applied = None;
        let (found, done, known) = self.walk(plan, recheck, true);
        *applied = known.filter(|_| done.is_ok());
        (found, done)
    }

    /// Returns the networks whose VXLAN id or port another program of this host has, by id, with the reason.
    pub fn unusable(&self) -> BTreeMap<String, String> {
        self.unusable.lock().clone()
    }

    /// Describes the first of the services' ports that another program or a container of this host has bound.
    pub fn port_conflicts(&self, most: usize) -> Vec<String> {
        self.sockets.lock().conflicts(most)
    }

    /// The public key of this host's encrypted path; nothing where the kernel has no such path.
    pub fn key(&self) -> Option<Key> {
        self.path.lock().public_key()
    }

    pub fn has_kernel_wireguard(&self) -> bool {
        self.path.lock().is_in_kernel()
    }

    /// For [`Self::restore_key`] after the next boot.
    pub fn private_key(&self) -> Key {
        self.path.lock().private_key()
    }

    /// Continues with the key of an earlier boot. Call it before anything else.
    pub fn restore_key(&self, private: Key) {
        self.path.lock().restore(private);
    }

    /// Returns a descriptor with the private key for the next daemon, unless the kernel keeps that.
    pub fn export_key(&self) -> Result<Option<OwnedFd>> {
        self.path.lock().export()
    }

    /// Continues with a key that an earlier daemon has exported. Call it before [`Self::key`].
    pub fn adopt_key(&self, fd: OwnedFd) -> Result<()> {
        self.path.lock().adopt(fd)
    }

    /// For a host that has left its cluster, once nothing of it is there any more.
    pub fn forget_key(&self) -> Result<()> {
        self.path.lock().forget()
    }

    /// The numbers of the sockets that write nftables rules, for who watches these.
    pub fn ports(&self) -> [u32; 3] {
        [
            self.tables.lock().port(),
            self.seal.lock().port(),
            self.bypass.lock().port(),
        ]
    }

    /// What differs from the plan, without changing anything.
    pub fn compare(&self, plan: &OverlayPlan) -> Result<Differences> {
        let (found, done, _) = self.walk(plan, true, false);
        done.map(|()| found)
    }

    fn walk(
        &self,
        plan: &OverlayPlan,
        recheck: bool,
        change: bool,
    ) -> (Differences, Result<()>, Option<Known>) {
        let four;
        let plan = match has_six() {
            true => plan,
            false => {
                four = plan.without_six();
                &four
            }
        };
        let mut walk = Walk {
            sid: &self.sid,
            socket: &mut self.route.lock(),
            path: &mut self.path.lock(),
            change,
            found: Vec::new(),
            failed: None,
        };
        // These rules are there before what they are about, and go after it.
        let translated = plan
            .segments
            .values()
            .find(|segment| links::is_translated(segment));
        let seal = seal::rules(plan, translated.map(|segment| segment.local));
        // No write to this table would fail after its loss, so it is always read back.
        if seal.is_some() && !walk.table(&self.seal, seal.as_ref(), true) {
            return walk.end(None);
        }
        if let Some(segment) = translated.filter(|_| change && !walk.found.is_empty()) {
            // A flow that never pauses would keep the node's former public address.
            if let Err(error) = crate::conntrack::forget_udp_to(segment.port) {
                walk.found.push(error.to_string());
            }
        }
        if !plan.segments.is_empty() {
            walk.room();
        }
        let prefixes = link_prefixes(&self.sid);
        let mut unusable = BTreeMap::new();
        let known = walk.links(&prefixes, plan, &mut unusable);
        if change {
            let any = plan.segments.values().next();
            walk.path.set_node_address(any.map(|segment| segment.local));
            if let Err(error) = self.data_path.lock().converge(any.map(|segment| segment.port)) {
                for segment in plan.segments.values() {
                    let reason = format!(
                        "network {}: could not open the data path port: {error}",
                        segment.name
                    );
                    unusable.insert(segment.id.clone(), reason);
                }
            }
            *self.unusable.lock() = unusable;
        }
        let Some(known) = known else {
            return walk.end(None);
        };
        let Some(entries) = walk.entries() else {
            return walk.end(None);
        };
        for segment in plan.segments.values() {
            let (Some(vxlan), Some(_)) = (known.get(&segment.vxlan), known.get(&segment.bridge)) else {
                continue;
            };
            let by = segment.tunnel.as_ref().and_then(|link| known.get(link)).copied();
            walk.forwarding(segment, *vxlan, by, &entries);
            if segment.six.is_some() {
                walk.speak_six(&segment.vxlan);
            }
            walk.neighbours(&segment.vxlan, *vxlan, &segment.neighbours, &entries);
        }
        let ingress = plan.ingress.as_deref();
        if let Some((ingress, index)) = ingress.and_then(|i| Some((i, *known.get(&i.bridge)?))) {
            walk.sysctls(ingress);
            walk.addresses(ingress, index);
            walk.neighbours(&ingress.bridge, index, &ingress.neighbours, &entries);
            walk.routes(plan, ingress, index);
        }
        walk.rules(ingress);
        let private = PrivatePorts::new(plan.private_ports.keys().copied().collect(), &plan.members);
        let rules = ingress.map(|ingress| {
            let kept = self.sockets.lock().survey(plan, ingress);
            let mut relays = self.relays.lock();
            let balance = walk.relays(ingress, &mut relays);
            let counts = &mut self.tables.lock().counts;
            counts.take_up(&balance);
            ruleset::ingress(ingress, &balance, counts, &kept, &private)
        });
        if ingress.is_none() {
            self.relays.lock().end();
        }
        let before = walk.found.len();
        let written = walk.table(&self.tables, rules.as_ref(), recheck);
        if change {
            // Without the rules a client would wait at a socket that never accepts.
            self.sockets
                .lock()
                .converge(ingress.filter(|_| written), private.ports);
        }
        if let Some(ingress) = ingress.filter(|_| change && walk.found.len() > before) {
            follow::to_targets(ingress.balance.iter());
        }
        if seal.is_none() {
            walk.table(&self.seal, None, recheck);
        }
        walk.end(Some(known))
    }

    /// Takes away everything that this daemon made of cluster networks.
    pub fn clear(&self) -> Result<()> {
        self.bypass(&OverlayPlan::default(), Vec::new, true, true)?;
        self.converge(&OverlayPlan::default(), true).1
    }
}

/// One comparison under way.
struct Walk<'s> {
    sid: &'s str,
    path: &'s mut Path,
    socket: &'s mut Socket,
    change: bool,
    found: Differences,
    failed: Option<Error>,
}

impl Walk<'_> {
    fn fail(&mut self, error: Error) {
        self.found.push(error.to_string());
        self.failed.get_or_insert(error);
    }

    /// Notes a difference and sends the request that removes it.
    fn differs(&mut self, what: String, request: &mut crate::netlink::Request) {
        if !self.change {
            self.found.push(what);
            return;
        }
        match self.socket.exchange(request, |_| what.clone()) {
            Ok(_) => self.found.push(what),
            // What was to go is gone.
            Err(e) if e.is_not_found() && what.starts_with("remove ") => {}
            Err(e) => self.fail(e),
        }
    }

    /// False when it could not be brought to what is wanted.
    fn table(&mut self, table: &Mutex<Tables>, wanted: Option<&ruleset::Ruleset>, recheck: bool) -> bool {
        match table.lock().bring(wanted, recheck, self.change) {
            Ok(differences) => self.found.extend(differences),
            Err(error) => {
                self.fail(error);
                return false;
            }
        }
        true
    }

    fn end(self, known: Option<Known>) -> (Differences, Result<()>, Option<Known>) {
        (self.found, self.failed.map_or(Ok(()), Err), known)
    }
}

/// A kernel that was started without IPv6 has no such folder.
pub(crate) fn has_six() -> bool {
    std::path::Path::new(IPV6).exists()
}

/// Interfaces by name, with their numbers.
type Known = BTreeMap<String, u32>;

pub(crate) fn family(v6: bool) -> u8 {
    if v6 {
        libc::AF_INET6 as u8
    } else {
        libc::AF_INET as u8
    }
}
