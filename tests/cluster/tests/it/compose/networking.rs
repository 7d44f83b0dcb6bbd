//! Health, names, addresses and shared namespaces behave as under Compose.

use super::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

const QUICK: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  command: sh -c "hostname > /tmp/index.html; exec httpd -f -h /tmp"
  deploy: &deploy
    update_config: {monitor: 300ms, order: start-first}
    restart_policy: {delay: 100ms}
"#;

const HEALTH: &str = r#"
services:
  slow:
    <<: *quick
    command: sh -c "sleep 3; touch /ready; exec sleep 999"
    healthcheck: {test: test -e /ready, interval: 300ms, retries: 1}
  web:
    <<: *quick
    expose: [80]
    healthcheck: {test: "wget -qO- http://web/ && wget -qO- http://health_web/", interval: 300ms, retries: 20}
  never:
    <<: *quick
    profiles: [never]
    healthcheck: {test: "echo not today; false", interval: 300ms, retries: 1}
    deploy: {labels: {shoal.update.progress-deadline: 2s}}
"#;

const FIXED: &str = r#"
services:
  a: {<<: *quick, networks: [lan]}
  dns:
    <<: *quick
    environment: {VERSION: one}
    depends_on: [a]
    networks: {lan: {ipv4_address: 172.28.0.2, ipv6_address: "fd00:28::53"}}
networks:
  lan:
    enable_ipv6: true
    driver_opts: {com.docker.network.bridge.name: br-lan}
    ipam: {config: [{subnet: 172.28.0.0/24, gateway: 172.28.0.1}, {subnet: "fd00:28::/64"}]}
"#;

/// The owner is healthy only through its member, which has no restart policy to rely on.
const SHARED: &str = r#"
services:
  vpn:
    <<: *quick
    command: sleep 999
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 300ms, retries: 99}
    deploy: {<<: *deploy, update_config: {monitor: 300ms}}
  app:
    <<: *quick
    network_mode: service:vpn
    deploy: {update_config: {monitor: 300ms}, restart_policy: {condition: none}}
"#;

/// The host and id of the service's only running container.
fn container<'c>(hosts: &'c [Host], service: &str) -> Option<(&'c Host, String)> {
    let filter = format!("label=com.docker.swarm.service.name={service}");
    hosts.iter().find_map(|host| {
        let id = host.docker_ok(&["ps", "-q", "--filter", &filter]);
        (id.lines().count() == 1).then_some((host, id))
    })
}

fn exec(hosts: &[Host], service: &str, script: &str) -> Option<String> {
    let (host, id) = container(hosts, service)?;
    let output = run(&mut host.docker_command(&["exec", &id, "sh", "-c", script]));
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn project<'c>(c: &'c Cluster, name: &str, services: &str) -> Project<'c> {
    Project::new(&c.hosts[0], name, &[QUICK, services].concat())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn tasks_start_and_connect_as_under_compose() {
    let c = Cluster::form(1, 1);
    std::thread::scope(|scope| {
        scope.spawn(|| a_first_start_has_time_and_its_own_name(&c));
        scope.spawn(|| a_fixed_address_passes_from_task_to_task(&c));
        a_member_follows_its_owner(&c);
    });
}

fn a_first_start_has_time_and_its_own_name(c: &Cluster) {
    let p = project(c, "health", HEALTH);
    p.expect(DEPLOY, 0, &[]);
    assert_eq!(
        p.docker("stack ps -q health").lines().count(),
        2,
        "a task was replaced"
    );
    let (host, id) = container(&c.hosts, "health_web").unwrap();
    assert!(
        host.docker_ok(&["inspect", "-f", "{{json .Config.ExposedPorts}}", &id])
            .contains("80/tcp")
    );
    p.edit("compose.yaml", "    profiles: [never]\n", "");
    p.expect(
        DEPLOY,
        1,
        &["did not pass within 2s", "not today", "- service health_never"],
    );
}

/// Returns the successor of the container `old`, which must be reachable before the client's neighbour cache expires.
fn serves_after(hosts: &[Host], old: &str) -> String {
    let (_, id) = eventually("a new task", LIMIT, || {
        container(hosts, "fixed_dns").filter(|(_, id)| id != old)
    });
    let script = "for to in 172.28.0.2 [fd00:28::53] dns; do timeout 2 wget -qO- http://$to/; done";
    eventually(
        "responses at its fixed addresses",
        Duration::from_secs(15),
        || (exec(hosts, "fixed_a", script)? == [id.as_str(); 3].join("\n")).then_some(()),
    );
    id
}

fn a_fixed_address_passes_from_task_to_task(c: &Cluster) {
    let p = project(c, "fixed", FIXED);
    let serves_after = |old: &str| serves_after(&c.hosts, old);
    p.expect(DEPLOY, 0, &["bridge.name", "becomes stop-first"]);
    let first = serves_after("");
    p.edit("compose.yaml", "VERSION: one", "VERSION: two");
    p.expect(DEPLOY, 0, &[]);
    let second = serves_after(&first);
    container(&c.hosts, "fixed_dns")
        .unwrap()
        .0
        .docker_ok(&["kill", &second]);
    serves_after(&second);
    let scaled = run(&mut p.host.docker_command(&["service", "scale", "-d", "fixed_dns=2"]));
    assert!(
        String::from_utf8_lossy(&scaled.stderr).contains("fits one task only"),
        "{scaled:?}"
    );
}

fn a_member_follows_its_owner(c: &Cluster) {
    let p = project(c, "shared", SHARED);
    let joins_after = |old: &str| {
        eventually("both in a new namespace", LIMIT, || {
            let namespace = |service| exec(&c.hosts, service, "readlink /proc/1/ns/net");
            let owner = container(&c.hosts, "shared_vpn").filter(|(_, id)| id != old)?;
            (namespace("shared_vpn")? == namespace("shared_app")?).then_some(owner)
        })
    };
    p.expect(DEPLOY, 0, &[]);
    let (host, first) = joins_after("");
    host.docker_ok(&["kill", &first]);
    let (host, second) = joins_after(&first);
    let name = host.docker_ok(&["info", "-f", "{{.Name}}"]);
    p.docker(&format!(
        "service update -d --constraint-add node.hostname!={name} shared_vpn"
    ));
    let (other, _) = joins_after(&second);
    assert_ne!(other.dir(), host.dir());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_fixed_address_moves_between_nodes() {
    let mut c = Cluster::form(1, 1);
    let p = project(&c, "fixed", FIXED);
    p.edit(
        "compose.yaml",
        "[lan]}",
        "[lan], deploy: {placement: {constraints: [node.role==manager]}}}",
    );
    p.expect(DEPLOY, 0, &[]);
    let first = serves_after(&c.hosts, "");
    assert_eq!(container(&c.hosts[1..], "fixed_dns").unwrap().1, first);
    c.hosts[1].crash();
    let second = serves_after(&c.hosts[..1], &first);
    c.hosts[1].start();
    c.await_ready(2);
    c.hosts[0].docker_ok(&[
        "service",
        "update",
        "-d",
        "--constraint-add",
        "node.role==worker",
        "fixed_dns",
    ]);
    serves_after(&c.hosts, &second);
}
