//! Generated builds and call sequences give the results that were recorded from the reference engine.
//! `tests/differential/README.md` describes the generators and the larger runs.

use shoal_tests_harness::{binary, run};
use std::process::Command;

fn matches_recordings(package: &str) {
    let daemon = binary("shoald");
    let python = std::env::var("SHOAL_TEST_PYTHON").unwrap_or_else(|_| "python3".into());
    let out = run(Command::new(python)
        .args(["-B", "-m", package, "quick"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../differential"))
        .env("SHOAL_TEST_BIN", daemon.parent().expect("the daemon's folder")));
    assert!(
        out.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&out.stdout),
        String::from_utf8_lossy(&out.stderr)
    );
}

#[test]
fn generated_builds_match_the_reference() {
    matches_recordings("builds");
}

#[test]
fn generated_calls_match_the_reference() {
    matches_recordings("calls");
}
