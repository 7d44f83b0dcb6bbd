//! `shoal swarm up` and `shoal doctor` on the set-ups of providers.

use super::servers::{Servers, TIMEOUT};
use serde_json::Value;
use shoal_tests_harness::{Provider, binary, eventually, run, run_ok};
use std::net::{TcpListener, TcpStream};

fn rent(provider: Provider, count: usize) -> Servers {
    let servers = Servers::at(provider, count);
    servers.release("target/package", env!("CARGO_PKG_VERSION"), "");
    servers
}

/// Leaves the hosts only their public addresses in common.
fn separate(servers: &Servers) {
    run_ok(servers.world.router("nft").arg(
        "table ip apart { chain in { type filter hook prerouting priority raw; ip daddr 10.0.0.0/8 drop; }; }",
    ));
}

fn replace_public_address(servers: &Servers, number: usize, new: &str) {
    let old = advertised(servers, number);
    let nat = run_ok(servers.world.router("nft").arg("list table ip nat"));
    let nat = [" ", "\n"].iter().fold(nat, |nat, end| {
        nat.replace(&format!("{old}{end}"), &format!("{new}{end}"))
    });
    // With another zone, the router forgets its translations.
    let zone = new.rsplit('.').next().unwrap();
    run_ok(servers.world.router("nft").arg(format!(
        "delete table ip nat\n{nat}\ninsert rule ip apart in ct zone set {zone}"
    )));
    servers.configure_ssh(&format!("Host host{number}\nHostName {new}\nHost *"));
}

fn is_encrypted(servers: &Servers) -> bool {
    servers
        .on(1, "shoal network inspect ingress")
        .contains("encrypted")
}

