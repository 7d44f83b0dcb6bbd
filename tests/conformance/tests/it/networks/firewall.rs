//! Containers behind a `FORWARD` chain that drops, as ufw and Docker set it up. `tests/hosts` has the real firewalls.

use super::shell::*;
use shoal_tests_conformance::IMAGE;
use shoal_tests_harness::{Host, Provider, World, eventually};

const OWN_RULES: &str = "-A FORWARD -m devgroup --src-group 0x5a5a -j ACCEPT\n-A FORWARD -m devgroup --dst-group 0x5a5a -j ACCEPT";

fn reaches_outside(host: &Host, outside: &Host) -> bool {
    let connect = format!("nc -w 1 {} 9 2>&1; true", outside.address);
    host.docker_ok(&["exec", "web", "sh", "-c", &connect])
        .contains("refused")
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_forward_policy_of_drop_does_not_cut_containers_off() {
    for iptables in ["iptables-nft", "iptables-legacy"] {
        let mut world = World::on(Provider::Lan);
        let (mut host, outside) = (world.host(), world.host());
        sh(&host, &format!("{iptables} -P FORWARD DROP"));
        start(&mut host);
        serve(&host);
        eventually("the port answers", TIMEOUT, || {
            answers(&host, &outside).then_some(())
        });
        eventually("the way out", TIMEOUT, || {
            reaches_outside(&host, &outside).then_some(())
        });
        let address = docker(
            &host,
            "inspect -f {{.NetworkSettings.Networks.bridge.IPAddress}} web",
        );
        let get = format!("printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 10 {address} 80");
        let peer = host.docker_ok(&["run", "--rm", IMAGE, "sh", "-c", &get]);
        assert!(peer.ends_with("hello"), "{peer}");
        assert!(!warnings(&host).contains("firewall"), "{}", warnings(&host));
        // The accept rules do not open what is not published.
        let direct = format!(
            "ip route add {address} via {}; curl -s -m 1 {address} || true",
            host.address
        );
        assert_eq!(sh(&outside, &direct), "");
        let chain = sh(&host, &format!("{iptables} -S FORWARD"));
        assert_eq!(chain, format!("-P FORWARD DROP\n{OWN_RULES}"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_firewall_that_starts_later_keeps_its_explicit_rules() {
    let mut world = World::on(Provider::Lan);
    let (mut host, outside) = (world.host(), world.host());
    start(&mut host);
    serve(&host);
    let tables = sh(&host, "nft list tables");
    assert!(tables.lines().all(|table| table.contains("shoal-")), "{tables}");
    let await_chain = |iptables: &str, expected: String| {
        let list = format!("{iptables} -S FORWARD");
        eventually(&expected, TIMEOUT, || {
            (sh(&host, &list) == expected).then_some(())
        });
    };
    sh(
        &host,
        "iptables-nft -P FORWARD DROP; ip6tables-nft -A FORWARD -j REJECT",
    );
    await_chain("iptables-nft", format!("-P FORWARD DROP\n{OWN_RULES}"));
    let reject = "-A FORWARD -j REJECT --reject-with icmp6-port-unreachable";
    await_chain(
        "ip6tables-nft",
        format!("-P FORWARD ACCEPT\n{OWN_RULES}\n{reject}"),
    );

    let (first, last) = (
        "-A FORWARD -j ufw-before-forward",
        "-A FORWARD -j ufw-after-logging-forward",
    );
    let ufw = format!(
        "iptables-nft -N ufw-before-forward; iptables-nft -N ufw-after-logging-forward; iptables-nft {first}; iptables-nft {last}"
    );
    // Saved and restored rules are recognized, not added again.
    for change in [ufw.as_str(), "iptables-nft-save | iptables-nft-restore"] {
        sh(&host, change);
        await_chain(
            "iptables-nft",
            format!("-P FORWARD DROP\n{first}\n{OWN_RULES}\n{last}"),
        );
        eventually("the port answers", TIMEOUT, || {
            answers(&host, &outside).then_some(())
        });
    }
    sh(
        &host,
        "iptables-nft -A ufw-before-forward -p tcp --dport 80 -j DROP",
    );
    assert!(!answers(&host, &outside));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn iptables_false_leaves_the_firewall_alone_and_warns() {
    let mut world = World::on(Provider::Lan);
    let mut host = world.host();
    sh(&host, "iptables-nft -P FORWARD DROP");
    host.args.push("--iptables=false".into());
    host.start();
    assert_eq!(sh(&host, "iptables-nft -S FORWARD"), "-P FORWARD DROP");
    assert!(
        warnings(&host).contains("ip filter FORWARD"),
        "{}",
        warnings(&host)
    );
}
