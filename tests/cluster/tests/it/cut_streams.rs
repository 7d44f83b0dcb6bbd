//! All bytes of a stream arrive, or its command fails.

use crate::across_nodes::{LIMIT, has, name, ok, sh};
use crate::sequences::laptop::Laptop;
use crate::sequences::project::Tool;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, binary, eventually};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How a stream is kept under way until the cut.
#[derive(Clone, Copy, PartialEq)]
enum Hold {
    /// Its output is endless or larger than all buffers, and is not read.
    Output,
    /// Its process can write all [`TAIL_BYTES`] into the buffers and succeed.
    Tail,
    /// It has been given only the start of its input.
    Input,
    /// Its process has echoed a line of the input, and waits for more.
    Line,
    /// Its registry does not respond.
    Registry,
}

const TAIL_BYTES: usize = 700_000;
const UPLOADED_BYTES: usize = 2 << 20;
const BOTH: &[Tool] = &[Tool::Docker, Tool::Shoal];
const OURS: &[Tool] = &[Tool::Shoal];

/// `@` stands for `NODE/` or nothing, and only such rows run through another node. `#` is unique.
const STREAMS: &[(&str, Hold, &[Tool])] = &[
    ("wait @ended @box", Hold::Output, BOTH),
    ("events --since 1", Hold::Output, BOTH),
    ("cp - @box:/tmp", Hold::Input, BOTH),
    ("import -", Hold::Input, BOTH),
    ("load", Hold::Input, BOTH),
    ("volume restore @#", Hold::Input, OURS),
    ("pull 127.0.0.1:5000/#", Hold::Registry, BOTH),
    ("push 127.0.0.1:5000/image", Hold::Registry, BOTH),
    ("exec @box sh /v/tail", Hold::Tail, BOTH),
    ("exec -t @box sh /v/tail", Hold::Tail, BOTH),
    // Docker's CLI has its exit code by then, and cannot know.
    ("run --name @# NEW sh /v/tail", Hold::Tail, OURS),
    ("exec @box sh /v/once", Hold::Output, BOTH),
    ("exec -t @box sh /v/once", Hold::Output, BOTH),
    ("exec -i @box sh /v/restore #", Hold::Line, BOTH),
    ("run -i --name @# NEW sh /v/restore #", Hold::Line, BOTH),
    ("run -t --name @# NEW sh /v/once", Hold::Output, BOTH),
    ("start -a @box", Hold::Output, BOTH),
    ("attach @box", Hold::Output, BOTH),
    ("attach --no-stdin @terminal", Hold::Output, BOTH),
    ("logs @ended", Hold::Output, BOTH),
    ("logs -f @box", Hold::Output, BOTH),
    ("logs -f @terminal", Hold::Output, BOTH),
    ("service logs -f plain", Hold::Output, BOTH),
    ("service logs -f --raw tty", Hold::Output, BOTH),
    ("cp @box:/large -", Hold::Output, BOTH),
    ("export @box", Hold::Output, BOTH),
    ("save large", Hold::Output, BOTH),
    ("volume backup --live @data", Hold::Output, OURS),
];

const NEW: &str = "--network none -v data:/v shoaltest";

/// Starts `box`, with the scripts in the volume `data`.
fn prepare(host: &Host) {
    let scripts = format!(
        "cd /v; echo 'while echo ready; do sleep 1; done' >talk; echo 'echo ready; exec sleep 1000' >once
        echo 'head -c {TAIL_BYTES} /v/large' >tail; echo 'cat && touch /v/committed-$1' >restore
        yes $(seq 300) | tr '\\n' x | head -c 100000 >part; for n in $(seq 240); do cat part; done | tee large"
    );
    sh(
        host,
        &format!("run -d --name ended --log-opt max-size=100m {NEW}"),
        &scripts,
    );
    assert_eq!(ok(host, "wait ended"), "0");
    ok(host, &format!("run -d --name box {NEW} sh /v/talk"));
    ok(host, "exec box cp /v/large /large");
}

fn command(host: &Host, tool: Tool, line: &str) -> Command {
    let mut command = match tool {
        Tool::Docker => host.docker_command(&[]),
        Tool::Shoal => {
            let mut shoal = host.command(binary("shoal"));
            shoal.args(["-H", &host.url()]);
            shoal
        }
    };
    command.args(line.split(' '));
    command
}

struct Stream {
    child: Child,
    hold: Hold,
    errors: PathBuf,
    description: String,
}

