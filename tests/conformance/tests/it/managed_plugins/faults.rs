//! Broken plugins, broken registries, a full disk and a killed daemon.

use super::*;
use shoal_tests_conformance::{Web, tar};
use shoal_tests_harness::request_raw;
use std::os::unix::fs::MetadataExt;
use std::process::Stdio;

/// Serves the blobs of a stored plugin. The repository's name selects what happens to the layer.
const REGISTRY: &str = "class H(http.server.BaseHTTPRequestHandler):
 def do_GET(s):
  import glob, os
  blobs = {os.path.basename(p): open(p, 'rb').read() for p in glob.glob(sys.argv[1] + '/*')}
  body = next(b for b in blobs.values() if b.startswith(b'{\"schemaVersion')) if '/manifests/' in s.path else blobs.get(s.path.split(':')[-1], b'')
  fault = s.path.split('/')[2] if body.startswith(b'\\x1f\\x8b') else ''
  s.send_response(200); s.send_header('Content-Length', len(body)); s.end_headers()
  s.wfile.write({'corrupt': body[::-1], 'stall': body[:-1]}.get(fault, body))
  if fault == 'stall': s.rfile.read(1)
";

/// Publishes version 2, which has 2 MiB of zeros.
fn registry(e: &Engine) -> Web {
    let directory = source(e, "2");
    std::fs::write(Path::new(&directory).join("rootfs/large"), vec![b'0'; 2 << 20]).unwrap();
    e.ok(&["plugin", "create", "published", &directory]);
    let id = e.ok(&["plugin", "inspect", "-f", "{{.Id}}", "published"]);
    let blobs = scratch(e).join("blobs");
    run_ok(
        Command::new("sh")
            .args(["-c", "cp -r \"$0\"/content-*/blobs \"$1\""])
            .args([&store(e).join(id), &blobs]),
    );
    e.ok(&["plugin", "rm", "published"]);
    e.server(REGISTRY, &blobs.display().to_string())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_failed_install_or_upgrade_leaves_only_the_old_plugin() {
    let mut e = Engine::ours();
    let registry = registry(&e);
    assert_stored(&e, 0);
    // A rootless daemon sees later mounts only if the machine's are shared.
    e.host().unwrap().stop();
    run_ok(
        Command::new("setpriv")
            .args([
                "--reuid=0",
                "mount",
                "-o",
                &format!("uid={0},gid={0}", store(&e).metadata().unwrap().uid()),
            ])
            .args(["-t", "tmpfs", "-o", "size=1m", "small"])
            .arg(store(&e)),
    );
    e.host().unwrap().start();
    e.ok(&["plugin", "create", "p", &source(&e, "1")]);
    let commands = |e: &Engine, fault: &str| {
        let remote = format!("127.0.0.1:{}/{fault}", registry.port);
        [
            e.command(&["plugin", "install", "--grant-all-permissions", &remote]),
            e.command(&[
                "plugin",
                "upgrade",
                "--grant-all-permissions",
                "--skip-remote-check",
                "p",
                &remote,
            ]),
        ]
    };
    for (fault, reason) in [
        ("corrupt", "does not match its digest"),
        ("whole", "no space left on device"),
    ] {
        for mut command in commands(&e, fault) {
            let error = String::from_utf8_lossy(&command.output().unwrap().stderr).to_lowercase();
            assert!(error.contains(reason), "{fault}: {error}");
            assert_stored(&e, 1);
        }
    }
    for kill_daemon in [false, true] {
        for mut command in commands(&e, "stall") {
            let mut client = command
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap();
            eventually("the download has begun", LIMIT, || {
                entries(&store(&e).join("tmp")).pop()
            });
            if kill_daemon {
                host(&mut e).kill();
                host(&mut e).start();
            }
            client.kill().unwrap();
            client.wait().unwrap();
            assert_stored(&e, 1);
        }
    }
    e.ok(&["plugin", "enable", "p"]);
    assert_eq!(probe(&e, "p")["version"], "1");
    // Disabling and removing need no space.
    assert!(std::fs::write(store(&e).join("filler"), vec![1; 1 << 20]).is_err());
    e.ok(&["plugin", "disable", "p"]);
    e.ok(&["plugin", "rm", "p"]);
    assert_stored(&e, 0);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_unusable_upload_is_refused() {
    let e = Engine::ours();
    let config = r#"{"interface": {"socket": "s", "types": ["docker.volumedriver/1.0"]}}"#;
    let create = |files: &[(&str, &str)]| {
        let files: Vec<_> = files
            .iter()
            .map(|(name, text)| (name.to_string(), text.to_string()))
            .collect();
        let response = request_raw(&e.socket(), "POST", "/plugins/create?name=p", "", &tar(&files)).unwrap();
        format!("{} {}", response.status, response.message())
    };
    assert_eq!(
        create(&[("config.json", config), ("rootfs", "a file")]),
        "400 no rootfs found"
    );
    assert_eq!(create(&[("rootfs/a", "")]), "400 config not found");
    assert!(create(&[("config.json", "{"), ("rootfs/a", "")]).starts_with("400 failed to parse config"));
    let csi = config.replace("volumedriver", "csinode");
    assert!(create(&[("config.json", &csi), ("rootfs/a", "")]).contains("CSI plugins"));
    assert_stored(&e, 0);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_plugin_that_does_not_listen_stays_disabled() {
    let mut e = Engine::ours();
    e.ok(&["plugin", "create", "p", &source(&e, "1")]);
    std::fs::write(store(&e).join("fail"), "").unwrap();
    assert_eq!(
        refusal(&e, "POST", "/plugins/p/enable", None),
        "500 could not enable plugin p:latest: it exited with code 1 before it listened on test.sock: told to fail"
    );
    std::fs::remove_file(store(&e).join("fail")).unwrap();
    e.ok(&["plugin", "set", "p", "args=silent"]);
    let silent = refusal(&e, "POST", "/plugins/p/enable?timeout=1", None);
    assert!(
        silent.ends_with("it did not listen on test.sock within 1s"),
        "{silent}"
    );
    assert_nothing_runs(&mut e);

    // The daemon is killed while it waits for the socket.
    std::fs::remove_file(store(&e).join("journal")).unwrap();
    let mut client = e
        .command(&["plugin", "enable", "p"])
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the plugin has started", LIMIT, || journal(&e).pop());
    host(&mut e).kill();
    client.wait().unwrap();
    host(&mut e).start();
    assert_nothing_runs(&mut e);
    assert_eq!(e.ok(&["plugin", "inspect", "-f", "{{.Enabled}}", "p"]), "false");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_crashing_plugin_is_restarted_with_growing_delays() {
    let mut e = Engine::ours();
    create_and_enable(&e, "p");
    std::fs::write(store(&e).join("fail"), "").unwrap();
    assert_ne!(e.code(&["volume", "create", "-d", "p", "crash"]).0, 0);
    let starts = eventually("four restarts", LIMIT, || {
        let starts = journal(&e).into_iter().filter(|(_, event)| event == "start");
        Some(Vec::from_iter(starts.map(|(time, _)| time))).filter(|starts| starts.len() >= 5)
    });
    for (restart, least) in [(2, 0.2), (3, 0.4), (4, 0.8)] {
        assert!(starts[restart] - starts[restart - 1] >= least, "{starts:?}");
    }
    let problems = host(&mut e).api("GET", "/shoal/problems", None).text();
    assert!(problems.contains("plugin-failed"), "{problems}");
    // A call waits for the plugin to come back.
    std::fs::remove_file(store(&e).join("fail")).unwrap();
    assert_eq!(probe(&e, "p")["version"], "1");
    assert!(host(&mut e).log().contains("told to fail"));
    e.ok(&["plugin", "rm", "-f", "p"]);
    assert_nothing_runs(&mut e);
}
