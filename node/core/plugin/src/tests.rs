use crate::process::{Paths, describe};
use crate::{config, privileges, restart, settings};
use shoal_api_types::plugin::PluginConfig;
use shoal_node_core_host::ocispec::{self, Mount, Ns};
use shoal_tests_mutate::mutations;
use std::time::Duration;

const CONFIG: &str = r#"{
    "entrypoint": ["/serve"], "args": {"name": "args", "settable": ["value"], "value": ["-a"]},
    "env": [{"name": "DEBUG", "settable": ["value"], "value": "0"}, {"name": "FIXED", "value": "1"}],
    "interface": {"socket": "p.sock", "types": ["docker.volumedriver/1.0", "other.thing/2"]},
    "linux": {"capabilities": ["CAP_SYS_ADMIN", "CAP_NET_ADMIN"], "devices": [{"name": "fuse", "path": "/dev/fuse"}]},
    "mounts": [
        {"name": "state", "source": "/var/lib/docker/plugins/", "destination": "/state", "type": "bind", "settable": ["source"]},
        {"source": "/var/run/docker.sock", "destination": "/api.sock", "type": "bind", "options": ["bind"]},
        {"source": "/run/docker/netns", "destination": "/netns", "type": "none", "options": ["rbind", "rshared"]},
        {"source": "/var/lib/docker-plugins", "destination": "/other", "type": "bind"}
    ],
    "network": {"type": "host"}, "propagatedmount": "/mnt", "pidHost": true
}"#;

fn parsed(text: &str) -> PluginConfig {
    config::parse(text.as_bytes()).unwrap()
}

fn paths() -> Paths {
    Paths {
        data_root: "/data".into(),
        exec_root: "/exec".into(),
        api_socket: Some("/shoal.sock".into()),
        sockets: "/sockets".into(),
        propagated: "/shared".into(),
        ..Paths::default()
    }
}

#[test]
fn unusable_configurations_are_refused() {
    for (old, new, reason) in [
        ("p.sock", "../p.sock", "interface.socket"),
        ("p.sock", "", "interface.socket"),
        ("docker.volumedriver/1.0", "docker.csinode/1.0", "CSI plugins"),
        ("docker.volumedriver/1.0", "docker./1.0", "interface type"),
        ("CAP_NET_ADMIN", "ALL", "unknown capability"),
        ("\"/mnt\"", "\"/a/..\"", "propagatedMount"),
        ("\"/state\"", "\"\"", "mount destination"),
        ("true", "7", "failed to parse config"),
    ] {
        let error = config::parse(CONFIG.replace(old, new).as_bytes()).unwrap_err();
        assert!(error.contains(reason), "{new}: {error}");
    }
    assert_eq!(Vec::from_iter(config::kinds(&parsed(CONFIG))), ["volumedriver"]);
}

#[test]
fn privileges_must_match_apart_from_order() {
    let config = parsed(CONFIG);
    let mut granted = privileges::required(&config);
    let mut names: Vec<&str> = granted.iter().map(|privilege| privilege.name.as_str()).collect();
    names.dedup();
    assert_eq!(
        names,
        ["network", "host pid namespace", "mount", "device", "capabilities"]
    );
    granted.reverse();
    granted[0].value.reverse();
    assert_eq!(privileges::check(&config, &granted), Ok(()));
    let fewer = privileges::check(&config, &granted[1..]).unwrap_err();
    assert!(
        fewer.contains("capabilities") && fewer.contains("not granted"),
        "{fewer}"
    );
    granted.push(Default::default());
    assert!(privileges::check(&config, &granted).is_err());
}

