//! Each default of the daemon against everything that starts a process. Pods are in `tests/differential/cri/agents.py`.

use crate::buildkit::Client;
use crate::builds::{Project, built};
use crate::managed_plugins::{create_and_enable, engine, host};
use serde_json::{Value, json};
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::eventually;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

/// Each default, and a command that succeeds where it applies.
const CHECKS: [(&str, &str); 10] = [
    ("ulimit", "[ $(ulimit -n) = 1234 ]"),
    ("dns", "grep -q 192.0.2.53 /etc/resolv.conf"),
    ("search", "grep -q corp.test /etc/resolv.conf"),
    ("options", "grep -q attempts:4 /etc/resolv.conf"),
    ("gateway", "grep -q 192.0.2.1 /etc/hosts"),
    ("privileges", "grep -q NoNewPrivs:.1 /proc/self/status"),
    ("seccomp", "! ln -s a /dev/shm/link$$ 2>/dev/null"),
    ("shm", "grep -q shm.*size=3072k /proc/mounts"),
    ("cgroupns", "! grep -qv :/$ /proc/self/cgroup"),
    ("init", "grep -q docker-init /proc/1/comm"),
];

fn configure(e: &mut Engine, config: &Value) {
    let host = host(e);
    host.stop();
    fs::write(host.dir().join("daemon.json"), config.to_string()).unwrap();
    host.start();
}

/// The output of each way to run `script`, which stays in the running container `app`.
fn everywhere(e: &mut Engine, script: &str) -> Vec<(&'static str, String)> {
    let address = host(e).address.clone();
    e.ok(&["swarm", "init", "--advertise-addr", &address]);
    let (stays, gateway) = (
        format!("{script}; echo end; exec sleep 1000"),
        "--add-host=gw:host-gateway",
    );
    // The CLI would send `Init: false`.
    let spec = json!({"Image": IMAGE, "Command": ["sh", "-c", stays], "Hosts": ["host-gateway gw"]});
    let service = json!({"Name": "s", "TaskTemplate": {"ContainerSpec": spec}});
    assert_eq!(e.api("POST", "/services/create", Some(&service)).status, 201);
    e.ok(&[
        "run",
        "-d",
        "--name=app",
        gateway,
        "--health-interval=500ms",
        "--health-cmd",
        script,
        IMAGE,
        "sh",
        "-c",
        &stays,
    ]);
    let logged = |args: &[&str]| {
        eventually("output", LIMIT, || {
            Some(e.code(args).1.strip_suffix("end")?.to_owned())
        })
    };
    let health = || {
        let shown = e.api("GET", "/containers/app/json", None).json();
        Some(shown["State"]["Health"]["Log"][0]["Output"].as_str()?.to_owned())
    };
    let dockerfile = format!("FROM {IMAGE}\nRUN ({script}) >/out\n");
    let files = [("Dockerfile", dockerfile.as_str())];
    built(e, &Project::new(&files), &["-t=classic", gateway]);
    Client::new(e, &files).ok(&["build", "--no-cache", "-t=buildkit", gateway, "."]);
    let of_image = |name| {
        e.ok(&[
            "run",
            "--rm",
            "--init=false",
            name,
            "sh",
            "-c",
            "[ ! -e /sbin/docker-init ] && cat /out",
        ])
    };
    vec![
        ("run", logged(&["logs", "app"])),
        ("exec", e.ok(&["exec", "app", "sh", "-c", script])),
        (
            "privileged exec",
            e.ok(&["exec", "--privileged", "app", "sh", "-c", script]),
        ),
        ("health check", eventually("a health check", LIMIT, health)),
        ("task", logged(&["service", "logs", "--raw", "s"])),
        ("classic", of_image("classic")),
        ("buildkit", of_image("buildkit")),
    ]
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn defaults_reach_every_process() {
    let mut e = engine();
    let profile = host(&mut e).dir().join("profile.json");
    let denied = json!({"names": ["symlink", "symlinkat"], "action": "SCMP_ACT_ERRNO"});
    fs::write(
        &profile,
        json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [denied]}).to_string(),
    )
    .unwrap();
    configure(
        &mut e,
        &json!({
            "default-ulimits": {"nofile": {"Name": "nofile", "Soft": 1234, "Hard": 2345}},
            "dns": ["192.0.2.53"], "dns-search": ["corp.test"], "dns-opts": ["attempts:4"], "host-gateway-ip": "192.0.2.1",
            "no-new-privileges": true, "seccomp-profile": profile, "default-shm-size": "3m", "default-cgroupns-mode": "private",
            "init": true, "log-driver": "local", "log-opts": {"max-size": "2m"}, "default-ipc-mode": "shareable",
        }),
    );
    let script = CHECKS
        .map(|(name, check)| format!("{check} || echo {name}"))
        .join("; ");
    let mut missing = Vec::new();
    for (process, output) in everywhere(&mut e, &script) {
        missing.extend(output.split_whitespace().map(|name| format!("{process}: {name}")));
    }
    // BuildKit's steps have a cgroup namespace with cgroup v2, whatever the default is.
    missing.retain(|entry| entry != "buildkit: cgroupns");
    assert_eq!(missing, ["buildkit: init"]);
    for id in e.ok(&["ps", "-q"]).lines() {
        let shown = e.api("GET", &format!("/containers/{id}/json"), None).json()["HostConfig"].take();
        assert_eq!(
            shown["LogConfig"],
            json!({"Type": "local", "Config": {"max-size": "2m"}})
        );
        assert_eq!(shown["IpcMode"], "shareable");
    }
    // A plugin follows its own configuration: FUSE needs setuid programs.
    let status = of_plugin(&mut e, "status");
    assert!(status.contains("NoNewPrivs:\t0"), "{status}");
}

