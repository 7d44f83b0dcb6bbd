//! `shoal swarm up`.

use super::servers::{Servers, TIMEOUT};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use shoal_tests_harness::{binary, docker, eventually, run_ok};
use std::fs;
use std::net::UdpSocket;
use std::process::Stdio;

const UNCHANGED: &str = "No host was changed";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_interrupted_command_is_finished_and_the_cluster_grows() {
    let servers = Servers::new(4);
    // The default source, and one whose name would be shell code.
    servers.release("target/package", env!("CARGO_PKG_VERSION"), "");
    servers.release("it's;$(new)", "9.0.0", "echo shoald 9.0.0, commit 1; exit");
    servers.on(1, "touch /run/test/hold");
    servers.on(2, "touch /run/test/hold; echo 'echo welcome' >/etc/ssh/sshrc");
    let two = "swarm up admin@host1 root@host2:2222";
    let command = servers
        .command(binary("shoal"), two)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    eventually("the installer runs", TIMEOUT, || {
        (1..=2)
            .all(|number| servers.on(number, "ls /run/test").contains("installs"))
            .then_some(())
    });
    kill(Pid::from_raw(command.id().cast_signed()), Signal::SIGINT).unwrap();
    let output = command.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("Repeat the command"));
    servers.on(1, "rm /run/test/hold");
    servers.on(2, "rm /run/test/hold");
    assert!(servers.shoal(two).contains("Nodes: 2, managers: 1"));
    assert_eq!(servers.on(2, "cat /run/test/installs"), "started");

    servers.refuses(
        "swarm up --from it's;$(new) host1 host3",
        &["host3: its package has Shoal 9.0.0", UNCHANGED],
    );
    servers.refuses(
        "swarm up host3 host4 host1",
        &["host1: it is already in another cluster", UNCHANGED],
    );
    assert!(
        servers
            .shoal(&format!("{two} host3"))
            .contains("Nodes: 3, managers: 3")
    );
    assert!(
        servers
            .shoal("swarm up host3 host4")
            .contains("Nodes: 4, managers: 3")
    );
    assert_eq!(servers.shoal(two).matches("no change").count(), 2);

    let stock = |line| run_ok(&mut servers.command(docker(), line));
    assert_eq!(stock("context ls -q"), "default\nswarm");
    assert_eq!(
        stock("--context swarm node ls --format {{.Status}}"),
        ["Ready"; 4].join("\n")
    );

    servers.on(4, "shoal swarm leave; shoal swarm init");
    servers.refuses(
        "swarm up host1 host4",
        &["host4: it is in another cluster", UNCHANGED],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_context_works_with_ssh_settings_for_interactive_logins() {
    let servers = Servers::new(1);
    servers.release("target/package", env!("CARGO_PKG_VERSION"), "");
    let home = servers.laptop.dir();
    servers.configure_ssh("ControlPath shared-%r");
    // The user's open login, from before the group docker. It ends with its input.
    let mut login = servers
        .command("ssh", "-M admin@host1 cat")
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    eventually("the login is shared", TIMEOUT, || {
        home.join("shared-admin").exists().then_some(())
    });
    servers.configure_ssh(
        "RemoteCommand tmux\nRequestTTY force\nPermitLocalCommand yes\nLocalCommand echo title",
    );
    fs::create_dir(home.join(".docker")).unwrap();
    fs::write(home.join(".docker/config.json"), r#"{"currentContext": "gone"}"#).unwrap();

    servers.shoal("swarm up admin@host1");
    // sshd has that port.
    servers.configure_ssh("RemoteForward 2222 localhost:1\nExitOnForwardFailure yes");
    assert_eq!(
        servers.shoal("--context swarm node ls --format {{.Status}}"),
        "Ready"
    );
    servers.refuses(
        "-H ssh://host1:1 ps",
        &["daemon at ssh://host1:1", "name another"],
    );
    assert_eq!(login.try_wait().unwrap(), None, "the user's login was closed");
    login.wait().unwrap();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn bad_hosts_and_packages_are_refused_before_any_change() {
    let servers = Servers::new(2);
    servers.configure_ssh("LogLevel QUIET");
    let archive = servers.release("release", env!("CARGO_PKG_VERSION"), "");
    let refuses = |host: &str, text: &str| {
        servers.refuses(
            &format!("swarm up --from release host1 {host}"),
            &[&format!("{host}: {text}"), "fix: ", UNCHANGED],
        );
    };
    refuses("host2:1", "could not connect");
    refuses("nobody@host2", "could not log in");
    refuses("guest@host2", "could not become root with sudo");
    servers.on(2, "echo 'Defaults:admin requiretty' >>/etc/sudoers; sed -i '/^guest/s|/bin/sh|/usr/sbin/nologin|' /etc/passwd");
    servers.refuses(
        "swarm up admin@host2 guest@host2",
        &["Defaults:admin !requiretty", "and printed: This account"],
    );
    refuses("admin@host1:2222", "it is the same host as host1");
    for (cause, text, remedy) in [
        ("hostname host1", "it has the same host name", "hostname host2"),
        (
            "touch /run/test/docker.service",
            "Docker's docker.service is active",
            "rm /run/test/docker.service",
        ),
        (
            "cd /var/lib/shoal; mkdir swarm; touch swarm/state.json",
            "shoald is not running",
            "rm -r /var/lib/shoal/swarm",
        ),
        (
            "nft 'add table ip test; add chain ip test in { type filter hook input priority 0; }; add rule ip test in udp dport 4789 drop'",
            "4789/udp at 10.0.0.2 cannot be reached from host1",
            "nft delete table ip test",
        ),
    ] {
        servers.on(2, cause);
        refuses("host2", text);
        servers.on(2, remedy);
    }
    let taken = servers.hosts[1].within(|| UdpSocket::bind("0.0.0.0:4789").unwrap());
    servers.refuses(
        "swarm up --from release host2",
        &["host2: ", "port 4789/udp", UNCHANGED],
    );
    drop(taken);
    assert!(
        servers
            .shoal("swarm up --from release --dry-run host1 host2")
            .contains("create the cluster")
    );

    fs::write(archive, "damaged").unwrap();
    servers.refuses("swarm up --from release host1", &["its checksum is", UNCHANGED]);
    let home = servers.laptop.dir();
    run_ok(servers.command("ssh-keygen", "-q -t ed25519 -f other -N").arg(""));
    fs::write(
        home.join("known_hosts"),
        format!("10.0.0.2 {}", fs::read_to_string(home.join("other.pub")).unwrap()),
    )
    .unwrap();
    servers.refuses(
        "swarm up host1 host2",
        &[
            "host1: its host key is not known",
            "host2: its host key has changed",
        ],
    );

    assert!(!home.join(".docker").exists());
    for number in [1, 2] {
        eventually("the temporary files are gone", TIMEOUT, || {
            servers
                .on(
                    number,
                    "find /usr/local /opt /var/cache /var/lib/shoal -mindepth 1 2>&1 || true",
                )
                .is_empty()
                .then_some(())
        });
    }
}
