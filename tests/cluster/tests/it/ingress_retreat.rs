//! A visitor who knows all nodes' addresses, and always tries the broken node first.

use crate::across_nodes::{ok, words};
use crate::ingress_process::{create, enable};
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run, run_ok};
use std::time::{Duration, Instant};

const SERVED_AGAIN_WITHIN: Duration = Duration::from_secs(10);
const LIMIT: Duration = Duration::from_secs(60);
/// Responds with the container's name if `$CHECK` succeeds or the path is `/static`, and otherwise with 500.
const APPLICATION: &str = r#"cat >/app <<'END'
read -r method path rest
while read -r line && [ ${#line} -gt 1 ]; do :; done
{ [ "$path" = /static ] || eval "$CHECK"; } >/dev/null 2>&1 </dev/null && status='200 OK' || status='500 Failed'
printf 'HTTP/1.1 %s\r\nConnection: close\r\nContent-Length: %s\r\n\r\n%s' "$status" ${#HOSTNAME} "$HOSTNAME"
END
exec nc -ll -p 80 -e sh /app"#;

struct Scene {
    visitor: Host,
    c: Cluster,
}

impl Scene {
    fn new(managers: usize) -> Self {
        let mut c = Cluster::form(managers, 3 - managers);
        enable(&c.hosts[0], json!({}));
        let visitor = c.world.outsider();
        Self { visitor, c }
    }

    /// Its page has the name of the container.
    fn deploy(&self, name: &str, node: usize) {
        let script = "hostname >/tmp/index.html; exec httpd -f -h /tmp";
        create(&self.c.hosts[node], name, "internal", script);
        for node in 0..3 {
            self.await_page(name, node);
        }
    }

    fn deploy_application(&self, name: &str, options: &str, check: &str) {
        let line = format!(
            "service create -d --no-resolve-image --stop-signal KILL --name {name} {options} \
             -l shoal.http.host={name}.lan -l shoal.http.tls=internal -e"
        );
        let rest = [&format!("CHECK={check}"), IMAGE, "sh", "-c", APPLICATION];
        self.c.hosts[0].docker_ok(&[&words(&line)[..], &rest].concat());
        for node in 0..3 {
            self.await_page(name, node);
        }
    }

    /// One attempt, as a browser makes it.
    fn visit(&self, name: &str, nodes: &[usize]) -> Option<String> {
        let addresses = Vec::from_iter(nodes.iter().map(|node| &*self.c.hosts[*node].public_address));
        let line = format!(
            "-fsSkL -m 20 --noproxy * --resolve {name}.lan:443:{} https://{name}.lan/",
            addresses.join(",")
        );
        let output = run(self.visitor.command("curl").args(line.split(' ')));
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        let page = String::from_utf8_lossy(&output.stdout).into_owned();
        output.status.success().then_some(page)
    }

    fn await_page(&self, name: &str, node: usize) -> String {
        eventually(&format!("node {node} serves {name}"), LIMIT, || {
            self.visit(name, &[node])
        })
    }

    fn assert_served(&self, name: &str, nodes: &[usize], since: Instant) -> String {
        let page = self.visit(name, nodes).expect("the first attempt succeeds");
        println!("{name} was served after {:?}", since.elapsed());
        assert!(since.elapsed() < SERVED_AGAIN_WITHIN);
        page
    }

    fn cut_off(&self, node: usize) {
        let others = (0..3).filter(|other| *other != node);
        let others = Vec::from_iter(others.map(|other| &*self.c.hosts[other].address)).join(", ");
        let chain = format!("type filter hook prerouting priority -500; ip saddr {{ {others} }} drop;");
        let own = &self.c.hosts[node].address;
        let back = format!("type filter hook prerouting priority -500; ip saddr {own} drop;");
        for (index, host) in self.c.hosts.iter().enumerate() {
            let chain = if index == node { &chain } else { &back };
            run_ok(
                host.command("nft")
                    .arg(format!("table inet cut {{ chain cut {{ {chain} }}; }}")),
            );
        }
    }

    fn reconnect(&self) {
        for host in &self.c.hosts {
            run_ok(host.command("nft").arg("delete table inet cut"));
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn visitors_leave_a_node_that_is_cut_off_and_its_own_site_stays_up() {
    let s = Scene::new(3);
    let cut = s.c.leader(0).unwrap();
    let all = [cut, (cut + 1) % 3, (cut + 2) % 3];
    s.deploy("web", all[1]);
    for has_own_site in [false, true] {
        if has_own_site {
            s.deploy("own", cut);
        }
        s.cut_off(cut);
        s.assert_served("web", &all, Instant::now());
        s.assert_served("web", &all, Instant::now());
        if has_own_site {
            s.await_page("own", cut);
        }
        s.reconnect();
        s.await_page("web", cut);
        s.c.await_ready(3);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn visitors_leave_a_replica_that_is_cut_off_from_its_database() {
    let s = Scene::new(1);
    let (manager, all) = (&s.c.hosts[0], [2, 0, 1]);
    ok(manager, "network create -d overlay back");
    ok(
        manager,
        &format!(
            "service create -d --no-resolve-image --stop-signal KILL --name db --network back --constraint node.role==manager {IMAGE} httpd -f -h /www"
        ),
    );
    // The first fails at once, and the second hangs.
    for (name, check) in [
        ("fails", "timeout 1 wget -O- http://db/"),
        ("hangs", "wget -O- http://db/ || sleep 100"),
    ] {
        s.deploy_application(name, "--network back --mode global", check);
        let mut replicas = std::collections::BTreeSet::new();
        eventually("all replicas serve", LIMIT, || {
            replicas.extend(s.visit(name, &[2]));
            (replicas.len() == 3).then_some(())
        });
        s.cut_off(2);
        let since = Instant::now();
        eventually("another node serves", LIMIT, || s.visit(name, &all));
        println!("{name} was served after {:?}", since.elapsed());
        assert!(since.elapsed() < Duration::from_secs(15));
        for _ in 0..10 {
            s.visit(name, &all).expect("the visitor stays served");
            std::thread::sleep(Duration::from_millis(500));
        }
        s.reconnect();
        s.await_page(name, 2);
        s.c.await_ready(3);
        ok(manager, &format!("service rm {name}"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn visitors_follow_the_database_to_a_node_that_is_cut_off() {
    let s = Scene::new(1);
    let (manager, all) = (&s.c.hosts[0], [0, 1, 2]);
    let node = ok(&s.c.hosts[2], "info -f {{.Swarm.NodeID}}");
    ok(manager, "network create -d overlay back");
    ok(
        manager,
        &format!(
            "service create -d --no-resolve-image --stop-signal KILL --name db --network back --constraint node.id=={} {IMAGE} httpd -f -h /www",
            node.trim()
        ),
    );
    s.deploy_application(
        "web",
        "--network back --mode global",
        "timeout 1 wget -O- http://db/",
    );
    let table =
        "table inet cut { chain cut { type filter hook prerouting priority -500; udp dport 4789 drop; }; }";
    run_ok(s.c.hosts[2].command("nft").arg(table));
    let since = Instant::now();
    eventually("the first node sends visitors on", LIMIT, || {
        s.visit("web", &[2]);
        s.visit("web", &[1, 2]);
        s.visit("web", &all)
    });
    println!("web was served after {:?}", since.elapsed());
    run_ok(s.c.hosts[2].command("nft").arg("delete table inet cut"));
    s.await_page("web", 0);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_that_fails_most_requests_is_listed_and_gets_a_spare_during_a_hold() {
    let mut s = Scene::new(1);
    s.deploy_application("web", "--constraint node.role==worker", "[ ! -e /broken ]");
    let container = |node: usize| ok(&s.c.hosts[node], "ps -q -f name=^web").trim().to_owned();
    let node = if container(1).is_empty() { 2 } else { 1 };
    ok(
        &s.c.hosts[node],
        &format!("exec {} touch /broken", container(node)),
    );
    let visit = |s: &Scene| {
        let line = "-sk -m 5 --noproxy * --resolve web.lan:443:127.0.0.1 https://web.lan/static";
        run_ok(s.c.hosts[0].command("curl").args(words(line)));
        Vec::from_iter((0..4).filter_map(|_| s.visit("web", &[0]))).pop()
    };
    eventually("the route is listed", LIMIT, || {
        assert_eq!(visit(&s), None);
        let status = run(&mut s.c.hosts[0].shoal_command(&["status"]));
        String::from_utf8_lossy(&status.stdout)
            .contains("most requests")
            .then_some(())
    });
    // The hold for a stopped daemon is longer than the limit.
    s.c.hosts[node].stop();
    eventually("a spare serves", LIMIT, || visit(&s));
    for _ in 0..10 {
        s.visit("web", &[0]).expect("the original gets no visitors");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn visitors_leave_a_node_whose_daemon_missed_an_update() {
    let mut s = Scene::new(1);
    s.deploy("web", 1);
    s.deploy("other", 1);
    let old = s.await_page("web", 2);
    s.c.hosts[2].kill();
    s.c.hosts[0].docker_ok(&["service", "update", "-d", "--force", "web"]);
    let new = eventually("the new version", LIMIT, || {
        s.visit("web", &[0]).filter(|page| *page != old)
    });
    assert_eq!(s.assert_served("web", &[2, 0, 1], Instant::now()), new);
    s.await_page("other", 2);
    s.c.hosts[2].start();
    assert_eq!(s.await_page("web", 2), new);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn visitors_leave_a_node_whose_data_path_is_broken() {
    let s = Scene::new(1);
    s.deploy("web", 1);
    let chain = "type filter hook prerouting priority -500; udp dport 4789 drop;";
    let table = format!("table inet cut {{ chain cut {{ {chain} }}; }}");
    run_ok(s.c.hosts[2].command("nft").arg(table));
    let since = Instant::now();
    eventually("another node serves", LIMIT, || s.visit("web", &[2, 0, 1]));
    println!("web was served after {:?}", since.elapsed());
    run_ok(s.c.hosts[2].command("nft").arg("delete table inet cut"));
    s.await_page("web", 2);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn redirects_and_urls_name_the_public_port() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    create(host, "web", "internal", "exec httpd -f -h /www");
    for (public, url) in [(0, "https://web.lan:8443"), (443, "https://web.lan")] {
        enable(host, json!({"HTTPSPort": 8443, "PublicHTTPSPort": public}));
        eventually(url, LIMIT, || {
            let line = "-s -m 5 --noproxy * -w %{redirect_url} -H Host:web.lan http://127.0.0.1/a";
            let output = run(host.command("curl").args(line.split(' ')));
            (output.stdout == format!("{url}/a").as_bytes()).then_some(())
        });
        assert_eq!(
            host.api("GET", "/shoal/ingress", None).json()["Routes"][0]["URL"],
            url
        );
    }
}
