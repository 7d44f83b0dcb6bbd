//! Routes that do not serve their visitors.

use super::*;
use crate::ingress_process::{await_page, create, enable};
use serde_json::json;
use shoal_tests_harness::{Tool, require};

fn fails(host: &Host, args: &[&str]) -> String {
    let out = run(&mut host.shoal_command(args));
    let text = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    assert_eq!(out.status.code(), Some(1), "{text}");
    println!("{text}");
    text
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_healthy_version_with_an_unreachable_port_is_rolled_back() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    enable(host, json!({}));
    let service = |name: &str, address: &str| {
        format!(
            "service create --no-resolve-image --stop-signal KILL --health-cmd true --health-interval 1s --name {name} \
             -l shoal.http.host={name}.lan -l shoal.http.tls=off {IMAGE} httpd -f -h /www -p {address}"
        )
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let file = host.dir().join("compose.yaml");
            let write = |address: &str| {
                let web = json!({
                    "image": IMAGE, "command": format!("httpd -f -h /www -p {address}"), "stop_signal": "KILL",
                    "healthcheck": {"test": "true", "interval": "1s"},
                    "x-shoal": {"http": {"host": ["shop.lan"], "port": 80, "tls": "off"}},
                });
                std::fs::write(&file, json!({"services": {"web": web}}).to_string()).unwrap();
            };
            let config = host.dir().join("client");
            let plugins = config.join("cli-plugins");
            std::fs::create_dir_all(&plugins).unwrap();
            std::os::unix::fs::symlink(require(Tool::Compose), plugins.join("docker-compose")).unwrap();
            let deploy = format!("--config {} stack deploy -c {} shop", config.display(), file.display());
            write("80");
            shoal(host, &deploy);
            write("127.0.0.1:80");
            has(&fails(host, &words(&deploy)), "TCP port 80: the container listens on 127.0.0.1:80;");
            await_page(host, "http://shop.lan");
        });
        scope.spawn(|| {
            shoal(host, &service("label", "0.0.0.0:80"));
            let shown = fails(
                host,
                &words("service update --label-add shoal.http.port=81 label"),
            );
            has(&shown, "TCP port 81: the container listens on 0.0.0.0:80;");
            await_page(host, "http://label.lan");
        });
        scope.spawn(|| {
            let options = "--no-resolve-image --stop-signal KILL --update-order start-first -p 8080:80";
            shoal(
                host,
                &format!("service create {options} --name published {IMAGE} httpd -f -h /www"),
            );
            let update = [
                "service",
                "update",
                "--args",
                "httpd -f -h /www -p 127.0.0.1:80",
                "published",
            ];
            has(&fails(host, &update), "or do not publish it");
            await_page(host, "http://127.0.0.1:8080/");
        });
        scope.spawn(|| {
            ok(host, "network create -d overlay --subnet 10.77.0.0/24 back");
            let create = format!(
                "service create --no-resolve-image --stop-signal KILL --network back -p 8081:80 --name bound {IMAGE} sh -c"
            );
            let mut args = words(&create);
            args.push("exec httpd -f -h /www -p $(grep ^10.77.0 /etc/hosts | cut -f1):80");
            host.docker_ok(&args);
            await_page(host, "http://127.0.0.1:8081/");
        });
        has(&fails(host, &words(&service("late", "3000"))), ":3000;");
        await_problem(host, "late=port-unreachable", true);
        // The verdict does not stop a task that is only slow.
        let container = ok(host, "ps -q -f name=^late");
        ok(host, &format!("exec -d {container} httpd -f -h /www"));
        await_page(host, "http://late.lan");
        await_problem(host, "late=", false);
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_failing_route_is_listed_and_a_stopped_one_is_not() {
    fail_routes(&Cluster::form(1, 1));
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_list_a_failing_route() {
    let mut c = Cluster::form(1, 2);
    c.hosts[2].stop();
    c.hosts[2].programs = crate::mixed_builds::earlier();
    c.hosts[2].start();
    c.await_ready(3);
    fail_routes(&c);
}

/// The tasks run on the last node, and visitors use the second.
fn fail_routes(c: &Cluster) {
    let (manager, entry, last) = (&c.hosts[0], &c.hosts[1], c.hosts.last().unwrap());
    enable(manager, json!({}));
    create(
        last,
        "web",
        "off",
        "httpd -f -h /www & echo $! >/pid; exec sleep 1000",
    );
    for name in ["stopped", "mute"] {
        create(last, name, "off", "exec sleep 1000");
    }
    ok(manager, "service scale -d stopped=0");
    await_page(entry, "http://web.lan");
    let container = ok(last, "ps -q -f name=^web");
    last.docker_ok(&["exec", &container, "sh", "-c", "kill $(cat /pid)"]);
    for name in ["stopped", "mute", "web", "unknown"] {
        let line = format!("-s -m 1 --noproxy * -H Host:{name}.lan http://127.0.0.1");
        run(entry.command("curl").args(words(&line)));
    }
    for part in ["web=route-failing", "mute=route-failing"] {
        await_problem(manager, part, true);
    }
    let (shown, proxy) = (
        fails(manager, &["status"]),
        format!("through the proxy on {}", entry.name),
    );
    has(
        &shown,
        &format!(
            "web.lan, {proxy}: port 80 of the task on {} refuses connections",
            last.name
        ),
    );
    has(&shown, &format!("mute.lan, {proxy}: no task is ready"));
    assert!(
        ["stopped", "unknown", "not checked"]
            .iter()
            .all(|part| !shown.contains(part))
    );
    ok(last, &format!("exec -d {container} httpd -f -h /www"));
    await_problem(manager, "web=", false);
}
