//! Name lookups while the node's daemon is stopped, hangs or restarts.

use crate::across_nodes::{LIMIT, ok};
use crate::mesh::{ask, servers, vip};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, World, busybox_tar, eventually};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

const RESOLVER: &str = "127.0.0.11:53";
/// The daemon updates its fallback resolver in the background.
const UPDATE_DELAY: Duration = Duration::from_secs(2);

/// One query for an A record, sent once by UDP and once by TCP.
struct Lookup(UdpSocket, TcpStream);

impl Lookup {
    fn send(host: &Host, pid: &str, name: &str) -> Self {
        let header = [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, name.len() as u8];
        let query = [&header[..], name.as_bytes(), &[0, 0, 1, 0, 1]].concat();
        host.within(|| {
            let netns = std::fs::File::open(format!("/proc/{pid}/ns/net")).unwrap();
            nix::sched::setns(netns, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
            udp.connect(RESOLVER).unwrap();
            udp.send(&query).unwrap();
            let mut tcp = TcpStream::connect(RESOLVER).expect("the resolver's socket is open");
            tcp.write_all(&[&[0, query.len() as u8][..], &query].concat())
                .unwrap();
            udp.set_read_timeout(Some(LIMIT)).unwrap();
            tcp.set_read_timeout(Some(LIMIT)).unwrap();
            Self(udp, tcp)
        })
    }

    fn assert_resolves_to(mut self, address: &str) {
        let octets = address.parse::<Ipv4Addr>().unwrap().octets();
        let mut reply = [0; 512];
        let length = self.0.recv(&mut reply).unwrap();
        assert!(reply[..length].ends_with(&octets), "UDP: {:?}", &reply[..length]);
        let length = self.1.read(&mut reply).unwrap();
        assert!(reply[..length].ends_with(&octets), "TCP: {:?}", &reply[..length]);
    }
}

fn fallback_resolvers(host: &Host) -> Vec<u32> {
    let mut pids = host.processes();
    pids.retain(|pid| {
        std::fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"shoal-resolver\n")
    });
    pids
}

fn signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(pid.cast_signed()), signal).unwrap();
}

