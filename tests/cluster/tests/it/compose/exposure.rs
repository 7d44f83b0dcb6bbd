//! What clients and strangers reach of an ordinary file.

use super::{DEPLOY, Project};
use crate::udp_flows::within_service;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Provider, World, eventually, run, run_ok};
use std::net::{TcpListener, UdpSocket};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(30);
const DATABASES: &str = r#"
x-server: &server
  image: IMAGE
  command: sh -c "echo rows > /index.html; exec httpd -f -p 5432"
  restart: always
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, placement: {constraints: [node.hostname==host1]}}
services:
  db: {<<: *server, ports: ["5432:5432", "15432:5432"]}
  bound: {<<: *server, ports: [{target: 5432, published: "25432", mode: host}]}
  open: {<<: *server, ports: ["0.0.0.0:35432:5432"]}
"#;

fn sh(host: &Host, script: &str) {
    run_ok(host.command("sh").args(["-ec", script]));
}

fn reaches(client: &Host, address: &str, port: u16) -> bool {
    let url = format!("http://{address}:{port}/");
    let options = [
        "-sfg",
        "--noproxy",
        "*",
        "--connect-timeout",
        "1",
        "-m",
        "5",
        &url,
    ];
    run(client.command("curl").args(options)).status.success()
}

fn await_open(client: &Host, address: &str, port: u16) {
    let what = format!("{} reaches {address}:{port}", client.name);
    eventually(&what, LIMIT, || reaches(client, address, port).then_some(()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn only_private_addresses_and_nodes_reach_a_databases_port() {
    let mut c = Cluster::form_in(World::on(Provider::DigitalOcean), 1, 1, |_| {});
    let (neighbour, outsider) = (c.world.host(), c.world.outsider());
    let (first, second) = (&c.hosts[0], &c.hosts[1]);
    // The providers' networks have no IPv6, so the neighbour also plays the outsider for that.
    for (host, last) in [(first, 1), (&neighbour, 2)] {
        sh(
            host,
            &format!("for net in 2001:db8 fd00; do ip address add $net::{last}/64 dev eth1 nodad; done"),
        );
    }
    let p = Project::new(first, "data", DATABASES);
    p.expect(DEPLOY, 0, &[]);

    for address in [&first.public_address, &second.public_address] {
        await_open(&outsider, address, 35432);
    }
    await_open(&neighbour, "[2001:db8::1]", 35432);
    for port in [5432, 15432, 25432] {
        await_open(&neighbour, &first.address, port);
        await_open(&neighbour, "[fd00::1]", port);
        await_open(first, &first.public_address, port);
        await_open(second, &first.public_address, port);
        assert!(!reaches(&outsider, &first.public_address, port), "{port}");
        assert!(!reaches(&neighbour, "[2001:db8::1]", port), "{port} over IPv6");
    }
    await_open(&neighbour, &second.address, 5432);
    assert!(!reaches(&outsider, &second.public_address, 5432));
    let listed = run_ok(&mut first.shoal_command(&["ports"]));
    for port in [":5432", ":25432"] {
        let is_private = |line: &str| line.contains(port) && line.contains("private addresses");
        assert!(listed.lines().any(is_private), "{listed}");
    }

    // Each port changes sides. Only the task in host mode is replaced.
    p.edit(
        "compose.yaml",
        r#""5432:5432", "15432"#,
        r#""0.0.0.0:5432:5432", "0.0.0.0:15432"#,
    );
    p.edit("compose.yaml", "mode: host", "mode: host, host_ip: 0.0.0.0");
    p.edit("compose.yaml", "0.0.0.0:35432", "35432");
    let deploy = || p.expect(DEPLOY, 0, &["only private addresses", "0.0.0.0:35432:5432"]);
    assert_eq!(p.restarted_by(deploy), ["data_bound"]);
    for port in [5432, 15432, 25432] {
        await_open(&outsider, &first.public_address, port);
    }
    assert!(!reaches(&outsider, &first.public_address, 35432));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rootless_node_keeps_a_port_private() {
    let mut c = Cluster::form_prepared(1, 0, |host| host.make_rootless());
    let (neighbour, outsider) = (c.world.host(), c.world.outsider());
    let node = &c.hosts[0];
    Project::new(node, "data", DATABASES).expect(DEPLOY, 0, &[]);
    await_open(&outsider, &node.address, 35432);
    for port in [5432, 25432] {
        await_open(&neighbour, &node.address, port);
        assert!(!reaches(&outsider, &node.address, port), "{port}");
    }
}

/// Sends one VXLAN frame with a UDP datagram to a container.
const INJECT: &str = "
import socket, struct, sys
node, vni, mac, address, text = sys.argv[1:]
target, udp = socket.inet_aton(address), struct.pack('!4H', 9, 7000, 9 + len(text), 0) + text.encode() + b'\\n'
ip = struct.pack('!2B3H2BH', 0x45, 0, 20 + len(udp), 0, 0, 64, 17, 0) + target[:3] + b'\\xfa' + target
check = ~(sum(struct.unpack('!10H', ip)) % 0xffff) & 0xffff
frame = bytes.fromhex(mac.replace(':', '') + '020000000099' + '0800') + ip[:10] + struct.pack('!H', check) + ip[12:] + udp
socket.socket(type=socket.SOCK_DGRAM).sendto(struct.pack('!2I', 8 << 24, int(vni) << 8) + frame, (node, 4789))
";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn only_nodes_send_into_an_overlay_network() {
    let mut c = Cluster::form(1, 1);
    let stranger = c.world.host();
    let (first, second) = (&c.hosts[0], &c.hosts[1]);
    let docker = |line: &str| first.docker_ok(&Vec::from_iter(line.split(' ')));
    docker("network create -d overlay app");
    c.sleepers(
        0,
        "inside",
        1,
        &["--network=app", "--constraint=node.hostname==host1"],
    );
    let id = docker("ps -q");
    let inspect = |field| {
        docker(&format!(
            "inspect -f {{{{.NetworkSettings.Networks.app.{field}}}}} {id}"
        ))
    };
    let [mac, address] = ["MacAddress", "IPAddress"].map(inspect);
    let network = first.api("GET", "/networks/app", None).json();
    let vni = network["Options"]["com.docker.network.driver.overlay.vxlanid_list"]
        .as_str()
        .unwrap();
    let socket = within_service(first, "inside", || UdpSocket::bind("0.0.0.0:7000")).unwrap();
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    let id = second.docker_ok(&["run", "-d", IMAGE, "sleep", "999"]);
    let mut container = second.command("nsenter");
    container.args([
        "-n",
        "-t",
        &second.docker_ok(&["inspect", "-f", "{{.State.Pid}}", &id]),
        "python3",
    ]);
    for (mut python, text) in [
        (stranger.command("python3"), "stranger"),
        (container, "container"),
        (second.command("python3"), "node"),
    ] {
        run_ok(python.args(["-c", INJECT, &first.address, vni, &mac, &address, text]));
    }
    let mut buffer = [0; 20];
    let length = socket.recv(&mut buffer).unwrap();
    assert_eq!(String::from_utf8_lossy(&buffer[..length]), "node\n");
}

const NEXT: &str = r#"
x-server: &server
  image: IMAGE
  command: sh -c "seq 30000 > /index.html; exec httpd -f -p $$(grep ^10.77.0 /etc/hosts | cut -f1):3000"
  restart: always
  stop_signal: SIGKILL
  sysctls: {net.ipv4.conf.all.rp_filter: 1}
  deploy: {update_config: {monitor: 300ms}, placement: {constraints: [node.hostname==host1]}}
services:
  both: {<<: *server, ports: ["3000:3000", {target: 3000, published: "3001", mode: host}]}
  routed: {<<: *server, x-shoal: {http: {host: next.lan, port: 3000, tls: "off"}}}
networks: {default: {ipam: {config: [{subnet: 10.77.0.0/24}]}}}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_server_that_listens_on_its_host_name_is_reached() {
    let mut c = Cluster::form(1, 1);
    let visitor = c.world.outsider();
    let (first, second) = (&c.hosts[0], &c.hosts[1]);
    let settings = serde_json::json!({"ACMEDirectory": "https://127.0.0.1:1/unused"});
    assert_eq!(
        first.api("POST", "/shoal/ingress/enable", Some(&settings)).status,
        204
    );
    Project::new(first, "next", NEXT).expect(DEPLOY, 0, &[]);
    let await_pages = || {
        for (node, port) in [
            (first, 3000),
            (second, 3000),
            (first, 3001),
            (first, 80),
            (second, 80),
        ] {
            let url = format!("http://{}:{port}/", node.public_address);
            eventually(&url, LIMIT, || {
                let options = ["-sf", "--noproxy", "*", "-m", "5", "-H", "Host: next.lan", &url];
                run(visitor.command("curl").args(options))
                    .stdout
                    .ends_with(b"\n30000\n")
                    .then_some(())
            });
        }
    };
    await_pages();
    for id in first.docker_ok(&["ps", "-q"]).lines() {
        first.docker_ok(&["kill", id]);
    }
    await_pages();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_port_in_host_mode_that_the_host_has_is_refused_before_any_change() {
    const GIT: &str = r#"
x-idle: &idle {image: IMAGE, command: sleep 999, restart: always, stop_signal: SIGKILL, deploy: {update_config: {monitor: 300ms}}}
services:
  db: *idle
  git: {<<: *idle, ports: [{target: 22, published: "22", mode: host}]}
"#;
    let c = Cluster::form(1, 0);
    let sshd = c.hosts[0].within(|| TcpListener::bind("0.0.0.0:22")).unwrap();
    let p = Project::new(&c.hosts[0], "forge", GIT);
    p.expect(
        DEPLOY,
        1,
        &["services.git.ports", "22/tcp on node host1", "move sshd"],
    );
    assert_eq!(p.docker("service ls -q"), "");
    drop(sshd);
    p.expect(DEPLOY, 0, &[]);
    p.expect(DEPLOY, 0, &[]);
}
