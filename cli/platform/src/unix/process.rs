//! This process: its identity and signals.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use tokio::signal::unix::{Signal, SignalKind, signal};

pub const HOME_VARIABLE: &str = "HOME";

/// Runs `main` with a large stack and a terminal that interprets escape sequences. Both are the default here.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    main()
}

pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

pub fn user_id() -> Option<u32> {
    Some(rustix::process::geteuid().as_raw())
}

/// Keeps Ctrl-C from reaching the child.
pub fn own_process_group(command: &mut Command) {
    command.process_group(0);
}

/// Waits for Ctrl-C or SIGTERM, and returns the exit code that a shell would show. From its first poll on, these signals
/// no longer end the process.
pub async fn interruption() -> u8 {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
    let [Ok(mut int), Ok(mut term)] = kinds.map(signal) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = int.recv() => 130,
        _ = term.recv() => 143,
    }
}

/// The signals that are forwarded to a container.
pub struct Signals(Signal, Signal, Signal);

impl Signals {
    pub fn catch() -> io::Result<Signals> {
        Ok(Signals(
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
        ))
    }

    /// Returns the next signal's name.
    pub async fn receive(&mut self) -> &'static str {
        tokio::select! {
            _ = self.0.recv() => "INT",
            _ = self.1.recv() => "TERM",
            _ = self.2.recv() => "HUP",
        }
    }
}
