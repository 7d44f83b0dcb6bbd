//! Which hand-written firewalls close the ingress's ports.

use shoal_node_drivers_network::HostFirewall;

use crate::{on_new_host, run};

const BOTH: &[u16] = &[80, 443];

/// Also checks that the rules are left alone, and that the suggested command opens the ports.
fn check(script: &str, chain: &str, expected: &[u16]) {
    on_new_host(|| {
        let sh = |script: &str| run("sh", &["-ec", &script.replace("iptables ", "iptables-nft ")]);
        sh(script);
        let (rules, firewall) = (sh("nft list ruleset"), HostFirewall::open(true, true).unwrap());
        assert_eq!(firewall.closed_ports().unwrap(), []);
        firewall.set_ports(BOTH.into()).unwrap();
        let found = firewall.closed_ports().unwrap();
        let ports: Vec<u16> = found.iter().flat_map(|closed| closed.ports.clone()).collect();
        assert_eq!(ports, expected, "{script}");
        assert_eq!(sh("nft list ruleset"), rules);
        for closed in found {
            assert_eq!(closed.chain, chain);
            sh(&closed.command);
        }
        assert_eq!(firewall.closed_ports().unwrap(), [], "{script}");
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn nftables_closes_a_port_unless_visitors_may_pass() {
    for (rules, closed) in [
        ("", BOTH),
        ("ct state vmap { established : accept, invalid : drop }", BOTH),
        ("ct state { established, related } accept", BOTH),
        ("iifname { lo, docker0 } accept; iifgroup 0x5a5a accept", BOTH),
        ("ip saddr { 192.0.2.1, 192.0.2.7 } accept; jump office", BOTH),
        ("iifname eth1 ip saddr 10.16.0.0/20 accept", BOTH),
        ("udp dport 443 accept; ip6 saddr fe80::/10 accept", BOTH),
        ("iifname vmap { lo : accept, eth0 : jump office }", BOTH),
        ("counter reject; tcp dport 443 accept", BOTH),
        ("goto office; accept", BOTH),
        ("tcp dport { 22, 80 } ct state new accept", &[443]),
        ("tcp dport { 1-79, 400-443, 8000-9000 } accept", &[80]),
        ("tcp dport 81-500 accept", &[80]),
        ("tcp dport != { 25, 80 } accept", &[80]),
        ("tcp dport 443 drop; accept", &[443]),
        ("tcp dport vmap { 80 : drop, 443 : jump office }", &[80]),
        ("ip saddr 192.0.2.0/24 tcp dport { 80, 443 } accept", &[]),
        (
            "ip saddr . tcp dport { 192.0.2.1 . 80, 192.0.2.1 . 443 } accept",
            &[],
        ),
        ("ip saddr != 192.0.2.1 accept", &[]),
        ("ip saddr 0.0.0.0/0 accept", &[]),
        (
            "ip saddr 192.0.2.1 drop; limit rate over 9/second drop; accept",
            &[],
        ),
        ("iifname tailscale0 accept", &[]),
        ("iifname wg0 jump office", &[]),
        ("meta mark 7 accept", &[]),
    ] {
        let script = format!(
            "echo 'table inet filter {{
                chain office {{ ip saddr 192.0.2.0/24 accept; }}
                chain input {{
                    type filter hook input priority 0; policy drop
                    iif lo accept; ct state established,related accept; ip protocol icmp accept
                    tcp dport 22 accept; ip saddr 10.0.0.0/24 accept
                    {rules}
                }}
            }}' | nft -f -"
        );
        check(&script, "inet filter input", closed);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn iptables_closes_a_port_unless_visitors_may_pass() {
    for (rule, closed) in [
        ("-s 10.0.0.0/24", BOTH),
        ("-p udp --sport 123", BOTH),
        ("-p tcp ! --syn", BOTH),
        ("-p tcp -m state --state NEW --dport 80", &[443]),
        ("-p tcp -m multiport --dports 25,400:500", &[80]),
        ("-s 192.0.2.1 -p tcp --syn --dport 80:443", &[]),
        ("-i wg+", &[]),
    ] {
        let script = format!(
            "for rule in '-m state --state RELATED,ESTABLISHED' '-p icmp' '-i lo' '-p tcp --dport 22' '{rule}'; do
                iptables -A INPUT $rule -j ACCEPT
            done
            iptables -A INPUT -j REJECT --reject-with icmp-host-prohibited"
        );
        check(&script, "ip filter INPUT", closed);
    }
}
