//! The output of the deploys that this manager applies, until their clients have fetched it. A new leader begins without it.

use parking_lot::Mutex;
use shoal_api_types::swarm::{OutputLine, StackOutput, StackProgress};
use shoal_raft_objects::RevisionId;
use std::collections::BTreeMap;

/// Several for each of 1,000 services. Later ones are dropped; the result is stored apart from them.
const ENTRIES_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct StackOutputs(Mutex<BTreeMap<RevisionId, Output>>);

struct Output {
    /// Tells a cursor of another leader from ours.
    run: u64,
    entries: Vec<StackOutput>,
    rows: Vec<OutputLine>,
}

impl StackOutputs {
    pub fn print(&self, id: &RevisionId, line: OutputLine) {
        self.change(id, |output| output.push(StackOutput::Line(line)));
    }

    /// No rows make the last ones final.
    pub fn show(&self, id: &RevisionId, rows: Vec<OutputLine>) {
        self.change(id, |output| {
            let last = std::mem::replace(&mut output.rows, rows);
            if output.rows.is_empty() && !last.is_empty() {
                output.push(StackOutput::Rows(last));
            }
        });
    }

    pub fn read(&self, id: &RevisionId, cursor: &str) -> StackProgress {
        let all = self.0.lock();
        let Some(output) = all.get(id) else {
            return StackProgress::default();
        };
        let prefix = format!("{:x}.", output.run);
        let known = cursor.strip_prefix(&prefix).and_then(|count| count.parse().ok());
        StackProgress {
            output: output.entries.iter().skip(known.unwrap_or(0)).cloned().collect(),
            cursor: format!("{prefix}{}", output.entries.len()),
            rows: output.rows.clone(),
            ..StackProgress::default()
        }
    }

    pub fn retain(&self, keeps: impl Fn(&RevisionId) -> bool) {
        self.0.lock().retain(|id, _| keeps(id));
    }

    fn change(&self, id: &RevisionId, change: impl FnOnce(&mut Output)) {
        change(self.0.lock().entry(id.clone()).or_insert_with(|| Output {
            run: rand::random(),
            entries: Vec::new(),
            rows: Vec::new(),
        }));
    }
}

impl Output {
    fn push(&mut self, entry: StackOutput) {
        if self.entries.len() < ENTRIES_MAX {
            self.entries.push(entry);
        }
    }
}
