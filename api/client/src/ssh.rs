//! `ssh HOST docker system dial-stdio`, as the docker CLI runs it: the remote daemon's socket on a pipe.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shoal_cli_platform::{companion, program};
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::process::Stdio;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::process::{ChildStdin, ChildStdout, Command};

/// For each `ssh -o` that carries a protocol. They notice a dead host, and undo settings that are meant for interactive logins.
pub const SSH_OPTIONS: [&str; 6] = [
    "ConnectTimeout=30",
    "ServerAliveInterval=15",
    "ServerAliveCountMax=8",
    "RemoteCommand=none",
    // It would write into the stream.
    "PermitLocalCommand=no",
    // Only one of several connections can have a forwarded port.
    "ExitOnForwardFailure=no",
];
/// A user is waiting, so a silent link counts as dead after 45 seconds.
const KEEPALIVE: &str = "ServerAliveInterval=5";
/// From the end of ssh's output to its exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Any other exit code is that of the remote command.
const SSH_FAILED: i32 = 255;

/// If ssh itself fails, its output ends with an error. ssh prints the reason.
pub(crate) struct Ssh {
    stdin: Option<ChildStdin>,
    stdout: ChildStdout,
    /// Owns the process.
    exit: Option<BoxFuture<'static, io::Result<()>>>,
}

impl Ssh {
    /// `timeout` limits a direct connect.
    pub async fn open(
        destination: &str,
        port: Option<u16>,
        socket: Option<&str>,
        timeout: Option<Duration>,
    ) -> io::Result<Ssh> {
        let ssh = program::find("ssh")
            .ok_or_else(|| io::Error::other("ssh is not in PATH: install OpenSSH's client"))?;
        let mut host = port.map_or(Vec::new(), |port| vec!["-p".into(), port.to_string()]);
        host.extend(["--".into(), destination.replace(['[', ']'], "")]);
        let timeout = match timeout {
            Some(short) => connect_timeout(&settings(&ssh, &host).await, short),
            None => None,
        };
        let mut args = vec!["-T".to_owned()];
        // The first value of an option counts.
        for option in timeout
            .as_deref()
            .into_iter()
            .chain([KEEPALIVE])
            .chain(SSH_OPTIONS)
        {
            args.extend(["-o".into(), option.into()]);
        }
        args.extend(host);
        args.push("docker".into());
        if let Some(socket) = socket {
            args.extend(["--host".into(), format!("unix://{socket}")]);
        }
        args.extend(["system".into(), "dial-stdio".into()]);
        // After Ctrl-C a command still needs the login, to signal a container or to release a lock.
        let (mut child, guard) = companion::spawn(&ssh, &args)?;
        let (stdin, Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::Error::other("could not open pipes to ssh"));
        };
        let exit = async move {
            let _guard = guard;
            match tokio::time::timeout(EXIT_TIMEOUT, child.wait()).await {
                Ok(Ok(status)) if status.code().is_none_or(|code| code == SSH_FAILED) => {
                    Err(io::ErrorKind::ConnectionAborted.into())
                }
                _ => Ok(()),
            }
        };
        let exit = Some(exit.boxed());
        Ok(Ssh { stdin, stdout, exit })
    }
}

/// The user's configuration for a host, as `ssh -G` prints it. If that fails, so does the login, which reports it.
async fn settings(ssh: &Path, host: &[String]) -> String {
    let mut command = Command::new(ssh);
    let output = command
        .arg("-G")
        .args(host)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await;
    output.map_or(String::new(), |output| {
        String::from_utf8_lossy(&output.stdout).into()
    })
}

/// Through a jump host or a proxy, ssh's limit includes their start and their prompts. The user's own limit then applies, or
/// else the usual one.
fn connect_timeout(settings: &str, short: Duration) -> Option<String> {
    let get = |key: &str| {
        let mut pairs = settings.lines().filter_map(|line| line.split_once(' '));
        pairs.find_map(|(name, value)| (name == key && value != "none").then_some(value))
    };
    let seconds = match get("proxyjump").or_else(|| get("proxycommand")) {
        Some(_) => get("connecttimeout")?.parse().ok()?,
        None => short.as_secs(),
    };
    Some(format!("ConnectTimeout={seconds}"))
}

impl AsyncRead for Ssh {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let space = buf.remaining();
        ready!(Pin::new(&mut self.stdout).poll_read(cx, buf))?;
        let is_end = space > 0 && buf.remaining() == space;
        let Some(exit) = self.exit.as_mut().filter(|_| is_end) else {
            return Poll::Ready(Ok(()));
        };
        let result = ready!(exit.poll_unpin(cx));
        self.exit = None;
        Poll::Ready(result)
    }
}

impl AsyncWrite for Ssh {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.stdin {
            Some(stdin) => Pin::new(stdin).poll_write(cx, buf),
            None => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stdin {
            Some(stdin) => Pin::new(stdin).poll_flush(cx),
            None => Poll::Ready(Ok(())),
        }
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Closing the pipe is the half-close that the far end sees.
        self.stdin = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_limit_applies_only_to_direct_connections() {
        for (settings, option) in [
            ("hostname a\nconnecttimeout none\n", Some("ConnectTimeout=5")),
            ("connecttimeout none\nproxyjump bastion\n", None),
            (
                "connecttimeout 90\nproxycommand tunnel %h\n",
                Some("ConnectTimeout=90"),
            ),
        ] {
            assert_eq!(
                connect_timeout(settings, Duration::from_secs(5)).as_deref(),
                option
            );
        }
    }
}
