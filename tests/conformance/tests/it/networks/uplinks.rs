//! A host between two networks: its daemon serves both and makes no router of it.
//!
//! ```text
//!   left 10.84.0.12 ─── 10.84.0.11 host 10.85.0.1 ─── 10.85.0.9 right
//! ```

use shoal_tests_conformance::IMAGE;
use shoal_tests_harness::{Host, Provider, World, busybox_tar, eventually, run_ok};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(10);
const RIGHT: &str = "http://10.85.0.9:9/";
const RIGHT6: &str = "http://[fd85::9]:9/";
const REFUSED: Option<i32> = Some(7);

fn ip(host: &Host, lines: &[&str]) {
    for line in lines {
        run_ok(host.command("ip").args(line.split(' ')));
    }
}

/// curl's end: 0 where a page came, 7 where somebody is there and refused.
fn get(from: &Host, url: &str) -> Option<i32> {
    let args = ["-gsf", "-o", "/dev/null", "--max-time", "1", url];
    from.command("curl").args(args).status().expect("curl").code()
}

fn await_end(from: &Host, url: &str, code: i32) {
    eventually(&format!("{url} ends with {code}"), LIMIT, || {
        (get(from, url) == Some(code)).then_some(())
    });
}

/// Sends a datagram ten times a second from one port, and says when an answer comes for the first time.
const SENDER: &str = "
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.settimeout(0.1)
s.bind(('', 5999))
while True:
    try:
        s.sendto(b'?', (sys.argv[1], 5353))
        s.recv(100)
        break
    except OSError: pass
";
const ECHO: &str = "
import socket
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind(('0.0.0.0', 53))
while True:
    data, who = s.recvfrom(2000)
    s.sendto(data, who)
";

/// Ended with it.
struct Program(Child);

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_host_with_two_uplinks_serves_both_and_is_no_router() {
    let mut world = World::on(Provider::Lan);
    let (mut host, left, right) = (world.host(), world.host(), world.host());
    let veth = format!("link add eth1 type veth peer name eth1 netns {}", right.netns);
    ip(
        &host,
        &[
            &veth,
            "address add 10.85.0.1/24 dev eth1",
            "address add fd85::1/64 dev eth1 nodad",
            "address add fd84::1/64 dev eth0 nodad",
            "link set eth1 up",
        ],
    );
    ip(
        &right,
        &[
            "link set eth0 down",
            "address add 10.85.0.9/24 dev eth1",
            "address add fd85::9/64 dev eth1 nodad",
            "link set eth1 up",
            "route replace default via 10.85.0.1",
            "-6 route replace default via fd85::1",
        ],
    );
    ip(
        &left,
        &[
            "address add fd84::2/64 dev eth0 nodad",
            &format!("route replace default via {}", host.address),
            "-6 route replace default via fd84::1",
        ],
    );
    let off = "echo 0 >/proc/sys/net/ipv4/ip_forward; echo 0 >/proc/sys/net/ipv6/conf/all/forwarding";
    run_ok(host.command("sh").args(["-c", off]));
    let options = serde_json::json!({"default-network-opts": {"bridge": {
        "com.docker.network.driver.mtu": "1450",
        "com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"
    }}});
    std::fs::write(host.dir().join("daemon.json"), options.to_string()).expect("a file");
    host.start();
    let image = busybox_tar().display().to_string();
    host.docker_ok(&["import", &image, IMAGE]);

    // Who sends datagrams before there is anybody keeps doing so from the same port.
    let mut sender = left.command("python3");
    let sender = sender
        .args(["-c", SENDER, &host.address])
        .spawn()
        .expect("python3");
    let mut sender = Program(sender);

    host.docker_ok(&["network", "create", "--ipv6", "six"]);
    let serve = ["httpd", "-f", "-p", "80", "-h", "/www"];
    let run = [
        "run",
        "-d",
        "--name",
        "web",
        "-p",
        "8080:80",
        "-p",
        "5353:53/udp",
        IMAGE,
    ];
    host.docker_ok(&[&run[..], &serve].concat());
    let pid = host.docker_ok(&["inspect", "-f", "{{.State.Pid}}", "web"]);
    let netns = format!("--net=/proc/{}/ns/net", pid.trim());
    let mut echo = Command::new("nsenter");
    let echo = echo.args([&netns, "python3", "-c", ECHO]).stderr(Stdio::null());
    let _echo = Program(echo.spawn().expect("python3"));

    await_end(&left, &format!("http://{}:8080/", host.address), 0);
    await_end(&right, "http://10.85.0.1:8080/", 0);
    eventually("who sent before is answered", LIMIT, || {
        sender.0.try_wait().expect("a process").map(drop)
    });
    for url in [RIGHT, RIGHT6] {
        assert_ne!(get(&left, url), REFUSED, "{url} is reached through the host");
    }

    // From a user's network: the world, and the host by the name that Compose files give it.
    let gateway = "h:host-gateway";
    let run = [
        "run",
        "-d",
        "--name",
        "user",
        "--network",
        "six",
        "--add-host",
        gateway,
    ];
    host.docker_ok(&[&run[..], &["-p", "8081:80", IMAGE], &serve].concat());
    let said = |address: &str| {
        let script = format!("nc -w 3 {address} 2>&1; true");
        host.docker_ok(&["exec", "user", "sh", "-c", &script])
    };
    let hosts = host.docker_ok(&["exec", "user", "grep", "-w", "h", "/etc/hosts"]);
    let address = hosts.split_whitespace().next().expect("an address");
    assert!(said("10.85.0.9 9").contains("refused"), "the way out");
    assert!(said(&format!("{address} 9")).contains("refused"), "the host");
    let page = format!("printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 3 {address} 8080");
    let page = host.docker_ok(&["exec", "user", "sh", "-c", &page]);
    assert!(
        page.starts_with("HTTP/1"),
        "a port that another publishes: {page}"
    );

    // And what `default-network-opts` say of it.
    let mtu = host.docker_ok(&["exec", "user", "cat", "/sys/class/net/eth0/mtu"]);
    let port = host.docker_ok(&["port", "user", "80/tcp"]);
    assert_eq!((mtu.trim(), port.trim()), ("1450", "127.0.0.1:8081"));

    // The next daemon finds forwarding on, and knows why.
    host.kill();
    host.start();
    assert_ne!(get(&left, RIGHT), REFUSED);
    host.stop();
    host.args.push("--ip-forward-no-drop".into());
    host.start();
    await_end(&left, RIGHT, 7);
    await_end(&left, RIGHT6, 7);
}
