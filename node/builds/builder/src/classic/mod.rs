//! The classic builder: `POST /build` with a context in its body, and the text that SDKs match on.

mod errors;
mod request;
mod script;
mod squash;
mod text;
mod trace;
mod uploads;
mod volumes;

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream;
use parking_lot::Mutex;
use shoal_api_backend as api;
use shoal_api_backend::{BoxStream, BuildImage, BuildOutput, ContextName, PruneBuildCache};
use shoal_api_types::build::{BuildCache, BuildCachePruneReport};
use shoal_api_types::message::JsonMessage;
use shoal_node_core_build::ClassicRole;
use shoal_node_drivers_images::Reference;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::builder::Builder;
use crate::client::Client;
use crate::error::{Error, Kind, of_images};
use crate::export::{ExportResult, ImageOptions, Output};
use crate::job::Job;
use crate::prepare::PreparedBuild;
use crate::solved::Solved;
use crate::sources::uploaded;
use errors::refusal;
use script::{Entry, Script, Seen};
use text::Text;
use trace::Trace;
use uploads::Uploads;

/// Messages between a build and its client.
const MESSAGES_MAX: usize = 64;

type Messages = mpsc::Sender<api::Result<JsonMessage>>;

/// The connections of `POST /session`, which a build with `version=2` may name.
#[async_trait]
pub trait Sessions: Send + Sync + 'static {
    fn client(&self, session: &str) -> Arc<dyn Client>;
    /// Returns the image's id, if one was made.
    async fn export(
        &self,
        session: &str,
        job: &Job,
        solved: &Solved,
        outputs: Vec<BuildOutput>,
    ) -> crate::Result<Option<String>>;
}

/// The builder as `api/http` calls it. Cheap to clone.
#[derive(Clone)]
pub struct Builds {
    builder: Builder,
    sessions: Option<Arc<dyn Sessions>>,
    /// Builds that can be cancelled by an id of the client's.
    running: Arc<Mutex<HashMap<String, CancellationToken>>>,
    uploads: Arc<Uploads>,
    seen: Seen,
}

impl Builds {
    pub fn new(builder: Builder) -> Builds {
        Builds {
            builder,
            sessions: None,
            running: Arc::default(),
            uploads: Arc::default(),
            seen: Seen::default(),
        }
    }

    pub fn with_sessions(&self, sessions: Arc<dyn Sessions>) -> Builds {
        Builds {
            sessions: Some(sessions),
            ..self.clone()
        }
    }

    async fn run(self, request: BuildImage, messages: Messages, cancel: CancellationToken) {
        let last = match request.buildkit {
            true => self.run_buildkit(request, &messages, cancel).await,
            false => self.run_classic(request, &messages, cancel).await,
        };
        for message in last {
            // A client that is gone has cancelled the build.
            let _ = messages.send(message).await;
        }
    }

    /// `version=2`. Returns the last messages.
    async fn run_buildkit(
        &self,
        mut request: BuildImage,
        messages: &Messages,
        cancel: CancellationToken,
    ) -> Vec<api::Result<JsonMessage>> {
        let (quiet, trace) = (request.quiet, Arc::new(Trace::new(messages.clone())));
        let build = async {
            if request.remote == uploads::REMOTE {
                request.body = self.uploads.receive(&request.build_id).await?;
                request.remote.clear();
            }
            let (session, mut outputs, squash) =
                (request.session.clone(), request.outputs.clone(), request.squash);
            let sessions = self.sessions.as_ref();
            let client = sessions
                .filter(|_| !session.is_empty())
                .map(|sessions| sessions.client(&session));
            let (job, tags) = request::job(&self.builder, request, client, trace.clone(), cancel).await?;
            let mut solved = self.builder.solve(job.clone()).await?;
            if squash {
                self.squash(&mut solved).await?;
            }
            let Some(sessions) = sessions.filter(|_| !outputs.is_empty()) else {
                return self.store(&job, &solved, tags).await.map(Some);
            };
            outputs.retain(|output| output.kind != "cacheonly");
            for output in &mut outputs {
                output.attributes.entry("name".into()).or_insert(tags.join(","));
            }
            sessions.export(&session, &job, &solved, outputs).await
        };
        match crate::catch_panic(build).await {
            Ok(Some(id)) if quiet => vec![Ok(trace::image(&id)), Ok(script::line(format!("{id}\n")))],
            Ok(id) => id.iter().map(|id| Ok(trace::image(id))).collect(),
            Err(error) if trace.has_begun() => trace::failure(&error).map(Ok).into(),
            Err(error) => vec![Err(refusal(error))],
        }
    }

