//! Finding and starting other programs.

#[cfg(windows)]
pub use crate::system::process::detach;
pub use crate::system::process::own_process_group;
use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Searches `PATH`, except for its relative directories.
pub fn find(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?)
        .filter(|directory| directory.is_absolute())
        .find_map(|directory| find_in(&directory, name))
}

/// On Windows, `name` may omit `.exe`, `.cmd` or `.bat`. Some credential helpers are such scripts.
pub fn find_in(directory: &Path, name: &str) -> Option<PathBuf> {
    let extensions: &[&str] = if cfg!(windows) && !name.ends_with(".exe") {
        &[".exe", ".cmd", ".bat"]
    } else {
        &[""]
    };
    let mut paths = extensions
        .iter()
        .map(|extension| directory.join(format!("{name}{extension}")));
    paths.find(|path| {
        path.metadata()
            .is_ok_and(|found| found.is_file() && crate::file::attributes(&found).mode & 0o111 != 0)
    })
}

/// Opens an HTTP link if the user has a desktop. Failures are ignored, so print the link too.
pub fn open_browser(link: &str) {
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    let (program, argument) = match env::consts::OS {
        "macos" | "windows" if is_set("SSH_CONNECTION") => return,
        "macos" => ("open", None),
        // `cmd /c start` would interpret the link as shell code.
        "windows" => ("rundll32", Some("url.dll,FileProtocolHandler")),
        _ if is_set("DISPLAY") || is_set("WAYLAND_DISPLAY") => ("xdg-open", None),
        _ => return,
    };
    let mut command = Command::new(program);
    command
        .args(argument)
        .arg(link)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    own_process_group(&mut command);
    let _ = tokio::process::Command::from(command).spawn();
}
