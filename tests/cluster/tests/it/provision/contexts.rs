//! A laptop's contexts: one ssh login for each command, broken links, and servers that are down.

use super::servers::{Servers, TIMEOUT};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use shoal_tests_harness::{
    Provider, Tool, binary, busybox_tar, docker, eventually, family, require, run, run_ok,
};
use std::fs;
use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};

const NAME: &str = "info -f {{.Name}}";
const STACK: &str = "services:
  web: {build: ., command: [sleep, '1000'], init: true}
";
/// This key needs a BuildKit session.
const WITH_SESSION: &str =
    "  job: {build: {context: ., additional_contexts: {more: .}}, command: [sleep, '1000'], init: true}\n";
const DEPLOY: &str = "stack deploy -c app/compose.yaml app";
const SCRIPT: &str = "trap 'exit 7' INT; echo ready; while :; do sleep 0.2; done";
/// As on a provider's network, where a server that is off sends nothing back.
pub(super) const POWER_OFF: &str = "ip rule add blackhole priority 1";

/// A cluster of one server, and a project. The daemon's start script begins with `prelude`.
fn prepare(servers: &Servers, prelude: &str, stack: &str) {
    let home = servers.laptop.dir();
    let release = servers.release("release", env!("CARGO_PKG_VERSION"), prelude);
    fs::copy(release, servers.hosts[0].dir().join("release.tar.gz")).unwrap();
    servers.on(
        1,
        "cd /run/test/host; tar -xf release.tar.gz; cd tree; sh install.sh; systemctl start shoald",
    );
    servers.shoal("context create prod --docker host=ssh://host1");
    servers.shoal("context use prod");
    servers.shoal(&format!(
        "swarm init --advertise-addr {}",
        servers.hosts[0].address
    ));
    servers.shoal(&format!("import {} base", busybox_tar().display()));
    for directory in ["app", ".docker/cli-plugins"] {
        fs::create_dir_all(home.join(directory)).unwrap();
    }
    for (tool, plugin) in [(Tool::Compose, "docker-compose"), (Tool::Buildx, "docker-buildx")] {
        std::os::unix::fs::symlink(require(tool), home.join(".docker/cli-plugins").join(plugin)).unwrap();
    }
    for (name, text) in [
        ("compose.yaml", stack),
        ("Dockerfile", "FROM base\nCOPY script /\n"),
        ("script", SCRIPT),
    ] {
        fs::write(home.join("app").join(name), text).unwrap();
    }
}

fn logins(servers: &Servers, work: impl FnOnce()) -> usize {
    let before = servers.logins(1);
    work();
    servers.logins(1) - before
}

/// Starts a command as a shell's job, and waits for its first output.
fn follow(servers: &Servers, line: &str) -> Child {
    let mut command = servers.command(binary("shoal"), line);
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()
        .unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).expect(line);
    child
}

