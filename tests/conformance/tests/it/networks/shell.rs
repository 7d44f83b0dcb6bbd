//! Command lines on a test host.

use shoal_tests_conformance::IMAGE;
use shoal_tests_harness::{Host, busybox_tar, run_ok};
use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a script in the host's network namespace.
pub fn sh(host: &Host, script: &str) -> String {
    run_ok(host.command("sh").args(["-ec", script]))
}

pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub fn docker(host: &Host, line: &str) -> String {
    host.docker_ok(&words(line))
}

/// Starts the daemon and gives it the test image.
pub fn start(host: &mut Host) {
    host.start();
    host.docker_ok(&["import", &busybox_tar().display().to_string(), IMAGE]);
}

/// Runs a web server that publishes port 8080.
pub fn serve(host: &Host) {
    docker(
        host,
        &format!("run -d --name web -p 8080:80 {IMAGE} httpd -f -h /www"),
    );
}

/// Whether the server of [`serve`] answers the client.
pub fn answers(host: &Host, client: &Host) -> bool {
    let url = format!("http://{}:8080/", host.address);
    let output = client.command("curl").args(["-fs", "-m", "1", &url]).output();
    output.expect("curl").stdout == b"hello\n"
}

pub fn warnings(host: &Host) -> String {
    host.api("GET", "/info", None).json()["Warnings"].to_string()
}
