//! The discovery socket, and Traefik as its client: `tests/run full traefik`.

use super::SOON;
use crate::across_nodes::words;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, request, run};
use std::path::PathBuf;

fn socket(host: &Host) -> PathBuf {
    host.dir().join("discovery/docker.sock")
}

/// Starts a host's daemon again, with the socket.
fn restart(host: &mut Host) {
    host.stop();
    host.args = vec![format!("--discovery-socket={}", socket(host).display())];
    host.start();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_discovery_socket_reads_the_cluster_on_a_worker() {
    let mut c = Cluster::form(1, 1);
    restart(&mut c.hosts[1]);
    let send = |method, path| request(&socket(&c.hosts[1]), method, path, None).expect("a response");
    eventually("the nodes are listed", SOON, || {
        (send("GET", "/nodes").status == 200).then_some(())
    });
    assert_eq!(send("GET", "/shoal/whoami").json()["Role"], "discovery");
    assert_eq!(send("GET", "/swarm").status, 403);
    assert_eq!(send("POST", "/containers/create").status, 403);
}

#[test]
#[ignore = "needs Traefik"]
fn traefik_routes_through_the_discovery_socket() {
    let traefik = std::env::var("SHOAL_TEST_TRAEFIK").expect("SHOAL_TEST_TRAEFIK names the program");
    let mut c = Cluster::form(1, 1);
    restart(&mut c.hosts[1]);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    manager.docker_ok(&words("network create -d overlay --attachable proxy"));
    let serve = |host: &Host, command: &str, name: &str| {
        let line = format!(
            "{command} --name {name} --network proxy --stop-signal KILL -l traefik.http.routers.{name}.rule=Host(`{name}`) \
             -l traefik.http.services.{name}.loadbalancer.server.port=80 {IMAGE} sh -c"
        );
        let script = format!("echo {name} >/www/index.html; httpd -f -h /www");
        host.docker_ok(&[&words(&line)[..], &[&script]].concat());
    };
    serve(
        manager,
        "service create -d --no-resolve-image --constraint node.role==manager",
        "service",
    );

    // In a container of the worker, as in the manual.
    let (directory, endpoint) = (worker.dir().join("discovery"), "unix:///discovery/docker.sock");
    let libraries = ["/lib", "/lib64"]
        .into_iter()
        .filter(|path| std::fs::exists(path).unwrap_or(false));
    let libraries: Vec<_> = libraries.map(|path| format!("-v {path}:{path}:ro")).collect();
    let line = format!(
        "run -d --name traefik --network proxy -p 8000:80 --stop-signal KILL -v {traefik}:/traefik:ro -v {}:/discovery:ro {} {IMAGE} \
         /traefik --global.checkNewVersion=false --entrypoints.web.address=:80 --providers.docker.endpoint={endpoint} \
         --providers.swarm.endpoint={endpoint} --providers.swarm.refreshSeconds=1s",
        directory.display(),
        libraries.join(" ")
    );
    eventually("the worker has rejoined", SOON, || {
        worker.docker(&["node", "ls"]).status.success().then_some(())
    });
    worker.docker_ok(&words(&line));
    serve(worker, "run -d", "container");
    await_route(worker, "service");
    await_route(worker, "container");

    c.hosts[1].kill();
    c.hosts[1].start();
    serve(&c.hosts[0], "service create -d --no-resolve-image", "later");
    await_route(&c.hosts[1], "later");
    c.hosts[1].docker_ok(&words("rm -f traefik container"));
}

fn await_route(host: &Host, name: &str) {
    let line = format!("-s --noproxy * -m 2 -H Host:{name} http://{}:8000/", host.address);
    eventually(&format!("Traefik routes to {name}"), SOON, || {
        let page = run(host.command("curl").args(words(&line))).stdout;
        (page.trim_ascii() == name.as_bytes()).then_some(())
    });
}
