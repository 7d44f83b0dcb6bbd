//! A child program that survives Ctrl-C, and a socket for child programs.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::net::{UnixListener, UnixStream};
use tokio::process::{Child, Command};

/// Leaves room for a name within the 104 bytes of a socket's path.
const DIRECTORY_BYTES_MAX: usize = 64;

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

/// Accepts only this user's processes.
pub struct Listener {
    socket: UnixListener,
    directory: PathBuf,
}

/// Also returns the address for `DOCKER_HOST`. Fails if `name` is taken.
pub fn listen(name: &str) -> io::Result<(Listener, String)> {
    let parent = Some(std::env::temp_dir()).filter(|path| path.as_os_str().len() <= DIRECTORY_BYTES_MAX);
    let directory = parent.unwrap_or_else(|| "/tmp".into()).join(name);
    DirBuilder::new().mode(0o700).create(&directory)?;
    let path = directory.join("api.sock");
    let socket = UnixListener::bind(&path).inspect_err(|_| drop(fs::remove_dir(&directory)))?;
    Ok((
        Listener { socket, directory },
        format!("unix://{}", path.display()),
    ))
}

impl Listener {
    pub async fn accept(&mut self) -> io::Result<UnixStream> {
        Ok(self.socket.accept().await?.0)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}
