//! Runs a provider's program.

use anyhow::{Context, Result, ensure};
use shoal_node_core_machine::wsl::decode;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns the standard output. An error quotes both streams, because `wsl.exe` prints its errors to standard output.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("could not run {}", describe(command)))?;
    let text = decode(&output.stdout);
    let message = format!("{text}{}", decode(&output.stderr));
    ensure!(
        output.status.success(),
        "{} failed ({}):\n{}",
        describe(command),
        output.status,
        message.trim()
    );
    Ok(text)
}

/// Shows the program's own progress and errors.
pub fn run(command: &mut Command, input: &str) -> Result<()> {
    let spawned = command.stdin(Stdio::piped()).spawn();
    let mut child = spawned.with_context(|| format!("could not run {}", describe(command)))?;
    let written = child
        .stdin
        .take()
        .map(|mut stdin| stdin.write_all(input.as_bytes()));
    let status = child.wait()?;
    ensure!(status.success(), "{} failed ({status})", describe(command));
    Ok(written.unwrap_or(Ok(()))?)
}

fn describe(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    format!(
        "`{} {}`",
        program.display(),
        command.get_args().next().unwrap_or_default().display()
    )
}
