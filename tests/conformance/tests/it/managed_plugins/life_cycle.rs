//! The commands of `docker plugin` and `shoal plugin`, and plugins across restarts of the daemon and the host.

use super::*;
use shoal_tests_harness::{Guests, binary};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_plugin_is_created_configured_used_and_removed() {
    let mut e = engine();
    e.ok(&["plugin", "create", "a/b", &source(&e, "1")]);
    let id = e.ok(&["plugin", "inspect", "-f", "{{.Id}}", "a/b"]);
    let set = |e: &Engine, setting: &str| {
        refusal(e, "POST", "/plugins/a/b/set", Some(json!(["COLOUR=no", setting])))
    };
    assert_eq!(
        set(&e, "NO=1"),
        r#"500 setting "NO" not found in the plugin configuration"#
    );
    assert_eq!(
        e.ok(&["plugin", "inspect", "-f", "{{.Settings.Env}}", &id[..8]]),
        "[COLOUR=red]"
    );
    e.ok(&["plugin", "set", "a/b", "COLOUR=blue"]);
    assert!(
        e.code(&["volume", "create", "-d", "a/b", "vol"])
            .2
            .contains("plugin a/b:latest found but disabled")
    );
    e.ok(&["plugin", "enable", "a/b"]);
    let status = probe(&e, "a/b");
    assert_eq!(
        [&status["colour"], &status["api"], &status["metrics"]],
        ["blue", "200", "200"]
    );

    let list = |filter: &str| e.ok(&["plugin", "ls", "--format", "{{.Name}}", "-f", filter]);
    assert_eq!(
        [list("enabled=true"), list("capability=authz")],
        ["a/b:latest"; 2]
    );
    assert_eq!([list("enabled=false"), list("capability=logdriver")], [""; 2]);
    assert_eq!(e.ok(&["info", "-f", "{{.Plugins.Volume}}"]), "[local a/b:latest]");
    assert_eq!(e.ok(&["ps", "-aq"]), "");
    e.ok(&["system", "prune", "-f"]);
    assert_eq!(probe(&e, "a/b")["instance"], status["instance"]);

    // The tmpfs that the plugin mounts reaches containers.
    e.sh(&["--volume-driver", "a/b", "-v", "vol:/v"], "echo kept >/v/file");
    assert_eq!(
        e.sh(&["-v", "vol:/v"], "stat -fc %T /v; cat /v/file"),
        "tmpfs\nkept"
    );
    assert_eq!(
        e.ok(&["volume", "inspect", "-f", "{{.Driver}} {{.Mountpoint}}", "vol"]),
        "a/b:latest /mnt/vol"
    );
    for (method, path, expected) in [
        ("POST", "a/b/disable", "409 plugin a/b:latest is in use"),
        ("DELETE", "a/b", "409 plugin a/b:latest is in use"),
        (
            "POST",
            "a/b/enable",
            "409 plugin already enabled: plugin a/b:latest is enabled",
        ),
        ("POST", "create?name=a/b", "409 plugin a/b:latest already exists"),
        ("GET", "a/none/json", r#"404 plugin "a/none" not found"#),
    ] {
        assert_eq!(refusal(&e, method, &format!("/plugins/{path}"), None), expected);
    }
    assert_eq!(
        set(&e, "COLOUR=x"),
        "500 cannot set on an active plugin, disable plugin before setting"
    );
    e.ok(&["volume", "rm", "vol"]);
    assert_eq!(
        refusal(&e, "DELETE", "/plugins/a/b", None),
        "409 plugin a/b:latest is enabled"
    );
    e.ok(&["plugin", "disable", "a/b"]);
    assert_nothing_runs(&mut e);
    assert_eq!(
        refusal(&e, "POST", "/plugins/a/b/disable", None),
        "409 plugin is already disabled: plugin a/b:latest found but disabled"
    );
    e.ok(&["plugin", "rm", "a/b"]);
    assert_stored(&e, 0);
    // The client rounds a relative time down to the second, which would cut off the last events.
    let until = (std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 1).to_string();
    let format = "{{.Action}} {{.Actor.ID}} {{.Actor.Attributes.name}}";
    let events = e.ok(&[
        "events",
        "--since",
        "1h",
        "--until",
        &until,
        "-f",
        "type=plugin",
        "--format",
        format,
    ]);
    assert_eq!(
        events,
        format!("create {id} a/b:latest\nenable {id} a/b\ndisable {id} a/b\nremove {id} a/b")
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn both_clients_push_install_and_upgrade() {
    let e = engine();
    let registry = e.registry(Guests::Everybody);
    let shoal = |args: &[&str]| {
        run_ok(
            e.command_of(&binary("shoal").display().to_string())
                .args(["-H", e.url()])
                .args(args),
        )
    };
    let (first, second) = (registry.name("p/test:1"), registry.name("p/test:2"));
    e.ok(&["plugin", "create", &first, &source(&e, "1")]);
    e.ok(&["plugin", "push", &first]);
    shoal(&["plugin", "create", &second, &source(&e, "2")]);
    assert!(shoal(&["plugin", "push", &second]).contains("2: digest: sha256:"));
    shoal(&["plugin", "rm", &first, &second]);

    let fewer = refusal(
        &e,
        "POST",
        &format!("/plugins/pull?remote={first}"),
        Some(json!([])),
    );
    assert!(
        fewer.starts_with("400 incorrect privileges: capabilities"),
        "{fewer}"
    );
    assert!(
        e.code(&["plugin", "install", &first])
            .1
            .contains("capabilities: [CAP_SYS_ADMIN]")
    );
    assert_stored(&e, 0);
    let clients: [&dyn Fn(&[&str]) -> String; 2] = [&|args| e.ok(args), &shoal];
    for client in clients {
        client(&[
            "plugin",
            "install",
            "--grant-all-permissions",
            "--alias",
            "p",
            &first,
            "COLOUR=green",
        ]);
        let id = client(&["plugin", "ls", "-q"]);
        assert_eq!(probe(&e, "p")["version"], "1");
        let enabled = refusal(
            &e,
            "POST",
            &format!("/plugins/p/upgrade?remote={second}"),
            Some(json!([])),
        );
        assert_eq!(
            enabled,
            "409 plugin must be disabled before upgrading: plugin p:latest is enabled"
        );
        client(&["plugin", "disable", "p"]);
        client(&[
            "plugin",
            "upgrade",
            "--grant-all-permissions",
            "--skip-remote-check",
            "p",
            &second,
        ]);
        client(&["plugin", "enable", "p"]);
        let status = probe(&e, "p");
        assert_eq!([&status["version"], &status["colour"]], ["2", "green"]);
        assert_eq!(
            client(&["plugin", "ls", "--format", "{{.ID}} {{.PluginReference}}"]),
            format!("{id} {second}")
        );
        assert_stored(&e, 1);
        client(&["plugin", "rm", "-f", "p"]);
    }
    assert_stored(&e, 0);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_plugin_outlives_the_daemon_and_brackets_its_containers() {
    let mut e = engine();
    create_and_enable(&e, "p");
    let before = probe(&e, "p");
    e.ok(&["volume", "create", "-d", "p", "vol"]);
    let script = "trap exit TERM; while date >/v/file; do sleep 0.05; done";
    e.ok(&[
        "run",
        "-d",
        "--name",
        "writer",
        "--restart",
        "always",
        "-v",
        "vol:/v",
        IMAGE,
        "sh",
        "-c",
        script,
    ]);
    let running =
        |e: &Engine| e.ok(&["inspect", "-f", "{{.State.Running}} {{.RestartCount}}", "writer"]) == "true 0";
    for kill in [true, false] {
        match kill {
            true => host(&mut e).kill(),
            false => assert_eq!(host(&mut e).stop(), Some(0)),
        }
        host(&mut e).start();
        // The same process, which reaches the new daemon's sockets.
        assert_eq!(probe(&e, "p"), before);
        assert!(running(&e));
        assert_eq!(
            refusal(&e, "POST", "/plugins/p/disable", None),
            "409 plugin p:latest is in use"
        );
        e.ok(&[
            "cp",
            "writer:/v/file",
            &scratch(&e).join("copy").display().to_string(),
        ]);
    }

    assert_eq!(host(&mut e).shut_down(), Some(0));
    assert_eq!(last_events(&e, 3), ["Unmount", "StopMetrics", "stop"]);
    assert_nothing_runs(&mut e);
    host(&mut e).start();
    eventually("the container runs again", LIMIT, || running(&e).then_some(()));
    assert_eq!(last_events(&e, 3), ["start", "StartMetrics", "Mount"]);
    // It was started before the API's socket existed.
    assert_eq!(probe(&e, "p")["api"], "200");

    host(&mut e).kill();
    let (exec_root, config) = (scratch(&e).join("run"), scratch(&e).join("daemon.json"));
    let mut stop = host(&mut e).user_command(binary("shoald"));
    run_ok(
        stop.arg("--stop-containers")
            .arg("--exec-root")
            .arg(exec_root)
            .arg("--config-file")
            .arg(config),
    );
    assert_eq!(last_events(&e, 1), ["stop"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_authorization_plugin_applies_while_it_is_enabled() {
    let mut e = Engine::ours();
    create_and_enable(&e, "guard");
    host(&mut e).crash();
    host(&mut e).args = vec!["--authorization-plugin=guard".to_owned()];
    host(&mut e).start();
    let request = |e: &Engine| refusal(e, "POST", "/plugins/forbidden/enable", None);
    let denied = "403 authorization denied by plugin guard: not here";
    assert_eq!(request(&e), denied);
    e.ok(&["plugin", "create", "allowed", &source(&e, "2")]);
    e.ok(&["plugin", "disable", "guard"]);
    assert_eq!(request(&e), r#"404 plugin "forbidden" not found"#);
    e.ok(&["plugin", "enable", "guard"]);
    assert_eq!(request(&e), denied);
}
