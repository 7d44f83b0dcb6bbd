//! This process: its start, identity and console events.

use std::io;
use std::os::windows::io::AsRawHandle;
use std::os::windows::process::CommandExt;
use std::process::{Command, ExitCode};
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};
use windows_sys::Win32::Foundation::{HANDLE_FLAG_INHERIT, SetHandleInformation};
use windows_sys::Win32::System::Threading::{CREATE_NEW_PROCESS_GROUP, CREATE_NO_WINDOW};

pub const HOME_VARIABLE: &str = "USERPROFILE";
/// As on Unix. Windows gives the main thread 1 MiB.
const STACK_BYTES: usize = 8 << 20;

pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    super::terminal::enable_escape_sequences();
    match std::thread::Builder::new().stack_size(STACK_BYTES).spawn(main) {
        Ok(thread) => thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => main(),
    }
}

pub fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}

pub fn user_id() -> Option<u32> {
    None
}

pub fn own_process_group(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

pub async fn interruption() -> u8 {
    let Ok(mut signals) = Signals::catch() else {
        return std::future::pending().await;
    };
    if signals.receive().await == "INT" {
        130
    } else {
        143
    }
}

pub struct Signals(CtrlC, CtrlBreak, CtrlClose);

impl Signals {
    pub fn catch() -> io::Result<Signals> {
        Ok(Signals(ctrl_c()?, ctrl_break()?, ctrl_close()?))
    }

    pub async fn receive(&mut self) -> &'static str {
        tokio::select! {
            _ = self.0.recv() => "INT",
            _ = self.1.recv() => "INT",
            _ = self.2.recv() => "TERM",
        }
    }
}

/// Lets the child outlive this process and its console.
pub fn detach(command: &mut Command) {
    command.creation_flags(CREATE_NO_WINDOW | CREATE_NEW_PROCESS_GROUP);
    // A child inherits these even if it has other streams, and the reader of our output would wait for it.
    for handle in [
        io::stdin().as_raw_handle(),
        io::stdout().as_raw_handle(),
        io::stderr().as_raw_handle(),
    ] {
        // SAFETY: this only changes a flag, and fails for a missing stream.
        unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, 0) };
    }
}
