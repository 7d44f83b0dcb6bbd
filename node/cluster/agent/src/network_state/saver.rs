//! Writes the journal in the background, so that a hung disk does not stop this node's balancer and names.

use super::Pending;
use super::journal::Journal;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// A change waits no longer than this to be saved.
const SAVE_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Saver(Arc<Mutex<Queue>>);

struct Queue {
    /// `None` while a thread writes. That one also takes what arrives meanwhile.
    journal: Option<Journal>,
    unsaved: Option<Pending>,
}

impl Saver {
    pub fn new(journal: Journal) -> Self {
        Self(Arc::new(Mutex::new(Queue {
            journal: Some(journal),
            unsaved: None,
        })))
    }

    pub async fn save(&self, pending: Pending) {
        let journal = {
            let mut queue = self.0.lock();
            pending.add_to(&mut queue.unsaved);
            queue.journal.take()
        };
        if let Some(journal) = journal {
            let queue = self.0.clone();
            let writes = shoal_node_spawn::spawn_blocking(move || write(journal, &queue));
            let _ = tokio::time::timeout(SAVE_WAIT, writes).await;
        }
    }
}

fn write(mut journal: Journal, queue: &Mutex<Queue>) {
    loop {
        let mut queue = queue.lock();
        let Some(pending) = queue.unsaved.take() else {
            queue.journal = Some(journal);
            return;
        };
        drop(queue);
        let written = match pending {
            Pending::Whole(network_entries) => journal.replace(network_entries),
            Pending::Changed(changed) => journal.add(changed),
        };
        if let Err(error) = written {
            tracing::warn!(%error, "could not save the state of the cluster's networks");
        }
    }
}
