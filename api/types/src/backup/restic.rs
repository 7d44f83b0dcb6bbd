//! The restic that a node runs: its place in a release, and the oldest usable version.

use std::path::{Path, PathBuf};

/// The first release with exit codes for a missing repository, a lock and a wrong password.
const OLDEST: [u32; 3] = [0, 17, 1];
pub const HOW_TO_INSTALL: &str = "this build of Shoal came without its own restic; install a release that has it, or \
    put restic 0.17.1 or later into the daemon's PATH";

/// The restic of the release that `program`, such as `/usr/bin/shoald`, belongs to. If it exists, `PATH` is not searched.
pub fn bundled_with(program: &Path) -> Option<PathBuf> {
    Some(program.parent()?.parent()?.join("libexec/shoal/restic"))
}

pub fn is_at_least(version: &str, oldest: [u32; 3]) -> bool {
    version
        .split(|c: char| !c.is_ascii_digit())
        .map_while(|number| number.parse::<u32>().ok())
        .ge(oldest)
}

/// Returns the version in the output of `restic version`, if it is usable.
pub fn check_version(output: &str) -> Result<String, String> {
    let word = output
        .strip_prefix("restic ")
        .and_then(|rest| rest.split_whitespace().next());
    let version: String = word.unwrap_or("of an unknown version").chars().take(40).collect();
    match is_at_least(&version, OLDEST) {
        true => Ok(version),
        false => Err(format!("restic {version} is too old: {HOW_TO_INSTALL}")),
    }
}
