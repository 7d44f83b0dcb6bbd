//! The arguments of the commands that reach hosts over ssh.

use crate::parse::{list, one, switch};
use anyhow::{Error, Result};
use clap::{Arg, ArgMatches};
use shoal_node_core_provision::Destination;

pub(super) fn from_arg() -> Arg {
    one(
        "from",
        "string",
        "Folder or URL with the packages and their SHA256SUMS (default: where shoal was installed from)",
    )
}

pub(super) fn yes_arg() -> Arg {
    switch("yes", "Do not prompt for confirmation").short('y')
}

pub(super) fn dry_run_arg() -> Arg {
    switch("dry-run", "Check the hosts and show the plan, but change nothing")
}

/// Reads the positional argument `names`.
pub(super) fn destinations(matches: &ArgMatches) -> Result<Vec<Destination>> {
    list(matches, "names")
        .iter()
        .map(|name| name.parse().map_err(Error::msg))
        .collect()
}
