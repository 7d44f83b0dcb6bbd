//! Bounds the jobs that run at once. All limits are per target, so a slow one delays no other.

use shoal_api_types::backup::Source;
use tokio::sync::watch;

const PER_TARGET_MAX: usize = 8;
/// restic needs hundreds of MiB. With two, a large backup does not hold up all small ones.
const PER_NODE_MAX: usize = 2;
const LISTINGS_MAX: usize = 2;

/// Each has limits of its own, so that a restore does not queue behind the nightly backups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Write,
    /// Marks the part of a write that deletes nothing, and so admits a read. A hung dump must not hold up a restore.
    Upload,
    Read,
    Check,
    /// Runs beside the repository's other job.
    List,
}

#[derive(Clone, PartialEq, Eq)]
struct Claim {
    work: Work,
    target: String,
    repositories: Vec<String>,
    node: String,
}

#[derive(Clone, Default)]
pub(crate) struct Turns(watch::Sender<Vec<Claim>>);

/// Ends when it is dropped.
pub(crate) struct Turn(Turns, Claim);

impl Turns {
    pub fn try_take(&self, source: &Source, work: Work) -> Option<Turn> {
        self.try_take_all(std::slice::from_ref(source), work)
    }

    /// One turn for a job on several sources of one target and node.
    pub fn try_take_all(&self, batch: &[Source], work: Work) -> Option<Turn> {
        let source = batch.first()?;
        let claim = Claim {
            work,
            target: source.target.clone(),
            repositories: batch.iter().map(|source| source.repository.clone()).collect(),
            node: source.subject.node_id.clone(),
        };
        let is_taken = self.0.send_if_modified(|running| {
            let fits = claim.fits(running);
            running.extend(fits.then(|| claim.clone()));
            fits
        });
        is_taken.then(|| Turn(self.clone(), claim))
    }

    pub async fn take(&self, source: &Source, work: Work) -> Turn {
        self.take_all(std::slice::from_ref(source), work).await
    }

    pub async fn take_all(&self, batch: &[Source], work: Work) -> Turn {
        let mut changes = self.0.subscribe();
        loop {
            if let Some(turn) = self.try_take_all(batch, work) {
                return turn;
            }
            let _ = changes.changed().await;
        }
    }

    /// Waits for the reads that began during the batch's upload.
    pub async fn reads_ended(&self, batch: &[Source]) {
        let reads = |claim: &Claim| {
            claim.work == Work::Read
                && batch.iter().any(|source| {
                    source.target == claim.target && claim.repositories.contains(&source.repository)
                })
        };
        let _ = self
            .0
            .subscribe()
            .wait_for(|running| !running.iter().any(reads))
            .await;
    }

    pub async fn writes_ended(&self, targets: &[String]) {
        let writes = |claim: &Claim| claim.work == Work::Write && targets.contains(&claim.target);
        let _ = self
            .0
            .subscribe()
            .wait_for(|running| !running.iter().any(writes))
            .await;
    }
}

impl Claim {
    fn fits(&self, running: &[Claim]) -> bool {
        let mut others = running.iter().filter(|other| other.target == self.target);
        let alike = others.clone().filter(|other| other.work == self.work);
        if self.work == Work::List {
            return alike.count() < LISTINGS_MAX;
        }
        if self.work == Work::Upload {
            return true;
        }
        let is_own = |repository: &String| self.repositories.contains(repository);
        let overlaps = |other: &Claim| other.repositories.iter().any(is_own);
        let joins = self.work == Work::Read
            && others
                .clone()
                .any(|other| other.work == Work::Upload && overlaps(other));
        others
            .all(|other| other.work == Work::List || (joins && other.work != Work::Read) || !overlaps(other))
            && alike.clone().count() < PER_TARGET_MAX
            && alike.filter(|other| other.node == self.node).count() < PER_NODE_MAX
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.0.send_modify(|running| {
            if let Some(index) = running.iter().position(|claim| *claim == self.1) {
                running.swap_remove(index);
            }
        });
    }
}
