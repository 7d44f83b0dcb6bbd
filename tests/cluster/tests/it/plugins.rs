//! A plugin that is installed for the whole cluster, as a log driver and as a secret provider.

use crate::run_options::{await_error, shoal};
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Guests, Host, Registry, eventually, run_ok};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const INSECURE: &str = r#"{"insecure-registries": ["10.84.0.0/24"]}"#;

fn docker(host: &Host, line: &str) -> String {
    host.docker_ok(&line.split(' ').collect::<Vec<_>>())
}

/// Pushes the recording plugin, which runs this machine's Python.
fn push(host: &Host, name: &str) {
    let script = "import os, sys; print(os.path.realpath(sys.executable), os.path.realpath(sys.base_prefix))";
    let found = run_ok(Command::new("python3").args(["-c", script]));
    let (python, prefix) = found.split_once(' ').expect("two paths");
    let bind =
        |path: &str| json!({"type": "bind", "source": path, "destination": path, "options": ["rbind", "ro"]});
    let config = json!({
        "entrypoint": [python, "-ISB", "/recorder.py", "/run/docker/plugins/rec.sock", "/journal", "/", "LogDriver,secretprovider"],
        "interface": {"socket": "rec.sock", "types": ["docker.logdriver/1.0", "docker.secretprovider/1.0"]},
        "env": [{"name": "COLOUR", "value": "red", "settable": ["value"]}],
        "mounts": [bind("/usr"), bind(prefix)],
    });
    let (source, root) = (host.dir().join("source"), host.dir().join("source/rootfs"));
    std::fs::create_dir_all(&root).expect("a directory");
    std::fs::write(source.join("config.json"), config.to_string()).expect("a file");
    let recorder = include_str!("../../../differential/plugins/recorder.py");
    std::fs::write(root.join("recorder.py"), recorder).expect("a file");
    for name in ["lib", "lib64"] {
        std::os::unix::fs::symlink(format!("usr/{name}"), root.join(name)).expect("a link");
    }
    docker(host, &format!("plugin create {name} {}", source.display()));
    docker(host, &format!("plugin push {name}"));
    docker(host, &format!("plugin rm {name}"));
}

fn await_plugins(host: &Host, expected: &str) {
    eventually(&format!("the plugins are {expected:?}"), LIMIT, || {
        (docker(host, "plugin ls --format {{.Name}}={{.Enabled}}") == expected).then_some(())
    });
}

#[test]
fn a_cluster_plugin_is_installed_used_upgraded_and_removed() {
    let mut c = Cluster::form_with(1, 0, INSECURE);
    let mut late = c.world.host();
    let manager = &c.hosts[0];
    let registry = Registry::start_at(&manager.address, Guests::Everybody, |program| {
        manager.command(program)
    });
    let registry = registry.expect("SHOAL_TEST_REGISTRY names docker-registry");
    let remote = registry.name("rec:1");
    push(manager, &remote);

    let create = "service create -d --no-resolve-image --stop-signal KILL";
    docker(
        manager,
        &format!("{create} --name logged --log-driver rec {IMAGE} sleep 1000"),
    );
    await_error(manager, "logged", "missing plugin on 1 node");
    assert!(shoal(manager, "service explain logged").contains("lacks the log driver rec"));
    let install = format!("plugin install --cluster --grant-all-permissions --alias rec {remote}");
    assert!(shoal(manager, &install).contains("enabled"));
    c.await_running(0, "logged", 1, LIMIT);
    assert_eq!(docker(manager, "service ls --format {{.Name}}"), "logged");

    std::fs::write(late.dir().join("daemon.json"), INSECURE).expect("a configuration file");
    late.start();
    let token = docker(manager, "swarm join-token -q worker");
    docker(
        &late,
        &format!("swarm join --token {token} {}:2377", manager.address),
    );
    eventually("both nodes report it", LIMIT, || {
        let states = shoal(
            manager,
            "plugin ls --cluster --format {{.Name}},{{.Node}},{{.State}}",
        );
        (states.trim() == "rec,host1,enabled\nrec,host2,enabled").then_some(())
    });

    docker(manager, "secret create -d rec token");
    let reader =
        format!("{create} --name reader --secret token --constraint node.role==worker {IMAGE} sleep 1000");
    docker(manager, &reader);
    c.await_running(0, "reader", 1, LIMIT);
    let container = docker(&late, "ps -q --filter name=reader");
    assert!(docker(&late, &format!("exec {container} cat /run/secrets/token")).contains("value of token"));
    let shown = docker(manager, "secret inspect token") + &manager.log() + &late.log();
    assert!(!shown.contains("value of token"));
    let files = Command::new("grep")
        .args(["-rlF", "-D", "skip", "value of token"])
        .args([manager.data_root(), late.data_root()])
        .output();
    assert_eq!(String::from_utf8_lossy(&files.expect("grep").stdout), "");

    let refusal = manager.docker_err(&["volume", "create", "--type", "mount", "-d", "rec", "csi"]);
    assert!(
        refusal.contains("CSI cluster volumes are not supported"),
        "{refusal}"
    );

    docker(manager, "service rm reader logged");
    shoal(manager, &format!("{install} COLOUR=blue"));
    assert_eq!(
        docker(&late, "plugin inspect -f {{.Settings.Env}} rec"),
        "[COLOUR=blue]"
    );
    docker(&late, "plugin rm -f rec");
    await_plugins(&late, "rec:latest=true");
    shoal(manager, "plugin rm --cluster rec");
    await_plugins(manager, "");
    await_plugins(&late, "");
}
