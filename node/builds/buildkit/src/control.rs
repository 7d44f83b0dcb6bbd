//! Builds as jobs, their progress and history, and the build cache.

mod cache;

use crate::bridge::{self, Wanted};
use crate::export::Exports;
use crate::history;
use crate::job::Job;
use crate::progress::Follow;
use crate::references::Lease;
use crate::server::Shared;
use crate::session::{self, PATIENCE};
use crate::{status, workers};
use futures_util::{StreamExt, stream};
use shoal_api_buildkit::control::control_server::Control;
use shoal_api_buildkit::control::{
    BuildHistoryEvent, BuildHistoryEventType, BuildHistoryRecord, BuildHistoryRequest, BytesMessage,
    DiskUsageRequest, DiskUsageResponse, InfoRequest, InfoResponse, ListWorkersRequest, ListWorkersResponse,
    PruneRequest, SolveRequest, SolveResponse, StatusRequest, StatusResponse, UpdateBuildHistoryRequest,
    UpdateBuildHistoryResponse, UsageRecord,
};
use shoal_api_buildkit::frontend::Result as Returned;
use shoal_node_core_build::without_passwords;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;
use tokio_stream::wrappers::BroadcastStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

const ID_BYTES_MAX: usize = 64;

pub(crate) struct Controller {
    shared: Arc<Shared>,
    lease: Arc<Lease>,
}

impl Controller {
    pub fn new(shared: Arc<Shared>, lease: Arc<Lease>) -> Controller {
        Controller { shared, lease }
    }
}

#[tonic::async_trait]
impl Control for Controller {
    async fn list_workers(
        &self,
        _: Request<ListWorkersRequest>,
    ) -> Result<Response<ListWorkersResponse>, Status> {
        Ok(Response::new(ListWorkersResponse {
            record: vec![workers::worker(&self.shared.settings)],
        }))
    }

    async fn info(&self, _: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        Ok(Response::new(InfoResponse {
            buildkit_version: Some(workers::version()),
        }))
    }

    async fn solve(&self, request: Request<SolveRequest>) -> Result<Response<SolveResponse>, Status> {
        let request = crate::request::upgrade(request.into_inner());
        let id = &request.r#ref;
        if id.is_empty() || id.len() > ID_BYTES_MAX || !id.bytes().all(|b| b.is_ascii_alphanumeric()) {
            return Err(Status::invalid_argument(format!(
                "{id:?} is not a valid build ID"
            )));
        }
        let record = self.shared.history.record(id);
        let opened = Opened {
            job: self.shared.jobs.open(request, record)?,
            shared: self.shared.clone(),
            over: false,
        };
        if !opened.job.request.internal {
            self.shared.history.began(described(&opened.job));
        }
        let ended = self.run(&opened.job).await;
        opened.end(ended).await
    }

