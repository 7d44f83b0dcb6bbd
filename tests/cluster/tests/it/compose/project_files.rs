//! A project's folders and files travel with its stack, and data on a node is used in place.

use super::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, binary, run, run_ok};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::Path;
use std::process::Command;

const SHOP: &str = r#"
x-quick: &quick
  image: IMAGE
  restart: always
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
services:
  db:
    <<: *quick
    DATABASE
    volumes: ["./data:/var/lib/postgresql/data", "./initdb:/docker-entrypoint-initdb.d"]
  migrate: {image: IMAGE, command: ls /sql, volumes: ["./sql:/sql:ro"]}
  web:
    <<: *quick
    command: httpd -f -h /conf
    volumes: ["./conf:/conf:ro", "./server.key:/conf/keys/server.key:ro", "./large:/large:ro"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  writer: {<<: *quick, command: sleep 999, volumes: ["shared:/shared"]}
  reader: {<<: *quick, command: sleep 999, volumes: ["shared:/shared:ro"]}
volumes: {shared: }
"#;

/// How the database of [`SHOP`] runs, and the commands that add the row 2 and list all rows.
struct Database {
    keys: &'static str,
    init: &'static str,
    insert: &'static str,
    select: &'static str,
}

/// Like `initdb`, it accepts only an empty folder.
const STAND_IN: Database = Database {
    keys: r#"working_dir: /var/lib/postgresql/data
    command: sh -c '[ -s rows ] || { [ -z "$$(ls -A)" ] && cat /docker-entrypoint-initdb.d/* > rows; } && exec sleep 999'"#,
    init: "1\n",
    insert: "echo 2 >> rows",
    select: "cat rows",
};

const POSTGRES: Database = Database {
    keys: r#"image: shoal-test/postgres
    stop_signal: SIGINT
    environment: {POSTGRES_PASSWORD: secret}
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s}"#,
    init: "create table rows as select 1 as n;\n",
    insert: "psql -U postgres -c 'insert into rows values (2)'",
    select: "psql -U postgres -Atc 'select n from rows order by n'",
};

const DATA: &str = r#"
services:
  a:
    image: IMAGE
    command: sh -c 'echo started >> /data/log; exec sleep 999'
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
    volumes: ["./data:/data", "./site:/site", "./app.ini:/app.ini", "../shared:/shared:ro"]
"#;

fn write(project: &Project<'_>, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = project.dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

fn exec(host: &Host, service: &str, script: &str) -> String {
    host.docker_ok(&["exec", &format!("{service}.1"), "sh", "-c", script])
}

/// The same project in another folder, with other times.
fn checkout<'a>(project: &Project<'a>, release: &str) -> Project<'a> {
    let name = project.dir.file_name().unwrap().display();
    let copy = Project::new(project.host, &format!("{release}/{name}"), "");
    fs::remove_dir_all(&copy.dir).unwrap();
    run_ok(
        Command::new("cp")
            .args(["-r", "--preserve=mode,ownership"])
            .args([&project.dir, &copy.dir]),
    );
    copy
}

/// Makes `script` the `ssh` of [`over_ssh`].
pub(super) fn install_ssh(host: &Host, script: &str) {
    let program = host.dir().join("ssh/ssh");
    fs::create_dir_all(program.parent().unwrap()).unwrap();
    fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(program, Permissions::from_mode(0o755)).unwrap();
}

pub(super) fn dial_stdio(host: &Host) -> String {
    format!(
        "{} -H {} system dial-stdio",
        binary("shoal").display(),
        host.url()
    )
}

/// OpenSSH with keys of its own. Each connection starts a server on a pipe, so nothing listens.
fn install_openssh(host: &Host) {
    let dir = host.dir().join("ssh");
    let (shown, namespace) = (dir.display(), fs::read_link("/proc/self/ns/mnt").unwrap());
    install_ssh(host, &format!("exec /usr/bin/ssh -F {shown}/config \"$@\""));
    run_ok(
        Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(dir.join("key")),
    );
    let files = [
        (
            "known_hosts",
            format!("node {}", fs::read_to_string(dir.join("key.pub")).unwrap()),
        ),
        (
            "config",
            format!(
                "ProxyCommand unshare --mount sh {shown}/serve\nIdentityFile {shown}/key\nIdentitiesOnly yes\nIdentityAgent none\n\
             UserKnownHostsFile {shown}/known_hosts\nKexAlgorithms curve25519-sha256\nBatchMode yes\n"
            ),
        ),
        (
            "sshd_config",
            format!(
                "HostKey {shown}/key\nAuthorizedKeysFile {shown}/key.pub\nStrictModes no\nPermitUserRC no\nForceCommand {}\n",
                dial_stdio(host)
            ),
        ),
        (
            "serve",
            format!(
                "set -e\n[ \"$(readlink /proc/self/ns/mnt)\" != '{}' ]\nmount -t tmpfs tmpfs /run\nmkdir /run/sshd\n\
             exec /usr/sbin/sshd -i -f {shown}/sshd_config\n",
                namespace.display()
            ),
        ),
    ];
    files
        .iter()
        .for_each(|(name, text)| fs::write(dir.join(name), text).unwrap());
}