impl Stream {
    fn start(host: &Host, mut command: Command, hold: Hold, description: String) -> Stream {
        let errors = host.dir().join(format!("{}.err", rand::random::<u64>()));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&errors).unwrap());
        Stream {
            child: command.spawn().unwrap(),
            hold,
            errors,
            description,
        }
    }

    fn await_begun(&mut self, archive: &[u8]) {
        let input = self.child.stdin.as_mut().unwrap();
        let output = self.child.stdout.as_mut().unwrap();
        let begun = match self.hold {
            Hold::Output | Hold::Tail => output.read_exact(&mut [0]),
            Hold::Input => input.write_all(&archive[..UPLOADED_BYTES]),
            Hold::Line => input
                .write_all(b"row\n")
                .and_then(|()| output.read_exact(&mut [0])),
            Hold::Registry => Ok(()),
        };
        assert!(begun.is_ok(), "{}", self.describe());
    }

    /// Returns whether the command succeeded, and whether it printed a whole tail.
    fn finish(&mut self, archive: &[u8]) -> (bool, bool) {
        let (mut input, mut output) = (
            self.child.stdin.take().unwrap(),
            self.child.stdout.take().unwrap(),
        );
        let read = std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()).unwrap());
        if self.hold == Hold::Input {
            let _ = input.write_all(&archive[UPLOADED_BYTES..]);
        }
        drop(input);
        let status = eventually(&self.description, LIMIT, || self.child.try_wait().unwrap());
        (
            status.success(),
            self.hold == Hold::Tail && 1 + read.join().unwrap() == TAIL_BYTES as u64,
        )
    }

    fn describe(&self) -> String {
        format!(
            "{}: {}",
            self.description,
            fs::read_to_string(&self.errors).unwrap().trim()
        )
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Local,
    Ssh,
    OtherNode,
}

/// The manager, through which clients reach the containers of the worker.
const NEAR: usize = 0;
const FAR: usize = 1;

