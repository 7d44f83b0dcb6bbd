//! `stack config`.

use super::compose_program;
use crate::leaf::Leaf;
use crate::parse::*;
use anyhow::{Context, Result};
use clap::ArgMatches;
use std::process::Command;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["stack", "config"],
        also: &[],
        about: "Print a Compose project with its files merged and its variables replaced",
        args: |c| {
            let help = "Compose file, or - for standard input (default: as for docker compose)";
            c.arg(many("compose-file", help).short('c').value_delimiter(','))
                .arg(switch("skip-interpolation", "Do not replace variables"))
        },
        run: |_, m| Box::pin(async move { print(m) }),
    }
}

fn print(m: &ArgMatches) -> Result<u8> {
    let status = Command::new(compose_program::find()?)
        .env_remove("DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND")
        .args(
            list(m, "compose-file")
                .iter()
                .map(|file| format!("--file={file}")),
        )
        // Otherwise Compose names volumes after the directory, and a deploy of the output could miss the stack's data.
        .args(["config", "--no-normalize"])
        .args(on(m, "skip-interpolation").then_some("--no-interpolate"))
        .status()
        .context("could not run Compose")?;
    Ok(u8::from(!status.success()))
}
