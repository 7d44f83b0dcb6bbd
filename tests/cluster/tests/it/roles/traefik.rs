//! The discovery socket, and Traefik as its client: `tests/run full traefik`.

use super::SOON;
use crate::across_nodes::words;
use crate::compose::{DEPLOY, Project};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, request, run, run_ok};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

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

/// The image `traefik:v3`. The program is too large to copy into it quickly, and must not contact its makers or Let's Encrypt.
const PROXY_IMAGE: &str = r#"FROM shoaltest
ENTRYPOINT ["/run/shoal-discovery/traefik", "--global.checkNewVersion=false", "--certificatesresolvers.letsencrypt.acme.caserver=https://127.0.0.1:1/"]
STOPSIGNAL SIGKILL
"#;

/// The server needs a while before it listens.
const SHOP_IMAGE: &str = r#"FROM shoaltest
ENV VERSION=one
CMD ["sh", "-c", "echo $VERSION > /www/index.html; sleep 2; exec httpd -f -p 8080 -h /www"]
STOPSIGNAL SIGKILL
"#;

#[test]
#[ignore = "needs Traefik"]
fn a_deploy_behind_the_manuals_traefik_fails_no_request() {
    let traefik = std::env::var("SHOAL_TEST_TRAEFIK").expect("SHOAL_TEST_TRAEFIK names the program");
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/traefik.md");
    let page = fs::read_to_string(page).unwrap();
    let files = page.split("```yaml\n").skip(1);
    let files: Vec<_> = files.filter_map(|rest| rest.split("```").next()).collect();
    let commands = page.lines().filter_map(|line| line.strip_prefix("    shoal "));

    let mut c = Cluster::form(1, 1);
    restart(&mut c.hosts[0]);
    c.await_ready(2);
    let host = &c.hosts[0];
    // The hosts of a test share /run, so the socket's directory on the node is the one difference from the page.
    let directory = host.dir().join("discovery");
    fs::copy(traefik, directory.join("traefik")).unwrap();
    let mount = format!("- {}:", directory.display());
    let proxy = Project::new(host, "proxy", "");
    let file = files[0].replace("- /run/shoal-discovery:", &mount);
    fs::write(proxy.dir.join("proxy.yaml"), file).unwrap();
    // The program needs no library, but names a loader.
    let mut loaders = ["/lib64/ld-linux-x86-64.so.2", "/lib/ld-linux-aarch64.so.1"].into_iter();
    let loader = loaders.find(|path| fs::copy(path, proxy.dir.join("loader")).is_ok());
    let image = format!("{PROXY_IMAGE}COPY loader {}\n", loader.expect("a loader"));
    fs::write(proxy.dir.join("Dockerfile"), image).unwrap();
    for line in ["build -t traefik:v3 ."].into_iter().chain(commands) {
        run_ok(&mut proxy.inside(host.shoal_command(&[]), line));
    }

    let visit_at = |host: &Host| {
        let resolve = format!("shop.example.com:443:{}", host.address);
        let line = format!("-ksSf -m5 --noproxy * --resolve {resolve} https://shop.example.com/");
        let output = run(host.command("curl").args(words(&line)));
        let text = [output.stdout, output.stderr].concat();
        String::from_utf8_lossy(&text).trim().to_owned()
    };
    let visit = || visit_at(host);
    let shop = Project::new(host, "shop", files[1]);
    fs::write(shop.dir.join("Dockerfile"), SHOP_IMAGE).unwrap();
    shop.expect(DEPLOY, 0, &[]);
    let first = visit();
    eventually("Traefik serves the shop", SOON, || {
        (visit() == "one").then_some(())
    });

    shop.edit("Dockerfile", "=one", "=two");
    let mut pages = std::thread::scope(|scope| {
        let (deploy, mut pages) = (scope.spawn(|| shop.expect(DEPLOY, 0, &[])), Vec::new());
        while !deploy.is_finished() {
            pages.push(visit());
            std::thread::sleep(Duration::from_millis(200));
        }
        deploy.join().unwrap();
        pages
    });
    pages.retain(|page| page != "one" && page != "two");
    assert_eq!(pages, [""; 0], "requests failed during the deploy");
    assert_eq!([(); 6].map(|()| visit()), ["two"; 6]);
    assert_eq!(first, "one", "the first deploy ended before Traefik served it");

    // Without a manager, Traefik keeps its list with the task of a node that has died.
    shop.edit(
        "compose.yaml",
        "    deploy:\n",
        "    deploy:\n      replicas: 2\n",
    );
    shop.expect(DEPLOY, 0, &[]);
    let runs = |host: &Host, name: &str| !host.docker_ok(&["ps", "-qf", &format!("name={name}")]).is_empty();
    assert!(c.hosts.iter().all(|host| runs(host, "shop_web")));
    let own = usize::from(runs(&c.hosts[1], "proxy_traefik"));
    c.hosts[0].stop();
    c.hosts[1 - own].crash();
    let pages = [(); 10].map(|()| visit_at(&c.hosts[own]));
    // Traefik may have had an idle connection to it.
    assert!(
        pages.iter().filter(|page| *page != "two").count() <= 1,
        "{pages:?}"
    );
}
