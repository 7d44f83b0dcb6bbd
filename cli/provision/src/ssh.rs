//! One connection of the system's `ssh`, which runs scripts as root, one after the other.
//!
//! The login shell sees only the word `sh`, so it may be any shell. Scripts, arguments and data go to its standard input, and a
//! random mark separates the responses from each other and from whatever the login prints. One connection means one prompt for a
//! passphrase, also where ssh cannot multiplex, and it stays below firewalls' rate limits.

use anyhow::{Context, Result, anyhow, bail, ensure};
use shoal_api_client::SSH_OPTIONS;
use shoal_node_core_provision::Destination;
use std::io::{self, IsTerminal};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

const OPTIONS: [&str; 3] = [
    // ssh's messages tell why a login failed.
    "LogLevel=INFO",
    "ClearAllForwardings=yes",
    // A shared connection would keep the user's groups from before the installation.
    "ControlMaster=no",
];
/// Includes the user's answers to ssh's prompts.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(300);
const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);
const OUTPUT_BYTES_MAX: usize = 1 << 30;
const LOG_BYTES_MAX: usize = 16 << 10;

/// The result of a script. It has no `Debug`, because it may contain a token.
pub struct Output {
    pub code: u8,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

pub(crate) struct Session {
    child: Child,
    stdin: ChildStdin,
    stdout: ChildStdout,
    stderr: ChildStderr,
    mark: String,
    unread: Vec<u8>,
    /// The end of ssh's standard error.
    log: Vec<u8>,
    /// Whether the login wrote to standard output.
    pub is_noisy: bool,
}

impl Output {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).trim().to_owned()
    }

    /// Fails with the script's standard error, unless it succeeded.
    pub fn checked(self) -> Result<Output> {
        match self.code {
            0 => Ok(self),
            code if self.stderr.is_empty() => bail!("exit code {code}"),
            _ => bail!("{}", self.stderr),
        }
    }
}

/// Whether ssh may prompt the user.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() || io::stderr().is_terminal() || std::env::var_os("SSH_ASKPASS").is_some()
}

/// Makes later connections log in again, if the user's `ControlMaster` shares one. Its open sessions continue.
pub(crate) async fn stop_sharing(destination: &Destination) {
    let mut ssh = Command::new("ssh");
    ssh.args(["-O", "stop"]).args(destination.ssh_args());
    // It fails if nothing is shared.
    let _ = timeout(
        CONTROL_TIMEOUT,
        ssh.stdin(Stdio::null()).kill_on_drop(true).output(),
    )
    .await;
}

/// The IPv4 addresses that ssh would dial. There are none through a proxy, which resolves the name itself.
pub async fn resolve(destination: &Destination) -> Vec<Ipv4Addr> {
    let lookup = async {
        let mut ssh = Command::new("ssh");
        ssh.arg("-G").args(destination.ssh_args());
        let output = ssh.stdin(Stdio::null()).kill_on_drop(true).output().await.ok()?;
        let settings = String::from_utf8_lossy(&output.stdout);
        let get = |key| settings.lines().find_map(|line| line.strip_prefix(key));
        let name = get("hostname ").filter(|_| get("proxyjump ").or(get("proxycommand ")).is_none())?;
        tokio::net::lookup_host((name.to_owned(), 0)).await.ok()
    };
    let found = timeout(CONTROL_TIMEOUT, lookup).await.ok().flatten();
    let ipv4 = |address| match address {
        SocketAddr::V4(address) => Some(*address.ip()),
        SocketAddr::V6(_) => None,
    };
    found.into_iter().flatten().filter_map(ipv4).collect()
}

/// Removes control characters, with which a host could drive the user's terminal.
pub(crate) fn printable(text: &str) -> String {
    text.trim().replace(|c: char| c.is_control() && c != '\n', "")
}

/// Git may check scripts out with Windows' line ends.
fn quote(word: &str) -> String {
    format!("'{}'", word.replace("\r\n", "\n").replace('\'', r"'\''"))
}

