//! Large requests and responses cross every path, with all defaults, in the network of each provider.

use crate::mesh::{exec, places};
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Provider, World, eventually, run, run_ok};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const SIZE: usize = 100_000;
/// Reads the whole request before it responds, because a large response can teach a task the path's MTU.
const SERVER: &str = r#"mkdir -p /www/cgi-bin; cat >/www/cgi-bin/echo <<'END'
#!/bin/sh
head -c $CONTENT_LENGTH >/www/$$
printf 'Content-Type: text/plain\r\nConnection: close\r\nContent-Length: %d\r\n\r\n' $CONTENT_LENGTH
cat /www/$$
END
chmod +x /www/cgi-bin/echo; head -c 100000 /dev/zero >/www/page; exec httpd -f -p 80 -h /www"#;
/// The manual's rules for iptables, which `swarm up` also writes.
const OPEN_FIREWALL: &str = "iptables-nft -N shoal-cluster
iptables-nft -A shoal-cluster -s 10.0.0.0/24 -p tcp --dport 2377 -j ACCEPT
iptables-nft -A shoal-cluster -s 10.0.0.0/24 -p udp -m multiport --dports 2377,4789,4790 -j ACCEPT
iptables-nft -I INPUT -j shoal-cluster";

const FILTER_OUTGOING: &str = "iptables-nft -A OUTPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
iptables-nft -A OUTPUT -o lo -j ACCEPT
iptables-nft -A OUTPUT -p udp -m multiport --dports 2377,4789,4790 -j ACCEPT
iptables-nft -A OUTPUT -p tcp --dport 2377 -j ACCEPT
iptables-nft -P OUTPUT DROP";

fn sh(host: &Host, script: &str) -> String {
    run_ok(host.command("sh").args(["-ec", script]))
}

/// Returns the size of a complete, successful response.
fn visit(visitor: &Host, node: &Host, port: u16, path: &str, body: usize) -> Option<usize> {
    let mut curl = visitor.command("curl");
    curl.args([
        "-sfk",
        "--noproxy",
        "*",
        "--connect-timeout",
        "5",
        "-m",
        "20",
        "--resolve",
    ]);
    curl.arg(format!("site.lan:{port}:{}", node.public_address));
    if body > 0 {
        curl.args(["-d", &"x".repeat(body)]);
    }
    let scheme = if port == 443 { "https" } else { "http" };
    let output = run(curl.arg(format!("{scheme}://site.lan:{port}/{path}")));
    output.status.success().then_some(output.stdout.len())
}

/// A script that posts `SIZE` zeros and counts those of the response.
fn post(address: &str) -> String {
    format!(
        r"(printf 'POST /cgi-bin/echo HTTP/1.0\r\nContent-Length: {SIZE}\r\n\r\n'; head -c {SIZE} /dev/zero) |
        timeout 20 nc {address} 80 | tr -dc '\0' | wc -c"
    )
}

/// Echoes what a client has sent, while `work` runs.
fn with_echo_server(server: &Host, work: impl FnOnce()) {
    let listener = server.within(|| TcpListener::bind("0.0.0.0:80").unwrap());
    listener.set_nonblocking(true).unwrap();
    let echo = |mut stream: TcpStream| {
        let mut request = Vec::new();
        stream.set_read_timeout(Some(LIMIT))?;
        stream.set_write_timeout(Some(LIMIT))?;
        stream.read_to_end(&mut request)?;
        stream.write_all(&request)
    };
    std::thread::scope(|scope| {
        let working = std::sync::Arc::new(());
        let watched = std::sync::Arc::downgrade(&working);
        scope.spawn(move || {
            while watched.strong_count() > 0 {
                match listener.accept() {
                    Ok((stream, _)) => echo(stream).unwrap(),
                    Err(_) => std::thread::sleep(Duration::from_millis(10)),
                }
            }
        });
        work();
    });
}

fn check_visitors(c: &Cluster, visitor: &Host) {
    for node in &c.hosts {
        for port in [443, 8080] {
            let path = format!("port {port} of {}", node.name);
            eventually(&path, LIMIT, || visit(visitor, node, port, "cgi-bin/echo", 1));
            // A large transfer in one direction can hide a fault of the other.
            let mut transfers = [("page", 0), ("cgi-bin/echo", SIZE)];
            if port == 8080 {
                transfers.reverse();
            }
            for (page, body) in transfers {
                assert_eq!(
                    visit(visitor, node, port, page, body),
                    Some(SIZE),
                    "{page} at {path}"
                );
            }
        }
    }
}