/// Makes the queries wait in their sockets.
fn kill_fallback_resolvers(host: &Host) {
    fallback_resolvers(host)
        .into_iter()
        .for_each(|pid| signal(pid, Signal::SIGKILL));
    eventually("they have exited", LIMIT, || {
        fallback_resolvers(host).is_empty().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn lookups_wait_for_the_next_daemon() {
    let mut c = Cluster::form(1, 1);
    ok(&c.hosts[0], "network create -d overlay mesh");
    c.sleepers(
        0,
        "web",
        2,
        &["--network", "mesh", "--replicas-max-per-node", "1"],
    );
    let service = vip(&c.hosts[0], "web");
    let tasks = [0, 1].map(|host| c.pids(host).into_values().next().unwrap());

    let worker = &c.hosts[1];
    ok(worker, "network create own");
    ok(worker, &format!("run -d --name late {IMAGE} sleep 1000"));
    ok(worker, "network connect own late");
    ok(
        worker,
        &format!("run -d --name peer --network own {IMAGE} sleep 1000"),
    );
    let late = ok(worker, "inspect -f {{.State.Pid}} late");
    let peer = ok(
        worker,
        "inspect -f {{.NetworkSettings.Networks.own.IPAddress}} peer",
    );

    // Without a manager, the worker has only its saved names.
    c.hosts[0].kill();
    kill_fallback_resolvers(&c.hosts[0]);
    let on_manager = Lookup::send(&c.hosts[0], &tasks[0], "web");
    for is_killed in [true, false] {
        let worker = &mut c.hosts[1];
        match is_killed {
            true => worker.kill(),
            false => assert_eq!(worker.stop(), Some(0)),
        }
        kill_fallback_resolvers(worker);
        let of_service = Lookup::send(worker, &tasks[1], "web");
        let of_peer = Lookup::send(worker, &late, "peer");
        worker.start();
        of_service.assert_resolves_to(&service);
        of_peer.assert_resolves_to(&peer);
    }
    c.hosts[0].start();
    on_manager.assert_resolves_to(&service);
}

/// Resolves `db` for each request, and responds with its page.
const APPLICATION: &str = "mkdir -p /www/cgi-bin; \
    printf '#!/bin/sh\\necho Content-type: text/plain; echo; wget -qO- http://db/cgi-bin/who\\n' >/www/cgi-bin/who; \
    chmod +x /www/cgi-bin/who; exec httpd -f -p 80 -h /www";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_visitor_is_served_throughout_a_stopped_daemon() {
    let mut c = Cluster::form(1, 0);
    let visitor = c.world.outsider();
    ok(&c.hosts[0], "network create -d overlay mesh");
    servers(&c, "db", 1, &["--network", "mesh"]);
    let host = &mut c.hosts[0];
    let create =
        format!("service create -d --no-resolve-image --name web --network mesh -p 8080:80 {IMAGE} sh -c");
    host.docker_ok(&Vec::from_iter(create.split(' ').chain([APPLICATION])));
    let address = host.address.clone();
    eventually("the site serves", LIMIT, || ask(&visitor, &address, 8080));
    ok(host, "swarm update --autolock");
    let key = ok(host, "swarm unlock-key -q");
    std::thread::sleep(UPDATE_DELAY);

    let (served, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        // The timeout covers a client's second attempt: a query that the daemon has read is lost with it.
        let url = format!("http://{address}:8080/cgi-bin/who");
        let (visitor, served, is_done) = (&visitor, &served, &is_done);
        let visits = scope.spawn(move || {
            let begun = std::time::Instant::now();
            while !is_done.load(Ordering::Relaxed) && begun.elapsed() < 10 * LIMIT {
                let page =
                    shoal_tests_harness::run_ok(visitor.command("curl").args(["-sS", "-m", "12", &url]));
                assert!(!page.is_empty(), "the application could not reach db");
                served.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        let serves = |when: &str| {
            let enough = served.load(Ordering::Relaxed) + 10;
            eventually(when, LIMIT, || {
                assert!(!visits.is_finished(), "a request failed {when}");
                (served.load(Ordering::Relaxed) >= enough).then_some(())
            });
        };
        let daemon = host.daemon_pid().unwrap();
        signal(daemon, Signal::SIGSTOP);
        serves("while the daemon hangs");
        signal(daemon, Signal::SIGCONT);
        for is_killed in [true, false] {
            serves("while the daemon runs");
            match is_killed {
                true => host.kill(),
                false => assert_eq!(host.stop(), Some(0)),
            }
            serves("without the daemon");
            let earlier = fallback_resolvers(host);
            host.start();
            std::thread::sleep(Duration::from_secs(4));
            serves("while the manager is locked");
            let key_file = host.dir().join("unlock-key");
            std::fs::write(&key_file, &key).unwrap();
            let mut unlock = host.docker_command(&["swarm", "unlock"]);
            shoal_tests_harness::run_ok(unlock.stdin(std::fs::File::open(key_file).unwrap()));
            eventually(
                "the new daemon's resolver has replaced the old one",
                LIMIT,
                || matches!(fallback_resolvers(host)[..], [only] if !earlier.contains(&only)).then_some(()),
            );
        }
        serves("after the restart");
        is_done.store(true, Ordering::Relaxed);
    });
}

/// Responds with `address` to one query by UDP and one by TCP, on port 53 of the process's network.
fn serve_one_lookup(host: &Host, pid: &str, address: [u8; 4]) {
    let (udp, tcp) = host.within(|| {
        let netns = std::fs::File::open(format!("/proc/{pid}/ns/net")).unwrap();
        nix::sched::setns(netns, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        let any = "0.0.0.0:53";
        (
            UdpSocket::bind(any).unwrap(),
            std::net::TcpListener::bind(any).unwrap(),
        )
    });
    let reply = move |query: &[u8]| {
        let (flags, record) = ([0x81, 0x80, 0, 1, 0, 1], [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4]);
        [&query[..2], &flags, &query[8..], &record, &address].concat()
    };
    std::thread::spawn(move || {
        let mut query = [0; 512];
        let (length, from) = udp.recv_from(&mut query).unwrap();
        udp.send_to(&reply(&query[..length]), from).unwrap();
        let mut stream = tcp.accept().unwrap().0;
        let length = stream.read(&mut query).unwrap();
        let reply = reply(&query[2..length]);
        stream
            .write_all(&[&[0, reply.len() as u8][..], &reply].concat())
            .unwrap();
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn own_and_outside_names_resolve_without_the_daemon() {
    for is_rootless in [false, true] {
        let mut world = World::new();
        let mut host = world.host();
        if is_rootless {
            host.make_rootless();
        }
        host.start();
        ok(&host, &format!("import {} {IMAGE}", busybox_tar().display()));
        ok(&host, "network create --subnet 10.213.7.0/24 own");
        let run = |name: &str, ip: &str| {
            let options = format!("--name {name} --network own --ip {ip} --dns 10.213.7.53");
            ok(&host, &format!("run -d {options} {IMAGE} sleep 1000"));
            ok(&host, &format!("inspect -f {{{{.State.Pid}}}} {name}"))
        };
        let app = run("app", "10.213.7.2");
        // The daemon replaces a process that has ended.
        std::thread::sleep(UPDATE_DELAY);
        fallback_resolvers(&host)
            .into_iter()
            .for_each(|pid| signal(pid, Signal::SIGKILL));
        let server = run("server", "10.213.7.53");
        std::thread::sleep(2 * UPDATE_DELAY);
        host.kill();

        Lookup::send(&host, &app, "server").assert_resolves_to("10.213.7.53");
        serve_one_lookup(&host, &server, [192, 0, 2, 9]);
        Lookup::send(&host, &app, "outside").assert_resolves_to("192.0.2.9");
        for pid in [app, server] {
            signal(pid.parse().unwrap(), Signal::SIGKILL);
        }
        eventually("the resolver ends with the last container", LIMIT, || {
            fallback_resolvers(&host).is_empty().then_some(())
        });
    }
}
