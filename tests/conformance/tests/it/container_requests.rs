//! Less common requests for containers that Docker accepts or refuses. Each test shares one daemon between its cases.

use serde_json::{Value, json};
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{Answer, tar_of};
use std::os::unix::fs::symlink;

fn create(e: &Engine, version: &str, mut body: Value) -> Answer {
    body["Image"] = json!(IMAGE);
    e.api("POST", &format!("/v{version}/containers/create"), Some(&body))
}

/// Creates a container, and returns what inspect shows of it.
fn inspected(e: &Engine, version: &str, body: Value) -> Value {
    let created = create(e, version, body);
    assert_eq!(created.status, 201, "{}", created.text());
    let path = format!("/v1.51/containers/{}", created.json()["Id"].as_str().unwrap());
    let shown = e.api("GET", &format!("{path}/json"), None).json();
    e.api("DELETE", &format!("{path}?v=1"), None);
    shown
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn create_requests_are_validated_and_stored_as_in_docker() {
    let e = Engine::start();
    let forced = json!({"Type": "bind", "Source": "/etc", "Target": "/x", "BindOptions": {"ReadOnlyForceRecursive": true}});
    for (version, host, message) in [
        (
            "1.51",
            json!({"Binds": ["/etc:/x"], "Tmpfs": {"/x": ""}}),
            "Duplicate mount point: /x",
        ),
        (
            "1.51",
            json!({"NetworkMode": "container"}),
            "invalid container format container:<name|id>",
        ),
        (
            "1.43",
            json!({"Mounts": [forced]}),
            "ReadOnlyForceRecursive needs API v1.44",
        ),
    ] {
        let refused = create(&e, version, json!({"HostConfig": host}));
        assert!(
            refused.status == 400 && refused.message().contains(message),
            "{}",
            refused.text()
        );
    }
    let two = json!({"NetworkingConfig": {"EndpointsConfig": {"a": {}, "b": {}}}});
    assert!(
        create(&e, "1.43", two)
            .message()
            .contains("cannot be created with multiple network endpoints")
    );

    for paths in [json!([]), json!(["/proc/bus"])] {
        for (given, other) in [("ReadonlyPaths", "MaskedPaths"), ("MaskedPaths", "ReadonlyPaths")] {
            let host = &inspected(&e, "1.51", json!({"HostConfig": {given: paths}}))["HostConfig"];
            assert_eq!(host[given], paths);
            assert!(host[other].as_array().unwrap().len() > 1, "{host}");
        }
    }
    assert_eq!(inspected(&e, "1.51", json!({"Entrypoint": []}))["Path"], "sh");
    let limited = inspected(&e, "1.39", json!({"HostConfig": {"PidsLimit": 9}}));
    assert_eq!(limited["HostConfig"]["PidsLimit"], 9);
    let exposed = inspected(&e, "1.51", json!({"ExposedPorts": {"80-81/udp": {}}}));
    if !e.is_reference() {
        assert_eq!(
            exposed["Config"]["ExposedPorts"],
            json!({"80/udp": {}, "81/udp": {}})
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn options_take_effect_and_errors_use_dockers_words() {
    let e = Engine::start();
    let name = e.name("options");
    let sysctl = "net.ipv4.conf.eth0.log_martians";
    let body = json!({
        "Image": IMAGE, "User": "app", "Env": ["HOME="], "Cmd": ["sh", "-c", "trap 'exit 3' TERM; touch /dev/shm/up; sleep 60 & wait"],
        "HostConfig": {"Sysctls": {sysctl: "1"}},
    });
    e.api(
        "POST",
        &format!("/v1.47/containers/create?name={name}"),
        Some(&body),
    );
    e.ok(&["start", &name]);
    let script = format!(
        "for _ in $(seq 999); do [ -e /dev/shm/up ] && break; sleep 0.01; done; echo $HOME; sysctl -n {sysctl}"
    );
    assert_eq!(e.ok(&["exec", &name, "sh", "-c", &script]), "/home/app\n1");
    let exec = e
        .api(
            "POST",
            &format!("/containers/{name}/exec"),
            Some(&json!({"Cmd": ["id"]})),
        )
        .json();
    let exec = e
        .api(
            "GET",
            &format!("/exec/{}/json", exec["Id"].as_str().unwrap()),
            None,
        )
        .json();
    assert_eq!(exec["ProcessConfig"]["user"], "app");
    let resized = e.api("POST", &format!("/containers/{name}/resize?h=1&w=1"), None);
    assert_eq!(resized.status, 200, "{}", resized.text());
    // A copy must not unmount what it would replace.
    let error = e.code(&["cp", "/etc/passwd", &format!("{name}:/etc/hosts")]).2;
    assert!(error.contains("device or resource busy"), "{error}");
    let joined = e.ok(&[
        "run",
        "-d",
        "--network",
        &format!("container:{name}"),
        IMAGE,
        "sleep",
        "1000",
    ]);
    let hosts = |container| e.ok(&["inspect", "-f", "{{.HostsPath}}", container]);
    assert_eq!(hosts(&joined), hosts(&name));
    let stats = e.api(
        "GET",
        &format!("/containers/{joined}/stats?stream=0&one-shot=1"),
        None,
    );
    assert!(stats.json()["networks"]["eth0"].is_object());
    e.ok(&["rm", "-f", &joined]);
    // The stop signal resumes a paused container.
    e.ok(&["pause", &name]);
    e.ok(&["kill", "-s", "TERM", &name]);
    assert_ne!(e.ok(&["inspect", "-f", "{{.State.Status}}", &name]), "paused");
    assert_eq!(e.ok(&["wait", &name]), "3");
    e.ok(&["rm", &name]);

    let profile = json!({"architectures": ["SCMP_ARCH_X86"], "archMap": [{"architecture": "SCMP_ARCH_X86"}]});
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, profile.to_string()).unwrap();
    let seccomp = format!("seccomp={}", file.path().display());
    for (option, message) in [
        (["-v", "/etc/passwd/x:/x"], "not a directory"),
        (
            ["-v", "/etc/passwd:/tmp"],
            "Are you trying to mount a directory onto a file",
        ),
        (["-v", "/etc/passwd"], "cannot mount volume over existing file"),
        (
            ["--log-driver", "splunk"],
            "failed to initialize logging driver: splunk: splunk-url is expected",
        ),
        (
            ["--security-opt", &seccomp],
            "use either 'architectures' or 'archMap'",
        ),
    ] {
        let error = e
            .code(&[&["run", "--rm"], &option[..], &[IMAGE, "true"]].concat())
            .2;
        assert!(error.contains(message) && !error.contains("os error"), "{error}");
    }
    assert!(e.api("POST", "/session", None).text().contains("no upgrade"));
    e.ok(&["container", "prune", "-f", "--filter", "until=2001-01-01T13:10"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn mounted_images_are_copied_from_and_their_subpaths_checked() {
    let e = Engine::start();
    let (image, name) = (e.name("files"), e.name("mounting"));
    let dir = tempfile::tempdir().unwrap();
    let (root, tar) = (dir.path().join("root"), dir.path().join("root.tar"));
    std::fs::create_dir_all(root.join("sub")).unwrap();
    std::fs::write(root.join("sub/file"), "from the image").unwrap();
    symlink("../..", root.join("up")).unwrap();
    tar_of(&root, &tar);
    e.ok(&["import", tar.to_str().unwrap(), &image]);
    let whole = format!("type=image,src={image},dst=/m");
    let part = format!("type=image,src={image},dst=/part,image-subpath=sub");
    e.ok(&[
        "create", "--name", &name, "--mount", &whole, "--mount", &part, IMAGE, "sleep", "1000",
    ]);
    for action in ["start", "kill"] {
        e.ok(&[action, &name]);
        for path in ["m/sub/file", "part/file"] {
            assert!(
                e.ok(&["cp", &format!("{name}:/{path}"), "-"])
                    .contains("from the image")
            );
        }
    }
    for (subpath, message) in [
        ("up", "escapes the base directory"),
        ("missing", "cannot access path"),
    ] {
        let mount = format!("{whole},image-subpath={subpath}");
        let error = e.code(&["run", "--rm", "--mount", &mount, IMAGE, "true"]).2;
        assert!(error.contains(message) && error.contains(subpath), "{error}");
    }
    e.ok(&["rm", &name]);
    e.ok(&["rmi", &image]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn volumes_with_a_device_are_mounted_for_a_copy() {
    let e = Engine::start();
    let (volume, name) = (e.name("device"), e.name("stopped"));
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("old"), "on the device").unwrap();
    let device = format!("device={}", dir.path().display());
    e.ok(&[
        "volume",
        "create",
        "-o",
        "type=none",
        "-o",
        "o=bind",
        "-o",
        &device,
        &volume,
    ]);
    e.ok(&[
        "create",
        "--name",
        &name,
        "--read-only",
        "-v",
        &format!("{volume}:/x"),
        IMAGE,
    ]);
    assert!(
        e.ok(&["cp", &format!("{name}:/x/old"), "-"])
            .contains("on the device")
    );
    e.ok(&["cp", "/etc/passwd", &format!("{name}:/x/new")]);
    assert!(
        !e.api("GET", "/system/df?type=volume", None)
            .text()
            .contains(&volume)
    );
    e.ok(&["rm", &name]);
    e.ok(&["volume", "rm", &volume]);
    assert!(dir.path().join("new").exists());

    let broken = "type=volume,dst=/x,volume-opt=type=tmpfs,volume-opt=device=x,volume-opt=o=password=hunter2";
    let error = e.code(&["run", "--rm", "--mount", broken, IMAGE, "true"]).2;
    assert!(
        error.contains("password=********") && !error.contains("hunter2"),
        "{error}"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn existing_containers_follow_changed_daemon_defaults() {
    let mut e = Engine::start();
    let script = "ulimit -n; grep ^nameserver /etc/resolv.conf";
    for (limit, server) in [(500, "127.0.0.8"), (600, "127.0.0.9")] {
        let Some(host) = e.host() else { return };
        host.stop();
        host.args = vec![
            format!("--default-ulimit=nofile={limit}"),
            format!("--dns={server}"),
        ];
        host.start();
        if limit == 500 {
            e.ok(&["create", "--name", "follows", IMAGE, "sh", "-c", script]);
        }
        assert_eq!(
            e.ok(&["start", "-a", "follows"]),
            format!("{limit}\nnameserver {server}")
        );
        assert_eq!(e.ok(&["inspect", "-f", "{{.HostConfig.Dns}}", "follows"]), "[]");
    }
}
