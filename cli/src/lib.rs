//! `shoal`: Docker's words for one engine or a cluster of them.
//!
//! Parses, asks one daemon through `api/client`, and prints as docker prints. It decides nothing that the daemon could
//! decide, and keeps nothing between two commands except a context's servers.

mod app;
mod commands;
mod compat;
mod credentials;
mod csv;
mod exit;
mod failover;
mod format;
mod help;
mod json;
mod leaf;
#[cfg(target_os = "linux")]
mod login;
mod parse;
mod plugins;
mod settings;
mod stand_in;
mod terminal;
mod usage;

pub use app::command;
use std::process::ExitCode;

/// Runs the command line of this process. `--version` prints `version`.
pub fn run(version: &'static str) -> ExitCode {
    quiet_on_closed_pipes();
    let matches = app::command().version(version).try_get_matches();
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(e) => {
            eprintln!("shoal: cannot start: {e}");
            return ExitCode::FAILURE;
        }
    };
    let result = match &matches {
        Ok(matches) => runtime.block_on(app::run(matches)),
        Err(error) => usage::handle(app::command, error),
    };
    let code = match result {
        Ok(code) => code,
        Err(e) if exit::is_closed_output(&e) => BY_SIGPIPE,
        Err(e) => {
            eprintln!("{}", exit::error_message(&e));
            if !cfg!(target_os = "linux") && exit::is_local_daemon_missing(&e) {
                eprintln!(
                    "Run `shoal machine start` for a local engine, or choose a server with `shoal context use` or -H."
                );
            }
            exit::failure_code(&e)
        }
    };
    // A reader of standard input may still be blocked in a read; the process must not wait for it.
    runtime.shutdown_background();
    ExitCode::from(code)
}

/// The code of a command that SIGPIPE has ended.
const BY_SIGPIPE: u8 = 141;

/// A closed pipe at the other end (`shoal ps | head`) ends us quietly, as it does any other command. Rust's programs ignore
/// that signal and `println!` panics instead, which is all there is to go by.
fn quiet_on_closed_pipes() {
    let others = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        let said = info.payload().downcast_ref::<String>();
        if said
            .is_some_and(|text| text.starts_with("failed printing to std") && exit::names_broken_pipe(text))
        {
            std::process::exit(BY_SIGPIPE.into());
        }
        others(info);
    }));
}
