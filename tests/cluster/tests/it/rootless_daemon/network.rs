use super::*;
use crate::across_nodes::{has, words};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::run_ok;
use std::io::{Read, Write};
use std::net::{Shutdown, UdpSocket};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn ports_are_published_as_with_root() {
    let mut world = World::new();
    let (mut host, client) = (rootless_host(&mut world), world.host());
    let ports = format!(
        "-p 8080:80 -p 127.0.0.1:8081:80 -p {}:8082:80 -p 8053:53/udp",
        host.address
    );
    start_with_container(&mut host, &ports);
    let pid = pid_of(&host, "app");
    let server = in_network_of(&pid, || TcpListener::bind("0.0.0.0:80").unwrap());
    let local = |port| SocketAddr::from(([127, 0, 0, 1], port));
    connection(&host, local(8081), &server);
    connection(&host, address(&host, 8082), &server);
    assert!(client.within(|| connect(address(&host, 8081))).is_none());
    assert!(host.within(|| connect(local(8082))).is_none());

    // The response follows a half close.
    let (mut near, mut far, seen) = connection(&client, address(&host, 8080), &server);
    assert_eq!(seen.to_string(), client.address);
    let data = Vec::from_iter(0..251).repeat(40_000);
    let echo = std::thread::spawn(move || {
        let mut all = Vec::new();
        far.read_to_end(&mut all).and_then(|_| far.write_all(&all))
    });
    near.write_all(&data)
        .and_then(|()| near.shutdown(Shutdown::Write))
        .unwrap();
    let mut echoed = Vec::new();
    near.read_to_end(&mut echoed).unwrap();
    assert!(echo.join().unwrap().is_ok() && echoed == data);

    let datagrams = in_network_of(&pid, || UdpSocket::bind("0.0.0.0:53").unwrap());
    datagrams.set_read_timeout(Some(LIMIT)).unwrap();
    let exchange = |from: &Host, to: SocketAddr| {
        let socket = from.within(|| UdpSocket::bind("0.0.0.0:0").unwrap());
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        socket.send_to(&data[..4000], to).unwrap();
        let (length, seen) = datagrams.recv_from(&mut [0; 5000]).unwrap();
        datagrams.send_to(&data[..length], seen).unwrap();
        assert_eq!(socket.recv_from(&mut [0; 5000]).unwrap(), (4000, to));
        seen.ip().to_string()
    };
    assert_eq!(exchange(&client, address(&host, 8053)), client.address);
    exchange(&host, ([127, 0, 0, 2], 8053).into());

    let _taken = host.within(|| TcpListener::bind("0.0.0.0:9000").unwrap());
    for (port, error) in [
        ("8080", "port is already allocated"),
        ("9000", "address already in use"),
        ("80", "ip_unprivileged_port_start=80"),
        ("192.0.2.1:9001", "cannot assign requested address"),
    ] {
        has(
            &host.docker_err(&words(&format!("run --rm -p {port}:80 {IMAGE} true"))),
            error,
        );
    }
    ok(&host, "restart app");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_reach_the_hosts_address_but_not_its_loopback() {
    let mut world = World::new();
    let mut host = rootless_host(&mut world);
    world.set_link(&host, false);
    start_with_container(&mut host, "--network bridge");
    world.set_link(&host, true);
    ok(
        &host,
        &format!("run -d --name shared --network host {IMAGE} sleep 1000"),
    );
    let _servers =
        host.within(|| ["0.0.0.0:9000", "127.0.0.1:9001"].map(|at| TcpListener::bind(at).unwrap()));
    let own = address(&host, 9000);
    for name in ["app", "shared"] {
        in_network_of(&pid_of(&host, name), || {
            eventually("the host's address is reached", LIMIT, || connect(own));
            for ip in [
                own.ip(),
                [127, 0, 0, 1].into(),
                [192, 0, 0, 5].into(),
                [192, 0, 0, 6].into(),
            ] {
                assert!(connect((ip, 9001).into()).is_none(), "{name} reached {ip}");
            }
        });
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_that_start_offline_follow_the_hosts_addresses() {
    let mut world = World::new();
    let mut host = rootless_host(&mut world);
    let ip = |host: &Host, line: &str| run_ok(host.command("ip").args(words(line)));
    ip(&host, "link set eth0 addrgenmode none");
    ip(&host, "address flush dev eth0");
    start_with_container(&mut host, "--add-host gate:host-gateway");
    ok(
        &host,
        &format!("run -d --name shared --network host {IMAGE} sleep 1000"),
    );
    let entry = ok(&host, "exec app grep -w gate /etc/hosts");
    let gateway = entry.split_whitespace().next().unwrap();
    let _server = host.within(|| TcpListener::bind("[::]:9000").unwrap());
    let reaches = |name: &str, ip: &str| {
        let to = SocketAddr::new(ip.parse().unwrap(), 9000);
        in_network_of(&pid_of(&host, name), || {
            eventually(&format!("{name} reaches {to}"), LIMIT, || connect(to))
        });
    };
    for address in ["192.0.2.1/24", "192.0.2.2/24"] {
        ip(&host, "address flush dev eth0");
        ip(&host, &format!("address add {address} dev eth0"));
        reaches("app", gateway);
        reaches("shared", gateway);
    }
    ip(&host, "address add fe80::9/64 dev eth0 nodad");
    ip(&host, "address add 2001:db8::9/64 dev eth0 nodad");
    reaches("shared", "2001:db8::9");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_mixed_cluster_encrypts_and_keeps_the_clients_address() {
    let mut c = Cluster::form_prepared(1, 1, |host| {
        if host.number == 2 {
            host.make_rootless();
        }
    });
    let client = c.world.host();
    ok(
        &c.hosts[0],
        "network create -d overlay --attachable -o encrypted sealed",
    );
    let mut servers = Vec::new();
    for (host, port) in c.hosts.iter().zip([8081, 8082]) {
        let name = &host.name;
        let options =
            format!("--name {name} --constraint node.hostname=={name} --network sealed -p {port}:81");
        ok(
            &c.hosts[0],
            &format!("service create -d --no-resolve-image {options} {IMAGE} httpd -f -h /www"),
        );
        let task = eventually("the task starts", LIMIT, || {
            ok(host, &format!("ps -qf name={name}"))
                .lines()
                .next()
                .map(str::to_owned)
        });
        servers.push((
            port,
            in_network_of(&pid_of(host, &task), || TcpListener::bind("0.0.0.0:81").unwrap()),
            task,
        ));
    }
    for (host, other) in [(0, "host2"), (1, "host1")] {
        let line = format!("exec {} timeout 5 wget -qO- http://{other}", servers[host].2);
        eventually("the other task responds", LIMIT, || {
            c.hosts[host].docker(&words(&line)).status.success().then_some(())
        });
    }
    let all_respond = |hosts: &[Host]| {
        for (port, server, _) in &servers {
            server.set_nonblocking(true).unwrap();
            for host in hosts {
                let to = address(host, *port);
                while server.accept().is_ok() {}
                eventually(&format!("{to} keeps the client's address"), LIMIT, || {
                    client.within(|| connect(to))?;
                    server
                        .accept()
                        .ok()
                        .filter(|(_, peer)| peer.ip().to_string() == client.address)
                });
            }
        }
    };
    all_respond(&c.hosts);
    c.hosts[1].stop();
    all_respond(&c.hosts);
    c.hosts[1].start();
    all_respond(&c.hosts);
    ok(&c.hosts[1], "swarm leave");
    eventually("the ports are free", LIMIT, || {
        c.hosts[1].within(|| {
            TcpListener::bind("0.0.0.0:8081")
                .and(UdpSocket::bind("0.0.0.0:4789"))
                .ok()
        })
    });
}
