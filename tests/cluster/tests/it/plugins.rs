//! A plugin that is installed for the whole cluster, as a log driver and as a secret provider.

use crate::run_options::{await_error, shoal};
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Guests, Host, Registry, eventually, run, run_ok};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const INSECURE: &str = r#"{"insecure-registries": ["10.0.0.0/24"]}"#;

fn docker(host: &Host, line: &str) -> String {
    host.docker_ok(&line.split(' ').collect::<Vec<_>>())
}

/// Pushes the recording plugin, which runs this machine's Python. The version `broken` does not start, and
/// `slow` stops only when its FIFO `/stopping` has had a writer.
fn push(host: &Host, name: &str, version: &str) {
    let script = "import os, sys; print(os.path.realpath(sys.executable), os.path.realpath(sys.base_prefix))";
    let found = run_ok(Command::new("python3").args(["-c", script]));
    let (python, prefix) = found.split_once(' ').expect("two paths");
    let bind =
        |path: &str| json!({"type": "bind", "source": path, "destination": path, "options": ["rbind", "ro"]});
    let config = json!({
        "description": version,
        "entrypoint": [python, "-ISB", "/recorder.py", "/run/docker/plugins/rec.sock", "/journal", "/", "LogDriver,secretprovider"],
        "interface": {"socket": "rec.sock", "types": ["docker.logdriver/1.0", "docker.secretprovider/1.0"]},
        "env": [{"name": "COLOUR", "value": "red", "settable": ["value"]}],
        "mounts": [bind("/usr"), bind(prefix)],
    });
    let source = host.dir().join(format!("source-{version}"));
    let root = source.join("rootfs");
    std::fs::create_dir_all(&root).expect("a directory");
    std::fs::write(source.join("config.json"), config.to_string()).expect("a file");
    let recorder = include_str!("../../../differential/plugins/recorder.py");
    let recorder = match version {
        "broken" => "raise SystemExit(1)".into(),
        "slow" => recorder.replace(
            "lambda *_: os._exit(0)",
            "lambda *_: (os.mkfifo('/stopping'), open('/stopping'), os._exit(0))",
        ),
        _ => recorder.into(),
    };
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
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_cluster_plugin_is_installed_used_upgraded_and_removed() {
    let mut c = Cluster::form_with(1, 0, INSECURE);
    let mut late = c.world.host();
    let manager = &c.hosts[0];
    let registry = Registry::start_at(&manager.address, Guests::Everybody, |program| {
        manager.command(program)
    });
    let remote = registry.name("rec:1");
    push(manager, &remote, "one");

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

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_failed_upgrade_is_shown_resumed_and_rolled_back() {
    let c = Cluster::form_with(1, 1, INSECURE);
    let manager = &c.hosts[0];
    let registry = Registry::start_at(&manager.address, Guests::Everybody, |program| {
        manager.command(program)
    });
    let remote = registry.name("rec:1");
    let install = format!("plugin install --cluster --grant-all-permissions --alias rec {remote}");
    let fails = |line: &str, phrase: &str| {
        let output = run(&mut manager.shoal_command(&line.split(' ').collect::<Vec<_>>()));
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && text.contains(phrase),
            "{line}: {text}"
        );
    };
    let all_run = |expected: &str| {
        for host in &c.hosts {
            let found = docker(
                host,
                "plugin inspect -f {{.Config.Description}}{{.Settings.Env}}{{.Enabled}} rec",
            );
            assert_eq!(found, format!("{expected}[COLOUR=blue]true"));
        }
    };
    push(manager, &remote, "one");
    shoal(manager, &format!("{install} COLOUR=blue"));
    shoal(manager, &install);
    all_run("one");
    fails(
        &format!("{install} COLOR=green"),
        "not found in the plugin configuration",
    );

    push(manager, &remote, "two");
    registry.without_layers(|| fails(&install, "shoal service rollback plugin-rec"));
    crate::problems::await_problem(manager, "plugin-rec=update-paused", true);
    eventually("one node has retried, and the other waits", LIMIT, || {
        let states = shoal(manager, "plugin ls --cluster --format {{.State}},{{.Error}}");
        (states.contains("enabled,") && states.contains("outdated,the upgrade is paused")).then_some(())
    });
    let versions = shoal(manager, "plugin ls --cluster --format {{.Digest}}");
    assert_ne!(versions.lines().next(), versions.lines().nth(1));
    shoal(manager, &install);
    all_run("two");

    // The second attempt must not become the version to return to.
    push(manager, &remote, "broken");
    for _ in 0..2 {
        fails(&install, "shoal service rollback plugin-rec");
        eventually("the upgrade pauses", LIMIT, || {
            shoal(manager, "plugin ls --cluster")
                .contains("paused")
                .then_some(())
        });
    }
    shoal(manager, "service rollback plugin-rec");
    all_run("two");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rollback_undoes_an_upgrade_that_ends_after_its_task() {
    let c = Cluster::form_with(1, 0, INSECURE);
    let host = &c.hosts[0];
    let registry = Registry::start_at(&host.address, Guests::Everybody, |program| host.command(program));
    let remote = registry.name("rec:1");
    let install = format!("plugin install --cluster --grant-all-permissions --alias rec {remote}");
    push(host, &remote, "slow");
    shoal(host, &install);
    push(host, &remote, "two");
    shoal(host, &format!("{install} --detach"));
    let fifo = eventually("the upgrade stops the plugin", LIMIT, || {
        let found = run(Command::new("find")
            .arg(host.data_root())
            .args(["-name", "stopping"]));
        String::from_utf8_lossy(&found.stdout)
            .lines()
            .next()
            .map(str::to_owned)
    });

    shoal(host, "service rollback --detach plugin-rec");
    let service = || host.api("GET", "/services/plugin-rec", None).json();
    let tasks = r#"/tasks?filters={"runtime":["plugin"]}"#;
    eventually(
        "the rollback's task has found its version installed",
        LIMIT,
        || {
            let tasks = host.api("GET", tasks, None).json();
            let is_past_install = |task: &serde_json::Value| {
                let state = task["Status"]["State"].as_str().unwrap_or_default();
                task["DesiredState"] == "running" && ["starting", "running", "failed"].contains(&state)
            };
            let tasks = tasks.as_array()?;
            (tasks.len() >= 3 && tasks.iter().any(is_past_install)).then_some(())
        },
    );
    // On a slow machine the plugin was killed meanwhile. Opening for reading too never blocks.
    let _writer = std::fs::File::options().read(true).write(true).open(fifo);
    let state = eventually("the rollback ends", LIMIT, || {
        let state = service()["UpdateStatus"]["State"].as_str()?.to_owned();
        (state != "rollback_started").then_some(state)
    });
    assert_eq!(state, "rollback_completed");
    let found = docker(host, "plugin inspect -f {{.Config.Description}},{{.Enabled}} rec");
    assert_eq!(found, "slow,true");
}