/// Runs `shoal stack LINE` on a client without a network, and returns whether it succeeded and what it printed.
pub(super) fn over_ssh(project: &Project<'_>, line: &str) -> (bool, String) {
    let path = format!(
        "{}/ssh:{}",
        project.host.dir().display(),
        std::env::var("PATH").unwrap()
    );
    let mut client = Command::new("unshare");
    client
        .arg("--net")
        .arg(binary("shoal"))
        .args(["-H", "ssh://root@node", "stack"])
        .env("PATH", path);
    let output = run(&mut project.inside(client, line));
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("$ shoal -H ssh://root@node stack {line}\n{text}");
    (output.status.success(), text)
}

fn a_shop_travels_and_survives_a_drain(c: &Cluster, host: &Host, database: &Database) {
    let shop = Project::new(host, "shop", &SHOP.replace("DATABASE", database.keys));
    fs::remove_file(shop.dir.join("conf")).unwrap();
    let large = "x".repeat(1100 << 10);
    write(
        &shop,
        &[
            ("initdb/1.sql", database.init),
            ("sql/first.sql", ""),
            ("conf/index.html", "one"),
            ("server.key", "key"),
            ("large", &large),
        ],
    );
    symlink("index.html", shop.dir.join("conf/link")).unwrap();
    for (name, mode) in [("server.key", 0o600), ("conf/index.html", 0o640)] {
        chown(shop.dir.join(name), Some(70), Some(71)).unwrap();
        fs::set_permissions(shop.dir.join(name), Permissions::from_mode(mode)).unwrap();
    }
    let stack = |project: &Project<'_>, line: &str| {
        let (succeeded, text) = over_ssh(project, line);
        assert!(succeeded, "{line}");
        text
    };
    let stored = |host: &Host| {
        host.docker_ok(&["images", "-aq", "--filter", "label=shoal.project-files"])
            .lines()
            .count()
    };
    stack(&shop, "diff");
    assert_eq!(c.hosts.iter().map(stored).sum::<usize>(), 0, "diff sends nothing");
    assert!(stack(&shop, DEPLOY).contains("Sent ./conf"));
    assert!(
        c.hosts.iter().all(|host| stored(host) == 4),
        "each node has a standby copy"
    );
    let mounts = "{{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Type}} {{end}}";
    assert!(
        !host
            .docker_ok(&["service", "inspect", "-f", mounts, "shop_db", "shop_web"])
            .contains("bind")
    );
    let web =
        "stat -c %u:%g:%a /conf/index.html /conf/keys/server.key; wc -c < /large; wget -qO- 127.0.0.1/link";
    assert_eq!(exec(host, "shop_web", web), "70:71:640\n70:71:600\n1126400\none");
    exec(host, "shop_db", database.insert);
    exec(host, "shop_writer", "echo kept > /shared/file");

    let second = checkout(&shop, "second");
    for name in ["sql", "sql/first.sql"] {
        chown(second.dir.join(name), Some(1001), Some(1001)).unwrap();
    }
    let unchanged = || {
        let text = stack(&second, DEPLOY);
        assert!(text.contains("is up to date") && !text.contains("Sent"));
    };
    assert!(shop.restarted_by(unchanged).is_empty());
    write(&second, &[("sql/second.sql", ""), ("conf/index.html", "two")]);
    assert_eq!(
        shop.restarted_by(|| drop(stack(&second, DEPLOY))),
        ["shop_migrate", "shop_web"]
    );
    shop.await_log("second.sql");
    assert_eq!(exec(host, "shop_web", "cat /conf/link"), "two");
    for host in &c.hosts {
        host.docker_ok(&["image", "prune", "-f"]);
        assert_eq!(stored(host), 6, "a rollback needs the previous files");
    }
    stack(&second, "rollback --timeout 3m");
    assert_eq!(exec(host, "shop_web", "cat /conf/link"), "one");

    let node_of = |service: &str| {
        host.docker_ok(&[
            "service",
            "ps",
            "-f",
            "desired-state=running",
            "--format",
            "{{.Node}}",
            service,
        ])
    };
    let node = node_of("shop_db");
    run_ok(&mut host.shoal_command(&["node", "drain", "--move-volumes", &node]));
    assert!(stack(&shop, DEPLOY).contains("is up to date"));
    assert_ne!(node_of("shop_db"), node);
    assert_eq!(exec(host, "shop_db", database.select), "1\n2");
    assert_eq!(exec(host, "shop_reader", "cat /shared/file"), "kept");
    assert_eq!(exec(host, "shop_web", "cat /conf/link"), "one");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn project_folders_travel_over_ssh_and_survive_a_drain() {
    let c = Cluster::form(1, 2);
    // A worker, which forwards the uploads.
    let host = &c.hosts[1];
    install_ssh(host, &format!("exec {}", dial_stdio(host)));
    a_shop_travels_and_survives_a_drain(&c, host, &STAND_IN);
}

