//! The ingress proxy's process: it outlives daemons and upgrades, has no privileges, and leaves nothing behind.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, binary, eventually, run, run_ok};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const WEB: &str = "exec httpd -f -h /www";
/// Accepts a WebSocket, and returns its bytes.
const ECHO: &str = r#"cat >/echo <<'END'
while read -r line && [ ${#line} -gt 1 ]; do :; done
printf 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n'
exec cat
END
exec nc -ll -p 80 -e sh /echo"#;

fn docker(host: &Host, line: &str) -> String {
    host.docker_ok(&line.split_whitespace().collect::<Vec<_>>())
}

pub(crate) fn create(host: &Host, name: &str, tls: &str, script: &str) {
    let line = format!(
        "service create -d --no-resolve-image --stop-signal KILL --constraint node.hostname=={} --name {name} \
         -l shoal.http.host={name}.lan -l shoal.http.tls={tls} {IMAGE} sh -c",
        host.name
    );
    host.docker_ok(&line.split_whitespace().chain([script]).collect::<Vec<_>>());
}

pub(crate) fn enable(manager: &Host, mut settings: Value) {
    settings["ACMEDirectory"] = "https://127.0.0.1:1/unused".into();
    let response = manager.api("POST", "/shoal/ingress/enable", Some(&settings));
    assert_eq!(response.status, 204, "{}", response.text());
}

/// Waits for the status of the only ingress node.
pub(crate) fn await_status(manager: &Host, state: &str, error: &str) {
    eventually(&format!("the proxy is {state} {error}"), LIMIT, || {
        let node = &manager.api("GET", "/shoal/ingress", None).json()["Nodes"][0];
        (node["State"] == state && node["Error"].as_str()?.contains(error)).then_some(())
    });
}

/// Connects to `address` on the host, whatever name the URL has.
fn curl(host: &Host, address: &str, url: &str) -> Option<String> {
    let options = [
        "-fsk",
        "-m",
        "10",
        "--noproxy",
        "*",
        "--connect-to",
        &format!("::{address}:"),
        url,
    ];
    let output = run(host.command("curl").args(options));
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).into())
}

pub(crate) fn await_page(host: &Host, url: &str) {
    eventually(url, LIMIT, || curl(host, "127.0.0.1", url));
}

fn proxies(host: &Host) -> Vec<u32> {
    let is_proxy =
        |pid: &u32| fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"shoal-proxy\n");
    host.processes().into_iter().filter(is_proxy).collect()
}

fn await_proxies(host: &Host, count: usize) {
    eventually(&format!("{count} proxies"), LIMIT, || {
        (proxies(host).len() == count).then_some(())
    });
}

