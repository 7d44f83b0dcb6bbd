//! This process: its start, identity and console events.

use std::io;
use std::os::windows::process::CommandExt;
use std::process::{Command, ExitCode};
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};
use windows_sys::Win32::System::Threading::CREATE_NEW_PROCESS_GROUP;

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