fn check_containers(c: &Cluster, servers: [&Host; 2]) {
    let (host, size) = (&c.hosts[0], SIZE.to_string());
    let from_task = |address: &str| {
        assert_eq!(
            exec(host, "client", &post(address)).as_ref(),
            Some(&size),
            "task to {address}"
        );
    };
    from_task(places(host, "routed", "app").first().unwrap());
    from_task(crate::mesh::resolve(host, "client", "routed").first().unwrap());
    for server in servers {
        with_echo_server(server, || {
            from_task(&server.address);
            let plain = host.docker_ok(&["run", "--rm", IMAGE, "sh", "-c", &post(&server.address)]);
            assert_eq!(plain, size, "container to {}", server.address);
        });
    }
}

/// Without the chain `shoal-cluster`, the worker's firewall is reported and stays closed.
fn check_closed_firewall(c: &Cluster, visitor: &Host) {
    const FIX: &str = "iptables -I INPUT -p tcp -m multiport --dports 80,443 -j ACCEPT";
    let worker = &c.hosts[1];
    sh(worker, "iptables-nft -E shoal-cluster mine");
    for (host, command, node) in [(&c.hosts[0], "status", "host2"), (worker, "doctor", "")] {
        eventually(&format!("{command} names the closed ports"), LIMIT, || {
            let text = String::from_utf8(run(&mut host.shoal_command(&[command])).stdout).unwrap();
            println!("{text}");
            [node, "chain ip filter INPUT", FIX]
                .iter()
                .all(|part| text.contains(part))
                .then_some(())
        });
    }
    assert_eq!(visit(visitor, worker, 443, "page", 0), None);
    sh(worker, &FIX.replace("iptables", "iptables-nft"));
    check_visitors(c, visitor);
}

fn check(provider: Provider) {
    let mut c = Cluster::form_in(World::on(provider), 1, 1, |host| {
        if provider == Provider::Oracle {
            sh(host, OPEN_FIREWALL);
        } else if provider == Provider::DigitalOcean {
            sh(host, FILTER_OUTGOING);
        }
    });
    let (private, visitor) = (c.world.host(), c.world.outsider());
    sh(&private, "iptables-nft -F INPUT");
    let manager = &c.hosts[0];
    // The internal CA issues the certificate.
    let settings = json!({"ACMEDirectory": "https://127.0.0.1:1/unused"});
    assert_eq!(
        manager
            .api("POST", "/shoal/ingress/enable", Some(&settings))
            .status,
        204
    );
    manager.docker_ok(&["network", "create", "-d", "overlay", "app"]);
    let services = [
        (
            "routed",
            2,
            "-l shoal.http.host=site.lan -l shoal.http.tls=internal -l shoal.expose=80",
        ),
        ("published", 2, "-p 8080:80"),
        ("client", 1, ""),
    ];
    for (name, node, options) in services {
        let line = format!(
            "service create -d --no-resolve-image --name {name} --network app --constraint node.hostname==host{node} {options} {IMAGE} sh -c"
        );
        manager.docker_ok(&line.split_whitespace().chain([SERVER]).collect::<Vec<_>>());
    }
    for (name, ..) in services {
        c.await_running(0, name, 1, LIMIT);
    }
    check_visitors(&c, &visitor);
    check_containers(&c, [&private, &visitor]);

    if provider == Provider::Oracle {
        check_closed_firewall(&c, &visitor);
    }
    // Google's images have these settings in sysctl.d, and an upgrade of systemd applies them again.
    if provider == Provider::Google {
        for host in &c.hosts {
            sh(
                host,
                "cd /proc/sys/net/ipv4; echo 0 >ip_forward; for file in conf/*/rp_filter; do echo 1 >$file; done",
            );
        }
        check_visitors(&c, &visitor);
        check_containers(&c, [&private, &visitor]);
        assert!(manager.log().contains("IP forwarding was disabled"));
    }
    eventually("shoal status finds no problems", LIMIT, || {
        let mut status = manager.command(shoal_tests_harness::binary("shoal"));
        let output = run(status.args(["-H", &manager.url(), "status"]));
        let text = String::from_utf8_lossy(&output.stdout);
        println!("{text}");
        text.contains("No problems").then_some(())
    });
}

macro_rules! providers {
    ($($name:ident: $provider:ident,)*) => {$(
        #[test]
        #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
        fn $name() {
            check(Provider::$provider);
        }
    )*};
}

providers! {
    generic: Generic,
    hetzner: Hetzner,
    aws: Aws,
    google: Google,
    digital_ocean: DigitalOcean,
    oracle: Oracle,
    wireguard: WireGuard,
}
