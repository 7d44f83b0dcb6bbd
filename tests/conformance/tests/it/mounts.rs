//! What lies over what, whose it is, and what follows the host.

use serde_json::json;
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::run_ok;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// A folder of the host's; gone with it.
struct Folder(std::path::PathBuf);

impl Folder {
    fn new(e: &Engine) -> Folder {
        let dir = std::env::temp_dir().join(format!("{}-mounts", e.prefix));
        std::fs::create_dir_all(&dir).unwrap();
        Folder(dir)
    }

    fn at(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_engine_s_mounts_among_the_user_s() {
    let e = Engine::start();
    let volume = e.name("conf");
    let three = "cat /etc/hostname && grep -q localhost /etc/hosts && grep -q nameserver /etc/resolv.conf && echo all";
    let filled = format!("{volume}:/etc");
    for over in [["-v", &filled], ["--tmpfs", "/etc"], ["--tmpfs", "/etc:ro"]] {
        let out = e.sh(&["--hostname", "me", over[0], over[1]], three);
        assert_eq!(out, "me\nall", "{over:?}");
    }
    let closed = "touch /etc/x 2>&1 | grep -c 'Read-only file system'";
    assert_eq!(e.sh(&["--tmpfs", "/etc:ro"], closed), "1");
    e.ok(&["volume", "rm", &volume]);
    // The terminal's console, not the host's.
    let major = e.sh(&["-t", "-v", "/dev:/dev"], "stat -c %t /dev/console");
    assert_eq!(major.trim(), "88", "a pseudo-terminal");
    let write = "for f in hosts hostname resolv.conf; do (echo x >> /etc/$f) 2>&1 | grep -c 'Read-only file system'; done";
    assert_eq!(e.sh(&["--read-only"], write), "1\n1\n1");
    assert_eq!(e.sh(&["--read-only", "--privileged"], write), "1\n1\n1");
    // Without a mode of its own a tmpfs has that of the image's folder, each time.
    let name = e.name("modes");
    e.ok(&[
        "create",
        "--name",
        &name,
        "--tmpfs",
        "/root",
        "--tmpfs",
        "/new",
        "--tmpfs",
        "/www:mode=700",
        IMAGE,
        "stat",
        "-c",
        "%a",
        "/root",
        "/new",
        "/www",
    ]);
    for _ in 0..2 {
        let modes = e.ok(&["start", "-a", &name]);
        assert_eq!(modes.lines().collect::<Vec<_>>(), ["755", "1777", "700"]);
    }
    e.ok(&["rm", &name]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn security_options_of_mounts_and_calls() {
    let e = Engine::start();
    let dir = Folder::new(&e);
    let profile = dir.at("deny.json");
    let deny = json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}]});
    std::fs::write(&profile, deny.to_string()).unwrap();
    let out = e.sh(
        &["--privileged", "--security-opt", &format!("seccomp={profile}")],
        "mkdir /x 2>&1 || true",
    );
    assert!(out.contains("Operation not permitted"), "{out}");
    let group = "d=/sys/fs/cgroup; [ -d $d/pids ] && d=$d/pids; mkdir $d/x 2>/dev/null && rmdir $d/x && echo made || echo refused";
    assert_eq!(e.sh(&[], group), "refused");
    assert_eq!(e.sh(&["--security-opt", "writable-cgroups=true"], group), "made");
    let odd = e.api(
        "POST",
        "/v1.44/containers/create",
        Some(&json!({"Image": IMAGE, "HostConfig": {"SecurityOpt": ["writable-cgroups=maybe"]}})),
    );
    assert_eq!(
        (odd.status, odd.message().as_str()),
        (400, "invalid --security-opt 2: \"writable-cgroups=maybe\"")
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn volumes_of_others_and_parts_of_them() {
    let e = Engine::start();
    let [src, user] = ["src", "user"].map(|name| e.name(name));
    e.ok(&["run", "--name", &src, "-v", "/d", IMAGE, "true"]);
    e.ok(&["run", "--name", &user, "--volumes-from", &src, IMAGE, "true"]);
    let volume = e.ok(&["inspect", "-f", "{{(index .Mounts 0).Name}}", &user]);
    e.ok(&["rm", "-v", &src]);
    e.ok(&["volume", "inspect", &volume]);
    e.ok(&["rm", "-v", &user]);
    assert_ne!(
        e.code(&["volume", "inspect", &volume]).0,
        0,
        "its last container is gone"
    );

    let site = e.name("site");
    let whole = format!("{site}:/v");
    let make = "mkdir -p /v/releases/2 /v/empty; echo two > /v/releases/2/page; ln -s releases/2 /v/current; ln -s /etc /v/out";
    e.sh(&["-v", &whole], make);
    let part = |path: &str, at: &str| format!("type=volume,src={site},dst={at},volume-subpath={path}");
    assert_eq!(e.sh(&["--mount", &part("current", "/x")], "cat /x/page"), "two");
    // As an empty volume an empty folder gets what the image has there.
    assert_eq!(
        e.sh(&["--mount", &part("empty", "/www")], "cat /www/index.html"),
        "hello"
    );
    assert_eq!(e.sh(&["-v", &whole], "cat /v/empty/index.html"), "hello");
    let (code, _, err) = e.code(&["run", "--rm", "--mount", &part("out", "/x"), IMAGE, "true"]);
    assert!(
        code != 0 && err.contains("path concatenation escapes the base directory"),
        "{err}"
    );

    // Filled before the first start, and while it runs, though its root is read-only.
    let dir = Folder::new(&e);
    std::fs::write(dir.at("f"), "copied").unwrap();
    let data = format!("{site}:/data");
    let name = e.name("ro");
    e.ok(&[
        "create",
        "--name",
        &name,
        "--read-only",
        "-v",
        &data,
        IMAGE,
        "sleep",
        "1000",
    ]);
    e.ok(&["cp", &dir.at("f"), &format!("{name}:/data/before")]);
    e.ok(&["start", &name]);
    e.ok(&["cp", &dir.at("f"), &format!("{name}:/data/while")]);
    assert_eq!(
        e.ok(&["exec", &name, "cat", "/data/before", "/data/while"]),
        "copiedcopied"
    );
    let (_, _, err) = e.code(&["cp", &dir.at("f"), &format!("{name}:/www/x")]);
    assert!(err.contains("container rootfs is marked read-only"), "{err}");
    e.ok(&["rm", "-f", &name]);
    e.ok(&["volume", "rm", &site]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn binds_of_what_is_missing_and_of_the_whole_host() {
    let mut e = Engine::start();
    let Some(host) = e.host() else { return };
    // Mounts propagate only from a shared root, which this machine may not have.
    let script = r#"exec unshare --mount sh -ec 'mount --make-rshared /; exec "$@"' sh "$@""#;
    crate::nested_daemon::wrap_daemon(host, script);
    host.start();
    let namespace = format!("--mount=/proc/{}/ns/mnt", host.daemon_pid().unwrap());
    let dir = Folder::new(&e);
    let disk = dir.at("disk");
    std::fs::create_dir(&disk).unwrap();
    let name = e.name("disk");
    e.ok(&[
        "create",
        "--name",
        &name,
        "--mount",
        &format!("type=bind,src={disk},dst=/d"),
        IMAGE,
        "true",
    ]);
    e.ok(&["start", "-a", &name]);
    std::fs::remove_dir(&disk).unwrap();
    let (code, _, err) = e.code(&["start", "-a", &name]);
    assert!(
        code != 0 && err.contains(&format!("bind source path does not exist: {disk}")),
        "{err}"
    );
    assert!(
        !std::path::Path::new(&disk).exists(),
        "nothing is made in its place"
    );
    e.ok(&["rm", &name]);
    let made = dir.at("made/by/v");
    e.sh(&["-v", &format!("{made}:/d")], "touch /d/x");
    let mode = std::fs::metadata(&made).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o755);

    // An agent that sees the whole host sees what is mounted later, and lets go of what is unmounted.
    let root = e.host().unwrap().data_root().display().to_string();
    let refused = e.code(&["create", "-v", &format!("{root}:/r:rprivate"), IMAGE]).2;
    assert!(refused.contains("must use either propagation mode"), "{refused}");
    let agent = e.name("agent");
    e.ok(&[
        "run",
        "-d",
        "--name",
        &agent,
        "-v",
        "/:/host:ro",
        IMAGE,
        "sleep",
        "1000",
    ]);
    let word = e.ok(&["inspect", "-f", "{{(index .Mounts 0).Propagation}}", &agent]);
    assert_eq!(word, "rslave");
    let later = dir.at("later");
    std::fs::create_dir(&later).unwrap();
    run_ok(Command::new("nsenter").args([&namespace, "--setuid=0", "mount", "-t", "tmpfs", "later", &later]));
    let seen = e
        .code(&["exec", &agent, "grep", "-c", "^later ", "/proc/mounts"])
        .1;
    run_ok(Command::new("nsenter").args([&namespace, "--setuid=0", "umount", &later]));
    let left = e
        .code(&["exec", &agent, "grep", "-c", "^later ", "/proc/mounts"])
        .1;
    assert_eq!((seen.as_str(), left.as_str()), ("1", "0"));
    e.ok(&["rm", "-f", &agent]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn only_the_containers_own_proc_refuses_binds() {
    let e = Engine::start();
    let metricbeat = ["-v", "/:/hostfs:ro", "-v", "/proc:/hostfs/proc:ro"];
    assert_eq!(e.sh(&metricbeat, "cat /hostfs/proc/sys/kernel/ostype"), "Linux");
    let folder = Folder::new(&e);
    std::os::unix::fs::symlink("/proc/sys", folder.at("link")).unwrap();
    let bind = |target: &str| format!("{}:{target}", folder.0.display());
    for target in ["/proc/sys", "/in/link"] {
        let (code, _, error) = e.code(&[
            "run",
            "--rm",
            "-v",
            &bind("/in"),
            "-v",
            &bind(target),
            IMAGE,
            "true",
        ]);
        assert!(code != 0 && error.contains("error mounting"), "{target}: {error}");
    }
}
