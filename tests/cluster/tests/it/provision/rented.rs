//! `shoal swarm up` and `shoal doctor` on the set-ups of providers.

use super::servers::Servers;
use serde_json::Value;
use shoal_tests_harness::{Provider, binary, run, run_ok};
use std::net::TcpStream;

fn rent(provider: Provider, count: usize) -> Servers {
    let servers = Servers::at(provider, count);
    servers.release("target/package", env!("CARGO_PKG_VERSION"), "");
    servers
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
fn hosts_behind_different_nats_form_an_encrypted_cluster() {
    let servers = rent(Provider::Google, 2);
    run_ok(servers.world.router("nft").arg(
        "table ip apart { chain in { type filter hook prerouting priority raw; ip daddr 10.0.0.0/8 drop; }; }",
    ));
    assert!(servers.shoal("swarm up host1 host2").contains("is encrypted"));
    assert_eq!(advertised(&servers, 2), servers.hosts[1].public_address);
    assert!(is_encrypted(&servers));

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
