//! `shoal service move`, `node drain --move-volumes`, `volume backup` and `restore`.

mod faults;
mod postgres;
mod standby;

use crate::across_nodes::{LIMIT, has, name, ok, sh, words};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, binary, eventually, run, run_ok};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Creates files with everything that a plain tar loses.
const CREATE: &str = r#"
import os, struct
acl = struct.pack('<I' + 'HHi' * 5, 2, 1, 6, -1, 2, 4, 7, 4, 4, -1, 16, 4, -1, 32, 0, -1)
os.mkdir('odd'); os.chdir('odd')
with open('sparse', 'wb') as f: f.seek(1 << 30); f.write(b'end')
os.link('sparse', 'link'); os.mkfifo('fifo'); os.symlink('/nowhere', 'symlink'); os.chown('sparse', 7, 8)
os.setxattr('sparse', 'system.posix_acl_access', acl); os.setxattr('sparse', 'user.a', b'b')
os.setxattr('.', 'system.posix_acl_default', acl); os.utime('sparse', ns=(1234567891, 9876543219))
"#;
const DESCRIBE: &str = r#"
import os
for name in ['odd', 'odd/sparse', 'odd/link', 'odd/fifo', 'odd/symlink']:
    s = os.lstat(name)
    xattrs = [(key, os.getxattr(name, key)) for key in sorted(os.listxattr(name, follow_symlinks=False))]
    print(s.st_mode, s.st_uid, s.st_gid, s.st_mtime_ns, xattrs, os.path.isfile(name) and (s.st_nlink, s.st_atime_ns, s.st_blocks < 99))
"#;

fn python(directory: &Path, script: &str) -> String {
    run_ok(
        Command::new("python3")
            .args(["-c", script])
            .current_dir(directory),
    )
}

pub(crate) fn shoal(host: &Host, line: &str) -> Command {
    let mut command = host.command(binary("shoal"));
    command
        .args(["-H", &host.url()])
        .args(words(line))
        .current_dir(host.dir());
    command
}

#[track_caller]
pub(crate) fn refused(host: &Host, line: &str, why: &str) {
    let out = run(&mut shoal(host, line));
    assert!(!out.status.success(), "{line} succeeded");
    has(&String::from_utf8_lossy(&out.stderr), why);
}

pub(crate) fn files(host: &Host, volume: &str) -> PathBuf {
    host.data_root().join("volumes").join(volume).join("_data")
}

/// The one host that has the volume `data`.
#[track_caller]
fn home(c: &Cluster) -> usize {
    let holders: Vec<_> = (0..c.hosts.len())
        .filter(|host| files(&c.hosts[*host], "data").exists())
        .collect();
    assert_eq!(holders.len(), 1, "hosts with the volume: {holders:?}");
    holders[0]
}

pub(crate) fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn data_moves_exactly_and_overwrites_nothing() {
    let c = Cluster::form(1, 1);
    c.sleepers(
        0,
        "db",
        1,
        &words("--mount src=data,dst=/data,volume-label=a=b --update-monitor 100ms"),
    );
    let (first, second, worker) = (&c.hosts[home(&c)], &c.hosts[1 - home(&c)], &c.hosts[1]);
    python(&files(first, "data"), CREATE);
    let original = python(&files(first, "data"), DESCRIBE);
    let is_exact = |host: &Host, volume: &str| {
        assert_eq!(python(&files(host, volume), DESCRIBE), original);
        assert_eq!(
            ok(host, &format!("volume inspect -f {{{{.Labels.a}}}} {volume}")),
            "b"
        );
    };
    let go = format!("service move db.1 {}", name(second));

    refused(worker, "service move db self", "SERVICE.SLOT");
    refused(worker, "service move db.2 self", "no such replica");
    refused(worker, "service move db.1 nowhere", "not found");
    refused(worker, "service move --cancel db.1", "not moving");
    let pids = c.pids(home(&c));
    ok(first, &format!("create --name other -v data:/data {IMAGE}"));
    refused(
        worker,
        &format!("node drain --move-volumes {}", name(first)),
        "also used by container",
    );
    ok(first, "rm other");
    // After the drain, which goes by the node's periodic report of its volumes.
    sh(
        second,
        &format!("run --rm -v data:/data {IMAGE}"),
        "echo mine > /data/file",
    );
    refused(worker, &go, "volume data already exists");
    assert_eq!(
        std::fs::read(files(second, "data").join("file")).unwrap(),
        b"mine\n"
    );
    ok(second, "volume rm data");
    assert_eq!(c.pids(home(&c)), pids, "a refused move restarts nothing");

    run_ok(shoal(worker, &go).arg("--detach"));
    run_ok(&mut shoal(worker, &go));
    is_exact(second, "data");
    assert_eq!(c.spread(0, "db"), [(name(&c.hosts[home(&c)]), 1)].into());
    has(&run_ok(&mut shoal(worker, &go)), "already on");
    has(&run_ok(&mut shoal(worker, "service explain db")), "moved from");
    has(&run_ok(&mut shoal(worker, "audit")), "move");
    run_ok(&mut shoal(
        worker,
        &format!("node drain --move-volumes {}", name(second)),
    ));
    is_exact(first, "data");
    assert_eq!(c.spread(0, "db"), [(name(&c.hosts[home(&c)]), 1)].into());
    refused(worker, &go, "drain");

    let backup = format!("volume backup -o data.tar {}/data", name(first));
    refused(second, &backup, "--live");
    run_ok(shoal(second, &backup).arg("--live"));
    refused(
        second,
        &format!("volume restore -f -i data.tar {}/data", name(first)),
        "in use",
    );
    run_ok(&mut shoal(second, "volume restore -i data.tar copy"));
    refused(second, "volume restore -i data.tar copy", "--force");
    std::fs::write(files(second, "copy").join("newer"), "").unwrap();
    python(
        second.dir(),
        "open('cut.tar', 'wb').write(open('data.tar', 'rb').read()[:-1536])",
    );
    refused(second, "volume restore -f -i cut.tar copy", "truncated");
    assert!(files(second, "copy").join("newer").exists());
    run_ok(&mut shoal(second, "volume restore -f -i data.tar copy"));
    assert!(!files(second, "copy").join("newer").exists());
    is_exact(second, "copy");
    eventually("nothing half restored is left", LIMIT, || {
        (second
            .data_root()
            .join("volumes")
            .read_dir()
            .unwrap()
            .flatten()
            .all(|entry| !entry.file_name().to_string_lossy().starts_with(".half")))
        .then_some(())
    });

    ok(
        second,
        &format!("run -d --name own --stop-signal KILL -v copy:/data {IMAGE} sleep 1000"),
    );
    let root = |host| {
        PathBuf::from(format!(
            "/proc/{}/root",
            ok(host, "inspect -f {{.State.Pid}} own")
        ))
    };
    python(&root(second), CREATE);
    let layer = python(&root(second), DESCRIBE);
    run_ok(&mut shoal(second, &format!("container move own {}", name(first))));
    is_exact(first, "copy");
    assert_eq!(python(&root(first), DESCRIBE), layer);
}
