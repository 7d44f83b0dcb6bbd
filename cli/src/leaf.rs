//! The definition of a command, and the context in which it runs.

use anyhow::Result;
use clap::{ArgMatches, Command};
use shoal_api_client::Client;
use std::future::Future;
use std::pin::Pin;

/// A running command, which returns the process's exit code.
pub type Run<'a> = Pin<Box<dyn Future<Output = Result<u8>> + 'a>>;

/// One command: its name, arguments and implementation.
pub struct Leaf {
    /// `["container", "ls"]`.
    pub path: &'static [&'static str],
    /// Other paths of the same command, such as `["ps"]`.
    pub also: &'static [&'static [&'static str]],
    pub about: &'static str,
    pub args: fn(Command) -> Command,
    pub run: for<'a> fn(&'a Session, &'a ArgMatches) -> Run<'a>,
}

/// The context of every command.
pub struct Session {
    pub client: Client,
    /// The name of the Docker context in use.
    pub context: String,
    /// Builds the tree of all commands, for help, completion and manual pages.
    pub root_command: fn() -> Command,
}
