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

impl Session {
    /// The client for responses that are printed. Under the name `docker` it uses the API of Docker 28, since scripts
    /// read fields that later versions removed, such as `NetworkSettings.IPAddress`.
    pub fn client_for_output(&self) -> Client {
        let mut client = self.client.clone();
        if crate::stand_in::is_docker() && crate::settings::env("DOCKER_API_VERSION").is_none() {
            client.at_most(51);
        }
        client
    }
}

/// Makes the `run` of a command that works on the local Linux host. On other systems `$function` need not exist.
macro_rules! linux_only {
    ($function:path) => {
        |_s, _m| {
            #[cfg(target_os = "linux")]
            return Box::pin($function(_s, _m));
            #[cfg(not(target_os = "linux"))]
            Box::pin(std::future::ready(Err(anyhow::anyhow!(
                "this command works only on a Linux host: run it there over ssh, or in `shoal machine shell`"
            ))))
        }
    };
}
pub(crate) use linux_only;
