//! Every record reaches its log service or is counted by `log_lost`. The services are mocks in the daemon's network namespace.

use serde_json::Value;
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);

/// An HTTP event collector. It refuses a request that contains "poison".
#[derive(Default)]
struct Collector {
    down: bool,
    /// The first line of each request.
    requests: Vec<String>,
    lines: Vec<String>,
}

type Shared = Arc<Mutex<Collector>>;

fn host(e: &mut Engine) -> &mut Host {
    e.host().expect("our own daemon")
}

/// Returns its port.
fn collector(e: &mut Engine, down: bool) -> (u16, Shared) {
    let listener = host(e).within(|| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let port = listener.local_addr().expect("an address").port();
    let state = Arc::new(Mutex::new(Collector {
        down,
        ..Collector::default()
    }));
    let shared = state.clone();
    let serve = move |stream: TcpStream| {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).ok().filter(|count| *count > 0)?;
        }
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("Content-Length: "))?;
        let mut body = vec![0; length.parse().ok()?];
        stream.read_exact(&mut body).ok()?;
        let events = serde_json::Deserializer::from_slice(&body)
            .into_iter::<Value>()
            .flatten();
        let lines: Vec<String> = events
            .filter_map(|event| Some(event["event"]["line"].as_str()?.to_owned()))
            .collect();
        let mut state = state.lock().expect("state");
        state.requests.extend(head.lines().next().map(str::to_owned));
        let status = if state.down {
            503
        } else if lines.iter().any(|line| line == "poison") {
            403
        } else {
            state.lines.extend(lines);
            200
        };
        write!(
            stream.get_mut(),
            "HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n"
        )
        .ok()
    };
    std::thread::spawn(move || listener.incoming().flatten().map(serve).count());
    (port, shared)
}

/// `docker run FLAGS --log-opt OPTION… IMAGE sh -c SCRIPT`
fn run(e: &Engine, flags: &str, options: &[&str], script: &str) {
    let mut args = vec!["run", "--network=none", "--stop-signal=KILL"];
    args.extend(flags.split(' '));
    args.extend(options.iter().flat_map(|option| ["--log-opt", option]));
    e.ok(&[&args[..], &[IMAGE, "sh", "-c", script]].concat());
}

fn run_with_splunk(e: &Engine, port: u16, flags: &str, script: &str) {
    let url = format!("splunk-url=http://127.0.0.1:{port}");
    run(
        e,
        &format!("--log-driver=splunk {flags}"),
        &[&url, "splunk-token=t"],
        script,
    );
}

fn await_lines(collector: &Shared, count: usize) -> Vec<String> {
    eventually(&format!("{count} records arrive"), SOON, || {
        let lines = &collector.lock().expect("state").lines;
        (lines.len() >= count).then(|| lines.clone())
    })
}

/// `NAME REASON RECORDS` of each `log_lost` event.
fn losses(e: &Engine) -> String {
    let format = "{{.Actor.Attributes.name}} {{.Actor.Attributes.reason}} {{.Actor.Attributes.records}}";
    e.ok(&[
        "events",
        "--since=10m",
        "--until=-1s",
        "--filter=event=log_lost",
        "--format",
        format,
    ])
}

