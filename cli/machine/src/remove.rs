//! `machine rm`.

use crate::context;
use crate::machine::{Machine, VOLUMES_FILE, lock};
use crate::program::output;
use crate::provider::local_path;
use anyhow::{Result, ensure};
use shoal_node_core_machine::State;
use std::io::{IsTerminal, stdin};

impl Machine {
    pub fn remove(&self, force: bool, keep_data: bool) -> Result<()> {
        ensure!(
            !(cfg!(windows) && keep_data),
            "WSL cannot keep the data without its distribution: save both with `wsl --export shoal FILE`"
        );
        let _lock = lock()?;
        let state = self.provider.state()?;
        if state == State::Absent {
            println!("There is no machine.");
            return context::remove(&self.contexts);
        }
        if !force {
            confirm(&self.describe_loss(&state, keep_data)?)?;
        }
        // Containers may be writing to the user's folders, which are not deleted.
        if state == State::Running {
            self.shut_down()?;
        }
        self.provider.delete(keep_data)?;
        context::remove(&self.contexts)?;
        if keep_data {
            println!("The machine is removed. The next `shoal machine start` uses its data disk again.");
        } else {
            let _ = std::fs::remove_file(local_path(VOLUMES_FILE)?);
            println!("The machine and its data are removed.");
        }
        Ok(())
    }

    fn describe_loss(&self, state: &State, keep_data: bool) -> Result<String> {
        if keep_data {
            return Ok("This deletes the machine's system, with /etc/shoal. Its containers, images and volumes are kept.".into());
        }
        let (heading, names) = match state {
            State::Running => ("Volumes", output(&mut self.guest("volumes")).ok()),
            _ => (
                "Volumes at the last `shoal machine stop`",
                std::fs::read_to_string(local_path(VOLUMES_FILE)?).ok(),
            ),
        };
        let volumes = match names.as_deref().map(str::trim) {
            None => "The volumes cannot be listed while the engine is not running.".into(),
            Some("") => format!("{heading}: none"),
            Some(names) => format!("{heading}:\n  {}", names.replace('\n', "\n  ")),
        };
        Ok(format!(
            "This deletes the machine with all its containers, images and volumes.\n{volumes}"
        ))
    }
}

fn confirm(loss: &str) -> Result<()> {
    eprintln!("{loss}");
    ensure!(
        stdin().is_terminal(),
        "nothing was removed: without a terminal, confirm with --force"
    );
    eprint!("Continue? [y/N] ");
    let answer = stdin().lines().next().transpose()?.unwrap_or_default();
    ensure!(
        matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"),
        "nothing was removed"
    );
    Ok(())
}
