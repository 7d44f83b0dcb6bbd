//! A child program that survives Ctrl-C.

use std::io;
use std::path::Path;
use std::process::Stdio;
use tokio::process::{Child, Command};

/// Ends its program when it is dropped, or when this process dies.
pub struct Guard {
    _watcher: Child,
}

/// Starts a program with piped input and output. It ignores Ctrl-C, but stays in our process group so that it can prompt.
pub fn spawn(program: &Path, args: &[String]) -> io::Result<(Child, Guard)> {
    let child = Command::new("/bin/sh")
        .args(["-c", r#"trap '' INT; exec "$0" "$@""#])
        .arg(program)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    // macOS has no signal for a parent's death. SIGTERM lets a prompt restore the terminal.
    let watcher = Command::new("/bin/sh")
        .args(["-c", r#"read -r line; kill "$0""#])
        .args(child.id().map(|id| id.to_string()))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()?;
    Ok((child, Guard { _watcher: watcher }))
}
