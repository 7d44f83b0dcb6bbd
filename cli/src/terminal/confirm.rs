//! Questions that the user answers with yes or no.

use anyhow::{Result, ensure};
use std::io::{IsTerminal, Write};

/// The end of the input counts as no.
pub fn confirm(question: &str) -> Result<bool> {
    print!("{question} [y/N] ");
    std::io::stdout().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

/// For a command that already states the intent, so that a script is not asked.
pub fn confirm_if_interactive(question: &str) -> Result<()> {
    ensure!(
        !is_interactive() || confirm(question)?,
        "cancelled: nothing was changed"
    );
    Ok(())
}

pub fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
}

pub fn is_terminal() -> bool {
    std::io::stdin().is_terminal()
}