impl Session {
    pub async fn open(destination: &Destination) -> Result<Session> {
        let options = SSH_OPTIONS
            .into_iter()
            .chain(OPTIONS)
            .chain((!is_interactive()).then_some("BatchMode=yes"));
        let mut child = Command::new("ssh")
            .arg("-T")
            .args(options.flat_map(|option| ["-o", option]))
            .args(destination.ssh_args())
            .arg("sh")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| anyhow!("could not run ssh: {error}\nfix: install OpenSSH's client"))?;
        let mut session = Session {
            stdin: child.stdin.take().context("ssh has no input")?,
            stdout: child.stdout.take().context("ssh has no output")?,
            stderr: child.stderr.take().context("ssh has no error output")?,
            child,
            mark: hex::encode(rand::random::<[u8; 16]>()),
            unread: Vec::new(),
            log: Vec::new(),
            is_noisy: false,
        };
        let Ok(Ok(user)) = timeout(LOGIN_TIMEOUT, session.log_in()).await else {
            let output = printable(&String::from_utf8_lossy(&session.unread));
            bail!(login_failure(
                destination,
                &session.last_messages().await,
                &output
            ));
        };
        let Ok(Ok(())) = timeout(LOGIN_TIMEOUT, session.become_root()).await else {
            let log = session.last_messages().await;
            let rule = if log.contains("must have a tty") {
                format!("Defaults:{user} !requiretty")
            } else {
                format!("{user} ALL=(ALL) NOPASSWD: ALL")
            };
            bail!(
                "could not become root with sudo: {}\nfix: log in as root, or allow sudo without a password or a terminal: put `{rule}` into /etc/sudoers.d/shoal",
                log.lines().last().unwrap_or("no response")
            );
        };
        Ok(session)
    }

    /// Returns the user's name.
    async fn log_in(&mut self) -> Result<String> {
        self.send(&format!("printf %s {0} \"$(id -un)\" {0}", self.mark))
            .await?;
        self.is_noisy = !self.receive().await?.is_empty();
        self.receive_text().await
    }

    async fn become_root(&mut self) -> Result<()> {
        let shell = quote(r#"export LOGIN_USER="$1" SSH_CONNECTION="$2"; printf %s "$3"; exec sh"#);
        let sudo = r#"$([ "$(id -u)" = 0 ] || echo sudo -n)"#;
        self.send(&format!(
            r#"exec {sudo} sh -c {shell} sh "$(id -un)" "$SSH_CONNECTION" {}"#,
            self.mark
        ))
        .await?;
        self.receive().await?;
        // Other users could see the first mark in the list of processes.
        self.mark = hex::encode(rand::random::<[u8; 16]>());
        let setup = quote(include_str!("scripts/session.sh"));
        self.send(&format!(
            "SESSION_ID={:016x}; eval {setup}",
            rand::random::<u64>()
        ))
        .await
    }

    pub fn is_open(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// After an error or a cancellation the session is unusable.
    pub async fn run(
        &mut self,
        script: &str,
        args: &[&str],
        input: impl AsyncRead + Unpin,
        length: u64,
    ) -> Result<Output> {
        let args: Vec<String> = args.iter().map(|arg| quote(arg)).collect();
        let call = format!(
            "(set -eu -- {}; eval {}) 2>&1 >&3 3>&-",
            args.join(" "),
            quote(script)
        );
        let call = match length {
            0 => format!("{call} </dev/null"),
            // Input that the script leaves must not reach the shell as commands.
            _ => format!("head -c {length} | {{ {call}; code=$?; cat >/dev/null; exit $code; }}"),
        };
        self.log.clear();
        let exchange = async {
            // The braces keep a truncated request from running.
            self.send(&format!(
                r#"{{ printf %s {0}; errors=$( {call} ); printf %s {0} $? {0} "$errors" {0}; }} 3>&1"#,
                self.mark
            ))
            .await?;
            // The shell reads ahead, so the input follows only once the request runs.
            self.receive().await?;
            let mut input = tokio::io::BufReader::with_capacity(256 << 10, input.take(length));
            let sent = tokio::io::copy_buf(&mut input, &mut self.stdin).await?;
            ensure!(sent == length, "the file changed while it was sent");
            Ok(Output {
                stdout: self.receive().await?,
                code: self.receive_text().await?.parse()?,
                stderr: self.receive_text().await?,
            })
        };
        match exchange.await {
            Ok(output) => Ok(output),
            Err(error) => {
                let log = self.last_messages().await;
                bail!(
                    "lost the ssh connection: {}",
                    log.lines().last().unwrap_or(&error.to_string())
                )
            }
        }
    }

    async fn send(&mut self, command: &str) -> Result<()> {
        self.stdin.write_all(format!("{command}\n").as_bytes()).await?;
        Ok(self.stdin.flush().await?)
    }

    /// Returns the output up to the next mark.
    async fn receive(&mut self) -> Result<Vec<u8>> {
        let mut searched = 0;
        loop {
            if let Some(at) = memchr::memmem::find(&self.unread[searched..], self.mark.as_bytes()) {
                let rest = self.unread.split_off(searched + at + self.mark.len());
                self.unread.truncate(searched + at);
                return Ok(std::mem::replace(&mut self.unread, rest));
            }
            searched = self.unread.len().saturating_sub(self.mark.len());
            ensure!(searched < OUTPUT_BYTES_MAX, "the host sent too much output");
            self.log.drain(..self.log.len().saturating_sub(LOG_BYTES_MAX));
            tokio::select! {
                read = self.stdout.read_buf(&mut self.unread) => ensure!(read? > 0, "the host closed it"),
                Ok(1..) = self.stderr.read_buf(&mut self.log) => {}
            }
        }
    }

    async fn receive_text(&mut self) -> Result<String> {
        Ok(printable(&String::from_utf8_lossy(&self.receive().await?)))
    }

    async fn last_messages(&mut self) -> String {
        // A jump host's ssh may keep the pipe open.
        let mut rest = (&mut self.stderr).take(LOG_BYTES_MAX as u64);
        let _ = timeout(Duration::from_secs(3), rest.read_to_end(&mut self.log)).await;
        printable(&String::from_utf8_lossy(&self.log))
    }
}

fn login_failure(destination: &Destination, log: &str, output: &str) -> String {
    let ssh = destination.ssh_command();
    let lines: Vec<&str> = log.lines().map(str::trim).collect();
    let last = lines[lines.len().saturating_sub(3)..].join("\n");
    if let Some(line) = output.lines().last() {
        format!(
            "the login did not start a shell, and printed: {line}\nfix: name a user for whom `ssh USER@{} sh` works",
            destination.host
        )
    } else if log.contains("REMOTE HOST IDENTIFICATION HAS CHANGED") {
        // known_hosts has the address and the port, not an alias.
        let entry = log
            .split_once("ost key for ")
            .and_then(|(_, rest)| rest.split(' ').next());
        let generic = format!("ssh-keygen -R \"{}\"", entry.unwrap_or(&destination.host));
        let remove = lines
            .iter()
            .copied()
            .find(|line| line.starts_with("ssh-keygen "))
            .unwrap_or(&generic);
        format!(
            "its host key has changed, so this may be another machine\nfix: if you reinstalled the host, run `{remove}`, verify the new key with `{ssh}`, and repeat this command"
        )
    } else if log.contains("Host key verification failed") {
        format!("its host key is not known\nfix: run `{ssh}` in a terminal, and verify the key's fingerprint")
    } else if log.contains("Permission denied") || log.contains("authentication failures") {
        format!(
            "could not log in: {last}\nfix: check the user's name; load your key with `ssh-add`, or install it with `ssh-copy-id`"
        )
    } else if log.is_empty() {
        format!(
            "the login did not start a shell\nfix: run `{ssh} sh` to see why; the host may require another user"
        )
    } else {
        format!(
            "could not connect: {last}\nfix: check the name, the port and that the host is up, until `{ssh}` works"
        )
    }
}
