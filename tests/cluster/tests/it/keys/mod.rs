//! What a worker without forwarding receives. Each key holds a marker, and the tests search its decrypted connections.

mod backups;
mod transcript;

use crate::across_nodes::{has, name, ok, words};
use crate::certificates::DAY;
use crate::scheduled_backups::refused;
use serde_json::{Value, json};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Pebble, Tool, eventually, request_raw, run, run_ok};
use std::collections::BTreeSet;
use std::time::Duration;
use transcript::Transcript;

const LIMIT: Duration = Duration::from_secs(120);

fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut host.shoal_command(&words(line)))
}

/// Adds a restricted worker. `prepare` gets the manager just before the join.
fn add_worker(c: &mut Cluster, prepare: impl FnOnce(&Host)) -> Transcript {
    let mut worker = c.world.host();
    worker.install(Tool::Restic);
    worker.start();
    c.load_image(&worker);
    let manager = &c.hosts[0];
    let transcript = Transcript::begin(manager, &worker);
    shoal(manager, "swarm update --worker-forwarding=false");
    prepare(manager);
    let token = shoal(manager, "swarm join-token -q worker");
    shoal(
        &worker,
        &format!(
            "swarm join --advertise-addr {} --token {token} {}:2377",
            worker.address, manager.address
        ),
    );
    c.hosts.push(worker);
    c.await_ready(2);
    transcript
}

/// The words that follow `MARKER-`, sorted.
fn markers(text: &str) -> String {
    let found = text
        .split("MARKER-")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('-')?.0));
    Vec::from_iter(BTreeSet::from_iter(found)).join(" ")
}

/// Counts distinct generated keys, by the beginning of a P-256 key in PKCS #8 and base64.
fn private_keys(text: &str) -> usize {
    BTreeSet::from_iter(
        text.split("MIGHAgEAMBMGByqGSM49")
            .skip(1)
            .filter_map(|rest| rest.get(..44)),
    )
    .len()
}

fn set_log_driver(manager: &Host, driver: Value) {
    let mut swarm = manager.api("GET", "/swarm", None).json();
    swarm["Spec"]["TaskDefaults"] = json!({"LogDriver": driver});
    let path = format!("/swarm/update?version={}", swarm["Version"]["Index"]);
    assert_eq!(manager.api("POST", &path, Some(&swarm["Spec"])).status, 200);
}

/// Creates a service whose registry login is a marker.
fn create(manager: &Host, name: &str, template: Value) {
    let headers = format!("Content-Type: application/json\r\nX-Registry-Auth: MARKER-{name}.login-\r\n");
    let mode = if template["Runtime"] == "plugin" {
        "Global"
    } else {
        "Replicated"
    };
    let body = json!({"Name": name, "TaskTemplate": template, "Mode": {mode: {}}}).to_string();
    let response = request_raw(
        &manager.socket(),
        "POST",
        "/services/create",
        &headers,
        body.as_bytes(),
    )
    .unwrap();
    assert_eq!(response.status, 201, "{}", response.text());
}

