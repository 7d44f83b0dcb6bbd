//! The MTU of an overlay network.
//!
//! It is the lower of two values. The *ceiling* is fixed at creation: users give the MTU between nodes, as in Docker, and the
//! headers are subtracted once. The other value follows the paths between the nodes. The leader writes the result into the MTU
//! option, which earlier releases read as the containers' MTU.

use super::VXLAN_BYTES;
use crate::bridgeopts::MTU;
use shoal_raft_objects::NetworkSpec;
use std::collections::BTreeMap;

/// What WireGuard adds: outer IPv4 and UDP headers, its own header and the authenticator.
const WIREGUARD_BYTES: u32 = 60;
/// WireGuard pads a packet to a multiple of this, but not beyond the MTU of its interface.
const WIREGUARD_BLOCK: u32 = 16;
const UNDERLAY: u32 = 1500;
pub(super) const TUNNEL: u32 = UNDERLAY - WIREGUARD_BYTES;
/// The kernel disables IPv6 on an interface with less.
const IPV6_MIN: u32 = 1280;
/// The stored option that keeps the user's value.
const REQUESTED: &str = "underlay-mtu";
/// The stored option with the smallest MTU between nodes, if that limits the network.
const MEASURED: &str = "path-mtu";
/// Keeps the value of the MTU option while the paths limit the network; empty if it had none.
const CEILING: &str = "mtu-ceiling";
/// Leaves containers the 576 bytes that IPv4 needs, also with encryption.
pub(super) const PATH_MIN: u32 = 700;

/// The sizes of a network's packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mtu {
    /// The MTU of its interfaces.
    pub link: u32,
    /// Less than `link` only where IPv6 forbids a smaller interface. IPv6 packets are then fragmented between nodes.
    pub ipv4: u32,
}

impl Mtu {
    pub fn of(spec: &NetworkSpec) -> Self {
        let ceiling = ceiling(spec);
        let paths = [REQUESTED, MEASURED]
            .into_iter()
            .filter_map(|key| option(spec, key));
        let ipv4 = paths.map(|path| payload(spec, path)).fold(ceiling, u32::min);
        let link = ipv4.max(minimum(spec)).min(ceiling);
        Self { link, ipv4 }
    }

    /// The MTU that IPv4 routes need, or 0 if that of the interface is right.
    pub fn of_routes(self) -> u32 {
        if self.ipv4 < self.link { self.ipv4 } else { 0 }
    }
}

/// Limits the network to a path that carries packets of `path` bytes.
pub fn fit_path(spec: &mut NetworkSpec, path: u32) {
    let path = path.max(PATH_MIN);
    forget_path(&mut spec.driver_options);
    if payload(spec, path) < Mtu::of(spec).ipv4 {
        spec.driver_options.insert(MEASURED.into(), path.to_string());
        let link = Mtu::of(spec).link;
        let ceiling = spec.driver_options.insert(MTU.into(), link.to_string());
        spec.driver_options
            .insert(CEILING.into(), ceiling.unwrap_or_default());
    }
}

/// Undoes [`fit_path`].
fn forget_path(options: &mut BTreeMap<String, String>) {
    options.remove(MEASURED);
    match options.remove(CEILING) {
        Some(ceiling) if ceiling.is_empty() => options.remove(MTU),
        Some(ceiling) => options.insert(MTU.into(), ceiling),
        None => None,
    };
}

/// Whether the paths are too narrow for the network's interfaces. Releases before 0.5.0 set no MTU on routes.
pub fn needs_route_mtu(spec: &NetworkSpec) -> bool {
    option(spec, MEASURED).is_some() && Mtu::of(spec).of_routes() != 0
}

fn option(spec: &NetworkSpec, key: &str) -> Option<u32> {
    spec.driver_options.get(key)?.parse().ok()
}

/// The largest packet of a container that fits into `underlay` bytes.
fn payload(spec: &NetworkSpec, underlay: u32) -> u32 {
    let packet = match spec.encrypted() {
        true => underlay.saturating_sub(WIREGUARD_BYTES) / WIREGUARD_BLOCK * WIREGUARD_BLOCK,
        false => underlay,
    };
    packet.saturating_sub(VXLAN_BYTES)
}

