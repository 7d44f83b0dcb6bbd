//! Prints a command's findings. A deploy omits the notes that the last one had.

use crate::parse::on;
use anyhow::{Result, ensure};
use clap::ArgMatches;
use shoal_api_types::swarm::STACK_NOTES_MAX;
use shoal_node_core_compose::{Findings, merged};
use std::cell::RefCell;
use std::collections::BTreeSet;

pub struct Notes {
    quiet: bool,
    earlier: BTreeSet<String>,
    present: RefCell<BTreeSet<String>>,
}

impl Notes {
    pub fn new(m: &ArgMatches, earlier: Vec<String>) -> Notes {
        Notes {
            quiet: on(m, "quiet"),
            earlier: earlier.into_iter().collect(),
            present: RefCell::default(),
        }
    }

    /// Fails with the refusals, or prints the new notes.
    pub fn report(&self, findings: &Findings) -> Result<()> {
        self.print(findings, false)
    }

    /// `repeats` prints the old notes too.
    pub fn print(&self, findings: &Findings, repeats: bool) -> Result<()> {
        let lines: Vec<String> = findings
            .refusals
            .iter()
            .map(|refusal| format!("  {refusal}"))
            .collect();
        ensure!(
            lines.is_empty(),
            "the stack cannot be deployed, and nothing was changed:\n{}",
            lines.join("\n")
        );
        let mut shown = Vec::new();
        for note in findings.notes.iter().filter(|_| !self.quiet) {
            self.present.borrow_mut().insert(note.digest());
            if repeats || note.recurs() || !self.earlier.contains(&note.digest()) {
                shown.push(note);
            }
        }
        for note in merged(shown) {
            eprintln!("note: {note}");
        }
        Ok(())
    }

    /// Of the notes that a user has seen.
    pub fn digests(&self) -> Vec<String> {
        self.present
            .borrow()
            .iter()
            .take(STACK_NOTES_MAX)
            .cloned()
            .collect()
    }
}
