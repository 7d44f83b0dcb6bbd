//! Overlay networks follow the hosts' network: their subnets, their MTU and their encryption, also while they are in use.

use crate::across_nodes::{has, ok, words};
use crate::mesh::{exec, places, resolve};
use crate::mixed_builds::earlier;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Provider, World, eventually, run_ok};
use std::path::PathBuf;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const PAGE_BYTES: usize = 100_000;

fn sh(host: &Host, script: &str) -> String {
    run_ok(host.command("sh").args(["-ec", script]))
}

fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut host.shoal_command(&words(line)))
}

fn refusal(host: &Host, line: &str) -> String {
    let output = host.shoal_command(&words(line)).output().unwrap();
    assert!(!output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Replaces the host's rule for incoming packets.
fn filter(host: &Host, rule: &str) {
    let chain = format!("chain input {{ type filter hook prerouting priority -500; {rule}; }}");
    sh(
        host,
        &format!("nft 'table inet test; delete table inet test; table inet test {{ {chain}; }}'"),
    );
}

/// Runs `web` on the first host and `app` on the last, both on the network `shop`.
fn deploy(c: &Cluster, network_options: &str) {
    ok(
        &c.hosts[0],
        &format!("network create -d overlay {network_options}shop"),
    );
    let script = format!("mkdir /www; yes | head -c {PAGE_BYTES} >/www/page; exec httpd -f -h /www");
    for (name, host, port) in [("web", 1, 8080), ("app", c.hosts.len(), 8081)] {
        let create = format!(
            "service create -d --no-resolve-image --name {name} --network shop -p {port}:80 --stop-signal KILL \
             --update-order start-first --update-monitor 1s --constraint node.hostname==host{host} {IMAGE}"
        );
        crate::across_nodes::sh(&c.hosts[0], &create, &script);
        c.await_running(0, name, 1, LIMIT);
    }
}

fn in_app(c: &Cluster, script: &str) -> Option<String> {
    exec(c.hosts.last()?, "app", script)
}

/// Sends large requests for a large page: between tasks, to a published port, and from a host as its proxy does.
fn await_traffic(c: &Cluster, visitor: &Host) {
    let (last, padding) = (c.hosts.last().unwrap(), "x".repeat(4000));
    let fetch = |client: &Host, target: &str| {
        let line = format!("-s -m 3 -H Padding:{padding} http://{target}/page");
        (client
            .command("curl")
            .args(words(&line))
            .output()
            .unwrap()
            .stdout
            .len()
            == PAGE_BYTES)
            .then_some(())
    };
    eventually("a visitor gets the page", LIMIT, || {
        fetch(visitor, &format!("{}:8080", last.address))
    });
    eventually("another host gets the page", LIMIT, || {
        fetch(last, places(&c.hosts[0], "web", "ingress").first()?)
    });
    eventually("a task gets the page", LIMIT, || {
        let web = resolve(last, "app", "web").pop_first()?;
        let page = in_app(
            c,
            &format!(
                "printf 'GET /page HTTP/1.0\\r\\nPadding: {padding}\\r\\n\\r\\n' | timeout 5 nc {web} 80"
            ),
        )?;
        (page.len() > PAGE_BYTES).then_some(())
    });
}

fn await_mtu(c: &Cluster, mtu: u32) {
    eventually(&format!("the running task has an MTU of {mtu}"), LIMIT, || {
        in_app(c, "ip link")?
            .contains(&format!("mtu {mtu} "))
            .then_some(())
    });
}

fn await_no_problems(host: &Host) {
    for line in ["network doctor", "status"] {
        eventually(&format!("`{line}` succeeds"), LIMIT, || {
            let output = host.shoal_command(&words(line)).output().unwrap();
            eprint!("{}", String::from_utf8_lossy(&output.stdout));
            output.status.success().then_some(())
        });
    }
}

fn reaches(c: &Cluster, server: &Host) -> bool {
    in_app(c, &format!("ping -c 1 -W 2 {}", server.address)).is_some()
}

/// Runs the command that `shoal status` prints.
fn repair_overlap(c: &Cluster, server: &Host) {
    assert!(!reaches(c, server));
    let status = refusal(&c.hosts[0], "status");
    has(&status, "10.0.0.0/24");
    let command = &status[status.find("network update").expect(&status)..];
    shoal(&c.hosts[0], command.lines().next().unwrap().trim());
    eventually("the task reaches the private server", LIMIT, || {
        reaches(c, server).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn networks_fit_the_hosts_and_follow_a_narrowing_path() {
    let mut c = Cluster::form(1, 1);
    let (mut server, visitor) = (c.world.host(), c.world.outsider());
    deploy(&c, "");
    let addresses = places(&c.hosts[0], "web", "shop");
    assert!(
        addresses.iter().all(|own| !own.starts_with("10.0.")),
        "{addresses:?}"
    );
    assert!(reaches(&c, &server));
    await_mtu(&c, 1400);
    await_traffic(&c, &visitor);
    let before = [c.pids(0), c.pids(1)];

    // Without an ICMP error, and too narrow for the IPv6 of the ingress network.
    for host in &c.hosts {
        filter(host, "iifname eth0 meta length > 1280 drop");
        sh(
            host,
            "for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 1 >$file; done",
        );
    }
    await_mtu(&c, 1230);
    await_traffic(&c, &visitor);
    let web = places(&c.hosts[0], "web", "shop").pop_first().unwrap();
    in_app(&c, &format!("ping -c 1 -W 5 -s 5000 {web}")).expect("a fragmented datagram passes");
    let published = places(&c.hosts[0], "web", "ingress").pop_first().unwrap();
    has(
        &sh(&c.hosts[1], &format!("ip route show {published}")),
        "mtu 1230",
    );
    await_no_problems(&c.hosts[0]);
    has(
        &shoal(&c.hosts[0], "network doctor"),
        "host2: no network problems found",
    );
    assert_eq!([c.pids(0), c.pids(1)], before);
    let task = shoal(&c.hosts[1], "ps -q");
    let page = shoal(&c.hosts[0], &format!("exec {} cat /www/page", task.trim()));
    assert_eq!(page.lines().count(), PAGE_BYTES / 2);

    let token = shoal(&c.hosts[0], "swarm join-token -q manager");
    let join = format!("swarm join --token {} {}:2377", token.trim(), c.hosts[0].address);
    filter(&server, "iifname eth0 tcp sport 2377 drop");
    server.start();
    has(&refusal(&server, &join), "network update ingress --subnet auto");
    filter(&server, "iifname eth0 meta length > 1280 drop");
    shoal(&server, &join);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_overlap_is_reported_and_repaired_while_services_run() {
    let mut c = Cluster::form(1, 1);
    let (server, visitor) = (c.world.host(), c.world.outsider());
    deploy(&c, "--attachable --subnet 10.0.0.0/24 --ip-range 10.0.0.128/25 ");
    let host = &c.hosts[0];
    sh(
        &c.hosts[1],
        "for file in /proc/sys/net/ipv4/conf/*/arp_ignore; do echo 0 >$file; done",
    );
    let own = &c.hosts[1].address;
    let neighbours = in_app(
        &c,
        &format!("ping -c 1 -W 1 {own} >/dev/null; ip neigh | grep '^{own} ' || true"),
    )
    .unwrap();
    assert!(
        !neighbours.contains("lladdr"),
        "the host answered ARP: {neighbours}"
    );
    repair_overlap(&c, &server);
    await_traffic(&c, &visitor);

    // A standalone container keeps the old subnet in use, and reaches the new tasks by the address that it has cached.
    ok(
        host,
        &format!("run -d --name tool --stop-signal KILL --network shop {IMAGE} sleep 1000"),
    );
    let cached = resolve(&c.hosts[1], "app", "app").pop_first().unwrap();
    has(
        &refusal(host, "network update shop --subnet 10.77.0.0/24"),
        "shoal restart tool",
    );
    ok(host, &format!("exec tool ping -c 1 -W 5 {cached}"));
    shoal(host, "restart tool");

    // A paused node takes no successor, so the old task has to serve from the old subnet.
    shoal(host, "node update --availability pause host1");
    shoal(host, "network update -d ingress --subnet 10.78.0.0/16");
    eventually("the host has moved", LIMIT, || {
        sh(host, "ip address").contains("inet 10.78.").then_some(())
    });
    await_traffic(&c, &visitor);
    shoal(host, "node update --availability active host1");
    await_no_problems(host);
    await_traffic(&c, &visitor);
    assert!(
        places(host, "web", "ingress")
            .iter()
            .all(|address| address.starts_with("10.78."))
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn encryption_is_turned_on_under_running_tasks() {
    let mut c = Cluster::form(1, 1);
    let visitor = c.world.outsider();
    deploy(&c, "");
    let (host, before) = (&c.hosts[0], [c.pids(0), c.pids(1)]);
    let refused = refusal(host, "network rm ingress");
    assert!(
        refused.contains("service web ") || refused.contains("service app "),
        "{refused}"
    );

    filter(host, "udp dport 4790 drop");
    let version = || host.api("GET", "/swarm", None).json()["Version"].clone();
    let unchanged = version();
    let blocked = format!(
        "node host1 ({}) receives nothing from host2 on 4790/udp",
        host.address
    );
    for line in ["network update ingress --encrypt", "swarm update --encrypt"] {
        let refused = refusal(host, line);
        has(&refused, &blocked);
        assert!(!refused.contains("updated"), "{refused}");
    }
    assert_eq!(version(), unchanged);
    assert!(!sh(host, "ip link").contains(": ow"), "no tunnel exists");
    await_traffic(&c, &visitor);

    // The second check runs while the tunnel has the port.
    filter(host, "iifname eth0 udp dport 4789 drop");
    shoal(host, "network update shop --encrypt");
    await_mtu(&c, 1326);
    shoal(host, "swarm update --encrypt");
    await_traffic(&c, &visitor);
    has(
        &refusal(host, "network update shop --encrypt=false"),
        "whole cluster",
    );
    has(
        &refusal(host, "swarm update --encrypt=false"),
        "from host2 on 4789/udp",
    );
    ok(host, "network create -d overlay -o encrypted=false later");
    assert_eq!(
        host.api("GET", "/networks/later", None).json()["Options"]["encrypted"],
        "cluster"
    );
    assert_eq!([c.pids(0), c.pids(1)], before);

    // Running containers still learn new names.
    c.sleepers(0, "new", 1, &["--network", "shop"]);
    eventually("the name resolves", LIMIT, || {
        resolve(&c.hosts[1], "app", "new").pop_first()
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn encrypted_paths_survive_two_nodes_with_one_address() {
    let mut c = Cluster::form(2, 0);
    let mut worker = c.world.host();
    worker.start();
    let leader = &c.hosts[0];
    shoal(leader, "swarm update --encrypt");
    let token = shoal(leader, "swarm join-token -q worker");
    // The leader sees the request come from the manager that forwards it.
    let join = format!("swarm join --token {} {}:2377", token.trim(), c.hosts[1].address);
    shoal(&worker, &join);
    let former = shoal(&worker, "info --format {{.Swarm.NodeID}}");
    shoal(&worker, "swarm leave");
    shoal(&worker, &join);
    shoal(leader, &format!("node rm --force {}", former.trim()));
    eventually("all paths work", LIMIT, || {
        let output = leader.shoal_command(&["network", "doctor"]).output().unwrap();
        output.status.success().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn encryption_works_between_public_addresses_behind_nat() {
    let advertise_public = |host: &mut Host| host.address = host.public_address.clone();
    let mut c = Cluster::form_in(World::on(Provider::Google), 1, 1, advertise_public);
    let visitor = c.world.outsider();
    shoal(&c.hosts[0], "swarm update --encrypt");
    deploy(&c, "");
    await_traffic(&c, &visitor);
}

/// Restarts each daemon with other programs.
fn install(c: &mut Cluster, programs: Option<PathBuf>) {
    for host in 0..c.hosts.len() {
        c.hosts[host].stop();
        c.hosts[host].programs.clone_from(&programs);
        c.hosts[host].start();
        c.await_ready(c.hosts.len());
    }
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_connect_over_a_narrow_path() {
    for mut builds in [[earlier(), None], [None, earlier()]].map(IntoIterator::into_iter) {
        let c = Cluster::form_prepared(2, 0, |host| {
            host.programs = builds.next().unwrap();
            filter(host, "iifname eth0 meta length > 1280 drop");
        });
        let label = "x".repeat(4000);
        ok(
            &c.hosts[1],
            &format!("node update --label-add large={label} host1"),
        );
        has(&shoal(&c.hosts[1], "node inspect host1"), &label);
    }
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_repair_the_mtu_and_name_the_overlap() {
    let mut c = Cluster::form_of_builds(&[earlier(), earlier(), earlier()]);
    let visitor = c.world.outsider();
    // Its address is above those that the services get.
    let server = (0..10).map(|_| c.world.host()).collect::<Vec<_>>().pop().unwrap();
    deploy(&c, "");
    assert_eq!(
        places(&c.hosts[0], "web", "shop").first(),
        Some(&c.hosts[2].address)
    );
    await_mtu(&c, 1450);
    let before = [c.pids(0), c.pids(2)];
    install(&mut c, None);
    await_mtu(&c, 1400);
    await_traffic(&c, &visitor);
    assert_eq!([c.pids(0), c.pids(2)], before);

    // After going back, a running task learns new names, and a new task gets the lower MTU.
    install(&mut c, earlier());
    c.sleepers(0, "new", 1, &["--network", "shop"]);
    eventually("the name resolves", LIMIT, || {
        resolve(&c.hosts[2], "app", "new").pop_first()
    });
    for service in ["web", "app"] {
        shoal(
            &c.hosts[0],
            &format!("service update --force --no-resolve-image {service}"),
        );
    }
    await_mtu(&c, 1400);
    await_traffic(&c, &visitor);
    shoal(&c.hosts[0], "service rm new");

    install(&mut c, None);
    repair_overlap(&c, &server);
    await_traffic(&c, &visitor);
    await_no_problems(&c.hosts[0]);
}