    async fn session(
        &self,
        request: Request<Streaming<BytesMessage>>,
    ) -> Result<Response<BoxStream<BytesMessage>>, Status> {
        let (offer, connection, answers) = session::tunnel(request);
        let shared = self.shared.clone();
        shoal_node_spawn::spawn(async move {
            if let Err(reason) = session::hold(&shared.sessions, offer, connection).await {
                tracing::debug!(%reason, "refused a BuildKit session");
            }
        });
        Ok(Response::new(answers))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<BoxStream<StatusResponse>>, Status> {
        let id = request.into_inner().r#ref;
        let known = self.shared.jobs.get(&id).map(|job| job.record.follow());
        let follow: Follow = match known.or_else(|| self.shared.history.replay(&id)) {
            Some(follow) => follow,
            None => self.shared.jobs.find(&id).await?.record.follow(),
        };
        Ok(Response::new(Box::pin(follow.messages())))
    }

    async fn disk_usage(
        &self,
        request: Request<DiskUsageRequest>,
    ) -> Result<Response<DiskUsageResponse>, Status> {
        let record = cache::usage(&self.shared, &request.into_inner()).await?;
        Ok(Response::new(DiskUsageResponse { record }))
    }

    async fn prune(
        &self,
        request: Request<PruneRequest>,
    ) -> Result<Response<BoxStream<UsageRecord>>, Status> {
        let gone = cache::prune(&self.shared, &request.into_inner()).await?;
        Ok(Response::new(Box::pin(stream::iter(gone.into_iter().map(Ok)))))
    }

    async fn listen_build_history(
        &self,
        request: Request<BuildHistoryRequest>,
    ) -> Result<Response<BoxStream<BuildHistoryEvent>>, Status> {
        let request = request.into_inner();
        if !request.active_only {
            // For its metadata file a client asks for the build that has just ended.
            self.shared.history.writes.wait().await;
        }
        let (finished, news) = self.shared.history.list(&request);
        let mut active = self.shared.jobs.active();
        active.retain(|job| request.r#ref.is_empty() || job.request.r#ref == request.r#ref);
        let started = |job: &Arc<Job>| history::event(BuildHistoryEventType::Started, described(job));
        let mut events: Vec<BuildHistoryEvent> = active.iter().map(started).collect();
        events.extend(finished);
        let listed = stream::iter(events.into_iter().map(Ok));
        if request.early_exit {
            return Ok(Response::new(Box::pin(listed)));
        }
        let about = move |event: &BuildHistoryEvent| {
            let build = event.record.as_ref().map(|record| &record.r#ref);
            request.r#ref.is_empty() || build == Some(&request.r#ref)
        };
        let news = BroadcastStream::new(news).filter_map(move |event| {
            let event = match event {
                Ok(event) => about(&event).then_some(Ok(event)),
                Err(_) => Some(Err(Status::data_loss(
                    "events were dropped because the client read too slowly",
                ))),
            };
            std::future::ready(event)
        });
        Ok(Response::new(Box::pin(listed.chain(news))))
    }

    async fn update_build_history(
        &self,
        request: Request<UpdateBuildHistoryRequest>,
    ) -> Result<Response<UpdateBuildHistoryResponse>, Status> {
        let request = request.into_inner();
        let history = self.shared.history.clone();
        let id = request.r#ref.clone();
        let update = move || match (request.delete, request.finalize) {
            (true, _) => history.remove(&request.r#ref),
            // Records are whole as soon as there are any.
            (false, true) => true,
            (false, false) => history.pin(&request.r#ref, request.pinned),
        };
        match shoal_node_spawn::spawn_blocking(update).await {
            Ok(true) => Ok(Response::new(UpdateBuildHistoryResponse {})),
            _ => Err(Status::not_found(format!("no build {id} in the history"))),
        }
    }
}

impl Controller {
    /// Waits for the result that the client gives back, or makes one where the job itself says what to build, and exports it.
    async fn run(&self, job: &Arc<Job>) -> Result<BTreeMap<String, String>, Status> {
        let result = async {
            let definition = job.request.definition.as_ref();
            if definition.is_some_and(|definition| !definition.operations.is_empty()) {
                return Err(Status::unimplemented(
                    "LLB definitions are not supported: only Dockerfiles are built",
                ));
            }
            if job.request.frontend.is_empty() {
                return job.returned().await.map_err(status::again);
            }
            let wanted = Wanted {
                frontend: &job.request.frontend,
                options: &job.request.frontend_attributes,
                inputs: &job.request.frontend_inputs,
                cache: &[],
                policies: &[],
            };
            bridge::solve(&self.shared, &self.lease, job, wanted).await
        };
        tokio::select! {
            result = result => self.export(job, &result?).await,
            () = self.client_gone(job) => Err(cancelled()),
        }
    }

    async fn client_gone(&self, job: &Job) {
        match self.shared.sessions.wait(&job.request.session, PATIENCE).await {
            Some(session) => session.gone().await,
            // Not every job needs one.
            None => std::future::pending().await,
        }
    }

    async fn export(&self, job: &Arc<Job>, result: &Returned) -> Result<BTreeMap<String, String>, Status> {
        if !result.attestations.is_empty() {
            return Err(Status::unimplemented(
                "attestations from the client are not supported",
            ));
        }
        let Some(id) = bridge::returned(result) else {
            return Ok(BTreeMap::new());
        };
        let reference = self.shared.references.get(id);
        let reference = reference.ok_or_else(|| Status::not_found(format!("no such ref: {id}")))?;
        *job.exported.lock() = Some(reference.clone());
        let (shared, task) = (self.shared.clone(), job.clone());
        let exported = job.tasks.spawn(async move {
            let mut order = reference.job.clone();
            order.cancel = task.cancel.child_token();
            let exports = Exports {
                solver: &*shared.solver,
                sessions: &shared.sessions,
                session: &task.request.session,
                job: &order,
                solved: &reference.solved,
                provenance: &reference.provenance,
            };
            tokio::select! {
                done = exports.run(&task.request.exporters) => done,
                () = task.cancel.cancelled() => Err(shoal_node_builder::Error::canceled()),
            }
        });
        let exported = exported
            .await
            .map_err(|error| Status::internal(format!("the builder failed: {error}")))?;
        let mut response = exported.map_err(|error| status::of(&error))?;
        if let Some(manifest) = job.cache_manifest.get() {
            response.insert("cache.manifest".into(), serde_json::json!(manifest).to_string());
        }
        Ok(response)
    }
}

fn cancelled() -> Status {
    Status::cancelled("context canceled")
}

/// A job under way. Dropped before its end, as when the client resets the call, it is cancelled.
struct Opened {
    job: Arc<Job>,
    shared: Arc<Shared>,
    over: bool,
}

impl Opened {
    async fn end(
        mut self,
        ended: Result<BTreeMap<String, String>, Status>,
    ) -> Result<Response<SolveResponse>, Status> {
        self.over = true;
        let (shared, job) = (self.shared.clone(), self.job.clone());
        match &ended {
            Err(status) if status.code() == tonic::Code::Cancelled => job.end_cancelled().await,
            Err(status) => job.record.end(Some(status.message())),
            Ok(_) => job.record.end(None),
        }
        remember(&shared, &job, &ended);
        ended.map(|exporter_response| Response::new(SolveResponse { exporter_response }))
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        if self.over {
            return;
        }
        let (shared, job) = (self.shared.clone(), self.job.clone());
        job.cancel.cancel();
        shoal_node_spawn::spawn(async move {
            job.end_cancelled().await;
            remember(&shared, &job, &Err(cancelled()));
        });
    }
}

/// The client does not wait for this.
fn remember(shared: &Arc<Shared>, job: &Arc<Job>, ended: &Result<BTreeMap<String, String>, Status>) {
    shared.jobs.close(job);
    let exported = job.exported.lock().take();
    if job.request.internal {
        job.record.unlink();
        return;
    }
    let mut record = described(job);
    record.completed_at = Some(SystemTime::now().into());
    match ended {
        Ok(response) => record.exporter_response.clone_from(response),
        Err(status) => record.error = Some(status::kept(status)),
    }
    let history = shared.history.clone();
    shared.history.writes.spawn_blocking(move || {
        if let Some(result) = exported {
            history.attach(&mut record, result.provenance.recorded(&result.solved));
        }
        history.finished(record);
    });
}

fn described(job: &Job) -> BuildHistoryRecord {
    let attributes = job
        .request
        .frontend_attributes
        .iter()
        // It holds the tokens of cache backends.
        .filter(|(key, _)| *key != "cache-imports")
        .map(|(key, value)| (key.clone(), without_passwords(value)));
    let counts = job.record.counts();
    BuildHistoryRecord {
        r#ref: job.request.r#ref.clone(),
        frontend: "dockerfile.v0".into(),
        frontend_attributes: attributes.collect(),
        exporters: job.request.exporters.clone(),
        created_at: Some(job.created.into()),
        total_steps: counts.total,
        completed_steps: counts.completed,
        cached_steps: counts.cached,
        warnings: counts.warnings,
        ..BuildHistoryRecord::default()
    }
}