    /// Returns the last messages.
    async fn run_classic(
        &self,
        request: BuildImage,
        messages: &Messages,
        cancel: CancellationToken,
    ) -> Vec<api::Result<JsonMessage>> {
        let quiet = request.quiet;
        let script = Script::new(request.remove, request.no_cache, self.seen.clone());
        let text = Arc::new(Text::new(messages.clone(), quiet, script));
        let build = crate::catch_panic(self.build_classic(request, &text, cancel));
        match crate::metrics::measure(build).await {
            Ok(id) => Vec::from_iter(quiet.then(|| Ok(script::line(format!("{id}\n"))))),
            Err(error) if !text.has_output() && errors::is_refusal(&error) => vec![Err(refusal(error))],
            Err(error) => {
                let has_no_step = !text.has_output() && error.kind == Kind::Invalid;
                let error = if has_no_step {
                    errors::with_line(error)
                } else {
                    error
                };
                let last = text.collected().into_iter().chain([errors::failure(&error)]);
                last.map(Ok).collect()
            }
        }
    }

    /// Returns the image's id.
    async fn build_classic(
        &self,
        request: BuildImage,
        text: &Arc<Text>,
        cancel: CancellationToken,
    ) -> crate::Result<String> {
        let sessions = self.sessions.as_ref().filter(|_| !request.session.is_empty());
        let client = sessions.map(|sessions| sessions.client(&request.session));
        let (squash, no_cache) = (request.squash, request.no_cache);
        let (job, tags) = request::job(&self.builder, request, client, text.clone(), cancel).await?;
        let prepared = job.cancel.run_until_cancelled(self.builder.prepare(&job)).await;
        let prepared = prepared.ok_or_else(Error::canceled)?;
        let prepared = prepared.map_err(|error| errors::of_preparation(error, &job.dockerfile))?;
        let entries = entries(&prepared);
        text.update(|script| script.begin(entries)).await;

        let target = prepared.graph.classic.stages.last().cloned().unwrap_or_default();
        let base = target.base.and_then(|name| prepared.bases.get(&name)?.id.clone());
        if base.is_none() && !target.has_instructions {
            return Err(Error::failed("No image was generated. Is your Dockerfile empty?"));
        }
        let (began, results) = (crate::clock::now(), prepared.graph.results.clone());
        let unused_args = prepared.graph.unused_args.clone();
        let steps = prepared.graph.steps.iter();
        let steps: HashMap<_, _> = steps
            .map(|step| (prepared.vertex(step.id), step.clone()))
            .collect();
        let mut solved = match self.builder.run(&job, prepared).await {
            Ok(solved) => solved,
            Err(error) => {
                text.update(|script| script.fail(error.vertex.as_deref())).await;
                let step = error.vertex.as_ref().and_then(|vertex| steps.get(vertex));
                return Err(errors::of_step(error, step));
            }
        };
        let inner = &self.builder.inner;
        for built in solved.results.iter().filter(|_| target.has_instructions) {
            volumes::check(&inner.images, built).await?;
        }
        if squash {
            self.squash(&mut solved).await?;
        }
        let cached = if no_cache { Vec::new() } else { inner.images.list() };
        for (result, built) in results.iter().zip(&mut solved.results) {
            result.date_as_classic(
                &mut built.config,
                &began,
                cached.iter().map(|image| &*image.config),
            );
        }

        let names = tags.iter().filter_map(|tag| Reference::parse(tag).ok());
        let names: Vec<Reference> = names.map(Reference::or_latest).collect();
        let id = match base {
            // FROM alone makes no new image.
            Some(base) if !target.has_instructions => {
                for name in &names {
                    inner.images.tag(&base, name).await.map_err(of_images)?;
                    inner.runner.image_made("tag", &base, &name.familiar(), true);
                }
                base
            }
            base => {
                let id = self.store(&job, &solved, tags).await?;
                if let Some(base) = base {
                    inner.images.set_parent(&id, &base).await.map_err(of_images)?;
                }
                id
            }
        };
        let names: Vec<String> = names.iter().map(Reference::familiar).collect();
        text.update(|script| script.end(&id, &names, &unused_args)).await;
        Ok(id)
    }