#[test]
fn only_settable_fields_change() {
    let config = parsed(CONFIG);
    let mut current = settings::initial(&config);
    for good in ["DEBUG=a=b", "state.source=/srv", "args=-b -c"] {
        settings::set(&config, &mut current, good).unwrap();
    }
    assert_eq!(current.env, ["DEBUG=a=b", "FIXED=1"]);
    assert_eq!(current.mounts[0].source.as_deref(), Some("/srv"));
    assert_eq!(current.args, ["-b", "-c"]);
    for (bad, error) in [
        ("FIXED=2", r#""FIXED" is not settable"#),
        ("DEBUG.name=2", r#""DEBUG.name" is not settable"#),
        ("fuse=/dev/mem", r#""fuse" is not settable"#),
        ("NO=1", r#"setting "NO" not found in the plugin configuration"#),
        ("=1", "invalid format"),
    ] {
        assert_eq!(settings::set(&config, &mut current, bad).unwrap_err(), error);
    }
}

#[test]
fn a_service_changes_every_kind_of_setting() {
    let config = parsed(CONFIG);
    let given = ["FIXED=2", "DEBUG", "state.source=/srv", "args=-b"].map(str::to_owned);
    let current = settings::for_service(&config, &given).unwrap();
    assert_eq!(current.env, ["DEBUG=0", "FIXED=2"]);
    assert_eq!(current.mounts[0].source.as_deref(), Some("/srv"));
    assert_eq!(current.args, ["-b"]);
    assert!(settings::for_service(&config, &["DEBGU=1".to_owned()]).is_err());
}

#[test]
fn dockers_configuration_directory_is_created() {
    let config = parsed(&CONFIG.replace("/var/lib/docker-plugins", "/etc/docker/"));
    let process = describe(&config, &settings::initial(&config), &paths(), "/root").unwrap();
    assert!(process.directories.contains(&"/etc/docker".into()));
}

#[test]
fn an_upgrade_keeps_changes_and_takes_new_defaults() {
    let old = parsed(CONFIG);
    let mut current = settings::initial(&old);
    for change in ["DEBUG=1", "state=/srv"] {
        settings::set(&old, &mut current, change).unwrap();
    }
    let new = CONFIG.replace("\"-a\"", "\"-z\"").replace("[\"source\"]", "[]");
    let next = settings::upgraded(&old, &current, &parsed(&new));
    assert_eq!((next.env[0].as_str(), next.args[0].as_str()), ("DEBUG=1", "-z"));
    assert_eq!(next.mounts[0].source, old.mounts[0].source);
}

#[test]
fn dockerds_paths_become_this_daemons() {
    let config = parsed(CONFIG);
    let process = describe(&config, &settings::initial(&config), &paths(), "/root").unwrap();
    let show = |mount: &Mount| match mount {
        Mount::Given { source, options, .. } => {
            format!(
                "{} {} {}",
                source.display(),
                mount.destination(),
                options.join(",")
            )
        }
        other => panic!("{other:?}"),
    };
    let expected = [
        "/shared /mnt rbind,rw,rshared",
        "/data/plugins /state rslave",
        "/shoal.sock /api.sock bind,rslave",
        "/exec/netns /netns rbind,rshared",
        "/var/lib/docker-plugins /other rslave",
        "/sockets /run/docker/plugins rbind",
        "/etc/hosts /etc/hosts rbind,ro",
        "/etc/resolv.conf /etc/resolv.conf rbind,ro",
    ];
    assert_eq!(Vec::from_iter(process.input.mounts.iter().map(show)), expected);
    assert_eq!((process.directories.len(), process.daemon_sockets.len()), (2, 1));
    let input = process.input;
    assert_eq!((input.namespaces.pid, input.namespaces.ipc), (Ns::Host, Ns::Own));
    assert_eq!(input.process.args, ["/serve", "-a"]);
    assert_eq!(input.process.rights.caps.len(), 16);
}

#[test]
fn restart_delays_double_until_a_stable_run() {
    let next = |previous, ran| restart::delay(Duration::from_millis(previous), Duration::from_secs(ran));
    let delays = [next(0, 0), next(100, 1), next(25_000, 0), next(25_000, 10)];
    assert_eq!(delays.map(|delay| delay.as_millis()), [100, 200, 30_000, 100]);
}

#[test]
fn malformed_configurations_and_settings_never_panic() {
    mutations(&[CONFIG], 4000, |input| {
        let Ok(config) = config::parse(input) else { return };
        assert!(!config.interface.socket.split('/').any(|part| part == ".."));
        assert_eq!(privileges::check(&config, &privileges::required(&config)), Ok(()));
        let initial = settings::initial(&config);
        assert_eq!(settings::upgraded(&config, &initial, &config), initial);
        if let Ok(process) = describe(&config, &initial, &paths(), "/") {
            let _ = ocispec::build(&process.input);
        }
    });
    let config = parsed(CONFIG);
    mutations(&["DEBUG=1", "state.source=/a", "args=a b"], 3000, |input| {
        let mut current = settings::initial(&config);
        let _ = settings::set(&config, &mut current, &String::from_utf8_lossy(input));
        assert!(current.env.contains(&"FIXED=1".to_owned()));
        assert_eq!(current.mounts[1..], config.mounts[1..]);
    });
}

#[test]
fn a_services_upgrade_keeps_the_settings_that_still_exist() {
    let config = crate::config::parse(br#"{"entrypoint": ["/p"], "interface": {"socket": "p.sock", "types": ["docker.volumedriver/1.0"]}, "env": [{"name": "A"}, {"name": "B"}]}"#).unwrap();
    let stored = ["A=1", "B=2", "GONE=3"].map(String::from);
    let (kept, dropped) = crate::settings::carried_over(&stored, &["B.value=4".into()], Some(&config));
    assert_eq!(kept, ["A=1"]);
    assert_eq!(dropped, ["GONE=3"]);
}
