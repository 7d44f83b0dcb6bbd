//! The routes and arguments that the `data` commands share.

use crate::parse::positional;
use anyhow::{Error, anyhow};
use clap::Arg;
use clap::builder::NonEmptyStringValueParser;

pub const DATA: &str = "/shoal/data";

pub fn name_arg() -> Arg {
    non_empty(positional("name", "NAME"))
        .help("A stack, Compose project, service, replica, container, volume or host folder")
}

/// An unset shell variable must not select all data, the newest version or the live data's place.
pub fn non_empty(arg: Arg) -> Arg {
    arg.value_parser(NonEmptyStringValueParser::new())
}

/// Names the `command` that does the job with a daemon that lacks these routes.
pub fn explain(error: impl Into<Error>, command: &str) -> Error {
    let error = error.into();
    match error.downcast_ref() {
        Some(shoal_api_client::Error::Daemon { status: 404, message }) if message == "page not found" => {
            anyhow!(
                "`shoal data` needs Shoal 0.5.0 on this daemon and its leader: upgrade them, or use `{command}`"
            )
        }
        _ => error,
    }
}
