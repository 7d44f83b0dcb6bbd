//! Managed plugins. The test plugin runs the host's Python, which it mounts.

mod faults;
mod life_cycle;

use serde_json::{Value, json};
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(30);

/// A daemon of ours with the test image.
pub fn engine() -> Engine {
    let e = Engine::ours();
    e.ok(&[
        "import",
        &shoal_tests_harness::busybox_tar().display().to_string(),
        IMAGE,
    ]);
    e
}

pub fn host(e: &mut Engine) -> &mut Host {
    e.host().expect("our daemon")
}

/// The directory of the daemon's socket and roots.
fn scratch(e: &Engine) -> PathBuf {
    e.socket().parent().expect("a directory").to_owned()
}

/// `data-root/plugins`, which the plugin mounts under dockerd's path.
fn store(e: &Engine) -> PathBuf {
    scratch(e).join("data/plugins")
}

/// Writes `config.json` and `rootfs`, and returns their directory.
fn source(e: &Engine, version: &str) -> String {
    let script = "import os, sys; print(os.path.realpath(sys.executable), os.path.realpath(sys.base_prefix))";
    let found = run_ok(Command::new("python3").args(["-c", script]));
    let (python, prefix) = found.split_once(' ').expect("two paths");
    let bind = |source: &str, destination: &str, access: &str| json!({"type": "bind", "source": source, "destination": destination, "options": ["rbind", access]});
    let config = json!({
        "description": format!("version {version}"),
        "entrypoint": [python, "-ISB", "/plugin.py"],
        "args": {"name": "args", "settable": ["value"]},
        "env": [{"name": "COLOUR", "value": "red", "settable": ["value"]}],
        "interface": {
            "socket": "test.sock",
            "types": ["docker.volumedriver/1.0", "docker.authz/1.0", "docker.metricscollector/1.0"],
        },
        "linux": {"capabilities": ["CAP_SYS_ADMIN"], "devices": [{"path": "/dev/zero"}]},
        "mounts": [
            bind("/usr", "/usr", "ro"),
            bind(prefix, prefix, "ro"),
            bind("/var/lib/docker/plugins/", "/state", "rw"),
            bind("/var/run/docker.sock", "/api.sock", "rw"),
        ],
        "propagatedmount": "/mnt",
    });
    let directory = scratch(e).join(format!("source-{version}"));
    let root = directory.join("rootfs");
    std::fs::create_dir_all(&root).unwrap();
    std::fs::write(directory.join("config.json"), config.to_string()).unwrap();
    std::fs::write(root.join("plugin.py"), include_str!("plugin.py")).unwrap();
    std::fs::write(root.join("version"), version).unwrap();
    for name in ["lib", "lib64"] {
        std::os::unix::fs::symlink(format!("usr/{name}"), root.join(name)).unwrap();
    }
    directory.display().to_string()
}

pub fn create_and_enable(e: &Engine, name: &str) {
    e.ok(&["plugin", "create", name, &source(e, "1")]);
    e.ok(&["plugin", "enable", name]);
}

/// The running plugin's description of itself.
fn probe(e: &Engine, plugin: &str) -> Value {
    e.ok(&["volume", "create", "-d", plugin, "probe"]);
    let status = e.api("GET", "/volumes/probe", None).json()["Status"].take();
    e.ok(&["volume", "rm", "probe"]);
    status
}

/// The plugin's starts, stops and calls, each with its time in seconds.
fn journal(e: &Engine) -> Vec<(f64, String)> {
    let text = std::fs::read_to_string(store(e).join("journal")).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines
        .map(|(time, event)| (time.parse().unwrap(), event.to_owned()))
        .collect()
}

fn last_events(e: &Engine, count: usize) -> Vec<String> {
    let events: Vec<String> = journal(e).into_iter().map(|(_, event)| event).collect();
    events[events.len().saturating_sub(count)..].to_vec()
}

fn entries(directory: &Path) -> Vec<String> {
    let all = std::fs::read_dir(directory).into_iter().flatten().flatten();
    all.map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect()
}

/// Waits until the store holds `count` plugins with one version each, and no staged files.
fn assert_stored(e: &Engine, count: usize) {
    eventually("only installed plugins are stored", LIMIT, || {
        let mut ids = entries(&store(e));
        ids.retain(|name| name.len() == 64);
        let versions = ids.iter().flat_map(|id| entries(&store(e).join(id)));
        let versions = versions.filter(|name| name.starts_with("content-")).count();
        (ids.len() == count && versions == count && entries(&store(e).join("tmp")).is_empty()).then_some(())
    });
}

/// No process, runtime file or mount of a plugin is left.
fn assert_nothing_runs(e: &mut Engine) {
    assert_eq!(entries(&scratch(e).join("run/plugins")), [""; 0]);
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    assert!(!mounts.contains(&format!("{}/", store(e).display())), "{mounts}");
    let daemon = Vec::from_iter(host(e).daemon_pid());
    eventually("the shim has exited", LIMIT, || {
        let mut processes = host(e).processes();
        processes.retain(|pid| {
            let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            let helpers = ["shoal-resolver", "shoal-holder", "pasta"];
            !helpers.iter().any(|name| line.starts_with(name.as_bytes()))
        });
        (processes == daemon).then_some(())
    });
}

fn refusal(e: &Engine, method: &str, path: &str, body: Option<Value>) -> String {
    let response = e.api(method, path, body.as_ref());
    format!("{} {}", response.status, response.message())
}
