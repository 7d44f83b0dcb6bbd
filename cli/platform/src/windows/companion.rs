//! A child program that survives Ctrl-C.

use std::io;
use std::path::Path;
use std::process::Stdio;
use tokio::process::{Child, Command};

/// Here the program ends when its `Child` is dropped, or at the end of its input.
pub struct Guard;

pub fn spawn(program: &Path, args: &[String]) -> io::Result<(Child, Guard)> {
    let mut command = std::process::Command::new(program);
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped());
    super::process::own_process_group(&mut command);
    Ok((Command::from(command).kill_on_drop(true).spawn()?, Guard))
}
