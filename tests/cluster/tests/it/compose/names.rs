//! The names of stacks and Compose projects that share a network.

use super::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

const COMMON: &str = r#"
x-server: &server
  image: IMAGE
  stop_signal: SIGKILL
  command: sh -c "echo ${COMPOSE_PROJECT_NAME} > /tmp/index.html; exec httpd -f -h /tmp"
networks:
  common: {external: true}
services:
"#;

const SHOP: &str = "
  web: {<<: *server, networks: [default, common]}
  redis: {<<: *server, networks: {default: {aliases: [cache]}}}
  api: {<<: *server, networks: [common]}
  queue: {<<: *server, deploy: {replicas: 0, endpoint_mode: dnsrr}}
";

const BLOG: &str = "
  redis: {<<: *server, networks: {common: {aliases: [cache, api, queue, web, auth]}}}
";

/// The projects that respond to `name` in ten requests from the container.
fn reached(host: &Host, container: &str, name: &str) -> Vec<String> {
    let script = format!("for i in $(seq 10); do timeout 5 wget -qO- http://{name}/; done | sort -u");
    let output = run(&mut host.docker_command(&["exec", container, "sh", "-c", &script]));
    Vec::from_iter(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned))
}

fn project<'h>(host: &'h Host, name: &str, services: &str) -> Project<'h> {
    Project::new(host, name, &[COMMON, services].concat())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stacks_names_mean_its_own_services() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    host.docker_ok(&["network", "create", "-d", "overlay", "common"]);
    project(host, "shop", SHOP).expect(DEPLOY, 0, &[]);
    let blog = project(host, "blog", BLOG);
    blog.expect(DEPLOY, 0, &[]);
    let web = host.docker_ok(&["ps", "-q", "--filter", "name=shop_web"]);
    for name in ["auth", "blog_redis", "redis.common"] {
        eventually(name, LIMIT, || {
            (reached(host, &web, name) == ["blog"]).then_some(())
        });
    }
    for name in ["redis", "cache", "tasks.redis", "api", "tasks.api", "web"] {
        assert_eq!(reached(host, &web, name), ["shop"], "{name}");
    }
    for name in ["queue", "tasks.queue"] {
        assert_eq!(reached(host, &web, name), [""; 0], "{name}");
    }
    let edge = project(host, "edge", "  front: {<<: *server, networks: [common]}");
    edge.expect(
        DEPLOY,
        0,
        &["for edge_front, the name api can mean blog_redis, shop_api on common"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_compose_projects_names_mean_its_own_containers() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    host.docker_ok(&["network", "create", "common"]);
    project(host, "shop", SHOP).docker("compose up -d web redis api");
    project(host, "blog", BLOG).docker("compose up -d");
    for (name, project) in [
        ("auth", "blog"),
        ("redis", "shop"),
        ("cache", "shop"),
        ("api", "shop"),
    ] {
        eventually(name, LIMIT, || {
            (reached(host, "shop-web-1", name) == [project]).then_some(())
        });
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_name_never_means_another_stack_while_its_service_does_not_exist() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    host.docker_ok(&["network", "create", "-d", "overlay", "common"]);
    project(host, "blog", BLOG).expect(DEPLOY, 0, &[]);
    // Services are written in the order of their names.
    let idle = (0..60).map(|number| format!("  idle{number}: {{<<: *server, deploy: {{replicas: 0}}}}\n"));
    let services = format!(
        "  app: {{<<: *server, networks: [default, common], \
           command: 'sh -c \"until timeout 1 wget -qO- http://redis/; do sleep 0.1; done 2>/dev/null; exec sleep 999\"'}}\n\
         {}  redis: *server",
        String::from_iter(idle)
    );
    project(host, "shop", &services).expect(DEPLOY, 0, &[]);
    let app = host.docker_ok(&["ps", "-q", "--filter", "name=shop_app"]);
    let first = eventually("a response", LIMIT, || {
        Some(host.docker_ok(&["logs", &app])).filter(|logs| !logs.is_empty())
    });
    assert_eq!(first, "shop");
    host.docker_ok(&["service", "rm", "shop_redis"]);
    eventually("the name is gone", LIMIT, || {
        reached(host, &app, "redis").is_empty().then_some(())
    });
    assert_eq!(reached(host, &app, "auth"), ["blog"]);
}
