//! The machine's Docker context.

use anyhow::{Result, ensure};
use shoal_api_client::{Context, Contexts};

pub const NAME: &str = "shoal-machine";
/// Distinguishes our context from a user's with the same name.
const DESCRIPTION: &str = "The engine of shoal machine";

pub fn ensure_available(contexts: &Contexts) -> Result<()> {
    ensure!(
        contexts
            .get(NAME)?
            .is_none_or(|found| found.description == DESCRIPTION),
        "the context {NAME} belongs to another engine: remove it with `shoal context rm {NAME}`"
    );
    Ok(())
}

/// Makes the context current if it is new. Later, the user's choice is kept.
pub fn save(contexts: &Contexts, endpoint: &str) -> Result<()> {
    let (is_new, current) = (contexts.get(NAME)?.is_none(), contexts.current()?);
    contexts.save(&Context::new(NAME, DESCRIPTION, endpoint))?;
    if current != NAME && is_new {
        contexts.set_current(NAME)?;
        println!("The current context is now {NAME}; `shoal context use {current}` switches back.");
    } else if current != NAME {
        println!("The current context is {current}; `shoal context use {NAME}` switches to the machine.");
    }
    for (variable, ours) in [("DOCKER_HOST", endpoint), ("DOCKER_CONTEXT", NAME)] {
        if std::env::var(variable).is_ok_and(|value| !value.is_empty() && value != ours) {
            eprintln!("WARNING: {variable} overrides the current context: unset it to use the machine");
        }
    }
    Ok(())
}

pub fn remove(contexts: &Contexts) -> Result<()> {
    if contexts
        .get(NAME)?
        .is_some_and(|found| found.description == DESCRIPTION)
    {
        contexts.remove(NAME)?;
    }
    Ok(())
}
