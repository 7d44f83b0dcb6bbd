//! Hosts get other addresses.

use crate::mesh::{exec, get, places, servers};
use crate::recovery::await_managers;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, Provider, World, eventually, run_ok};
use std::process::Command;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(40);

/// Exchanges the host's address for this one.
fn readdress(host: &Host, new: &str, length: u8) {
    for change in [
        format!("address del {}/32 dev eth0", host.address),
        format!("address add {new}/{length} dev eth0"),
        "route add default via 10.0.0.254 dev eth0 onlink".to_owned(),
    ] {
        run_ok(
            Command::new("ip")
                .args(["-n", &host.netns])
                .args(change.split(' ')),
        );
    }
}

/// The arguments of the command by which others join, as this host tells it; nothing while there is no leader.
fn join_command(host: &Host, role: &str) -> Option<Vec<String>> {
    let out = host.docker(&["swarm", "join-token", role]);
    let told = String::from_utf8_lossy(&out.stdout).into_owned();
    let command = told.lines().find(|line| line.contains("docker swarm join"))?;
    let words = command.split_whitespace().skip(1);
    Some(words.map(str::to_owned).collect())
}

fn join(host: &Host, command: &[String]) {
    host.docker_ok(&command.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_manager_offers_its_hosts_new_address_to_nodes_that_join() {
    let mut world = World::new();
    let (mut manager, mut worker) = (world.host(), world.host());
    manager.start();
    worker.start();
    manager.docker_ok(&["swarm", "init"]);
    let old = format!("{}:2377", manager.address);
    assert!(join_command(&manager, "worker").is_some_and(|c| c.last() == Some(&old)));
    readdress(&manager, "10.0.0.99", 32);
    let command = eventually("the new address is offered", SOON, || {
        join_command(&manager, "worker").filter(|c| c.last().is_some_and(|a| a == "10.0.0.99:2377"))
    });
    join(&worker, &command);
    eventually("both nodes are ready, at their addresses", SOON, || {
        let format = "{{.Status.State}} {{.Status.Addr}}";
        let names = ["host1", "host2"];
        let found = names.map(|name| manager.docker_ok(&["node", "inspect", "--format", format, name]));
        let wanted = ["ready 10.0.0.99".to_owned(), format!("ready {}", worker.address)];
        (found == wanted).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn managers_reach_one_that_has_moved_at_its_new_address() {
    let mut world = World::new();
    let mut hosts: Vec<Host> = (0..3).map(|_| world.host()).collect();
    hosts.iter_mut().for_each(Host::start);
    hosts[0].docker_ok(&["swarm", "init"]);
    let command = join_command(&hosts[0], "manager").expect("a command");
    hosts[1..].iter().for_each(|host| join(host, &command));
    await_managers(&hosts[0], 3);
    readdress(&hosts[2], "10.0.0.99", 32);
    eventually("it is reached at its new address", SOON, || {
        let format = "{{.ManagerStatus.Reachability}} {{.ManagerStatus.Addr}}";
        let shown = hosts[0].docker_ok(&["node", "inspect", "--format", format, "host3"]);
        (shown == "reachable 10.0.0.99:2377").then_some(())
    });
    // It votes: the cluster survives the loss of another one.
    hosts[0].crash();
    eventually("the others take a write", SOON, || {
        let label = ["node", "update", "--label-add", "a=b", "host2"];
        hosts[2].docker(&label).status.success().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_cluster_starts_again_with_all_addresses_changed() {
    // The second manager is tied to its address in every way that there is.
    let mut c = Cluster::form_by(3, 1, "{}", |host| {
        let flags = ["--listen-addr", "--data-path-addr"]
            .into_iter()
            .filter(|_| host.number == 2);
        flags.map(|flag| format!("{flag}={}", host.address)).collect()
    });
    c.hosts[0].docker_ok(&["network", "create", "-d", "overlay", "mesh"]);
    servers(&c, "web", 4, &["--network=mesh", "--replicas-max-per-node=1"]);
    c.hosts.iter_mut().for_each(Host::crash);
    for host in &mut c.hosts {
        let new = format!("10.85.0.{}", 100 - host.number);
        readdress(host, &new, 24);
        host.address = new;
    }
    let begun = Instant::now();
    c.hosts.iter_mut().for_each(Host::spawn);
    c.hosts.iter_mut().for_each(Host::await_ping);
    for host in &c.hosts {
        eventually("a task reaches those of all hosts", SOON, || {
            let tasks = places(host, "web", "mesh");
            let asks: Vec<_> = tasks.iter().map(|task| get(task, "index.html") + " &").collect();
            let answers = exec(host, "web", &(asks.concat() + " wait"))?;
            (answers.matches("hello").count() == 4).then_some(())
        });
    }
    let took = begun.elapsed();
    eprintln!("all tasks answer after {took:?}");
    await_managers(&c.hosts[3], 3);
    eventually("the worker knows the managers' new addresses", SOON, || {
        let told = c.hosts[3].docker_ok(&["info", "-f", "{{json .Swarm.RemoteManagers}}"]);
        (told.matches("10.85.0.").count() == 3).then_some(())
    });
    assert!(took < Duration::from_secs(15), "{took:?}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_worker_finds_its_manager_by_host_name() {
    let mut c = Cluster::form(1, 1);
    let [manager, worker] = &mut c.hosts[..] else {
        unreachable!()
    };
    // The name is an address in a form that only the resolver reads, so that no name server is needed.
    let (name, new) = ("10.0.99", "10.0.0.99");
    let uts = format!("--uts=/proc/{}/ns/uts", manager.daemon_pid().unwrap());
    run_ok(Command::new("nsenter").args([&uts, "hostname", name]));
    // Its agent starts again and tells the name.
    manager.docker_ok(&["swarm", "init", "--force-new-cluster"]);
    let known = worker.data_root().join("swarm/agent/managers.json");
    eventually("the worker knows the name", SOON, || {
        std::fs::read_to_string(&known)
            .ok()
            .filter(|text| text.contains(name))
    });
    let deaf = "add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c udp dport 2377 drop";
    run_ok(worker.command("nft").arg(deaf));
    manager.kill();
    readdress(manager, new, 32);
    manager.start();
    eventually("the worker knows the new address", SOON, || {
        worker
            .api("GET", "/info", None)
            .text()
            .contains(new)
            .then_some(())
    });
    worker.docker_ok(&["node", "ls"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_manager_follows_its_new_public_address_behind_nat() {
    let advertise_public = |host: &mut Host| host.address = host.public_address.clone();
    let mut c = Cluster::form_in(World::on(Provider::Aws), 3, 0, advertise_public);
    await_managers(&c.hosts[0], 3);
    c.hosts[2].crash();
    run_ok(c.world.router("nft").arg(
        "insert rule ip nat in ip daddr 203.0.113.3 drop
        insert rule ip nat in ip daddr 203.0.113.33 dnat to 172.31.16.6
        insert rule ip nat out ip saddr 172.31.16.6 snat to 203.0.113.33",
    ));
    c.hosts[2].start();
    eventually("it is reached at its new address", SOON * 2, || {
        let shown = &c.hosts[0].api("GET", "/nodes/host3", None).json()["ManagerStatus"];
        (shown["Reachability"] == "reachable" && shown["Addr"] == "203.0.113.33:2377").then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn local_bridges_avoid_a_node_in_another_subnet() {
    let world = World::new();
    run_ok(
        world
            .router("ip")
            .args(["route", "add", "172.18.0.9", "dev", "br0"]),
    );
    let c = Cluster::form_in(world, 1, 1, |host| {
        if host.number == 2 {
            readdress(host, "172.18.0.9", 32);
            host.address = "172.18.0.9".into();
        }
    });
    let manager = &c.hosts[0];
    servers(&c, "web", 2, &["--publish=8080:80", "--replicas-max-per-node=1"]);
    let route = run_ok(manager.command("ip").args(["route", "get", "172.18.0.9"]));
    assert!(route.contains("dev eth0"), "{route}");
    manager.docker_ok(&["network", "create", "--subnet=172.18.0.0/24", "own"]);
    eventually("the bridge is named", SOON, || {
        let problems = manager.api("GET", "/shoal/problems", None).text();
        problems
            .contains("172.18.0.0/24, a bridge network of node host1")
            .then_some(())
    });
}