fn send(headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect("127.0.0.1:80").expect("the port is open");
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream
        .write_all(format!("GET / HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())
        .unwrap();
    stream
}

fn open_websocket(host: &Host) -> BufReader<TcpStream> {
    eventually("a WebSocket", LIMIT, || {
        let headers = "Host: echo.lan\r\nConnection: Upgrade\r\nUpgrade: websocket";
        let mut socket = BufReader::new(host.within(|| send(headers)));
        let lines = socket.by_ref().lines().map(Result::unwrap);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        head[0].contains(" 101 ").then_some(socket)
    })
}

fn assert_echoes(socket: &mut BufReader<TcpStream>) {
    socket.get_mut().write_all(b"ping\n").unwrap();
    assert_eq!(socket.lines().next().unwrap().unwrap(), "ping");
}

/// Every request has a new connection, so that a moment without a listener shows.
fn under_load(host: &mut Host, work: impl FnOnce(&mut Host)) {
    let netns = &File::open(Path::new("/run/netns").join(&host.netns)).unwrap();
    std::thread::scope(|scope| {
        // The clients end when this is dropped, also by a panic.
        let working = Arc::new(());
        for _ in 0..3 {
            let working = Arc::downgrade(&working);
            scope.spawn(move || {
                nix::sched::setns(netns, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
                while working.strong_count() > 0 {
                    let response =
                        std::io::read_to_string(send("Host: web.lan\r\nConnection: close")).unwrap();
                    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
                    std::thread::sleep(Duration::from_millis(5));
                }
            });
        }
        work(host);
    });
}

/// Replaces the file, as a package does.
fn install_proxy(from: &Path, programs: &Path) {
    run_ok(
        Command::new("install")
            .arg(from)
            .arg(programs.join("shoal-proxy")),
    );
}

fn assert_confined(pid: u32) {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    for line in [
        "Uid:\t65521\t65521\t65521",
        "Gid:\t65521",
        "CapPrm:\t0000000000000000",
        "CapBnd:\t0000000000000000",
        "NoNewPrivs:\t1",
        "Seccomp:\t2",
    ] {
        assert!(status.contains(line), "no {line} in {status}");
    }
    let root = run_ok(Command::new("ls").arg(format!("/proc/{pid}/root/")));
    assert_eq!(root, "control\ndev\nproc\nshoal-proxy\nsys");
}

fn await_no_leftovers(host: &Host) {
    eventually("the proxy's files are gone", LIMIT, || {
        (!host.dir().join("run/ingress").exists()).then_some(())
    });
    await_proxies(host, 0);
    host.within(|| TcpListener::bind("0.0.0.0:443"))
        .expect("the port is free");
    let name = format!("ingress-{}-*", host.short_id().unwrap());
    let cgroups = run(Command::new("find").args(["/sys/fs/cgroup", "-name", &name]));
    assert_eq!(String::from_utf8_lossy(&cgroups.stdout), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn connections_survive_a_killed_daemon_and_an_upgrade() {
    let mut c = Cluster::form(1, 1);
    let [manager, worker] = &mut c.hosts[..] else {
        unreachable!()
    };
    let programs = worker.dir().join("programs");
    fs::create_dir(&programs).unwrap();
    for name in ["shoald", "shoal-shim"] {
        if fs::hard_link(binary(name), programs.join(name)).is_err() {
            run_ok(Command::new("cp").arg(binary(name)).arg(&programs));
        }
    }
    worker.stop();
    worker.programs = Some(programs.clone());
    worker.args.push("--metrics-addr=127.0.0.1:9323".into());
    worker.start();
    enable(manager, json!({"Nodes": [worker.name], "AccessLog": "all"}));
    await_status(manager, "failed", "shoal-proxy is missing");
    install_proxy(&binary("shoal-proxy"), &programs);
    create(manager, "web", "off", WEB);
    create(manager, "echo", "off", ECHO);
    await_page(worker, "http://web.lan/");
    assert!(curl(worker, "[::1]", "http://web.lan/").is_some());
    await_proxies(manager, 0);
    let first = proxies(worker);
    assert_confined(first[0]);

    let mut socket = open_websocket(worker);
    under_load(worker, |worker| {
        worker.kill();
        assert_echoes(&mut socket);
        docker(
            manager,
            "service update -d --label-add shoal.http.host=web.lan,new.lan web",
        );
        worker.start();
        await_page(worker, "http://new.lan/");
        assert_eq!(proxies(worker), first);

        install_proxy(Path::new("/dev/null"), &programs);
        worker.stop();
        worker.start();
        await_status(manager, "serving", "could not start the proxy");
        install_proxy(&binary("shoal-proxy"), &programs);
        eventually("the handover", LIMIT, || {
            worker.log().find("retiring the previous ingress proxy")
        });
        // The next daemon adopts both.
        worker.kill();
        docker(
            manager,
            "service update -d --label-add shoal.http.host=web.lan,last.lan web",
        );
        worker.start();
        await_page(worker, "http://last.lan/");
        assert_eq!(proxies(worker).len(), 2);
        assert_echoes(&mut socket);
        drop(socket);
        await_proxies(worker, 1);
        assert_ne!(proxies(worker), first);
    });

    let metrics = curl(worker, "127.0.0.1", "http://localhost:9323/metrics").unwrap();
    for series in [
        r#"requests_total{service="web",code="2xx"}"#,
        r#"request_duration_seconds_bucket{service="web",le="+Inf"}"#,
    ] {
        assert!(metrics.contains(&format!("shoal_ingress_{series}")), "{metrics}");
    }
    let log = manager.api(
        "GET",
        &format!("/shoal/ingress/logs?tail=1&node={}", worker.name),
        None,
    );
    assert!(
        log.json()["time"].is_string() && log.text().contains(".lan"),
        "{}",
        log.text()
    );
    assert_eq!(manager.api("GET", "/shoal/ingress/logs", None).status, 404);

    let second = proxies(worker)[0];
    kill(Pid::from_raw(second as i32), Signal::SIGKILL).unwrap();
    eventually("another proxy", LIMIT, || {
        proxies(worker).into_iter().find(|pid| *pid != second)
    });
    await_page(worker, "http://web.lan/");

    docker(worker, "swarm leave");
    await_no_leftovers(worker);
    assert!(!worker.data_root().join("ingress").exists());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rebooted_node_serves_without_a_quorum_and_a_locked_one_seals_its_keys() {
    let mut c = Cluster::form(1, 1);
    let [manager, worker] = &mut c.hosts[..] else {
        unreachable!()
    };
    let await_keys = |host: &Host, plain: bool| {
        eventually("the saved certificates", LIMIT, || {
            let saved = fs::read(host.data_root().join("ingress/certificates")).ok()?;
            (String::from_utf8_lossy(&saved).contains("PRIVATE KEY") == plain).then_some(())
        })
    };
    enable(manager, json!({}));
    create(manager, "web", "internal", WEB);
    await_page(worker, "https://web.lan/");
    await_keys(manager, true);
    docker(manager, "swarm update --autolock");
    await_keys(manager, false);
    let key = docker(manager, "swarm unlock-key -q");

    manager.kill();
    manager.start();
    await_page(manager, "https://web.lan/");
    worker.shut_down();
    await_no_leftovers(worker);
    worker.start();
    await_page(worker, "https://web.lan/");

    assert_eq!(
        manager
            .api("POST", "/swarm/unlock", Some(&json!({"UnlockKey": key})))
            .status,
        200
    );
    eventually("the ingress is disabled", LIMIT, || {
        (manager.api("POST", "/shoal/ingress/disable", None).status == 204).then_some(())
    });
    for host in &c.hosts {
        await_no_leftovers(host);
        let keys = host.data_root().join("ingress/certificates");
        eventually("the keys are gone", LIMIT, || (!keys.exists()).then_some(()));
        assert!(!host.log().contains("could not read the saved ingress routes"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_taken_port_is_reported_with_its_owner_and_retried() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    // ufw is detected by this jump. `tests/hosts` has the real one.
    let iptables = |line: &str| run_ok(host.command("iptables-nft").args(line.split(' ')));
    iptables("-N ufw-after-logging-input");
    iptables("-A INPUT -j ufw-after-logging-input");
    let own = host.within(|| TcpListener::bind("127.0.0.1:80")).unwrap();
    docker(host, &format!("run -d --name old -p 443:80 {IMAGE} sleep 1000"));
    docker(
        host,
        &format!(
            "service create -d --no-resolve-image --name edge --network host {IMAGE} httpd -f -p 81 -h /www"
        ),
    );
    enable(host, json!({}));
    create(host, "web", "off", WEB);
    await_status(host, "failed", "port 80 is in use by process ");
    await_status(host, "failed", "port 443 is in use by container old");
    assert!(!iptables("-S INPUT").contains("shoal"));
    drop(own);
    docker(host, "rm -f old");
    await_status(host, "serving", "");

    await_page(host, "http://localhost:81/");
    c.await_running(0, "edge", 1, LIMIT);
    enable(host, json!({"HTTPPort": 81}));
    await_status(host, "failed", "port 81 is in use by service edge");
    await_page(host, "http://web.lan/");
    enable(host, json!({"HTTPPort": 82}));
    await_page(host, "http://web.lan:82/");
    await_status(host, "serving", "");
    assert_eq!(curl(host, "127.0.0.1", "http://web.lan/"), None);
    let rule = |port| {
        format!("-A INPUT -p tcp -m tcp --dport {port} -m comment --comment shoal-ingress-{port} -j ACCEPT")
    };
    let expected = format!(
        "-P INPUT ACCEPT\n{}\n{}\n-A INPUT -j ufw-after-logging-input",
        rule(82),
        rule(443)
    );
    eventually(&expected, LIMIT, || {
        (iptables("-S INPUT") == expected).then_some(())
    });
}
