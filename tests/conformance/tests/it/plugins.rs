//! Volume plugins on a socket, Docker's protocol.

mod outages;

use serde_json::{Value, json};
use shoal_tests_conformance::{Engine, IMAGE};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// A plugin whose volumes are directories; what it was asked is in its log.
const PLUGIN: &str = include_str!("volume_plugin.py");

struct Plugin {
    process: Child,
    name: String,
    socket: PathBuf,
    root: PathBuf,
    /// The engine is the one that all cases share: it asks every plugin that it ever met when it lists volumes, and waits
    /// 15 s for each that has gone.
    stays: bool,
}

impl Plugin {
    /// Started where the engine under test looks for plugins.
    fn start(e: &Engine, what: &str) -> Plugin {
        let name = format!("{}-{what}", e.prefix);
        // The reference engine has a root of its own, which is a directory here.
        let outside = if e.is_reference() {
            let socket = e.socket();
            let run = socket
                .ancestors()
                .find(|dir| dir.ends_with("run"))
                .expect("a run directory");
            run.parent().expect("a root").to_owned()
        } else {
            PathBuf::from("/")
        };
        let sockets = e.plugin_sockets().unwrap_or(outside.join("run/docker/plugins"));
        std::fs::create_dir_all(&sockets).expect("a directory for sockets");
        let (socket, root) = (
            sockets.join(format!("{name}.sock")),
            outside.join("tmp").join(&name),
        );
        let process = e
            .command_of("python3")
            .args(["-c", PLUGIN])
            .args([&socket, &root, &PathBuf::from("/tmp").join(&name)])
            .arg(if e.is_reference() { "public" } else { "private" })
            .stdin(Stdio::piped())
            .spawn()
            .expect("python3");
        for _ in 0..100 {
            if socket.exists() {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        Plugin {
            process,
            name,
            socket,
            root,
            stays: e.is_reference(),
        }
    }

    /// Sends a request as another host would.
    fn call(&self, method: &str, volume: &str) {
        shoal_tests_harness::run_ok(
            Command::new("curl")
                .args([
                    "-sS",
                    "--fail",
                    "-d",
                    &json!({"Name": volume}).to_string(),
                    "--unix-socket",
                ])
                .arg(&self.socket)
                .arg(format!("http://plugin/VolumeDriver.{method}")),
        );
    }

    fn asked(&self, method: &str) -> usize {
        let log = std::fs::read_to_string(self.root.with_extension("log")).unwrap_or_default();
        log.lines()
            .filter(|l| l.starts_with(&format!("VolumeDriver.{method} ")))
            .count()
    }
}

impl Drop for Plugin {
    fn drop(&mut self) {
        let input = self.process.stdin.take();
        if self.stays {
            // Closed when this process ends.
            std::mem::forget(input);
            return;
        }
        drop(input);
        let _ = self.process.wait();
    }
}

fn create(e: &Engine, name: &str, driver: &str, options: Value) -> (u16, Value) {
    let body = json!({"Name": name, "Driver": driver, "DriverOpts": options, "Labels": {"l": "m"}});
    let answer = e.api("POST", "/v1.44/volumes/create", Some(&body));
    (answer.status, serde_json::from_slice(&answer.body).expect("JSON"))
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_volume_of_a_plugin_from_create_to_remove() {
    let e = Engine::start();
    let plugin = Plugin::start(&e, "whole");
    let driver = plugin.name.as_str();
    let name = e.name("vol");
    let (status, made) = create(&e, &name, driver, json!({"a": "b"}));
    assert_eq!(
        (status, &made),
        (
            201,
            &json!({
                "CreatedAt": "0001-01-01T00:00:00Z", "Driver": driver, "Labels": {"l": "m"}, "Mountpoint": "",
                "Name": name, "Options": {"a": "b"}, "Scope": "global",
            })
        )
    );
    assert_eq!(create(&e, &name, "", json!({})).0, 201);
    let (status, clash) = create(&e, &name, "local", json!({}));
    let want =
        format!("create {name}: driver '{driver}' already has volume '{name}': volume name must be unique");
    assert_eq!((status, clash["message"].as_str()), (409, Some(&*want)));
    let answer = e.api("GET", &format!("/v1.44/volumes/{name}"), None);
    let shown: Value = serde_json::from_slice(&answer.body).expect("JSON");
    assert_eq!(shown["Status"], json!({"hello": "world"}));
    assert_eq!(shown["Mountpoint"], format!("/tmp/{driver}/{name}"));
    assert_eq!(shown["CreatedAt"], "2020-01-02T03:04:05Z");
    let filter = format!("driver={driver}");
    assert_eq!(e.ok(&["volume", "ls", "-q", "--filter", &filter]), name);

    let at = format!("{name}:/v");
    assert_eq!(e.sh(&["-v", &at], "echo hi > /v/f; cat /v/f"), "hi");
    assert_eq!(
        std::fs::read_to_string(plugin.root.join(&name).join("f")).expect("written"),
        "hi\n"
    );
    shoal_tests_harness::eventually(
        "the volume is unmounted",
        std::time::Duration::from_secs(20),
        || (plugin.asked("Unmount") > 0).then_some(()),
    );
    assert_eq!(
        (
            plugin.asked("Mount"),
            plugin.asked("Unmount"),
            plugin.asked("Create")
        ),
        (1, 1, 1)
    );
    let holder = e.ok(&["create", "-v", &at, IMAGE]);
    let driver_shown = e.ok(&["inspect", "-f", "{{(index .Mounts 0).Driver}}", &holder]);
    assert_eq!(driver_shown, driver);
    let (_, _, err) = e.code(&["volume", "rm", &name]);
    assert!(err.contains("volume is in use"), "{err}");
    e.ok(&["rm", &holder]);
    e.ok(&["volume", "rm", &name]);
    assert_eq!(plugin.asked("Remove"), 1);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_container_may_make_one_by_its_mount() {
    let e = Engine::start();
    let plugin = Plugin::start(&e, "mount");
    let (one, two) = (e.name("bymount"), e.name("bydriver"));
    let mount = format!(
        "type=volume,src={one},dst=/v,volume-driver={},volume-opt=q=r",
        plugin.name
    );
    assert_eq!(e.sh(&["--mount", &mount], "touch /v/x; ls /v"), "x");
    let at = format!("{two}:/v");
    assert_eq!(
        e.sh(&["--volume-driver", &plugin.name, "-v", &at], "touch /v/y; ls /v"),
        "y"
    );
    assert!(plugin.root.join(&one).join("x").exists() && plugin.root.join(&two).join("y").exists());
    let options = e.ok(&["volume", "inspect", "-f", "{{json .Options}}", &one]);
    assert_eq!(options, r#"{"q":"r"}"#);
    e.ok(&["volume", "rm", &one, &two]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn what_a_plugin_refuses_is_said_in_its_words() {
    let e = Engine::start();
    let plugin = Plugin::start(&e, "refuse");
    let driver = plugin.name.as_str();
    let (bad, sticky, stuck) = (e.name("bad"), e.name("sticky"), e.name("stuck"));
    let (status, answer) = create(&e, &bad, driver, json!({"fail": "1"}));
    assert_eq!(
        (status, answer["message"].as_str()),
        (
            500,
            Some(&*format!("create {bad}: VolumeDriver.Create: told to fail"))
        )
    );
    assert_eq!(create(&e, &stuck, driver, json!({"nomount": "1"})).0, 201);
    let id = e.ok(&["create", "-v", &format!("{stuck}:/v"), IMAGE, "true"]);
    let (_, _, err) = e.code(&["start", &id]);
    assert!(
        err.contains("': VolumeDriver.Mount: will not mount") && !err.contains("volume ''"),
        "{err}"
    );
    e.ok(&["rm", &id]);
    assert_eq!(create(&e, &sticky, driver, json!({"sticky": "1"})).0, 201);
    let (_, _, err) = e.code(&["volume", "rm", &sticky]);
    assert!(
        err.contains(&format!("remove {sticky}: VolumeDriver.Remove: cannot let go")),
        "{err}"
    );
    // It refuses that only once.
    e.ok(&["volume", "rm", &sticky, &stuck]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_plugin_that_is_not_there() {
    let e = Engine::start();
    let driver = format!("{}-none", e.prefix);
    let name = e.name("lost");
    let want =
        format!("create {name}: error looking up volume plugin {driver}: plugin \"{driver}\" not found");
    // Each waits a few seconds: it might be about to start.
    std::thread::scope(|both| {
        both.spawn(|| {
            let (status, answer) = create(&e, &name, &driver, json!({}));
            assert_eq!((status, answer["message"].as_str()), (404, Some(&*want)));
        });
        let config = json!({"DriverConfig": {"Name": driver}});
        let mount = json!({"Type": "volume", "Source": name, "Target": "/v", "VolumeOptions": config});
        let body = json!({"Image": IMAGE, "HostConfig": {"Mounts": [mount]}});
        let answer = e.api("POST", "/v1.44/containers/create", Some(&body));
        let json: Value = serde_json::from_slice(&answer.body).expect("JSON");
        assert_eq!((answer.status, json["message"].as_str()), (404, Some(&*want)));
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn volumes_of_a_shared_storage_are_found_by_name() {
    let e = Engine::start();
    let plugin = Plugin::start(&e, "shared");
    let name = e.name("data");
    let far = |method: &str| plugin.call(method, &name);
    if e.is_reference() {
        return;
    }
    far("Create");
    assert_eq!(
        e.ok(&["volume", "inspect", "-f", "{{.Driver}}", &name]),
        plugin.name
    );
    let at = format!("{name}:/v");
    assert_eq!(e.sh(&["-v", &at], "touch /v/x; ls /v"), "x");
    assert!(plugin.root.join(&name).join("x").exists());
    // Gone there is gone here, and may be made anew.
    far("Remove");
    let (code, _, err) = e.code(&["volume", "inspect", &name]);
    assert!(code != 0 && err.contains("no such volume"), "{err}");
    assert_eq!(create(&e, &name, "local", json!({})).1["Driver"], "local");
    e.ok(&["volume", "rm", &name]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_daemon_that_was_killed_knows_its_plugins_volumes_again() {
    let mut e = Engine::start();
    if e.host().is_none() {
        return;
    }
    let plugin = Plugin::start(&e, "again");
    let name = e.name("kept");
    assert_eq!(create(&e, &name, &plugin.name, json!({})).0, 201);
    let at = format!("{name}:/v");
    let id = e.ok(&["run", "-d", "-v", &at, IMAGE, "sleep", "300"]);
    let host = e.host().expect("a host");
    host.kill();
    host.start();
    assert_eq!(
        e.ok(&["volume", "inspect", "-f", "{{.Driver}}", &name]),
        plugin.name
    );
    e.ok(&["exec", &id, "touch", "/v/still"]);
    assert!(plugin.root.join(&name).join("still").exists());
    e.ok(&["rm", "-f", &id]);
    shoal_tests_harness::eventually(
        "the volume is unmounted",
        std::time::Duration::from_secs(20),
        || (plugin.asked("Unmount") > 0).then_some(()),
    );
    assert_eq!((plugin.asked("Mount"), plugin.asked("Unmount")), (1, 1));
    e.ok(&["volume", "rm", &name]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_fresh_node_lists_the_volumes_of_its_plugins() {
    let e = Engine::start();
    if e.is_reference() {
        return;
    }
    let plugin = Plugin::start(&e, "fresh");
    plugin.call("Create", "made-elsewhere");
    assert_eq!(e.ok(&["volume", "ls", "-q"]), "made-elsewhere");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn unusual_responses_to_get_do_not_skip_create() {
    let e = Engine::start();
    if e.is_reference() {
        return;
    }
    let plugin = Plugin::start(&e, "odd");
    e.ok(&["volume", "create", "-d", &plugin.name, "v-terse"]);
    assert_eq!(plugin.asked("Create"), 1, "a response without Volume");
    e.ok(&["volume", "create", "-d", &plugin.name, "v-trailing"]);
    plugin.call("Remove", "v-trailing");
    e.ok(&["volume", "create", "-d", &plugin.name, "v-trailing"]);
    assert_eq!(plugin.asked("Create"), 3, "a response with two JSON values");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removal_succeeds_only_if_the_plugin_removes() {
    let e = Engine::start();
    if e.is_reference() {
        return;
    }
    let mut plugin = Plugin::start(&e, "slow");
    e.ok(&["volume", "create", "-d", &plugin.name, "kept"]);
    e.ok(&["volume", "create", "-d", &plugin.name, "-o", "slow=1", "slow"]);
    e.ok(&["volume", "rm", "slow"]);
    assert_eq!(plugin.asked("Remove"), 1);

    // A plugin that crashed leaves its socket.
    plugin.process.kill().expect("killed");
    plugin.process.wait().expect("ended");
    let (code, _, error) = e.code(&["volume", "rm", "kept"]);
    std::fs::remove_file(&plugin.socket).expect("the socket");
    std::fs::remove_file(plugin.root.with_extension("log")).expect("the log");
    std::fs::remove_dir_all(&plugin.root).expect("the volumes");
    assert!(code != 0 && error.contains("cannot reach plugin"), "{error}");
    assert_eq!(e.ok(&["volume", "ls", "-q"]), "kept");
    e.ok(&["volume", "rm", "--force", "kept"]);
    assert_eq!(e.ok(&["volume", "ls", "-q"]), "");
}
