//! Detects whether this program runs under the name `docker`, where Docker's behaviour overrides that of earlier releases.

use std::path::Path;
use std::sync::LazyLock;

/// True behind a link named `docker`, and behind the script `deploy/packaging/docker`.
pub fn is_docker() -> bool {
    static IS_DOCKER: LazyLock<bool> = LazyLock::new(|| {
        let program = std::env::args_os().next().unwrap_or_default();
        // A POSIX shell cannot set a program's name. The script passes its process ID, which no child of ours has.
        Path::new(&program)
            .file_stem()
            .is_some_and(|name| name == "docker")
            || std::env::var("SHOAL_STAND_IN").is_ok_and(|id| id == std::process::id().to_string())
    });
    *IS_DOCKER
}

/// The program's name in a printed command, which scripts search for.
pub fn program() -> &'static str {
    if is_docker() { "docker" } else { "shoal" }
}
