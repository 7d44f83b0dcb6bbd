//! Handles a command line that names no command of ours, or does not parse.

use crate::exit::Exit;
use crate::parse::text;
use crate::stand_in::is_docker;
use crate::{plugins, settings};
use anyhow::Result;
use clap::Command;
use clap::error::{ContextKind, ErrorKind};

/// Runs the plugin that the line names, or prints clap's message. Returns the exit status.
pub fn handle(root: fn() -> Command, error: &clap::Error) -> Result<u8> {
    let status = match is_docker() {
        true => docker_status(error),
        false => u8::try_from(error.exit_code()).unwrap_or(1),
    };
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Ok(matches) = root().allow_external_subcommands(true).try_get_matches()
        && let Some(name) = matches.subcommand_name()
    {
        if let Some(folder) = text(&matches, "config") {
            settings::set_folder(folder.into());
        }
        if let Some(plugin) = plugins::find(name) {
            return plugins::run(&plugin);
        }
        if let Some(message) = plugins::missing(name) {
            return Err(Exit(status, message).into());
        }
    }
    // The reader may have closed the pipe.
    let _ = error.print();
    Ok(status)
}

/// 125 for a wrong flag, and 1 for a wrong command or number of arguments.
fn docker_status(error: &clap::Error) -> u8 {
    let is_flag = error
        .get(ContextKind::InvalidArg)
        .is_some_and(|word| word.to_string().starts_with('-'));
    match error.kind() {
        ErrorKind::DisplayHelp
        | ErrorKind::DisplayVersion
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        | ErrorKind::MissingSubcommand => 0,
        ErrorKind::MissingRequiredArgument | ErrorKind::ArgumentConflict => 1,
        _ if is_flag => 125,
        _ => 1,
    }
}