/// Each round has a host, whether its daemon is killed, and the routes of the streams that this cuts.
fn cut(rounds: &[(usize, bool, &[Route])]) {
    let mut c = Cluster::form_prepared(1, 1, Host::activate_by_socket);
    let uses_ssh = rounds.iter().any(|(.., routes)| routes.contains(&Route::Ssh));
    let laptop = uses_ssh.then(|| Laptop::connect(&mut c));
    let (far, node) = (&c.hosts[FAR], name(&c.hosts[FAR]));
    prepare(far);
    ok(far, &format!("run -dt --name terminal {NEW} sh /v/talk"));
    ok(far, &format!("tag {IMAGE} 127.0.0.1:5000/image"));
    ok(far, "commit box large");
    let archive = far.docker(&["save", "large"]).stdout;
    for service in ["plain", "tty -t"] {
        let create = format!("service create -d --no-resolve-image --name {service} {IMAGE}");
        sh(&c.hosts[NEAR], &create, "echo ready; exec sleep 1000");
    }
    ok(far, "exec -d terminal sleep 1000");
    let detached = ok(far, "inspect -f {{.ExecIDs}} terminal");

    let (mut faults, mut count) = (Vec::new(), 0);
    for &(victim, is_killed, routes) in rounds {
        let (near, far) = (&c.hosts[NEAR], &c.hosts[FAR]);
        eventually("the worker is reachable", LIMIT, || {
            near.docker(&["top", &format!("{node}/box")])
                .status
                .success()
                .then_some(())
        });
        let registry = far.within(|| TcpListener::bind("127.0.0.1:5000").unwrap());
        registry.set_nonblocking(true).unwrap();
        let (mut streams, mut connections) = (Vec::new(), Vec::new());
        for &(row, hold, tools) in STREAMS {
            let first = streams.len();
            for (&route, &tool) in routes
                .iter()
                .flat_map(|route| tools.iter().map(move |tool| (route, tool)))
            {
                count += 1;
                let line = row.replace('#', &format!("s{count}")).replace("NEW", NEW);
                let own = line.replace('@', "");
                let command = match route {
                    Route::Local => command(far, tool, &own),
                    Route::Ssh => laptop.as_ref().unwrap().client(tool, FAR, &own),
                    _ if row.contains('@') => command(near, tool, &line.replace('@', &format!("{node}/"))),
                    _ if row.starts_with("service") && victim == NEAR => command(far, tool, row),
                    _ => continue,
                };
                let description = format!("host {victim}, killed {is_killed}, {route:?}, {tool:?} {line}");
                streams.push(Stream::start(far, command, hold, description));
            }
            for stream in &mut streams[first..] {
                stream.await_begun(&archive);
                if hold == Hold::Registry {
                    connections.push(eventually(row, LIMIT, || registry.accept().ok()));
                }
            }
        }
        match is_killed {
            true => c.hosts[victim].kill(),
            false => assert_eq!(c.hosts[victim].stop(), Some(0)),
        }
        drop((registry, connections));
        c.hosts[victim].start();
        c.await_ready(2);
        for mut stream in streams {
            let (succeeded, is_whole) = stream.finish(&archive);
            let report = stream.describe();
            println!("{report}");
            if succeeded && !is_whole {
                faults.push(report);
            } else if victim == FAR && report.contains("OtherNode") && report.contains("exec @box sh /v/once")
            {
                has(&report, &format!("lost the connection to node {node}"));
            }
        }
    }

    let far = &c.hosts[FAR];
    eventually("the processes with half of their input have ended", LIMIT, || {
        let running = ok(far, "top box") + &ok(far, "ps --no-trunc");
        (!running.contains("/v/restore")).then_some(())
    });
    let files = ok(far, "exec box ls /v");
    faults.extend(
        files
            .lines()
            .filter(|file| file.starts_with("committed"))
            .map(String::from),
    );
    assert!(faults.is_empty(), "taken for complete:\n{}", faults.join("\n"));
    assert_eq!(ok(far, "volume ls -q"), "data");
    let path = format!("/exec/{}/json", detached.trim_matches(['[', ']']));
    assert_eq!(far.api("GET", &path, None).json()["Running"], true);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_cut_stream_succeeds_on_any_route() {
    let all = [Route::Local, Route::Ssh, Route::OtherNode];
    cut(&[
        (NEAR, true, &all[2..]),
        (NEAR, false, &all[2..]),
        (FAR, true, &all),
        (FAR, false, &all),
    ]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn streams_are_whole_or_fail_while_the_daemon_runs() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    prepare(host);
    let begin = |tool, line: &str, hold| {
        let mut stream = Stream::start(host, command(host, tool, line), hold, format!("{tool:?} {line}"));
        stream.await_begun(&[]);
        stream
    };
    let mut faults = Vec::new();
    let slow =
        ["run", "run --rm"].map(|run| begin(Tool::Shoal, &format!("{run} {NEW} sh /v/tail"), Hold::Tail));
    let began = Instant::now();

    // The output is full, or closed.
    let endless = format!("run {NEW} sh /v/talk");
    for line in [
        &endless,
        "exec box echo",
        "exec -t box echo",
        "attach box",
        "logs box",
        "cp box:/v/tail -",
        "export box",
        "save shoaltest",
        "volume backup --live data",
    ] {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let (_, closed) = std::io::pipe().unwrap();
        for (output, status) in [(Stdio::from(full), 1), (closed.into(), 141)] {
            let mut client = host.command("timeout");
            client
                .args(["-s", "KILL", "20"])
                .arg(binary("shoal"))
                .args(["-H", &host.url()])
                .args(line.split(' '));
            let ended = client.stdout(output).output().unwrap();
            if ended.status.code() != Some(status) {
                faults.push(format!("{line}: {ended:?}"));
            }
        }
    }

    // Input that cannot be read is an error. Input that the process does not read is none.
    for (input, line, succeeds) in [
        ("/", "exec -i box cat", false),
        ("/dev/zero", "exec -i box head -c 1", true),
    ] {
        let ended = command(host, Tool::Shoal, line)
            .stdin(File::open(input).unwrap())
            .output()
            .unwrap();
        if ended.status.success() != succeeds {
            faults.push(format!("{line} < {input}: {ended:?}"));
        }
    }

    // An SDK ends its input by closing the connection, long before the process has read it.
    let script = "sleep 2; wc -c >/counted";
    let exec = serde_json::json!({"AttachStdin": true, "Cmd": ["sh", "-c", script]});
    let exec = host.api("POST", "/containers/box/exec", Some(&exec)).json();
    let mut socket = UnixStream::connect(host.socket()).unwrap();
    let head = "HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
    write!(socket, "POST /exec/{}/start {head}", exec["Id"].as_str().unwrap()).unwrap();
    assert!(socket.read(&mut [0; 4096]).unwrap() > 0);
    socket.write_all(&vec![0; 400_000]).unwrap();
    drop(socket);
    eventually("the whole input arrives", LIMIT, || {
        (host.docker(&["exec", "box", "cat", "/counted"]).stdout == b"400000\n").then_some(())
    });

    // A start ends the downloads of a container's files.
    ok(host, "kill box");
    let downloads = ["export box", "cp box:/large -"]
        .map(|line| [Tool::Docker, Tool::Shoal].map(|tool| begin(tool, line, Hold::Output)));
    ok(host, "start box");
    for mut stream in downloads.into_iter().flatten() {
        if stream.finish(&[]).0 {
            faults.push(stream.describe());
        }
    }

    // A shim releases its container's resources 30 s after the exit, but not the output.
    std::thread::sleep(Duration::from_secs(32).saturating_sub(began.elapsed()));
    for mut stream in slow {
        if stream.finish(&[]) != (true, true) {
            faults.push(stream.describe());
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