    async fn squash(&self, solved: &mut Solved) -> crate::Result<()> {
        for built in &mut solved.results {
            squash::squash(&self.builder.inner.images, built).await?;
        }
        Ok(())
    }

    /// Returns the image's id.
    async fn store(&self, job: &Job, solved: &Solved, names: Vec<String>) -> crate::Result<String> {
        let output = Output::Image(ImageOptions {
            names,
            ..ImageOptions::default()
        });
        match self.builder.export(job, solved, output).await? {
            ExportResult::Image(image) => Ok(image.id),
            _ => Err(Error::system("the build made no image")),
        }
    }
}

fn entries(prepared: &PreparedBuild) -> Vec<Entry> {
    let classic = &prepared.graph.classic;
    let base = |stage: usize| {
        prepared
            .bases
            .get(classic.stages.get(stage)?.base.as_ref()?)?
            .id
            .clone()
    };
    let entries = classic.steps.iter().map(|step| Entry {
        step: step.clone(),
        vertex: step.step.map(|id| prepared.vertex(id)),
        image: match step.role {
            ClassicRole::From { stage, .. } => base(stage),
            _ => None,
        },
    });
    entries.collect()
}

#[async_trait]
impl api::Builds for Builds {
    async fn build(&self, request: BuildImage) -> api::Result<BoxStream<api::Result<JsonMessage>>> {
        if let Some(id) = request.build_id.strip_prefix(uploads::ID_PREFIX) {
            self.uploads.send(id, request.body).await.map_err(refusal)?;
            return Ok(Box::pin(stream::empty()));
        }
        let cancel = CancellationToken::new();
        let id = request.build_id.clone();
        if !id.is_empty() {
            self.running.lock().insert(id.clone(), cancel.clone());
        }
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        let (this, token) = (self.clone(), cancel.clone());
        let user_agent = api::user_agent();
        shoal_node_spawn::spawn(async move {
            let running = this.running.clone();
            api::with_user_agent(user_agent, this.run(request, sender, token)).await;
            running.lock().remove(&id);
        });
        // Dropped with the stream.
        let wanted = cancel.drop_guard();
        Ok(Box::pin(stream::unfold(
            (messages, wanted),
            |(mut messages, wanted)| async move {
                messages.recv().await.map(|message| (message, (messages, wanted)))
            },
        )))
    }

    async fn context_chunks(&self, context: ContextName) -> api::Result<Vec<u8>> {
        (uploaded::chunks(&self.builder.inner.sources, &context).await).map_err(refusal)
    }

    async fn store_context(
        &self,
        context: ContextName,
        delta: BoxStream<api::Result<Bytes>>,
    ) -> api::Result<String> {
        let inner = &self.builder.inner;
        (uploaded::store(&inner.sources, &inner.folders, &context, delta).await).map_err(refusal)
    }

    async fn cancel(&self, id: &str) -> api::Result<()> {
        if let Some(build) = self.running.lock().get(id) {
            build.cancel();
        }
        Ok(())
    }

    async fn prune(&self, options: PruneBuildCache) -> api::Result<BuildCachePruneReport> {
        let report = self.builder.prune(&options).await.map_err(refusal)?;
        self.seen.lock().clear();
        self.builder.inner.runner.cache_pruned(report.space_reclaimed);
        Ok(report)
    }

    async fn usage(&self) -> api::Result<Vec<BuildCache>> {
        self.builder.usage().await.map_err(refusal)
    }
}