/// Runs a service that has a volume, and markers in its secret, config, environment and login.
fn plant_service(c: &Cluster, name: &str, role: &str) {
    let manager = &c.hosts[0];
    let [secret, config] = ["Secret", "Config"].map(|kind| {
        let (noun, file) = (kind.to_lowercase(), manager.dir().join("value"));
        std::fs::write(&file, format!("MARKER-{name}.{noun}-")).unwrap();
        let id = shoal(manager, &format!("{noun} create {name} {}", file.display()));
        let file = json!({"Name": noun, "UID": "0", "GID": "0", "Mode": 256});
        json!([{format!("{kind}ID"): id, format!("{kind}Name"): name, "File": file}])
    });
    let container = json!({
        "Image": ok(manager, &format!("inspect -f {{{{.Id}}}} {IMAGE}")), "Args": ["httpd", "-f"], "StopSignal": "KILL",
        "Env": [format!("A=MARKER-{name}.env-")], "Secrets": secret, "Configs": config,
        "Mounts": [{"Type": "volume", "Source": name, "Target": "/data"}],
    });
    create(
        manager,
        name,
        json!({"ContainerSpec": container, "Placement": {"Constraints": [format!("node.role=={role}")]}}),
    );
    c.await_running(0, name, 1, LIMIT);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restricted_worker_receives_only_the_keys_of_its_work() {
    let mut c = Cluster::form(1, 0);
    let outside = c.world.host();
    let pebble = Pebble::start(&outside, DAY);
    let transcript = add_worker(&mut c, |manager| {
        shoal(manager, "swarm update --autolock");
        set_log_driver(
            manager,
            json!({"Name": "json-file", "Options": {"tag": "MARKER-logs-"}}),
        );
    });
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    set_log_driver(manager, json!({"Name": "json-file"}));
    pebble.point_all(manager);
    plant_service(&c, "other", "manager");
    plant_service(&c, "own", "worker");
    let plugin = json!({"Name": "plugin", "Remote": format!("{}:5000/plugin", outside.address), "Env": ["A=MARKER-plugin.env-"]});
    create(
        manager,
        "plugin",
        json!({"Runtime": "plugin", "PluginSpec": plugin, "Placement": {"Constraints": ["node.labels.a==b"]}}),
    );
    let dir = manager.dir().display();
    for line in [
        format!("notify add team http://{}/MARKER-webhook-", outside.address),
        format!("user add --role admin --host {} -o {dir}/ann.tar ann", manager.address),
        format!("ingress enable --constraint node.role==manager --email MARKER-acme-@shop.example {}", pebble.options),
        "service update -d --label-add shoal.http.host=shop.example,shop.internal --label-add shoal.http.port=80 own".into(),
        format!("swarm backup --key-file {dir}/state.key -o {dir}/state"),
    ] {
        shoal(manager, &line);
    }
    for line in [
        "status",
        "ps --filter node=all",
        "volume ls",
        "network doctor",
        "service logs own",
        "swarm join-token --rotate manager",
    ] {
        run(&mut manager.shoal_command(&words(line)));
    }
    let generated = ["join-token -q worker", "join-token -q manager", "unlock-key -q"].map(|verb| {
        assert!(
            !run(worker.shoal_command(&["swarm"]).args(words(verb)))
                .status
                .success()
        );
        shoal(manager, &format!("swarm {verb}"))
    });
    let seen = || {
        let text = transcript.text();
        (
            markers(&text),
            private_keys(&text),
            generated.iter().filter(|key| text.contains(*key)).count(),
        )
    };
    eventually("both sites have certificates", LIMIT, || {
        (manager
            .api("GET", "/shoal/ingress", None)
            .text()
            .matches("\"NotAfter\":\"2")
            .count()
            == 2)
            .then_some(())
    });
    let own = "own.config own.env own.login own.secret";
    assert_eq!(seen(), (own.into(), 0, 0));

    // A standby needs the login to fetch the image, and a proxy needs the sites' keys.
    let standby = "--label-add shoal.volumes.standby=1s --label-add shoal.volumes.max-freeze=20s";
    shoal(
        manager,
        &format!("service update -d --constraint-rm node.role==manager {standby} other"),
    );
    assert_eq!(crate::standby::await_point(&c), (0, 1));
    shoal(manager, "ingress enable --constraint=");
    assert_eq!(seen(), (format!("other.login {own}"), 2, 0));

    // The control: a manager receives everything. The further keys are those of three CAs and the ACME account.
    shoal(manager, "swarm update --autolock=false");
    shoal(manager, &format!("node promote {}", name(worker)));
    eventually("the worker has the state", LIMIT, || {
        (seen().2 == 3 && seen().1 >= 6).then_some(())
    });
    let others = "acme logs other.config other.env other.login other.secret";
    assert_eq!(
        seen().0,
        format!("{others} {own} plugin.env plugin.login webhook")
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn moves_take_no_volume_settings_from_a_restricted_worker() {
    let c = Cluster::form(1, 1);
    crate::image_access::restrict_workers(&c);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let create = "volume create -o type=tmpfs -o device=tmpfs scratch";
    ok(worker, create);
    ok(
        worker,
        &format!("create --name tool -v scratch:/data {IMAGE} true"),
    );
    let line = format!(
        "container move --shared-mounts {}/tool {}",
        name(worker),
        name(manager)
    );
    refused(manager, &line, "shoal volume create");
    ok(manager, create);
    shoal(manager, &line);

    ok(
        worker,
        "volume create --label com.docker.stack.namespace=blog --label team=a data",
    );
    c.sleepers(
        0,
        "db",
        1,
        &words("--constraint node.role==worker --update-monitor 100ms --mount src=data,dst=/data"),
    );
    shoal(manager, "service update --constraint-rm node.role==worker db");
    shoal(manager, &format!("service move db.1 {}", name(manager)));
    has(&ok(manager, "volume inspect -f {{.Labels}} data"), "map[team:a]");
}
