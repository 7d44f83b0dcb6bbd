//! The default bridge: at another address, of the user's own, or none at all.

use serde_json::{Value, json};
use shoal_tests_conformance::IMAGE;
use shoal_tests_harness::{Host, Provider, World, binary, busybox_tar, run, run_ok};

fn configure(host: &Host, config: &Value) {
    std::fs::write(host.dir().join("daemon.json"), config.to_string()).expect("a file");
}

fn restart(host: &mut Host, config: &Value) {
    host.stop();
    configure(host, config);
    host.start();
}

fn addresses(host: &Host, link: &str) -> String {
    let shown = run(host.command("ip").args(["-br", "address", "show", "dev", link]));
    String::from_utf8_lossy(&shown.stdout).into_owned()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_default_bridge_is_where_the_configuration_says() {
    let mut world = World::on(Provider::Lan);
    let (mut host, other) = (world.host(), world.host());
    configure(
        &host,
        &json!({"ipv6": true, "fixed-cidr-v6": "fd00:1::/64", "host-gateway-ips": ["10.1.2.3", "fd00:9::1"]}),
    );
    host.start();
    let image = busybox_tar().display().to_string();
    host.docker_ok(&["import", &image, IMAGE]);
    host.docker_ok(&["run", "-d", "--name", "stays", IMAGE, "sleep", "1000"]);
    let hosts = |host: &Host| {
        let run = ["run", "--rm", "--add-host", "h:host-gateway", IMAGE];
        host.docker_ok(&[&run[..], &["sh", "-c", "grep -w h /etc/hosts | cut -f1"]].concat())
    };
    assert_eq!(hosts(&host).trim(), "10.1.2.3\nfd00:9::1");

    // Moved, because the company's network is where it was. What runs on moves with it.
    let moved = json!({"bip": "10.200.0.1/24", "ipv6": true, "fixed-cidr-v6": "fd00:1::/80"});
    restart(&mut host, &moved);
    assert_eq!(hosts(&host).trim(), "10.200.0.1\nfd00:1::1");
    let shown = addresses(&host, "docker0");
    assert!(
        shown.contains("10.200.0.1/24") && shown.contains("fd00:1::1/80") && !shown.contains("172."),
        "{shown}"
    );
    let inside = host.docker_ok(&["exec", "stays", "ip", "-4", "address", "show", "dev", "eth0"]);
    assert!(inside.contains("inet 10.200.0."), "{inside}");
    let reached = format!("nc -w 3 {} 9 2>&1; true", other.address);
    let reached = host.docker_ok(&["exec", "stays", "sh", "-c", &reached]);
    assert!(reached.contains("refused"), "the way out: {reached}");
    host.docker_ok(&["rm", "-f", "stays"]);

    // None: who asks for no network has loopback alone.
    restart(&mut host, &json!({"bridge": "none"}));
    for options in [&[][..], &["--network", "bridge"]] {
        let run = [&["run", "--rm"][..], options, &[IMAGE, "ls", "/sys/class/net"]].concat();
        assert_eq!(host.docker_ok(&run).trim(), "lo", "{options:?}");
    }
    assert_eq!(addresses(&host, "docker0"), "");

    // One of the user's own that is not there yet must not be made in its place.
    host.stop();
    configure(&host, &json!({}));
    let refused = host
        .command(binary("shoald"))
        .args(["--bridge", "br0", "-H", &host.url(), "--config-file"])
        .arg(host.dir().join("daemon.json"))
        .arg("--data-root")
        .arg(host.data_root())
        .arg("--exec-root")
        .arg(host.dir().join("run"))
        .arg("--pidfile")
        .arg(host.dir().join("other.pid"))
        .output()
        .expect("shoald runs");
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success()
            && said.contains("bridge device with non default name br0 must be created manually"),
        "{said}"
    );
    for line in [
        "link add br0 type bridge",
        "address add 10.9.0.1/24 dev br0",
        "link set br0 up",
    ] {
        run_ok(host.command("ip").args(line.split(' ')));
    }
    restart(&mut host, &json!({"bridge": "br0"}));
    let address = "ip -4 address show dev eth0";
    let address = host.docker_ok(&["run", "--rm", IMAGE, "sh", "-c", address]);
    assert!(address.contains("inet 10.9.0."), "{address}");
}