fn minimum(spec: &NetworkSpec) -> u32 {
    if spec.ipv6 { IPV6_MIN } else { 0 }
}

/// Converts the options of a new overlay network to their stored form.
pub fn subtract_headers(spec: &mut NetworkSpec) {
    spec.driver_options.remove(REQUESTED);
    spec.driver_options.remove(MEASURED);
    spec.driver_options.remove(CEILING);
    let Some(underlay) = option(spec, MTU) else { return };
    let mtu = payload(spec, underlay).max(minimum(spec));
    if let Some(requested) = spec.driver_options.insert(MTU.into(), mtu.to_string()) {
        spec.driver_options.insert(REQUESTED.into(), requested);
    }
}

/// Returns a stored network's options as the user gave them.
pub fn requested_options(spec: &NetworkSpec) -> BTreeMap<String, String> {
    let mut options = spec.driver_options.clone();
    if spec.is_overlay() {
        forget_path(&mut options);
        if let Some(requested) = options.remove(REQUESTED) {
            options.insert(MTU.into(), requested);
        }
    }
    options
}

fn ceiling(spec: &NetworkSpec) -> u32 {
    let is_limited = spec.driver_options.contains_key(CEILING);
    let mtu = option(spec, if is_limited { CEILING } else { MTU }).unwrap_or(UNDERLAY - VXLAN_BYTES);
    match spec.encrypted() {
        // The kernel limits a VXLAN interface by the one that it is bound to.
        true => mtu.min(TUNNEL - VXLAN_BYTES),
        false => mtu,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mtu_follows_the_path_up_to_its_ceiling() {
        for (path, option, ipv6, expected) in [
            (1450, ("a", ""), false, (1400, 0)),
            (9001, ("a", ""), false, (1450, 0)),
            (9001, (MTU, "9000"), false, (8950, 0)),
            (1450, (MTU, "1500"), false, (1400, 0)),
            (1450, (MTU, "1300"), false, (1250, 0)),
            (1420, ("encrypted", ""), true, (1310, 0)),
            (1280, ("a", ""), true, (1280, 1230)),
            (1280, ("encrypted", ""), true, (1280, 1166)),
            (0, ("encrypted", ""), false, (590, 0)),
        ] {
            let options = BTreeMap::from([(option.0.to_owned(), option.1.to_owned())]);
            let mut spec = NetworkSpec {
                driver: "overlay".into(),
                driver_options: options.clone(),
                ipv6,
                ..NetworkSpec::default()
            };
            subtract_headers(&mut spec);
            let before = spec.clone();
            fit_path(&mut spec, 1000);
            fit_path(&mut spec, path);
            let mtu = Mtu::of(&spec);
            assert_eq!((mtu.link, mtu.of_routes()), expected, "{path} {option:?}");
            assert_eq!(requested_options(&spec), options);
            assert_eq!(
                super::option(&spec, MTU).unwrap_or(1450),
                mtu.link,
                "as 0.4.0 reads it"
            );
            assert_eq!(needs_route_mtu(&spec), path == 1280);
            fit_path(&mut spec, 9001);
            assert_eq!(spec, before);
        }
    }

    #[test]
    fn headers_are_subtracted_for_new_networks_only() {
        for (given, encrypted, ipv6, existing, new) in [
            (1450, false, false, 1450, 1400),
            (9000, false, false, 9000, 8950),
            (1280, false, false, 1280, 1230),
            (1280, false, true, 1280, 1280),
            (1450, true, false, 1390, 1326),
            (1500, true, false, 1390, 1390),
            (9000, true, false, 1390, 1390),
        ] {
            let options = BTreeMap::from([
                (MTU.to_owned(), given.to_string()),
                ("encrypted".to_owned(), encrypted.to_string()),
            ]);
            let mut spec = NetworkSpec {
                driver: "overlay".into(),
                driver_options: options.clone(),
                ipv6,
                ..NetworkSpec::default()
            };
            assert_eq!(Mtu::of(&spec).link, existing, "{options:?}");
            subtract_headers(&mut spec);
            assert_eq!(Mtu::of(&spec).link, new, "{options:?}");
            assert_eq!(requested_options(&spec), options);
        }
    }
}