/// Starts a plugin, and reads a file of its process in `/proc`.
fn of_plugin(e: &mut Engine, file: &str) -> String {
    create_and_enable(e, "plugin");
    let read = |pid: u32, file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let mut processes = shoal_tests_harness::family(&host(e).processes()).into_iter();
    let pid = processes.find(|pid| read(*pid, "cmdline").contains("/plugin.py"));
    let text = read(pid.expect("the plugin's process"), file);
    e.ok(&["plugin", "rm", "-f", "plugin"]);
    text
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn every_process_is_below_the_cgroup_parent() {
    let mut e = engine();
    // Below the default one, which the harness removes.
    let parent = format!("/shoal-{}/chosen", host(&mut e).short_id().unwrap());
    configure(
        &mut e,
        &json!({"cgroup-parent": parent, "default-cgroupns-mode": "host"}),
    );
    let mut all = everywhere(&mut e, "cat /proc/self/cgroup");
    all.push(("plugin", of_plugin(&mut e, "cgroup")));
    for (process, cgroups) in all {
        let is_hidden = process == "buildkit" && cgroups == "0::/";
        assert!(is_hidden || cgroups.contains(&parent), "{process}: {cgroups}");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_default_runtime_starts_containers_tasks_and_classic_steps() {
    let mut e = engine();
    let (program, address) = (host(&mut e).dir().join("runtime"), host(&mut e).address.clone());
    fs::write(&program, "#!/bin/sh\ntouch \"$0.called\"; exit 1\n").unwrap();
    fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    configure(
        &mut e,
        &json!({"default-runtime": "other", "runtimes": {"other": {"path": program}}}),
    );
    let was_called = || fs::remove_file(program.with_extension("called")).is_ok();
    let client = Client::new(&e, &[("Dockerfile", "FROM IMAGE\nRUN true\n")]);
    client.ok(&["build", "."]);
    assert!(!was_called(), "BuildKit");
    let classic = shoal_tests_harness::run(
        client
            .command(&["build", "--no-cache", "."])
            .env("DOCKER_BUILDKIT", "0"),
    );
    assert!(!classic.status.success() && was_called(), "classic");
    assert!(e.code(&["run", IMAGE, "true"]).0 != 0 && was_called(), "run");
    e.ok(&["swarm", "init", "--advertise-addr", &address]);
    e.ok(&["service", "create", "-d", "--no-resolve-image", IMAGE, "true"]);
    eventually("a task calls it", LIMIT, || was_called().then_some(()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn default_log_options_apply_by_driver() {
    let mut e = engine();
    let options =
        json!({"gelf-address": "udp://127.0.0.1:9", "cache-disabled": "true", "cache-max-size": "1m"});
    configure(&mut e, &json!({"log-driver": "gelf", "log-opts": options}));
    let shown = |id: &str| {
        e.api("GET", &format!("/containers/{id}/json"), None).json()["HostConfig"]["LogConfig"]["Config"]
            .take()
    };
    e.ok(&[
        "run",
        "--name=app",
        "--log-driver=syslog",
        "--log-opt=syslog-address=udp://127.0.0.1:9",
        IMAGE,
        "echo",
        "secret",
    ]);
    assert_eq!(
        shown("app"),
        json!({"syslog-address": "udp://127.0.0.1:9", "cache-disabled": "true", "cache-max-size": "1m"})
    );
    assert!(e.code(&["logs", "app"]).2.contains("does not support reading"));
    assert_eq!(shown(&e.ok(&["create", IMAGE, "true"])), options);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn without_live_restore_a_killed_daemons_containers_stop() {
    let mut e = engine();
    configure(&mut e, &json!({"live-restore": false}));
    for policy in ["no", "unless-stopped"] {
        e.ok(&[
            "run",
            "-d",
            "--init",
            "--name",
            policy,
            "--restart",
            policy,
            IMAGE,
            "sh",
            "-c",
            "echo up; exec sleep 1000",
        ]);
        eventually("the start", LIMIT, || {
            (e.ok(&["logs", policy]) == "up").then_some(())
        });
    }
    host(&mut e).kill();
    host(&mut e).start();
    assert_eq!(
        e.ok(&["inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", "no"]),
        "exited 143"
    );
    eventually("the restart", LIMIT, || {
        (e.ok(&["logs", "unless-stopped"]) == "up\nup").then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_open_api_port_is_a_warning() {
    let mut e = engine();
    let address = format!("{}:2375", host(&mut e).address);
    host(&mut e).args.push(format!("--host=tcp://{address}"));
    configure(&mut e, &json!({"allow-plain-tcp": true}));
    for text in [e.ok(&["info", "-f", "{{.Warnings}}"]), host(&mut e).log()] {
        assert!(
            text.contains(&format!("http://{address} without encryption")),
            "{text}"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_default_runtime_starts_plugins() {
    let mut e = engine();
    let program = host(&mut e).dir().join("runtime");
    let runc = shoal_tests_harness::require(shoal_tests_harness::Tool::Runc);
    fs::write(
        &program,
        format!("#!/bin/sh\ntouch \"$0.called\"; exec {runc} \"$@\"\n"),
    )
    .unwrap();
    fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
    configure(
        &mut e,
        &json!({"default-runtime": "other", "runtimes": {"other": {"path": program}}}),
    );
    create_and_enable(&e, "plugin");
    assert!(program.with_extension("called").exists());
    e.ok(&["plugin", "disable", "plugin"]);
    e.ok(&["plugin", "enable", "plugin"]);
    e.ok(&["plugin", "rm", "-f", "plugin"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_empty_list_replaces_the_default_cdi_directories() {
    let mut e = engine();
    configure(&mut e, &json!({"cdi-spec-dirs": []}));
    assert_eq!(e.ok(&["info", "-f", "{{len .CDISpecDirs}}"]), "0");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_classic_step_defaults_to_the_images_command() {
    let e = engine();
    let text = "FROM shoaltest\nCMD echo ran >/out\nRUN []\n";
    crate::builds::built(
        &e,
        &crate::builds::Project::new(&[("Dockerfile", text)]),
        &["-t=built"],
    );
    assert_eq!(e.ok(&["run", "--rm", "built", "cat", "/out"]), "ran");
}
