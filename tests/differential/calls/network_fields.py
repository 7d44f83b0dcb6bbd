"""Values for networks, endpoints and volumes, by the dotted path of their field.

Drivers that an engine would look for among its plugins are left out: the reference waits 15 s for each.
"""

from .container_fields import Fields
from .sequence import Json

BRIDGE = "com.docker.network.bridge."


def pool(subnet: str, **rest: Json) -> list[Json]:
    return [{"Subnet": subnet, **rest}]


NETWORK: Fields = {
    "Driver": ["", "bridge"],
    "Labels": [{}, {"team": "a"}, {"team": "b", "tier": ""}],
    "Internal": [True],
    "Attachable": [True],
    "CheckDuplicate": [True, False],
    "EnableIPv6": [True, False],
    "EnableIPv4": [True],
    "Scope": ["local"],
    "IPAM.Driver": ["", "default"],
    "IPAM.Options": [{}, {"a": "b"}],
    "IPAM.Config": [
        [],
        pool("10.77.1.0/24"),
        pool("10.77.1.0/24", Gateway="10.77.1.254"),
        pool("10.77.1.0/24", IPRange="10.77.1.128/25"),
        pool("10.77.2.0/24", AuxiliaryAddresses={"router": "10.77.2.2"}),
        pool("10.77.0.0/16"),
        pool("10.77.1.0/24") + pool("2001:db8:1::/64"),
        pool("2001:db8:2::/64", Gateway="2001:db8:2::9"),
    ],
    "Options": [
        {},
        {"own": "option"},
        {"com.docker.network.driver.mtu": "1400"},
        {f"{BRIDGE}name": "br-calls"},
        {f"{BRIDGE}enable_icc": "false", f"{BRIDGE}enable_ip_masquerade": "false"},
        {f"{BRIDGE}host_binding_ipv4": "127.0.0.1"},
        {f"{BRIDGE}gateway_mode_ipv4": "routed"},
        {"com.docker.network.container_iface_prefix": "net"},
    ],
}
UNUSUAL_NETWORK: Fields = {
    "Name": ["", " ", "bridge", "host", "none", "default", "a b", "a/b", "container:x"],
    "Driver": ["host", "null", "overlay", "macvlan", "ipvlan"],
    "Scope": ["swarm"],
    "Ingress": [True],
    "ConfigOnly": [True],
    "ConfigFrom": [{"Network": "n1"}, {"Network": "missing"}],
    "EnableIPv4": [False],
    "Labels": [["a"]],
    "IPAM.Driver": ["null"],
    "IPAM.Config": [
        *(pool(subnet) for subnet in ("nope", "10.77.1.0", "10.77.1.5/24", "10.77.1.0/33", "10.77.1.0/30", "")),
        *(pool("10.77.1.0/24", Gateway=gateway) for gateway in ("nope", "10.77.9.1", "10.77.1.0", "2001:db8::1")),
        *(pool("10.77.1.0/24", IPRange=within) for within in ("nope", "10.77.9.0/25", "10.77.0.0/16", "10.77.1.9/25")),
        pool("10.77.1.0/24", AuxiliaryAddresses={"a": "10.77.9.1"}),
        pool("10.77.1.0/24", AuxiliaryAddresses={"a": "nope"}),
        pool("10.77.1.0/24") + pool("10.77.2.0/24"),
    ],
    "Options": [
        {"com.docker.network.driver.mtu": "x"},
        {f"{BRIDGE}enable_icc": "maybe"},
        {f"{BRIDGE}host_binding_ipv4": "nope"},
        {f"{BRIDGE}gateway_mode_ipv4": "nope"},
        {f"{BRIDGE}gateway_mode_ipv4": "isolated"},
        {f"{BRIDGE}name": "docker0"},
    ],
}

ENDPOINT: Fields = {
    "Aliases": [[], ["web"], ["web", "web", "c1"]],
    "IPAMConfig": [{}, {"IPv4Address": "10.77.1.50"}, {"IPv6Address": "2001:db8:1::50"}, {"LinkLocalIPs": ["169.254.7.7"]}],
    "Links": [["c1:db"]],
    "MacAddress": ["02:00:00:00:00:02"],
    "DriverOpts": [{"own": "option"}, {"com.docker.network.endpoint.ifname": "side0"}],
    "GwPriority": [5, -1],
}
INVALID_ENDPOINT: Fields = {
    "IPAMConfig": [{"IPv4Address": address} for address in ("nope", "2001:db8::1", "0.0.0.0", "10.78.0.1")]
    + [{"IPv6Address": "10.77.1.50"}, {"LinkLocalIPs": ["nope"]}],
    "MacAddress": ["nope"],
    "DriverOpts": [{"com.docker.network.endpoint.sysctls": "net.ipv4.ip_forward=1"}],
}

VOLUME: Fields = {
    "Driver": ["", "local"],
    "Labels": [None, {}, {"team": "a"}, {"team": "b", "tier": ""}, {"com.docker.volume.anonymous": ""}],
    "DriverOpts": [None, {}, {"type": "tmpfs", "device": "tmpfs"}, {"type": "tmpfs", "device": "tmpfs", "o": "size=1m"}],
}
INVALID_VOLUME: Fields = {
    "Name": ["a", "a b", "a/b", "-v", "..", 1],
    "DriverOpts": [{"nope": "1"}, {"type": "tmpfs"}, {"device": "tmpfs"}, {"o": "bind"}, {"size": "1m"}, {"size": "x"}],
    "Labels": [["a"]],
}
