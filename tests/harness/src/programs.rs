//! Builds the programs under test. Cargo builds only a package's own programs for its tests.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

type Build = LazyLock<Result<PathBuf, String>>;

/// Returns the path of a program such as `shoald`: in `SHOAL_TEST_BIN` if that is set, otherwise built from the
/// current sources, once per process.
pub fn binary(name: &str) -> PathBuf {
    static ALL: Build = LazyLock::new(|| {
        build(&[
            "--bin=shoald",
            "--bin=shoal",
            "--bin=shoal-shim",
            "--bin=shoal-proxy",
            "--bin=shoal-test-host",
        ])
    });
    // The engine's tests need only the shim, and should not wait for the daemon.
    static SHIM: Build = LazyLock::new(|| build(&["--bin=shoal-shim"]));

    if let Some(directory) = env::var_os("SHOAL_TEST_BIN").filter(|value| !value.is_empty()) {
        let path = Path::new(&directory).join(name);
        assert!(
            path.is_file(),
            "could not find {}: build it, or unset SHOAL_TEST_BIN to let the test build it",
            path.display()
        );
        return path;
    }
    let built = if name == "shoal-shim" { &*SHIM } else { &*ALL };
    match built {
        Ok(directory) => directory.join(name),
        Err(reason) => panic!(
            "could not build {name}: {reason}. To test prebuilt programs, set SHOAL_TEST_BIN to their directory"
        ),
    }
}

/// Builds with the profile and target directory of this process, and returns the directory of the programs.
fn build(targets: &[&str]) -> Result<PathBuf, String> {
    let own = env::current_exe().map_err(|error| error.to_string())?;
    let output = own.ancestors().find(|path| path.join(".cargo-lock").exists());
    let (target, directory) = output
        .and_then(|path| path.parent().zip(path.file_name()?.to_str()))
        .ok_or_else(|| format!("{} is not in a target directory", own.display()))?;
    let profile = if directory == "debug" { "dev" } else { directory };

    // Without `-p`, features resolve as for plain `cargo build`, so the two share their results.
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .args(["build", "--profile", profile, "--target-dir"])
        .arg(target)
        .args(targets)
        .stdin(Stdio::null());
    // Cargo sets these for the test. Build scripts such as ring's watch them, and would run again in every other build.
    for (name, _) in env::vars_os() {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
        if prefixes
            .iter()
            .any(|prefix| name.to_string_lossy().starts_with(prefix))
        {
            cargo.env_remove(name);
        }
    }
    match cargo.status() {
        Ok(status) if status.success() => Ok(target.join(directory)),
        Ok(status) => Err(format!("cargo build ended with {status}")),
        Err(error) => Err(format!("cargo did not start: {error}")),
    }
}