fn assert_a_cut_is_reported(servers: &Servers, line: &str) {
    let child = follow(servers, line);
    for pid in family(&[child.id()]) {
        if fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "ssh\n") {
            kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).unwrap();
        }
    }
    let output = child.wait_with_output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{line}: {error}");
    assert!(
        error.contains("link to ssh://host1 broke") && error.contains("repeat the command"),
        "{line}: {error}"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_command_logs_in_once_and_reports_a_cut() {
    let servers = &Servers::new(1);
    prepare(servers, "", &[STACK, WITH_SESSION].concat());
    for line in [
        DEPLOY,
        "status",
        "stack logs app",
        "build -t loop --secret id=a,src=app/script app",
        "run -d --name loop loop sh /script",
        "user add ann --role viewer -o ann.tar",
    ] {
        assert_eq!(logins(servers, || drop(servers.shoal(line))), 1, "{line}");
    }
    // Ctrl-C reaches the whole job, and the container gets it through the same login.
    let interrupt = || {
        let mut child = follow(servers, "run --rm loop sh /script");
        killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(7));
    };
    assert_eq!(logins(servers, interrupt), 1);

    let input = servers.laptop.dir().join("input");
    let bytes: Vec<u8> = (0..3_000_000_u32).flat_map(u32::to_le_bytes).collect();
    fs::write(&input, &bytes).unwrap();
    let echo = || {
        let output = run(servers
            .command(binary("shoal"), "exec -i loop cat")
            .stdin(fs::File::open(&input).unwrap()));
        assert!(
            output.status.success() && output.stdout == bytes,
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    };
    assert_eq!(logins(servers, echo), 1);
    // From here on, the server has Docker's CLI.
    fs::copy(docker(), servers.hosts[0].dir().join("docker")).unwrap();
    servers.on(1, "ln -sf /run/test/host/docker /usr/local/bin/docker");
    assert_eq!(logins(servers, echo), 1);
    for line in [
        "logs -f loop",
        "exec loop sh /script",
        "exec -t loop sh /script",
        "events --since 1",
    ] {
        assert_eq!(
            logins(servers, || assert_a_cut_is_reported(servers, line)),
            1,
            "{line}"
        );
    }

    // `ui` retries for ever, but a refused login is not repeated at once.
    let mut ui = follow(servers, "ui --no-open");
    let attempts = servers.laptop.dir().join("attempts");
    servers.configure_ssh(&format!("ProxyCommand sh -c 'echo >>{}'", attempts.display()));
    servers.on(1, "kill -9 $(cat /run/shoald.pid)");
    eventually("it logs in again", TIMEOUT, || attempts.exists().then_some(()));
    std::thread::sleep(std::time::Duration::from_secs(2));
    ui.kill().unwrap();
    ui.wait().unwrap();
    assert_eq!(fs::read_to_string(attempts).unwrap(), "\n");
    servers.refuses("ps", &["ssh://host1", "wait 30 seconds"]);
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_reuse_the_logins_to_an_earlier_daemon() {
    let servers = &Servers::new(1);
    let earlier = crate::mixed_builds::earlier().unwrap();
    run_ok(
        std::process::Command::new("cp")
            .arg("-rL")
            .arg(earlier)
            .arg(servers.hosts[0].dir().join("earlier")),
    );
    prepare(servers, r#"exec /run/test/host/earlier/shoald "$@""#, STACK);
    // A stream occupies its connection, and a hijack uses it up.
    for (line, most) in [
        (DEPLOY, 2),
        ("status", 1),
        ("build -t loop app", 1),
        ("run -d --name loop loop sh /script", 1),
        ("exec loop true", 2),
        ("run --rm loop true", 3),
    ] {
        let count = logins(servers, || drop(servers.shoal(line)));
        assert!(count <= most, "{line}: {count} logins");
    }
    assert_a_cut_is_reported(servers, "logs -f loop");
    assert_a_cut_is_reported(servers, "exec loop sh /script");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn contexts_work_while_the_first_server_is_off() {
    // Behind NAT, no server knows the address that the laptop uses.
    let servers = &Servers::at(Provider::Aws, 3);
    servers.release("release", env!("CARGO_PKG_VERSION"), "");
    let [first, second, third] = [0, 1, 2].map(|index| &servers.hosts[index].public_address);
    servers.shoal(&format!("swarm up --from release {first} {second} {third}"));
    servers.shoal("context use swarm");
    servers.configure_ssh(&format!("Host alias\nHostName {first}\nHost *"));
    servers.shoal("-H ssh://alias user add ann --role viewer -o ann.tar");
    let stock = |line: &str| run_ok(&mut servers.command(docker(), line));
    stock("context import ann ann.tar");
    for number in 1..=2 {
        servers.on(number, "shoal volume create data");
    }
    let served_by = |context: &str, name: &str| {
        let output = run(&mut servers.command(binary("shoal"), &format!("-c {context} {NAME}")));
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), name, "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };

    // A proxy may take longer than a direct connection is given.
    let config = servers.laptop.dir().join("ssh_config");
    let direct = fs::read(&config).unwrap();
    servers.configure_ssh("ProxyCommand sh -c 'sleep 6; exec busybox nc %h %p'");
    let notes = served_by("swarm", "host1");
    assert!(!notes.contains("is unavailable"), "{notes}");
    fs::write(&config, direct).unwrap();

    // The first server loses the other nodes, and the laptop still reaches it.
    let cut = |number: usize| {
        servers.on(number, "nft 'add table ip cut; add chain ip cut in { type filter hook input priority 0; }
            add rule ip cut in iif != lo th dport 2377 drop; add rule ip cut in iif != lo th sport 2377 drop'");
    };
    let await_leader = |number: usize| {
        eventually("it reaches a leader", TIMEOUT, || {
            (!servers.on(number, "shoal node ls -q || true").is_empty()).then_some(())
        });
    };
    servers.shoal("context export swarm copy.tar");
    servers.shoal("context import cut copy.tar");
    servers.shoal("context import viewer ann.tar");
    cut(1);
    await_leader(2);
    std::thread::scope(|scope| {
        for context in ["cut", "viewer"] {
            scope.spawn(move || {
                assert!(served_by(context, "host2").contains("reaches no leader"));
                servers.shoal(&format!("-c {context} service ls"));
            });
        }
    });
    // Without any leader, the context stays where it is.
    cut(2);
    assert!(!served_by("swarm", "host1").contains("in place of"));
    servers.shoal("volume create data");
    for number in 1..=2 {
        servers.on(number, "nft delete table ip cut");
    }
    (1..=3).for_each(await_leader);

    servers.on(1, POWER_OFF);
    await_leader(2);
    std::thread::scope(|scope| {
        for (context, scheme) in [("swarm", "ssh"), ("ann", "tcp")] {
            scope.spawn(move || {
                for is_first in [true, false] {
                    let notes = served_by(context, "host2");
                    assert!(notes.contains(&format!("Using {scheme}://{second}")), "{notes}");
                    assert_eq!(notes.contains("is unavailable"), is_first, "{notes}");
                }
            });
        }
    });
    // The docker CLI has no checks, so it must not reach another node's objects.
    assert_eq!(
        stock("context inspect -f {{.Endpoints.docker.Host}} swarm"),
        format!("ssh://{first}")
    );
    let remedy = format!("context update swarm --docker host=ssh://{second}");
    servers.refuses("volume rm data", &["nothing was changed", &remedy]);

    servers.on(1, &POWER_OFF.replace("add", "del"));
    servers.refuses("volume rm data", &["nothing was changed", "repeat it"]);
    servers.shoal("volume rm data");
    assert_eq!(
        [1, 2].map(|number| servers.on(number, "shoal volume ls -q")),
        ["", "data"]
    );

    let init = format!("shoal swarm init --advertise-addr {}", servers.hosts[0].address);
    let stop = "kill -9 $(cat /run/shoald.pid)";
    let [first_url, second_url] = [first, second].map(|host| format!("ssh://{host}"));
    servers.shoal("context export swarm saved.tar");
    for (name, change, note) in [
        ("left", "shoal swarm leave --force", "does not serve the cluster"),
        ("foreign", init.as_str(), "is in another cluster"),
        ("stopped", stop, "is unavailable: ssh logged in"),
    ] {
        servers.on(1, change);
        servers.shoal(&format!("context import {name} saved.tar"));
        let notes = served_by(name, "host2");
        assert!(
            notes.contains(&format!("{first_url} {note}")) && notes.contains(&second_url),
            "{notes}"
        );
        let advice = format!("context update {name} --docker host={second_url}");
        servers.refuses(&format!("-c {name} volume rm data"), &[&advice]);
    }
    servers.shoal(&remedy);
    assert_eq!(servers.shoal("volume rm data"), "data");
}