fn advertised(servers: &Servers, number: usize) -> String {
    servers.on(number, "shoal info -f {{.Swarm.NodeAddr}}")
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_closed_firewall_opens_only_to_nodes_and_for_good() {
    let servers = rent(Provider::Oracle, 3);
    let on_all = |script: &str| [1, 2, 3].map(|number| servers.on(number, script));
    let before = on_all("iptables -S");
    assert!(
        servers
            .shoal("swarm up --dry-run host1 host2")
            .contains("open iptables to the other nodes")
    );
    assert_eq!(on_all("iptables -S"), before);

    servers.shoal("swarm up admin@host1 host2");
    assert_eq!([1, 2].map(|number| servers.logins(number)), [2, 2]);
    assert_eq!(advertised(&servers, 1), servers.hosts[0].address);
    assert!(!is_encrypted(&servers));
    let third_reaches_second =
        || servers.hosts[2].within(|| TcpStream::connect((&*servers.hosts[1].address, 2377)).is_ok());
    assert!(!third_reaches_second());

    // host2 is not named.
    servers.shoal("swarm up admin@host1 host3");
    assert!(third_reaches_second());
    let reboot = "iptables-restore /etc/iptables/rules.v4";
    on_all(reboot);
    assert!(third_reaches_second());
    assert_eq!(
        servers.shoal("swarm up admin@host1").matches("no change").count(),
        3
    );

    servers.on(3, "shoal swarm leave");
    servers.shoal("node rm --force host3");
    assert!(servers.shoal("swarm up admin@host1").contains("closed 2377/tcp"));
    assert!(!third_reaches_second());
    on_all(reboot);
    assert!(!third_reaches_second());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn hosts_behind_different_nats_form_an_encrypted_cluster_that_follows_a_new_address() {
    let servers = rent(Provider::Google, 2);
    let firewall = "iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT; iptables -A INPUT -i lo -j ACCEPT
        iptables -A INPUT -p tcp --dport 22 -j ACCEPT; iptables -P INPUT DROP";
    for number in [1, 2] {
        servers.on(number, firewall);
    }
    separate(&servers);
    assert!(servers.shoal("swarm up host1 host2").contains("is encrypted"));
    assert_eq!(advertised(&servers, 2), servers.hosts[1].public_address);
    assert!(is_encrypted(&servers));

    let new = "203.0.113.122";
    replace_public_address(&servers, 2, new);
    eventually("the node is down", TIMEOUT, || {
        servers.on(1, "shoal node ls").contains("Down").then_some(())
    });
    servers.shoal("swarm up host1 host2");
    eventually("the worker advertises its new address", TIMEOUT, || {
        (advertised(&servers, 2) == new).then_some(())
    });

    replace_public_address(&servers, 1, "203.0.113.121");
    eventually("the only manager has lost its worker", TIMEOUT, || {
        servers.on(1, "shoal node ls").contains("Down").then_some(())
    });
    servers.shoal("swarm up host1 host2");
    assert_eq!(advertised(&servers, 1), "203.0.113.121");

    servers.release("earlier", "0.4.0", "echo shoald 0.4.0, commit 1; exit");
    servers.refuses(
        "swarm upgrade --from earlier",
        &["could not go back to 0.4.0", "encrypt", "No node was changed"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_doctor_checks_hosts_and_checklist_from_the_laptop() {
    let servers = rent(Provider::DigitalOcean, 2);
    servers.on(2, "mkdir /usr/local/sbin; cd /usr/local/sbin; printf '#!/bin/sh\necho restic 0.14.0' >restic; chmod +x restic");
    let up = run(&mut servers.command(binary("shoal"), "swarm up host1 admin@host2"));
    assert!(
        up.status.success() && String::from_utf8_lossy(&up.stderr).contains("restic 0.14.0 is too old"),
        "{up:?}"
    );
    assert_eq!(advertised(&servers, 2), servers.hosts[1].address);

    let expect = |wanted: &[&str]| {
        let output = run(&mut servers.command(binary("shoal"), "doctor --format json"));
        let line = |text: &str| {
            let finding: Value = serde_json::from_str(text).expect(text);
            ["Node", "Check", "Status", "Message"]
                .map(|key| finding[key].as_str().expect(key))
                .join(" ")
                + "\n"
        };
        let report: String = String::from_utf8_lossy(&output.stdout)
            .lines()
            .map(line)
            .collect();
        assert!(
            wanted.iter().all(|text| report.contains(text)) && !report.contains("could not check:"),
            "{report}{output:?}"
        );
        assert_eq!(output.status.success(), !report.contains(" error "), "{report}");
    };
    servers.shoal("service create -d --no-resolve-image --name web --replicas 0 busybox");
    expect(&[
        "host1 kernel ok",
        "host2 restic note backups cannot run here: restic 0.14.0",
        " managers note",
        " encryption ok",
        " backups note",
        " webhook note",
        " forwarding note",
        "no health check: web",
    ]);
    servers.shoal("swarm update --worker-forwarding=false");
    servers.shoal("node update --label-add shoal-ssh=host2:1 host2");
    expect(&["host1 kernel ok", "host2 host skipped", " forwarding ok"]);
    let text = run(&mut servers.command(binary("shoal"), "doctor")).stdout;
    println!("{}", String::from_utf8_lossy(&text));
    assert!(text.starts_with(b"Node host1: "));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_quorum_that_firewalls_keep_from_new_addresses_is_restored() {
    let servers = rent(Provider::Oracle, 3);
    servers.shoal("swarm up host1 host2 host3");
    for number in [1, 2] {
        let (host, new) = (&servers.hosts[number - 1], format!("10.0.0.15{number}"));
        let (old, public) = (&host.address, &host.public_address);
        servers.on(
            number,
            &format!(
                "ip address del {old}/24 dev ens3; ip address add {new}/24 dev ens3
            ip route replace default via 10.0.0.1; systemctl restart shoald"
            ),
        );
        run_ok(servers.world.router("sh").arg("-ec").arg(format!(
            "nft insert rule ip nat in ip daddr {public} dnat to {new}; ip route add {new} dev br0"
        )));
    }
    assert!(
        servers
            .shoal("swarm up host1 host2 host3")
            .contains("waiting for a leader")
    );
    assert!(servers.on(3, "cat /etc/iptables/rules.v4").contains("10.0.0.152"));
    eventually("the temporary rules are gone", TIMEOUT, || {
        (!servers.on(3, "iptables-save").contains("shoal-rejoin")).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_host_keeps_its_ssh_port_resolver_and_saved_firewall() {
    let servers = rent(Provider::Generic, 1);
    servers.shoal("swarm up host1");
    let (host, create) = (
        &servers.hosts[0],
        "service create -d --no-resolve-image --replicas 0",
    );
    let _listeners = ["127.0.0.53:53", "0.0.0.0:2200", "0.0.0.0:80"]
        .map(|at| host.within(|| TcpListener::bind(at).unwrap()));
    servers.on(1, "echo Port 2200 >/etc/ssh/sshd_config");
    servers.on(
        1,
        &format!("shoal {create} -p 22:22 -p 2200:22 -p 53:53 -p 80:80 busybox"),
    );
    let await_status = |text: &str| {
        eventually(text, TIMEOUT, || {
            Some(servers.on(1, "shoal status || true")).filter(|status| status.contains(text))
        })
    };
    let status = await_status("port 22/tcp");
    let is_open = |address: &str, port: u16| host.within(|| TcpStream::connect((address, port)).is_ok());
    assert_eq!(
        [22, 2200, 53, 80].map(|port| is_open("127.0.0.53", port)),
        [true, true, true, false]
    );
    assert!(
        status.contains("ssh server, which keeps it") && status.contains("DNS resolver"),
        "{status}"
    );
    for port in ["2377:80", "4789:80/udp", "4790:80/udp"] {
        servers.refuses(
            &format!("{create} -p {port} busybox"),
            &["the nodes reach each other on it"],
        );
    }

    servers.on(1, "echo 0 >/proc/sys/net/ipv4/conf/eth0/forwarding");
    await_status("net/ipv4/conf/eth0/forwarding=1");

    servers.on(1, "nft add table inet mine; nft list ruleset >/etc/nftables.conf");
    let status = await_status("will load at boot");
    servers.on(
        1,
        status.split('`').find(|part| part.starts_with("sed ")).unwrap(),
    );
    let loaded = servers.on(
        1,
        "unshare --net sh -ec 'nft -f /etc/nftables.conf; nft list tables'",
    );
    assert_eq!(loaded, "table inet shoal-user\ntable inet mine");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_later_firewall_and_another_login_are_taken_over() {
    let servers = rent(Provider::Generic, 3);
    servers.shoal("swarm up host1 host2 host3");
    let harden =
        "iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT; iptables -A INPUT -i lo -j ACCEPT
        iptables -A INPUT -p tcp --dport 22 -j ACCEPT; iptables -P INPUT DROP";
    for script in [harden, "systemctl restart shoald"] {
        for number in 1..=3 {
            servers.on(number, script);
        }
    }
    let output = servers.shoal("swarm up admin@host1 admin@host2 admin@host3");
    assert!(output.contains("waiting for a leader"), "{output}");
    let contexts = servers.shoal("context ls");
    assert!(
        contexts.contains("ssh://admin@host") && !contexts.contains("ssh://host"),
        "{contexts}"
    );
    servers.shoal("node ls");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn managers_behind_nat_regain_their_quorum_at_new_addresses() {
    let servers = rent(Provider::Google, 3);
    separate(&servers);
    servers.shoal("swarm up host1 host2 host3");
    let restart_at = |numbers: &[usize], prefix: &str| {
        for number in numbers {
            replace_public_address(&servers, *number, &format!("{prefix}{number}"));
        }
        for number in numbers {
            servers.on(*number, "systemctl restart shoald");
        }
    };
    let await_managers = |count: usize, prefix: &str| {
        eventually("the managers are reachable", TIMEOUT * 2, || {
            let listed = servers.on(1, "shoal node inspect -f '{{.ManagerStatus.Reachability}}@{{.ManagerStatus.Addr}}' host1 host2 host3 || true");
            (listed
                .lines()
                .filter(|line| line.starts_with(&format!("reachable@{prefix}")))
                .count()
                == count)
                .then_some(())
        });
    };
    restart_at(&[2, 3], "203.0.113.12");
    await_managers(2, "203.0.113.12");

    restart_at(&[1, 2, 3], "203.0.113.13");
    servers.shoal("swarm up host1 host2 host3");
    await_managers(3, "203.0.113.13");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_floating_ip_as_the_outgoing_address_cuts_no_node_off() {
    let servers = rent(Provider::Hetzner, 2);
    separate(&servers);
    servers.shoal("swarm up host1 host2");
    assert!(is_encrypted(&servers));
    servers.on(1, "iptables -A INPUT -s 203.0.113.77 -j DROP");
    servers.on(
        2,
        "ip address add 203.0.113.77/32 dev eth0; ip route replace default via 172.31.1.1 src 203.0.113.77
        systemctl restart shoald",
    );
    eventually("the nodes reach each other", TIMEOUT, || {
        let report = servers.on(1, "shoal network doctor 2>&1 && echo passed || true");
        (report.ends_with("passed") && !report.contains("WARNING")).then_some(())
    });
}
