//! Builds a provider's network: the switch's namespace routes between a private, a public and an outside bridge.

use crate::host::Host;
use crate::process::run_ok;
use crate::provider::{INTERNET, PUBLIC, Provider, Public, Segment};
use crate::switch::{Switch, port};
use std::path::Path;
use std::process::Command;

const PRIVATE_BRIDGE: &str = "br0";
const PUBLIC_BRIDGE: &str = "public";
const OUTSIDE_BRIDGE: &str = "outside";
/// Segmentation offload lets packets cross a veth that exceed its MTU.
const NO_OFFLOAD: &str = "gso_max_segs 1";
const MAX_VPN_HOSTS: u8 = 8;

/// Like a cloud's network, it drops packets with foreign sources and packets that are too large, and reports neither.
const ROUTER: &str = "cd /proc/sys/net
echo 1 >ipv4/ip_forward
echo 1 >ipv4/conf/all/rp_filter
for file in ipv4/conf/*/send_redirects bridge/bridge-nf-call-*; do [ ! -e $file ] || echo 0 >$file; done
nft 'table ip router { chain out { type filter hook output priority 0; icmp type 3 icmp code 4 drop; }; }'";

const NAT: &str = "table ip nat {
    chain in { type nat hook prerouting priority dstnat; }
    chain out { type nat hook postrouting priority srcnat; }
}";

pub(crate) struct Router<'a> {
    pub switch: &'a Switch,
    pub provider: Provider,
}

impl Router<'_> {
    pub fn create(&self) {
        let set_up = self.provider.set_up();
        self.add_bridge(OUTSIDE_BRIDGE, INTERNET);
        if self.provider != Provider::WireGuard {
            self.add_bridge(PRIVATE_BRIDGE, set_up.private);
        }
        match set_up.public {
            Public::None => {}
            Public::Nat => drop(run_ok(self.switch.command("nft").arg(NAT))),
            Public::Link(segment) => self.add_bridge(PUBLIC_BRIDGE, segment),
        }
        run_ok(self.switch.command("sh").args(["-ec", ROUTER]));
    }

    /// Connects a server and sets its addresses. `keys` is a directory that all hosts share.
    pub fn connect(&self, host: &mut Host, keys: &Path) {
        let set_up = self.provider.set_up();
        let (private, public) = (set_up.private.address(host.number), PUBLIC.address(host.number));
        let gateway = match set_up.public {
            Public::Link(segment) => {
                self.plug(host, &public_link(host), PUBLIC_BRIDGE, segment);
                segment.gateway
            }
            Public::None | Public::Nat => set_up.private.gateway,
        };
        match self.provider {
            Provider::WireGuard => join_vpn(host, set_up.private, keys),
            _ => self.plug(host, &host.name, PRIVATE_BRIDGE, set_up.private),
        }
        if let Public::Nat = set_up.public {
            run_ok(self.switch.command("nft").arg(format!(
                "add rule ip nat in ip daddr {public} dnat to {private}
                add rule ip nat out ip saddr {private} ct original ip daddr != {}.0/24 snat to {public}",
                set_up.private.prefix
            )));
        }
        let script = format!(
            "ip route add default via {gateway}
            for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo {} >$file; done
            echo 0 >/proc/sys/net/ipv4/ip_forward
            {}",
            set_up.rp_filter, set_up.script
        );
        run_ok(
            host.command("sh")
                .args(["-ec", &script, "sh", &host.number.to_string()]),
        );
        host.public_address = match set_up.public {
            Public::None => private.clone(),
            Public::Nat | Public::Link(_) => public,
        };
        host.address = private;
    }

    pub fn connect_outsider(&self, host: &mut Host) {
        self.plug(host, &host.name, OUTSIDE_BRIDGE, INTERNET);
        ip(
            host.command("ip"),
            &format!("route add default via {}", INTERNET.gateway),
        );
        host.address = INTERNET.address(host.number);
        host.public_address = host.address.clone();
        let set_up = self.provider.set_up();
        if !matches!(set_up.public, Public::None) {
            ip(
                host.command("ip"),
                &format!("route add unreachable {}.0/24", set_up.private.prefix),
            );
        }
    }

    fn add_bridge(
        &self,
        bridge: &str,
        Segment {
            prefix, gateway, mtu, ..
        }: Segment,
    ) {
        if bridge != PRIVATE_BRIDGE {
            ip(
                self.switch.command("ip"),
                &format!("link add {bridge} up type bridge"),
            );
        }
        // A bridge without its own MAC address changes it when a port is added.
        for line in [
            format!("link set {bridge} address 02:00:00:00:00:fe mtu {mtu}"),
            format!("address add {gateway}/32 dev {bridge}"),
            format!("route add {prefix}.0/24 dev {bridge}"),
        ] {
            ip(self.switch.command("ip"), &line);
        }
    }

    fn plug(&self, host: &Host, link: &str, bridge: &str, segment: Segment) {
        let Segment {
            device,
            length,
            gateway,
            mtu,
            ..
        } = segment;
        let (port, options) = (port(link), format!("mtu {mtu} {NO_OFFLOAD}"));
        let peer = format!("name {device} {options} netns {}", host.netns);
        ip(
            self.switch.command("ip"),
            &format!("link add {port} up {options} master {bridge} type veth peer {peer}"),
        );
        for line in [
            format!("link set {device} up"),
            format!(
                "address add {}/{length} dev {device}",
                segment.address(host.number)
            ),
            format!("route add {gateway} dev {device}"),
        ] {
            ip(host.command("ip"), &line);
        }
    }
}

/// The name by which the switch knows the second link of a host.
pub(crate) fn public_link(host: &Host) -> String {
    format!("{}-public", host.name)
}

/// Uses wireguard-go, because not every kernel has WireGuard. So the VPN ends when its host crashes.
fn join_vpn(host: &Host, segment: Segment, keys: &Path) {
    assert!(
        host.number <= MAX_VPN_HOSTS,
        "the VPN has at most {MAX_VPN_HOSTS} hosts"
    );
    let Segment {
        device,
        prefix,
        length,
        mtu,
        ..
    } = segment;
    let (own, public) = (host.number, PUBLIC.prefix);
    let script = format!(
        "mount -t tmpfs run /run
        umask 077
        wireguard-go {device} >/dev/null 2>&1
        for n in $(seq {MAX_VPN_HOSTS}); do
          [ -e vpn$n.key ] || wg genkey >vpn$n.key
          [ $n = {own} ] || wg set {device} peer $(wg pubkey <vpn$n.key) endpoint {public}.$n:51820 allowed-ips {prefix}.$n
        done
        wg set {device} listen-port 51820 private-key vpn{own}.key
        ip link set {device} up mtu {mtu} {NO_OFFLOAD}
        ip address add {prefix}.{own}/{length} dev {device}"
    );
    run_ok(
        host.command("unshare")
            .args(["--mount", "sh", "-ec", &script])
            .current_dir(keys),
    );
}

fn ip(mut command: Command, line: &str) {
    run_ok(command.args(line.split(' ')));
}
