//! The default network set-ups of rented servers, as the providers document them for their Debian and Ubuntu images.

/// The set-up of a world's hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// Host N is 10.0.0.N/32 behind a router, with an MTU of 1450 and Debian 12's `rp_filter`.
    Generic,
    /// One Ethernet with offloads and without a router, for tests of neighbours and for measurements.
    Lan,
    /// A cloud server with a private network: <https://docs.hetzner.com/networking/networks/technical-concepts/architecture>.
    Hetzner,
    /// The default VPC: <https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/network_mtu.html>.
    Aws,
    /// The default VPC: <https://cloud.google.com/vpc/docs/mtu>.
    Google,
    /// A droplet with its VPC and the anchor address of reserved IPs.
    DigitalOcean,
    /// The default VCN, and an image whose firewall admits only ssh.
    Oracle,
    /// Servers with only public addresses, joined by a mesh with the defaults of `wg-quick`.
    WireGuard,
}

/// The addresses of a link: host N has `prefix.(offset + N)/length`.
#[derive(Clone, Copy)]
pub(crate) struct Segment {
    pub device: &'static str,
    pub prefix: &'static str,
    pub offset: u8,
    pub length: u8,
    pub gateway: &'static str,
    pub mtu: u32,
}

impl Segment {
    pub fn address(&self, number: u8) -> String {
        format!("{}.{}", self.prefix, self.offset + number)
    }
}

pub(crate) enum Public {
    /// Outsiders reach the private address.
    None,
    /// The router translates [`PUBLIC`] addresses, which the hosts do not see.
    Nat,
    Link(Segment),
}

pub(crate) struct SetUp {
    pub private: Segment,
    pub public: Public,
    pub rp_filter: u8,
    /// A further script for each host, whose number is `$1`.
    pub script: &'static str,
}

pub(crate) const PUBLIC: Segment = Segment {
    device: "eth0",
    prefix: "203.0.113",
    offset: 0,
    length: 24,
    gateway: "203.0.113.254",
    mtu: 1500,
};

pub(crate) const INTERNET: Segment = Segment {
    prefix: "198.51.100",
    gateway: "198.51.100.254",
    ..PUBLIC
};

const ORACLE_FIREWALL: &str = "
iptables-nft -A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
iptables-nft -A INPUT -p icmp -j ACCEPT
iptables-nft -A INPUT -i lo -j ACCEPT
iptables-nft -A INPUT -p tcp -m state --state NEW --dport 22 -j ACCEPT
for chain in INPUT FORWARD; do iptables-nft -A $chain -j REJECT --reject-with icmp-host-prohibited; done";

impl Provider {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "generic" => Self::Generic,
            "hetzner" => Self::Hetzner,
            "aws" => Self::Aws,
            "google" => Self::Google,
            "digitalocean" => Self::DigitalOcean,
            "oracle" => Self::Oracle,
            "wireguard" => Self::WireGuard,
            _ => return None,
        })
    }

    pub(crate) fn set_up(self) -> SetUp {
        let (device, prefix, offset, length, gateway, mtu) = match self {
            Self::Generic => ("eth0", "10.0.0", 0, 32, "10.0.0.254", 1450),
            Self::Lan => ("eth0", "10.84.0", 10, 24, "10.84.0.1", 1500),
            Self::Hetzner => ("enp7s0", "10.0.0", 1, 32, "10.0.0.1", 1450),
            Self::Aws => ("ens5", "172.31.16", 3, 20, "172.31.16.1", 9001),
            Self::Google => ("ens4", "10.128.0", 1, 32, "10.128.0.1", 1460),
            Self::DigitalOcean => ("eth1", "10.114.0", 1, 20, "10.114.0.1", 1500),
            Self::Oracle => ("ens3", "10.0.0", 1, 24, "10.0.0.1", 9000),
            Self::WireGuard => ("wg0", "10.0.0", 0, 24, "", 1420),
        };
        SetUp {
            private: Segment {
                device,
                prefix,
                offset,
                length,
                gateway,
                mtu,
            },
            public: match self {
                Self::Generic | Self::Lan => Public::None,
                Self::Aws | Self::Google | Self::Oracle => Public::Nat,
                Self::DigitalOcean | Self::WireGuard => Public::Link(PUBLIC),
                Self::Hetzner => Public::Link(Segment {
                    length: 32,
                    gateway: "172.31.1.1",
                    ..PUBLIC
                }),
            },
            // Debian 12 has 0, Ubuntu 2, and Google's guest environment sets 1.
            rp_filter: match self {
                Self::Generic | Self::Lan | Self::Hetzner | Self::WireGuard => 0,
                Self::Google => 1,
                Self::Aws | Self::DigitalOcean | Self::Oracle => 2,
            },
            script: match self {
                Self::Hetzner => "ip route add 10.0.0.0/16 via 10.0.0.1",
                Self::DigitalOcean => "ip address add 10.19.0.$((4 + $1))/16 dev eth0",
                Self::Oracle => ORACLE_FIREWALL,
                _ => "",
            },
        }
    }
}
