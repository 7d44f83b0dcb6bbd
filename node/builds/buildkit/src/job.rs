//! One build, from `Control.Solve` to its answer.

use crate::progress::Record;
use crate::references::Reference;
use crate::table::Table;
use parking_lot::Mutex;
use shoal_api_buildkit::control::SolveRequest;
use shoal_api_buildkit::frontend::Result as Returned;
use shoal_api_buildkit::rpc;
use shoal_node_drivers_images::Descriptor;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;

const JOBS_MAX: usize = 1024;
/// How long calls wait for the job that they belong to.
const PATIENCE: Duration = Duration::from_secs(6);
/// How long a job is known after its end: a client may ask for its progress last.
const LINGER: Duration = Duration::from_secs(10);
/// How long steps of a cancelled build may take to say so. Clients listen for three seconds.
const LAST_WORDS: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Jobs {
    table: Arc<Table<Job>>,
}

pub(crate) struct Job {
    pub request: SolveRequest,
    pub record: Arc<Record>,
    pub created: SystemTime,
    pub cancel: CancellationToken,
    /// Work that goes on when the call that began it is dropped.
    pub tasks: TaskTracker,
    /// Of the cache that was written to a directory of the client.
    pub cache_manifest: Arc<OnceLock<Descriptor>>,
    /// The result that the client gave back, until the history has its provenance.
    pub exported: Mutex<Option<Arc<Reference>>>,
    returned: watch::Sender<Option<Result<Returned, rpc::Status>>>,
}

impl Jobs {
    pub fn open(&self, request: SolveRequest, record: Record) -> Result<Arc<Job>, Status> {
        let id = request.r#ref.clone();
        let job = Arc::new(Job {
            request,
            record: Arc::new(record),
            created: SystemTime::now(),
            cancel: CancellationToken::new(),
            tasks: TaskTracker::new(),
            cache_manifest: Arc::default(),
            exported: Mutex::default(),
            returned: watch::Sender::default(),
        });
        match self.table.insert(&id, job.clone(), JOBS_MAX) {
            true => Ok(job),
            false => Err(Status::already_exists(format!(
                "job {id} is already open, or too many jobs are"
            ))),
        }
    }

    pub async fn find(&self, id: &str) -> Result<Arc<Job>, Status> {
        let job = self.table.wait(id, PATIENCE).await;
        job.ok_or_else(|| Status::not_found(format!("no such job {id}")))
    }

    pub fn get(&self, id: &str) -> Option<Arc<Job>> {
        self.table.get(id)
    }

    /// Builds of users that are not over.
    pub fn active(&self) -> Vec<Arc<Job>> {
        let mut all = self.table.all();
        all.retain(|job| !job.request.internal && !job.record.has_ended());
        all
    }

    /// Forgets the job after a while.
    pub fn close(&self, job: &Job) {
        let (table, id) = (self.table.clone(), job.request.r#ref.clone());
        shoal_node_spawn::spawn(async move {
            tokio::time::sleep(LINGER).await;
            table.remove(&id);
        });
    }
}

impl Job {
    /// The client is done: with a result to export, or an error.
    pub fn give_back(&self, returned: Result<Returned, rpc::Status>) {
        self.returned.send_if_modified(|now| {
            let first = now.is_none();
            if first {
                *now = Some(returned);
            }
            first
        });
    }

    pub async fn returned(&self) -> Result<Returned, rpc::Status> {
        let mut returned = self.returned.subscribe();
        match returned
            .wait_for(Option::is_some)
            .await
            .map(|returned| returned.clone())
        {
            Ok(Some(returned)) => returned,
            // The sender is our own.
            _ => std::future::pending().await,
        }
    }

    /// Ends whatever is under way, and lets it tell so.
    pub async fn end_cancelled(&self) {
        self.cancel.cancel();
        self.tasks.close();
        let _ = tokio::time::timeout(LAST_WORDS, self.tasks.wait()).await;
        self.record.end(Some("context canceled"));
    }
}
