//! Routes of the HTTPS ingress: no request fails while tasks and host names change, and a route opens no other way.

use crate::mesh::{exec, places};
use serde_json::{Value, json};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
/// Listens late, and responds with the request's body after the seconds in the query.
/// httpd closes each connection, and does not announce that for a script.
const SERVER: &str = r#"mkdir -p /www/cgi-bin; cat >/www/cgi-bin/echo <<'END'
#!/bin/sh
sleep $QUERY_STRING
printf 'Content-Type: text/plain\r\nConnection: close\r\nContent-Length: %d\r\n\r\n' ${CONTENT_LENGTH:-0}
head -c ${CONTENT_LENGTH:-0}
END
chmod +x /www/cgi-bin/echo; sleep 0.5; exec httpd -f -p 8000 -h /www"#;
const ROUTED: &str = "-l shoal.http.tls=off -l shoal.expose=8000 -l shoal.http.host";

/// One connection, which is never opened again.
struct Client(BufReader<TcpStream>);

impl Client {
    fn of(host: &Host) -> Self {
        let stream = host
            .within(|| TcpStream::connect((host.address.as_str(), 80)))
            .expect("the proxy listens");
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        Self(BufReader::new(stream))
    }

    fn send(&mut self, host: &str, path: &str, body: &str) -> (u16, String) {
        let (method, length) = (if body.is_empty() { "GET" } else { "POST" }, body.len());
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n{body}");
        self.0.get_mut().write_all(request.as_bytes()).unwrap();
        let lines = self.0.by_ref().lines().map(|line| line.unwrap().to_lowercase());
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or_else(|| panic!("{method} {host}{path}: {head:?}"))];
        self.0.read_exact(&mut body).unwrap();
        (head[0][9..12].parse().unwrap(), String::from_utf8(body).unwrap())
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// The tasks are killed without notice, so only the drain protects their requests.
fn create(c: &Cluster, name: &str, options: &str) {
    let line = format!(
        "service create -d --no-resolve-image --stop-signal KILL --stop-grace-period 50s --name {name} {options} {IMAGE} sh -c"
    );
    c.hosts[0].docker_ok(&[words(&line), vec![SERVER]].concat());
}

pub fn enable(c: &Cluster) {
    // No route here orders a certificate.
    let settings = json!({"ACMEDirectory": "https://127.0.0.1:1/unused"});
    let response = c.hosts[0].api("POST", "/shoal/ingress/enable", Some(&settings));
    assert_eq!(response.status, 204, "{}", response.text());
    eventually("all proxies serve", LIMIT, || {
        let status = c.hosts[0].api("GET", "/shoal/ingress", None).json();
        status["Nodes"]
            .as_array()?
            .iter()
            .all(|node| node["State"] == "serving")
            .then_some(())
    });
}

fn await_route(c: &Cluster, name: &str) {
    for host in &c.hosts {
        eventually(name, LIMIT, || {
            (Client::of(host).send(name, "/", "").0 == 200).then_some(())
        });
    }
}

/// Waits until the service has so many tasks with new addresses, and the old ones have ended.
fn await_replaced(c: &Cluster, name: &str, old: &BTreeSet<String>, count: usize) {
    eventually(&format!("{name} is replaced"), LIMIT, || {
        let new = places(&c.hosts[0], name, "ingress").difference(old).count();
        let tasks = c.hosts[0].api("GET", "/tasks", None).json();
        let stopping =
            |task: &Value| task["DesiredState"] != "running" && task["Status"]["State"] == "running";
        (new >= count && !tasks.as_array()?.iter().any(stopping)).then_some(())
    });
}

fn under_load(c: &Cluster, names: &[&str], work: impl FnOnce()) {
    let requests = [
        ("/", "", 10),
        ("/cgi-bin/echo?0", "order", 50),
        ("/cgi-bin/echo?1", "slow", 0),
    ];
    std::thread::scope(|scope| {
        // The clients end when this is dropped, also by a panic.
        let working = std::sync::Arc::new(());
        for (host, name) in c
            .hosts
            .iter()
            .flat_map(|host| names.iter().map(move |name| (host, name)))
        {
            for (path, body, pause_ms) in requests {
                let (mut client, working) = (Client::of(host), std::sync::Arc::downgrade(&working));
                scope.spawn(move || {
                    while working.strong_count() > 0 {
                        let (status, response) = client.send(name, path, body);
                        assert!(
                            status == 200 && response.starts_with(body),
                            "{name}{path}: {status} {response}"
                        );
                        std::thread::sleep(Duration::from_millis(pause_ms));
                    }
                });
            }
        }
        work();
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_request_fails_in_updates_a_drain_or_a_change_of_hosts() {
    let c = Cluster::form(1, 2);
    let docker = |line: &str| c.hosts[0].docker_ok(&words(line));
    let many: Vec<_> = (2..1000).map(|n| format!("h{n}.lan")).collect();
    create(
        &c,
        "web",
        &format!("--replicas 2 {ROUTED}=web.lan,old.lan,{}", many.join(",")),
    );
    create(&c, "one", &format!("--endpoint-mode dnsrr {ROUTED}=one.lan"));
    enable(&c);
    c.await_running(0, "web", 2, LIMIT);
    await_route(&c, "web.lan");
    await_route(&c, "one.lan");
    let mut client = Client::of(&c.hosts[2]);
    for name in &many {
        assert_eq!(client.send(name, "/", "").0, 200, "{name}");
    }
    let addresses = |name: &str| places(&c.hosts[0], name, "ingress");
    under_load(&c, &["web.lan", "one.lan"], || {
        let before = addresses("web");
        docker(&format!(
            "service update -d --label-add shoal.http.host=web.lan,new.lan,{} web",
            many.join(",")
        ));
        await_route(&c, "new.lan");
        assert_eq!(Client::of(&c.hosts[2]).send("old.lan", "/", "").0, 404);
        assert_eq!(addresses("web"), before);

        for order in ["stop-first", "start-first"].repeat(shoal_tests_cluster::rounds(1)) {
            let old = [("web", addresses("web")), ("one", addresses("one"))];
            for (name, _) in &old {
                docker(&format!(
                    "service update -d --force --update-monitor 100ms --update-order {order} {name}"
                ));
            }
            for (name, old) in &old {
                await_replaced(&c, name, old, old.len());
            }
        }

        let (old, tasks) = (addresses("one"), c.tasks(0, "one"));
        let node = &tasks.iter().find(|task| task.desired == "Running").unwrap().node;
        docker(&format!("node update --availability drain {node}"));
        await_replaced(&c, "one", &old, 1);
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_route_reaches_no_other_task_and_takes_no_other_name() {
    let c = Cluster::form(1, 1);
    let host = &c.hosts[0];
    let docker = |line: &str| host.docker_ok(&words(line));
    enable(&c);
    create(
        &c,
        "a_web",
        &format!("--mode global -l com.docker.stack.namespace=a {ROUTED}=a.lan"),
    );
    create(&c, "late", "--constraint node.role==manager --cap-add NET_ADMIN");
    c.await_running(0, "late", 1, LIMIT);
    docker(&format!(
        "service update -d {}=late.lan late",
        ROUTED.replace("-l ", "--label-add ")
    ));
    await_route(&c, "late.lan");
    c.await_running(0, "a_web", 2, LIMIT);
    await_route(&c, "a.lan");

    // On the link, and then through the node. Only its own server responds.
    let own = places(host, "late", "ingress").pop_first().unwrap();
    let others = Vec::from_iter(places(host, "a_web", "ingress")).join(" ");
    let probe = format!(
        "for a in {own} {others}; do (printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 2 $a 8000 | grep -q HTTP && echo $a) & done; wait"
    );
    assert_eq!(exec(host, "late", &probe), Some(own.clone()));
    let reroute = format!(
        "set -- $(ip route get 192.0.2.1 from {own}); for a in {others}; do ip route add $a via $5 || exit; done"
    );
    assert_eq!(exec(host, "late", &format!("{reroute}; {probe}")), Some(own));

    docker("service update -d --label-add shoal.http.host=later.lan late");
    docker("service update -d --label-add shoal.http.host=late.lan a_web");
    let create = |options: &str| format!("service create -d --no-resolve-image {options} {IMAGE}");
    for (line, expected) in [
        (
            "service rollback -d late".into(),
            "late.lan belongs to another stack",
        ),
        (
            create("-l shoal.http.host=LATE.lan"),
            "late.lan belongs to another stack",
        ),
        (
            create("-l shoal.http.host=b.lan --network host"),
            "with the network host",
        ),
        (create("-p 443:443"), "in use by the HTTPS ingress"),
    ] {
        let refusal = host.docker_err(&words(&line));
        assert!(refusal.contains(expected), "{line}: {refusal}");
    }
    let explained = host.api("GET", "/services/late/explain", None).json();
    let route = &explained["Routes"][0];
    assert_eq!(
        json!([route["URL"], route["Port"], route["Ready"]]),
        json!(["http://later.lan", 8000, 1])
    );
}
