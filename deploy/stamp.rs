//! Part of the build scripts of `shoald` and `shoal`: sets `SHOAL_COMMIT` for the compiler.
//!
//! Only the two programs know the commit, so that a new one recompiles no library.

use std::process::Command;

/// Uses `SHOAL_BUILD_COMMIT` if it is set, as for a source archive, and otherwise the checkout's commit.
pub fn commit() {
    println!("cargo:rerun-if-env-changed=SHOAL_BUILD_COMMIT");
    println!("cargo:rerun-if-env-changed=SHOAL_WORKSPACE");
    let given = std::env::var("SHOAL_BUILD_COMMIT").ok();
    // `tests/workspace` sets the variable itself, because each run of this script recompiles the whole package.
    if given.is_none() && std::env::var_os("SHOAL_WORKSPACE").is_some() {
        return;
    }
    let commit = given.or_else(|| {
        // The reflog grows with every commit and checkout. Watching a missing file would rebuild every time.
        let log = git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"])?;
        if std::path::Path::new(&log).exists() {
            println!("cargo:rerun-if-changed={log}");
        }
        git(&["rev-parse", "--short=8", "HEAD"])
    });
    println!(
        "cargo:rustc-env=SHOAL_COMMIT={}",
        commit.as_deref().unwrap_or("unknown")
    );
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
