//! Binds of `/var/lib/docker`.

use crate::managed_plugins::{engine, host};
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::eventually;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

/// A daemon with a `/var/lib` of its own and a file in the volume `db`. Returns the path of its `/var/lib/docker`.
fn isolated() -> (Engine, PathBuf) {
    let mut e = engine();
    let host = host(&mut e);
    let (lib, wrapper) = (host.dir().join("lib"), host.dir().join("shoald"));
    fs::create_dir(&lib).unwrap();
    let script = format!(
        "#!/bin/sh\nexec unshare --mount sh -ec 'mount --bind {} /var/lib; exec \"$@\"' sh \"$@\"\n",
        lib.display()
    );
    fs::write(&wrapper, script).unwrap();
    fs::set_permissions(&wrapper, PermissionsExt::from_mode(0o755)).unwrap();
    host.stop();
    host.wrapper = Some(wrapper);
    host.start();
    e.sh(&["-v", "db:/v"], "echo ours >/v/f");
    (e, lib.join("docker"))
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn dockers_paths_reach_our_volumes_and_logs() {
    let (mut e, dockers) = isolated();
    for (option, file) in [
        ("-v=/var/lib/docker/volumes/:/m", "/db/_data/f"),
        ("-v=/var/lib/docker:/m:ro", "/volumes/db/_data/f"),
        (
            "--mount=type=bind,src=/var/lib/docker/volumes/db/_data/f,dst=/m",
            "",
        ),
    ] {
        assert_eq!(e.sh(&[option], &format!("cat /m{file}")), "ours", "{option}");
    }
    let id = e.ok(&[
        "create",
        "-v=/var/lib/docker/volumes/db/_data:/m",
        IMAGE,
        "cat",
        "/m/f",
    ]);
    e.ok(&["volume", "prune", "-af"]);
    assert_eq!(e.ok(&["volume", "ls", "-qf", "dangling=true"]), "");
    assert!(e.code(&["volume", "rm", "db"]).2.contains("volume is in use"));
    assert_eq!(e.ok(&["start", "-a", &id]), "ours");

    let logs = ["-v=/var/lib/docker/containers:/m"];
    e.sh(
        &logs,
        &format!("grep ours /m/{id}/{id}-json.log && mkdir /m/positions"),
    );
    host(&mut e).stop();
    host(&mut e).start();
    e.sh(&logs, "test -d /m/positions");

    let address = host(&mut e).address.clone();
    e.ok(&["swarm", "init", "--advertise-addr", &address]);
    let mount = "--mount=type=bind,src=/var/lib/docker/volumes,dst=/m";
    e.ok(&[
        "service",
        "create",
        "-d",
        "--no-resolve-image",
        "--mode=global",
        mount,
        IMAGE,
        "touch",
        "/m/db/_data/task",
    ]);
    let written = host(&mut e).data_root().join("volumes/db/_data/task");
    eventually("the task writes", Duration::from_secs(60), || {
        written.exists().then_some(())
    });
    assert!(!dockers.exists());

    for script in ["true", "touch /m/own"] {
        e.sh(&["-v=/var/lib/docker/volumes/app/data:/m"], script);
        assert_eq!(
            e.sh(&["-v=/var/lib/docker/volumes:/m"], "cat /m/db/_data/f"),
            "ours"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn dockers_old_data_is_bound_with_a_warning() {
    let (e, dockers) = isolated();
    fs::create_dir_all(dockers.join("volumes/db/_data")).unwrap();
    fs::write(dockers.join("volumes/db/_data/f"), "old").unwrap();
    let (_, id, warning) = e.code(&[
        "create",
        "-v=/var/lib/docker/volumes/db:/m",
        IMAGE,
        "cat",
        "/m/_data/f",
    ]);
    assert!(warning.contains("Docker's old data"), "{warning}");
    assert_eq!(e.ok(&["start", "-a", &id]), "old");
    fs::remove_dir_all(&dockers).unwrap();
    e.ok(&["volume", "prune", "-af"]);
    assert_eq!(e.ok(&["start", "-a", &id]), "ours");
}
