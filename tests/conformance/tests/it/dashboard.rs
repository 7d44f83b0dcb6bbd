//! `shoal ui` and `--dashboard-addr` on a real daemon. `node/access/web` tests the login, and `tests/dashboard` the page.

use serde_json::{Value, json};
use shoal_tests_harness::{Host, World, binary, eventually, run, run_ok};
use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

fn shoal(host: &Host, args: &[&str]) -> Command {
    let mut command = host.command(binary("shoal"));
    command.args(["-H", &host.url()]).args(args);
    command
}

/// A running `shoal ui`.
struct Ui(Child, Lines<BufReader<ChildStdout>>);

impl Ui {
    fn start(host: &Host) -> Ui {
        let mut child = shoal(host, &["ui", "--no-open"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Ui(child, lines)
    }

    fn next_link(&mut self) -> String {
        self.1.next().expect("a link").unwrap()
    }
}

impl Drop for Ui {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A browser's tab, imitated with curl.
struct Tab {
    base: String,
    options: Vec<String>,
}

impl Tab {
    fn open(host: &Host, link: &str, options: &[&str]) -> Tab {
        let (base, code) = link.split_once("#code=").unwrap_or_else(|| panic!("{link}"));
        let options = options.iter().map(ToString::to_string).collect();
        let mut tab = Tab {
            base: base.to_owned(),
            options,
        };
        let login = json!({"Code": code}).to_string();
        let (status, session) = tab.request(host, "login", &["--json", &login]);
        assert_eq!(status, 200, "{session}");
        assert_eq!(tab.request(host, "login", &["--json", &login]).0, 401);
        tab.options.push(format!(
            "-HAuthorization: Bearer {}",
            session["Token"].as_str().unwrap()
        ));
        tab
    }

    fn request(&self, host: &Host, path: &str, options: &[&str]) -> (u16, Value) {
        let mut curl = host.command("curl");
        curl.args([
            "-sS",
            "--noproxy",
            "*",
            "--max-time",
            "20",
            "--compressed",
            "-w",
            "%{http_code}",
        ]);
        let output = run_ok(
            curl.args(&self.options)
                .args(options)
                .arg(format!("{}{path}", self.base)),
        );
        let (body, status) = output.split_at(output.len() - 3);
        (
            status.parse().unwrap(),
            serde_json::from_str(body).unwrap_or_default(),
        )
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn shoal_ui_serves_the_page_and_outlives_the_daemon() {
    let mut world = World::new();
    let mut host = world.host();
    host.start();
    let mut ui = Ui::start(&host);
    let tab = Tab::open(&host, &ui.next_link(), &[]);
    assert_eq!(tab.request(&host, "", &[]).0, 200);
    let (_, identity) = tab.request(&host, "api/shoal/whoami", &[]);
    assert_eq!([&identity["User"], &identity["Via"]], ["root", "dashboard"]);
    assert_eq!(
        tab.request(&host, "api/volumes/create", &["--json", r#"{"Name":"data"}"#])
            .0,
        201
    );
    assert_eq!(tab.request(&host, "api/shoal/ui/links", &["-XPOST"]).0, 403);
    assert_eq!(
        tab.request(&host, "api/info", &["-HOrigin: http://other.example"])
            .0,
        403
    );

    let audit = host.api("GET", "/shoal/audit", None).json();
    let describe = |r: &Value| {
        ["Via", "Kind", "Action", "Outcome"]
            .map(|key| r[key].as_str().unwrap())
            .join(" ")
    };
    let records: Vec<String> = audit["Records"]
        .as_array()
        .unwrap()
        .iter()
        .map(describe)
        .collect();
    for expected in [
        "dashboard session login ok",
        "none session login: used link refused",
        "dashboard volume create ok",
        "none session request: another origin refused",
    ] {
        assert!(
            records.iter().any(|record| record == expected),
            "{expected}: {records:#?}"
        );
    }

    let without_address = run(&mut shoal(&host, &["ui", "--link"]));
    assert!(String::from_utf8_lossy(&without_address.stderr).contains("--dashboard-addr"));

    // `shoal ui` learns of a session within a second.
    std::thread::sleep(Duration::from_secs(2));
    host.stop();
    let (status, error) = tab.request(&host, "api/info", &[]);
    assert!(status == 502 && error["message"].is_string(), "{status} {error}");
    let reloaded = run_ok(host.command("curl").args(["-sS", "--noproxy", "*", &tab.base]));
    assert!(reloaded.contains("<h1>Reconnecting</h1>"), "{reloaded}");
    host.start();
    let status = eventually("shoal ui reconnects", Duration::from_secs(60), || {
        Some(tab.request(&host, "api/info", &[]).0).filter(|status| *status != 502)
    });
    assert_eq!(status, 200);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_team_address_shows_the_daemons_certificate() {
    let mut world = World::new();
    let mut host = world.host();
    let [certificate, key] = ["cert.pem", "key.pem"].map(|name| host.dir().join(name).display().to_string());
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ui -addext subjectAltName=IP:127.0.0.1";
    run_ok(
        Command::new("openssl")
            .args(request.split(' '))
            .args(["-out", &certificate, "-keyout", &key]),
    );
    host.args = vec![
        "--dashboard-addr=127.0.0.1:8443".into(),
        format!("--tlscert={certificate}"),
        format!("--tlskey={key}"),
    ];
    host.start();
    let link = run_ok(&mut shoal(&host, &["ui", "--link"]));
    assert!(link.starts_with("https://127.0.0.1:8443/#code="), "{link}");
    let tab = Tab::open(&host, &link, &["--cacert", &certificate]);
    assert_eq!(tab.request(&host, "api/info", &[]).0, 200);
    assert_eq!(tab.request(&host, "api/info", &["-HHost: other.example"]).0, 403);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_user_has_its_role_at_the_team_address_until_it_is_removed() {
    let mut world = World::new();
    let mut host = world.host();
    host.args.push("--dashboard-addr=127.0.0.1:8443".into());
    host.start();
    let archive = host.dir().join("vera.tar");
    std::fs::write(
        &archive,
        run(&mut shoal(&host, &["user", "add", "vera", "--role", "viewer"])).stdout,
    )
    .unwrap();
    run_ok(
        Command::new("tar")
            .arg("-xf")
            .arg(&archive)
            .arg("-C")
            .arg(host.dir()),
    );
    let certificates = host.dir().join("tls/docker");
    let mut as_vera = host.command(binary("shoal"));
    as_vera.env("DOCKER_CERT_PATH", &certificates);
    let link = run_ok(as_vera.args(["-H", "tcp://127.0.0.1:2376", "--tlsverify", "ui", "--link"]));
    let tab = Tab::open(
        &host,
        &link,
        &["--cacert", &certificates.join("ca.pem").display().to_string()],
    );
    assert_eq!(tab.request(&host, "api/containers/json", &[]).0, 200);
    assert_eq!(tab.request(&host, "api/volumes/create", &["--json", "{}"]).0, 403);
    // Another user keeps the certificate in service.
    assert!(
        run(&mut shoal(&host, &["user", "add", "otto", "--role", "viewer"]))
            .status
            .success()
    );
    run_ok(&mut shoal(&host, &["user", "rm", "vera"]));
    assert_eq!(tab.request(&host, "api/containers/json", &[]).0, 401);
}
