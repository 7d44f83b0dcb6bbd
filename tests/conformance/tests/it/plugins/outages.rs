//! Volume plugins that fail for a while.

use super::Plugin;
use crate::managed_plugins::{engine, host};
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::eventually;
use std::fs;
use std::time::Duration;

impl Plugin {
    fn failing<T>(&self, methods: &[&str], work: impl FnOnce() -> T) -> T {
        let marks = || {
            methods
                .iter()
                .map(|method| self.root.join(format!(".fail-VolumeDriver.{method}")))
        };
        marks().for_each(|mark| fs::write(mark, "").unwrap());
        let result = work();
        marks().for_each(|mark| fs::remove_file(mark).unwrap());
        result
    }

    fn await_unmounts(&self, count: usize) {
        eventually("the plugin gets Unmount", Duration::from_secs(60), || {
            (self.asked("Unmount") >= count).then_some(())
        });
    }
}

/// The container `app` runs with the plugin's volume `vol`.
fn running(what: &str) -> (Engine, Plugin) {
    let e = engine();
    let plugin = Plugin::start(&e, what);
    e.ok(&["volume", "create", "-d", &plugin.name, "-o", "strict=1", "vol"]);
    e.ok(&[
        "run",
        "-d",
        "--name=app",
        "-v",
        "vol:/data",
        IMAGE,
        "sleep",
        "1000",
    ]);
    (e, plugin)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_failed_lookup_never_separates_container_and_volume() {
    let (mut e, plugin) = running("lookup");
    let has = |file: &str| plugin.root.join("vol").join(file).exists();
    plugin.failing(&["Get", "List"], || e.docker(&["volume", "inspect", "vol"]));
    e.ok(&["restart", "-t0", "app"]);
    e.ok(&["exec", "app", "touch", "/data/restarted"]);
    assert!(has("restarted"));
    assert_eq!((plugin.asked("Mount"), plugin.asked("Unmount")), (2, 1));

    plugin.failing(&["Get", "List"], || {
        e.sh(&["-v", "vol:/data"], "touch /data/second");
        host(&mut e).kill();
        host(&mut e).start();
    });
    e.ok(&["cp", "/etc/passwd", "app:/data/copied"]);
    assert!(has("second") && has("copied"));

    // An earlier release has forgotten the volume.
    e.ok(&["stop", "-t0", "app"]);
    host(&mut e).stop();
    fs::remove_file(host(&mut e).data_root().join("volumes/.plugin-volumes.json")).unwrap();
    host(&mut e).start();
    for command in [
        &["start", "app"][..],
        &["create", "-v", "vol:/www", IMAGE, "true"],
    ] {
        let (code, _, error) = plugin.failing(&["Mount"], || e.code(command));
        assert!(
            code != 0 && error.contains("the controller is down"),
            "{command:?}: {error}"
        );
    }
    e.ok(&["start", "app"]);
    e.ok(&["exec", "app", "cat", "/data/restarted"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_missed_or_refused_unmount_is_repeated() {
    let (mut e, plugin) = running("unmount");
    let socket = plugin.socket.clone();
    let hidden = socket.with_extension("hidden");
    fs::rename(&socket, &hidden).unwrap();
    e.ok(&["stop", "-t0", "app"]);
    // The next daemon has only the journal to go by.
    host(&mut e).kill();
    host(&mut e).start();
    fs::rename(&hidden, &socket).unwrap();
    plugin.await_unmounts(1);
    e.ok(&["start", "app"]);

    for (end, next) in [
        (["stop", "-t0", "app"], ["container", "start", "app"]),
        (["rm", "-f", "app"], ["volume", "rm", "vol"]),
    ] {
        plugin.failing(&["Unmount"], || {
            let before = plugin.asked("Unmount");
            e.ok(&end);
            plugin.await_unmounts(before + 2);
        });
        e.ok(&next);
    }
}
