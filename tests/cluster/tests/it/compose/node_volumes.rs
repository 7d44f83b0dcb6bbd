//! A node keeps the data of a stack's services: anonymous volumes get names, and nothing replaces or prunes what they need.

use crate::across_nodes::{LIMIT, has, ok, sh};
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually};

const CREATE: &str = "service create -d --no-resolve-image --stop-signal KILL --restart-delay 200ms";
const UPDATE: &str = "service update -d --no-resolve-image";
const COMPOSE: &str = "shoal.compose=true";

/// The service's running container, once it is not `previous`.
fn container(host: &Host, service: &str, previous: &str) -> String {
    eventually(&format!("a new container of {service} runs"), LIMIT, || {
        let id = ok(
            host,
            &format!("ps -q -f label=com.docker.swarm.service.name={service}"),
        );
        (!id.is_empty() && !id.contains('\n') && id != previous).then_some(id)
    })
}

fn await_no_container(host: &Host, service: &str) {
    eventually(&format!("the containers of {service} are gone"), LIMIT, || {
        let ids = ok(
            host,
            &format!("ps -aq -f label=com.docker.swarm.service.name={service}"),
        );
        ids.is_empty().then_some(())
    });
}

fn read(host: &Host, container: &str) -> String {
    sh(
        host,
        &format!("exec {container}"),
        "cat /image/file /anonymous/file 2>/dev/null; true",
    )
}

fn write(host: &Host, container: &str, text: &str) {
    sh(
        host,
        &format!("exec {container}"),
        &format!("echo {text} | tee /image/file > /anonymous/file"),
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_services_data_outlives_its_tasks_on_the_node() {
    let mut c = Cluster::form(1, 0);
    let host = &mut c.hosts[0];
    sh(
        host,
        &format!("run --name base {IMAGE}"),
        "mkdir /image; echo seed > /image/file",
    );
    host.docker_ok(&["commit", "--change", "VOLUME /image", "base", "database"]);
    let create = |name: &str, labels: &str| {
        let stack = "com.docker.stack.namespace=app";
        format!(
            "{CREATE} --name {name} -l {stack} --container-label {stack}{labels} --mount dst=/anonymous database sleep 1000"
        )
    };

    // Taken over while it runs.
    ok(host, &create("app_db", ""));
    let first = container(host, "app_db", "");
    write(host, &first, "one");
    ok(host, &format!("{UPDATE} --label-add {COMPOSE} app_db"));
    let spec = host.api("GET", "/services/app_db", None).json()["Spec"].take();
    let plan = json!({"Services": [spec], "Reserve": true});
    assert_eq!(
        host.api("POST", "/shoal/volume-records/plan", Some(&plan)).status,
        200
    );
    let generated = ok(host, "volume ls -q -f label=com.docker.stack.namespace=app");
    assert_eq!(generated.lines().count(), 2, "{generated}");
    host.kill();
    host.start();
    assert_eq!(container(host, "app_db", ""), first);
    has(
        &ok(host, &format!("inspect -f {{{{.Mounts}}}} {first}")),
        "app_db.1.image-",
    );
    eventually("the manager is back", LIMIT, || {
        host.docker(&["service", "rm", "app_db"])
            .status
            .success()
            .then_some(())
    });
    await_no_container(host, "app_db");
    ok(host, "volume prune -f");
    ok(host, &create("app_db", &format!(" -l {COMPOSE}")));
    let second = container(host, "app_db", "");
    assert_eq!(read(host, &second), "one\none");

    // Without the label it starts empty, as with Docker. With it again it continues, and the earlier data is kept.
    let leave = format!("--label-add shoal.volumes.leave={}", generated.replace('\n', ","));
    ok(
        host,
        &format!("{UPDATE} --force --label-rm shoal.compose {leave} app_db"),
    );
    let third = container(host, "app_db", &second);
    assert_eq!(read(host, &third), "seed");
    write(host, &third, "two");
    ok(host, &format!("{UPDATE} --force --label-add {COMPOSE} app_db"));
    assert_eq!(read(host, &container(host, "app_db", &third)), "two\ntwo");
    let kept = ok(host, "volume ls -q -f name=app_db.1.image-.*until");
    assert_eq!(
        ok(host, &format!("run --rm -v {kept}:/v {IMAGE} cat /v/file")),
        "one"
    );

    pruning_spares_a_service_without_tasks(host);
    a_host_path_is_created_only_once(host);
}

fn pruning_spares_a_service_without_tasks(host: &Host) {
    ok(
        host,
        &format!("{CREATE} --name idle --replicas 0 --mount src=slot{{{{.Task.Slot}}}},dst=/d {IMAGE}"),
    );
    ok(host, "service scale -d app_db=0");
    await_no_container(host, "app_db");
    ok(host, "volume create slot4");
    ok(host, "volume create unused");
    has(&ok(host, "volume prune -af"), "unused");
    let left = ok(host, "volume ls -q");
    let left: Vec<&str> = left.lines().map(|name| name.split('-').next().unwrap()).collect();
    assert_eq!(left, ["app_db.1.anonymous", "app_db.1.image", "slot4"]);
    ok(host, "volume rm slot4");
}

fn a_host_path_is_created_only_once(host: &Host) {
    let path = host.dir().join("srv/data");
    let labels = format!("-l {COMPOSE} -l shoal.volumes.affinity=strict -l shoal.volumes.group=files");
    let mount = format!("--mount type=bind,src={},dst=/d", path.display());
    ok(
        host,
        &format!("{CREATE} --name files {labels} --restart-max-attempts 1 {mount} {IMAGE} sleep 1000"),
    );
    let first = container(host, "files", "");
    sh(host, &format!("exec {first}"), "echo kept > /d/file");
    let away = path.with_extension("away");
    std::fs::rename(&path, &away).unwrap();
    ok(host, &format!("kill {first}"));
    eventually("the task is refused", LIMIT, || {
        let errors = ok(host, "service ps --no-trunc --format {{.Error}} files");
        errors
            .contains(&format!("shoal volume release {}", path.display()))
            .then_some(())
    });
    assert!(!path.exists());
    std::fs::rename(&away, &path).unwrap();
    let second = container(host, "files", &first);
    assert_eq!(ok(host, &format!("exec {second} cat /d/file")), "kept");
}