fn restart_with(e: &mut Engine, variable: &str, value: &str) {
    host(e).stop();
    host(e).vars.push((variable.into(), value.into()));
    host(e).start();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn records_outlast_stop_removal_and_a_killed_daemon() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    let (port, collector) = collector(&mut e, true);
    run_with_splunk(&e, port, "--name=stopped", "seq 1 1500");
    e.ok(&["start", "--attach", "stopped"]);
    run_with_splunk(&e, port, "--name=removed", "seq 1501 1600");
    e.ok(&["rm", "removed"]);
    host(&mut e).kill();
    // The collector serves in order. A request that the dead daemon left in its queue must still be refused.
    let mut last = host(&mut e).within(|| TcpStream::connect(("127.0.0.1", port)).expect("the collector"));
    last.write_all(b"\r\n\r\n").expect("a request");
    last.read_to_end(&mut Vec::new()).expect("its end");
    collector.lock().expect("state").down = false;
    host(&mut e).start();

    let mut numbers: Vec<u32> = await_lines(&collector, 3100)
        .iter()
        .flat_map(|line| line.parse())
        .collect();
    numbers.sort_unstable();
    let expected: Vec<u32> = (1..=1500).flat_map(|n| [n, n]).chain(1501..=1600).collect();
    assert!(numbers == expected, "each record once: {} arrived", numbers.len());
    let spool = host(&mut e).data_root().join("unsent-logs");
    eventually("the spool is empty", SOON, || {
        std::fs::read_dir(&spool).ok()?.next().is_none().then_some(())
    });
    assert_eq!(losses(&e), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn what_a_removed_container_cannot_send_is_counted() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    let (port, _collector) = collector(&mut e, true);
    run_with_splunk(&e, port, "--rm --name=job", "seq 1 2500");
    let lost = eventually("the loss is reported", SOON, || {
        std::thread::sleep(Duration::from_millis(500));
        Some(losses(&e)).filter(|text| !text.is_empty())
    });
    assert_eq!(lost, "job removed 2500");
    assert!(host(&mut e).log().contains("with status 503"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_refused_batch_is_counted_and_the_log_continues() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    let (port, collector) = collector(&mut e, false);
    let script = "echo poison; until [ -e /go ]; do sleep 0.1; done; echo fine; sleep 1000";
    run_with_splunk(&e, port, "-d --name=app", script);
    eventually("a request", SOON, || {
        collector.lock().expect("state").requests.pop()
    });
    e.ok(&["exec", "app", "touch", "/go"]);
    assert_eq!(await_lines(&collector, 1), ["fine"]);
    assert_eq!(losses(&e), "app refused 1");
    assert!(host(&mut e).log().contains("with status 403"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn log_services_are_reached_through_the_proxy() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    let (port, proxy) = collector(&mut e, false);
    host(&mut e).args.push("--no-proxy=localhost".into());
    restart_with(&mut e, "HTTP_PROXY", &format!("http://127.0.0.1:{port}"));
    // Loopback addresses bypass proxies. Nothing listens on this port of the daemon's own host.
    let url = format!("http://{}:8088", host(&mut e).address);
    run(
        &e,
        "--rm --log-driver=splunk",
        &[&format!("splunk-url={url}"), "splunk-token=t"],
        "echo hello",
    );
    assert_eq!(await_lines(&proxy, 1), ["hello"]);
    let request = proxy.lock().expect("state").requests[0].clone();
    assert!(request.starts_with(&format!("POST {url}/services/")), "{request}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn syslog_sends_local_time_in_formats_without_a_zone() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    restart_with(&mut e, "TZ", "XST-5");
    let socket = host(&mut e).within(|| UdpSocket::bind("127.0.0.1:0").expect("a port"));
    socket.set_read_timeout(Some(SOON)).expect("a timeout");
    let address = format!(
        "syslog-address=udp://{}",
        socket.local_addr().expect("an address")
    );
    run(&e, "--name=clock --log-driver=syslog", &[&address], "echo now");
    let mut buffer = [0; 512];
    let length = socket.recv(&mut buffer).expect("a record");
    let utc = e.ok(&["logs", "--timestamps", "clock"]);
    let hour: u32 = utc[11..13].parse().expect("an hour");
    let record = String::from_utf8_lossy(&buffer[..length]);
    assert!(
        record.contains(&format!(" {:02}{} ", (hour + 5) % 24, &utc[13..19])),
        "{record} at {utc}"
    );
}

/// Prints its port, then what each client sends until it closes. It acknowledges Fluentd's chunks.
const TLS_SERVER: &str = r#"
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[1], sys.argv[2])
server = socket.create_server(("127.0.0.1", 0))
server.settimeout(60)
print(server.getsockname()[1], flush=True)
for _ in range(2):
    client, received = context.wrap_socket(server.accept()[0], server_side=True), b""
    while data := client.recv(65536):
        received += data
        if received[-32:-24] == b"\x81\xa5chunk\xb8":
            client.sendall(b"\x81\xa3ack" + received[-25:])
    print(repr(received), flush=True)
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn syslog_and_fluentd_over_tls() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    let [certificate, key] =
        ["cert.pem", "key.pem"].map(|name| host(&mut e).dir().join(name).display().to_string());
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=logs \
                   -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    run_ok(
        e.command_of("openssl")
            .args(request.split(' '))
            .args(["-out", &certificate, "-keyout", &key]),
    );
    restart_with(&mut e, "SSL_CERT_FILE", &certificate);
    let mut python = e.command_of("python3");
    let mut server = python
        .args(["-c", TLS_SERVER, &certificate, &key])
        .stdout(Stdio::piped())
        .spawn()
        .expect("python3");
    let mut output = BufReader::new(server.stdout.take().expect("a pipe")).lines();
    let mut line = || output.next().expect("output").expect("text");
    let port = line();

    let address = format!("syslog-address=tcp+tls://127.0.0.1:{port}");
    run(
        &e,
        "--rm --log-driver=syslog",
        &[&address, "syslog-format=rfc5424"],
        "echo one",
    );
    let received = line().replace("\\n", "\n");
    let (length, message) = received[2..received.len() - 1].split_once(' ').expect("a length");
    assert_eq!(length, message.len().to_string(), "{received}");
    assert!(
        message.starts_with("<30>1 ") && message.ends_with(" one\n"),
        "{received}"
    );

    let address = format!("fluentd-address=tls://127.0.0.1:{port}");
    run(
        &e,
        "--rm --log-driver=fluentd",
        &[&address, "fluentd-request-ack=true"],
        "echo one; echo two",
    );
    let received = line();
    assert_eq!(received.matches("chunk").count(), 2, "{received}");
    assert!(server.wait().expect("ended").success());
    assert_eq!(losses(&e), "");
}
