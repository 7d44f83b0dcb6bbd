//! `shoal user`: access over TLS with the stock CLI, on a single host and in a swarm.

use crate::across_nodes::{has, words};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, User, World, docker, eventually, run, run_ok};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(10);
const ADMIN: &[&str] = &["--role", "admin"];
const NAME: &[&str] = &["info", "--format", "{{.Name}}"];
const UNKNOWN: &str = "does not belong to a user";

fn shoal(host: &Host, line: &str) -> Command {
    let mut command = host.shoal_command(&[]);
    command.args(words(line)).current_dir(host.dir());
    command
}

/// Standard error of a command that must exit with success or not.
fn stderr(command: &mut Command, succeeds: bool) -> String {
    let out = run(command);
    let text = String::from_utf8_lossy(&out.stderr).into_owned();
    assert_eq!(out.status.success(), succeeds, "{command:?}: {text}");
    text
}

fn listens(host: &Host) -> bool {
    host.within(|| std::net::TcpStream::connect("127.0.0.1:2376").is_ok())
}

fn await_access(user: &User, host: &Host) {
    eventually("the user gets in", LIMIT, || {
        user.docker(host, &["ps"]).status.success().then_some(())
    });
}

/// Whether the daemon of `host` shows a certificate that is valid for `name`.
fn is_valid_for(user: &User, host: &Host, name: &str) -> bool {
    let mut curl = host.command("curl");
    curl.args(words(
        "-sf --noproxy * --cacert ca.pem --cert cert.pem --key key.pem --connect-to ::127.0.0.1:2376",
    ));
    let out = run(curl
        .arg(format!("https://{name}/_ping"))
        .current_dir(&user.certificates));
    assert!(matches!(out.status.code(), Some(0 | 60)), "curl: {}", out.status);
    out.status.success()
}

/// Starts a client and waits for its first line.
fn stream(user: &User, host: &Host, line: &str) -> Child {
    let mut command = user.docker_command(host, &[]);
    command
        .args(words(line))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let mut first = String::new();
    BufReader::new(child.stdout.as_mut().unwrap())
        .read_line(&mut first)
        .unwrap();
    assert!(
        !first.is_empty() && child.try_wait().unwrap().is_none(),
        "{line} ended"
    );
    child
}

