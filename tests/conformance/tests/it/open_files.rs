//! The default limit on open files. The harness starts each daemon with the customary soft limit of 1,024.

use nix::sys::resource::{Resource, getrlimit};
use shoal_tests_conformance::IMAGE;
use shoal_tests_harness::{World, busybox_tar, eventually};
use std::time::Duration;

/// Four clients share the connections, so that only the server needs a descriptor for each.
const SERVER: &str = "
import os, socket, sys
count, held = int(sys.argv[1]), []
server = socket.create_server(('0.0.0.0', 80), backlog=4096)
server.settimeout(60)
for client in range(4):
    if os.fork() == 0:
        held = [socket.create_connection((f'127.0.0.{client + 1}', 80)) for _ in range(count // 4)]
        held[0].recv(1)
        os._exit(0)
while len(held) < count:
    held.append(server.accept()[0])
print(len(held))
";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_server_holds_20000_connections_by_default() {
    let mut world = World::new();
    let mut host = world.host();
    host.start();
    host.docker_ok(&["import", &busybox_tar().display().to_string(), IMAGE]);
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
    let soft = hard.min(65_536).to_string();
    let check = ["--health-cmd=ulimit -n", "--health-interval=100ms"];
    host.docker_ok(&[
        "run",
        "-d",
        "--name=idle",
        check[0],
        check[1],
        IMAGE,
        "sleep",
        "999",
    ]);
    assert_eq!(host.docker_ok(&["exec", "idle", "sh", "-c", "ulimit -n"]), soft);
    let format = "{{range .State.Health.Log}}{{.Output}}{{end}}";
    let checked = eventually("a health check has run", Duration::from_secs(30), || {
        let log = host.docker_ok(&["inspect", "-f", format, "idle"]);
        log.lines().next().map(String::from)
    });
    assert_eq!(checked, soft);

    // No process gets beyond the machine's hard limit.
    let count = (hard.min(20_008) / 4 * 4 - 8).to_string();
    let folders = ["/usr", "/lib", "/lib64"].into_iter();
    let folders = folders.filter(|folder| std::path::Path::new(folder).exists());
    let mounts: Vec<_> = folders
        .map(|folder| format!("--volume={folder}:{folder}:ro"))
        .collect();
    let mut run = vec!["run", "--rm", "--network=none"];
    run.extend(mounts.iter().map(String::as_str));
    run.extend([IMAGE, "/usr/bin/python3", "-I", "-c", SERVER, &count]);
    assert_eq!(host.docker_ok(&run), count);
    println!("{count} connections");
}