#[test]
#[ignore = "needs the PostgreSQL image and sshd"]
fn postgres_in_a_project_folder_survives_a_drain() {
    let c = Cluster::form(3, 0);
    let host = &c.hosts[0];
    host.docker_ok(&[
        "load",
        "-i",
        &std::env::var("SHOAL_TEST_POSTGRES").expect("SHOAL_TEST_POSTGRES"),
    ]);
    install_openssh(host);
    a_shop_travels_and_survives_a_drain(&c, host, &POSTGRES);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn folders_are_used_in_place_or_seeded_or_refused() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let app = Project::new(host, "app", DATA);
    write(
        &app,
        &[
            ("site/a", "1"),
            ("site/b", "1"),
            ("app.ini", "1"),
            ("../shared/s", "s"),
        ],
    );
    app.docker("compose up -d");
    host.docker_ok(&[
        "exec",
        "app-a-1",
        "sh",
        "-c",
        "until [ -s /data/log ]; do sleep 0.05; done",
    ]);
    app.docker("compose down");
    app.expect(
        DEPLOY,
        0,
        &[
            "./data is used in place",
            "./site is copied into the volume app_bind.site",
            "Sent ../shared",
        ],
    );
    let starts = || {
        fs::read_to_string(app.dir.join("data/log"))
            .unwrap()
            .lines()
            .count()
    };
    exec(host, "app_a", "echo -n task | tee /site/b /site/own");
    assert_eq!(starts(), 2);

    let second = checkout(&app, "second");
    fs::remove_dir_all(second.dir.join("data")).unwrap();
    write(
        &second,
        &[
            ("site/a", "2"),
            ("site/b", "2"),
            ("app.ini", "2"),
            ("../shared/s", "s"),
        ],
    );
    second.expect(
        &format!("{DEPLOY} --skip-conflicting-files"),
        0,
        &["warning: app_a: /site: the project's changes to b were not applied"],
    );
    assert_eq!(
        exec(host, "app_a", "cat /site/* /app.ini /shared/s"),
        "2tasktask2s"
    );
    assert_eq!(starts(), 3);
    assert!(app.restarted_by(|| bad_input_changes_nothing(&second)).is_empty());

    let files = host.docker_ok(&["images", "-aq", "--filter", "label=shoal.project-files"]);
    let refusal = host.docker_err(&["run", files.lines().next().unwrap(), "/files/a"]);
    assert!(refusal.contains("cannot be run"), "{refusal}");
    second.expect("rm app", 0, &[]);
    second.expect(DEPLOY, 0, &["./data is used in place"]);
    assert_eq!(exec(host, "app_a", "cat /site/*"), "2tasktask");
    assert_eq!(starts(), 4);
}

fn bad_input_changes_nothing(app: &Project<'_>) {
    let bad = app.dir.join("site/bad");
    let sized = |path: &Path, bytes| fs::File::create(path).unwrap().set_len(bytes).unwrap();
    let cases: [(&dyn Fn(&Path), &str); 5] = [
        (
            &|path| symlink("../../outside", path).unwrap(),
            "./site/bad leads out of the project",
        ),
        (
            &|path| symlink("/etc/hostname", path).unwrap(),
            "./site/bad leads out of the project",
        ),
        (
            &|path| drop(std::os::unix::net::UnixListener::bind(path).unwrap()),
            "./site/bad is a socket",
        ),
        (&|path| sized(path, 2 << 30), "more than 1024 MiB"),
        (&|path| sized(path, 101 << 20), "--allow-large-files"),
    ];
    for (make, phrase) in cases {
        make(&bad);
        app.expect(DEPLOY, 1, &["services.a.volumes", "./site", phrase]);
        fs::remove_file(&bad).unwrap();
    }
    // The connection ends after the first MiB.
    let mut noise = std::io::Read::take(fs::File::open("/dev/urandom").unwrap(), 8 << 20);
    std::io::copy(&mut noise, &mut fs::File::create(&bad).unwrap()).unwrap();
    install_ssh(
        app.host,
        &format!("stdbuf -o0 head -c 1M | {}", dial_stdio(app.host)),
    );
    let (succeeded, text) = over_ssh(app, DEPLOY);
    assert!(!succeeded && text.contains("services.a.volumes: could not send ./site"));
    write(app, &[(".shoalignore", "site/bad")]);
    app.expect(DEPLOY, 0, &["is up to date"]);
}