fn await_end(child: &mut Child) {
    eventually("the stream ends", LIMIT, || child.try_wait().unwrap());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_single_host_serves_users_while_it_has_any() {
    let mut world = World::new();
    let mut host = world.host();
    host.start();
    assert!(!listens(&host));
    assert_eq!(run_ok(&mut shoal(&host, "whoami")), "root (admin)");
    for (line, error) in [
        ("user add ci --role deployer", "needs at least one --stack"),
        ("user add ci --role boss", "unknown role"),
        ("user add a/b --role admin", "invalid user name"),
        ("user add ci --role admin -o missing/ci.tar", "could not create"),
        ("user rm ci", "user ci not found"),
    ] {
        has(&stderr(&mut shoal(&host, line), false), error);
    }
    // The reader has gone, as `docker context import` does for a name that is taken.
    let mut unread = shoal(&host, "user add ann --role admin");
    unread.stdout(std::io::pipe().unwrap().1);
    has(&stderr(&mut unread, false), "could not write the context");
    assert_eq!(run_ok(&mut shoal(&host, "user ls -q")), "");
    let taken = host.within(|| std::net::TcpListener::bind("0.0.0.0:2376").unwrap());
    has(
        &stderr(&mut shoal(&host, "user add ann --role admin"), false),
        "--users-addr",
    );
    drop(taken);

    let ann = host.add_user("ann", ADMIN);
    assert_eq!(run_ok(&mut ann.context_command(&host, NAME)), "host1");
    assert_eq!(
        run_ok(ann.command_at(&host, "localhost:2376", docker()).args(NAME)),
        "host1"
    );
    assert!(is_valid_for(&ann, &host, "host1") && !is_valid_for(&ann, &host, "host2"));
    has(
        &stderr(&mut shoal(&host, "user add ann --role viewer"), false),
        "already exists",
    );
    run_ok(&mut shoal(
        &host,
        "user add ci --role deployer --stack shop --stack b* --expires 30d -o ci.tar",
    ));
    for file in [
        host.dir().join("ci.tar"),
        host.data_root().join("users.json"),
        host.data_root().join("users-tls.json"),
    ] {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    let listed = run_ok(&mut shoal(
        &host,
        "user ls --format {{.Name}}|{{.Role}}|{{.Stacks}}|{{.ExpiresAt}}",
    ));
    assert_eq!(listed, "ann|admin||never\nci|deployer|shop,b*|in 4 weeks");

    host.kill();
    host.start();
    await_access(&ann, &host);
    let brief = host.add_user("brief", &["--role", "admin", "--expires", "3s"]);
    host.docker_ok(&["volume", "create", "data"]);
    await_end(&mut stream(&brief, &host, "events --since 1h"));
    has(&brief.docker_err(&host, &["ps"]), "has expired");

    run_ok(&mut ann.shoal_command(&host, &["user", "rm", "ann"]));
    let second = host.add_user("ann", ADMIN);
    has(&ann.docker_err(&host, &["ps"]), UNKNOWN);
    second.docker_ok(&host, &["ps"]);
    run_ok(&mut shoal(&host, "user rm ann ci brief"));
    assert!(!listens(&host));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn init_keeps_the_hosts_users_and_join_and_leave_end_them() {
    let mut world = World::new();
    let (mut first, mut second) = (world.host(), world.host());
    first.start();
    second.start();
    let (ann, bob) = (first.add_user("ann", ADMIN), second.add_user("bob", ADMIN));
    ann.docker_ok(&first, &["swarm", "init", "--advertise-addr", &first.address]);
    let token = ann.docker_ok(&first, &["swarm", "join-token", "-q", "worker"]);
    second.docker_ok(&[
        "swarm",
        "join",
        "--token",
        &token,
        &format!("{}:2377", first.address),
    ]);
    await_access(&ann, &second);
    bob.docker_err(&second, &["ps"]);
    assert_eq!(run_ok(&mut shoal(&second, "user ls -q")), "ann");
    for (host, args) in [
        (&second, &["swarm", "leave"][..]),
        (&first, &["swarm", "leave", "--force"]),
    ] {
        host.docker_ok(args);
        assert_eq!(run_ok(&mut shoal(host, "user ls -q")), "");
        eventually("the listener closes", LIMIT, || (!listens(host)).then_some(()));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_user_reaches_every_node_until_it_is_removed() {
    let mut c = Cluster::form(2, 2);
    let (manager, worker) = (&c.hosts[0], &c.hosts[2]);
    // The worker's second address stands for a public one.
    run_ok(
        worker
            .command("ip")
            .args(words("address add 10.0.0.200/32 dev eth0")),
    );
    let ann = worker.add_user("ann", ADMIN);
    assert!(!is_valid_for(&ann, worker, "10.0.0.200"));
    let keeper = worker.add_user("keeper", &["--role", "admin", "--host", "10.0.0.200"]);
    assert_eq!(run_ok(&mut keeper.context_command(manager, NAME)), "host3");
    for (host, name) in c.hosts.iter().zip(["host1", "host2", "host3", "host4"]) {
        assert_eq!(ann.docker_ok(host, NAME), name);
        assert!(is_valid_for(&ann, host, name));
    }
    worker.add_user("other", &["--role", "admin", "--host", &manager.address]);
    assert!(!is_valid_for(&ann, worker, &manager.address) && !is_valid_for(&ann, &c.hosts[3], "10.0.0.200"));
    assert_eq!(ann.docker_ok(worker, &["node", "ls", "-q"]).lines().count(), 4);
    for path in ["/swarm", "/info", "/shoal/users"] {
        assert!(!manager.api("GET", path, None).text().contains("PRIVATE KEY"));
    }
    let saved = std::fs::read_to_string(worker.data_root().join("swarm/agent/managers.json")).unwrap();
    assert!(saved.contains("keeper") && !saved.contains("PRIVATE KEY"));

    let own = manager.data_root().join("swarm/certificates/swarm-node.pem");
    let mut as_node = ann.docker_command(worker, &[]);
    as_node
        .arg("--tlscert")
        .arg(&own)
        .arg("--tlskey")
        .arg(&own)
        .arg("ps");
    has(&stderr(&mut as_node, false), UNKNOWN);
    has(
        &worker.api("GET", "/shoal/audit", None).text(),
        "connect: unknown certificate",
    );

    manager.docker_ok(&[
        "run",
        "-d",
        "--name",
        "one",
        IMAGE,
        "sh",
        "-c",
        "echo up; sleep 1000",
    ]);
    let mut streams = [
        stream(&ann, manager, "logs -f one"),
        stream(&ann, manager, "events --since 1h"),
        stream(&ann, manager, "exec -i one cat /etc/hostname -"),
        stream(&ann, worker, "exec -i host1/one cat /etc/hostname -"),
    ];
    let mut kept = stream(&keeper, manager, "logs -f one");
    c.hosts[3].kill();
    let warning = stderr(&mut shoal(&c.hosts[1], "user rm ann"), true);
    has(&warning, "no confirmation from host4:");
    for host in &c.hosts[..3] {
        has(&ann.docker_err(host, &["ps"]), UNKNOWN);
    }
    streams.iter_mut().for_each(await_end);
    assert!(kept.try_wait().unwrap().is_none());
    c.hosts[3].start();
    await_access(&keeper, &c.hosts[3]);
    eventually("the removal arrives", LIMIT, || {
        (!ann.docker(&c.hosts[3], &["ps"]).status.success()).then_some(())
    });

    // Without a quorum, users and certificate come from the disk.
    c.hosts[0].kill();
    await_end(&mut kept);
    for host in &mut c.hosts[1..3] {
        host.kill();
        host.start();
        await_access(&keeper, host);
        has(&ann.docker_err(host, &["ps"]), UNKNOWN);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn tlsverify_keeps_its_port_and_its_clients_are_admins() {
    let mut world = World::new();
    let mut host = world.host();
    let mut openssl = Command::new("openssl");
    openssl.args(words(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=carol \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    ));
    run_ok(openssl.current_dir(host.dir()));
    let files = [
        ("tlscacert", "cert.pem"),
        ("tlscert", "cert.pem"),
        ("tlskey", "key.pem"),
    ];
    let mut tls = files
        .map(|(flag, file)| format!("--{flag}={}", host.dir().join(file).display()))
        .to_vec();
    tls.extend(["--tlsverify", "-H", "tcp://127.0.0.1:2376"].map(str::to_owned));
    host.args.clone_from(&tls);
    host.start();
    let mut whoami = host.command(shoal_tests_harness::binary("shoal"));
    assert_eq!(run_ok(whoami.args(&tls).arg("whoami")), "carol (admin)");
    let ann = host.add_user("ann", ADMIN);
    has(
        &run_ok(&mut ann.context_command(&host, &["context", "inspect"])),
        ":2378",
    );
    assert_eq!(run_ok(&mut ann.context_command(&host, NAME)), "host1");
}
