//! The classic door: `POST /build` with a context in its body, and the text that SDKs match on.

mod request;
mod text;
mod trace;

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::stream;
use parking_lot::Mutex;
use shoal_api_backend as api;
use shoal_api_backend::{BoxStream, BuildImage, BuildOutput, Class, PruneBuildCache};
use shoal_api_types::build::{BuildCache, BuildCachePruneReport};
use shoal_api_types::message::{ErrorDetail, JsonMessage};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::builder::{Builder, Solved};
use crate::client::Client;
use crate::error::{Error, Kind};
use crate::export::{ExportResult, ImageOptions, Output};
use crate::job::Job;
use text::Text;
use trace::Trace;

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
}

impl Builds {
    pub fn new(builder: Builder) -> Builds {
        Builds {
            builder,
            sessions: None,
            running: Arc::default(),
        }
    }

    pub fn with_sessions(&self, sessions: Arc<dyn Sessions>) -> Builds {
        Builds {
            sessions: Some(sessions),
            ..self.clone()
        }
    }

    async fn run(self, request: BuildImage, messages: Messages, cancel: CancellationToken) {
        let (quiet, buildkit) = (request.quiet, request.buildkit);
        let told = match buildkit {
            true => Told::Trace(Arc::new(Trace::new(messages.clone()))),
            false => Told::Text(Arc::new(Text::new(messages.clone(), quiet, request.remove))),
        };
        let done = crate::catch_panic(self.build(request, &told, cancel)).await;
        let last = match done {
            Ok(Some(id)) if buildkit => vec![Ok(trace::image(&id))],
            Ok(Some(id)) if quiet => vec![Ok(text::line(format!("{id}\n")))],
            Ok(_) => Vec::new(),
            Err(error) if buildkit && told.has_begun() => trace::failure(&error).map(Ok).into(),
            // Nothing was said yet: the answer's status says it.
            Err(error) if !told.has_begun() && error.kind == Kind::Invalid => vec![Err(refusal(error))],
            Err(error) => {
                let mut last: Vec<_> = told.collected().into_iter().map(Ok).collect();
                last.push(Ok(failure(&error)));
                last
            }
        };
        for message in last {
            // A client that is gone has cancelled the build.
            let _ = messages.send(message).await;
        }
    }

    /// Returns the image's id.
    async fn build(
        &self,
        request: BuildImage,
        told: &Told,
        cancel: CancellationToken,
    ) -> crate::Result<Option<String>> {
        let (session, mut outputs) = (request.session.clone(), request.outputs.clone());
        let sessions = self.sessions.as_ref();
        let client = sessions
            .filter(|_| !session.is_empty())
            .map(|sessions| sessions.client(&session));
        let (job, tags) = request::job(&self.builder, request, client, told.progress(), cancel).await?;
        let prepared = tokio::select! {
            prepared = self.builder.prepare(&job) => prepared?,
            () = job.cancel.cancelled() => return Err(Error::canceled()),
        };
        if let Told::Text(text) = told {
            let vertices = prepared
                .graph
                .steps
                .iter()
                .map(|step| prepared.vertex(step.id))
                .collect();
            text.begin(&prepared.graph.classic, vertices).await;
        }
        let unused = prepared.graph.unused_args.clone();
        let solved = self.builder.run(&job, prepared).await?;
        if let Some(sessions) = sessions.filter(|_| !outputs.is_empty()) {
            outputs.retain(|output| output.kind != "cacheonly");
            for output in &mut outputs {
                output.attributes.entry("name".into()).or_insert(tags.join(","));
            }
            return sessions.export(&session, &job, &solved, outputs).await;
        }
        let output = Output::Image(ImageOptions {
            names: tags,
            ..ImageOptions::default()
        });
        let ExportResult::Image(image) = self.builder.export(&job, &solved, output).await? else {
            return Err(Error::system("the build made no image"));
        };
        if let Told::Text(text) = told {
            text.end(&image, &unused).await;
        }
        Ok(Some(image.id))
    }
}

enum Told {
    Text(Arc<Text>),
    Trace(Arc<Trace>),
}

impl Told {
    fn progress(&self) -> Arc<dyn crate::Progress> {
        match self {
            Told::Text(text) => text.clone(),
            Told::Trace(trace) => trace.clone(),
        }
    }

    fn has_begun(&self) -> bool {
        match self {
            Told::Text(text) => text.has_begun(),
            Told::Trace(trace) => trace.has_begun(),
        }
    }

    /// What a quiet build would have said.
    fn collected(&self) -> Option<JsonMessage> {
        match self {
            Told::Text(text) => text.collected(),
            Told::Trace(_) => None,
        }
    }
}

#[async_trait]
impl api::Builds for Builds {
    async fn build(&self, request: BuildImage) -> api::Result<BoxStream<api::Result<JsonMessage>>> {
        let cancel = CancellationToken::new();
        let id = request.build_id.clone();
        if !id.is_empty() {
            self.running.lock().insert(id.clone(), cancel.clone());
        }
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        let (this, token) = (self.clone(), cancel.clone());
        tokio::spawn(async move {
            let running = this.running.clone();
            this.run(request, sender, token).await;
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

    async fn cancel(&self, id: &str) -> api::Result<()> {
        if let Some(build) = self.running.lock().get(id) {
            build.cancel();
        }
        Ok(())
    }

    async fn prune(&self, options: PruneBuildCache) -> api::Result<BuildCachePruneReport> {
        self.builder.prune(&options).await.map_err(refusal)
    }

    async fn usage(&self) -> api::Result<Vec<BuildCache>> {
        self.builder.usage().await.map_err(refusal)
    }
}

fn refusal(error: Error) -> api::Error {
    let class = match error.kind {
        Kind::Invalid => Class::InvalidParameter,
        Kind::NotFound => Class::NotFound,
        Kind::Failed | Kind::Canceled | Kind::System => Class::System,
    };
    // No `Step` line has said where it is.
    let line = error
        .location
        .and_then(|at| Some(format!(" ({}:{})", at.file, at.lines.first()?.0)));
    let line = line
        .filter(|_| !error.message.contains(" on line "))
        .unwrap_or_default();
    api::Error::new(class, error.message + &line)
}

/// The last line of a build that failed, in the words of the classic builder.
fn failure(error: &Error) -> JsonMessage {
    let command = || {
        error
            .message
            .strip_prefix("process \"")?
            .split_once("\" did not complete successfully: exit code: ")
    };
    let message = match (error.missing_path(), error.exit_code, command()) {
        (Some(path), ..) => {
            let path = path.trim_start_matches('/');
            format!(
                "COPY failed: file not found in build context or excluded by .dockerignore: stat {path}: file does not exist"
            )
        }
        (_, Some(_), Some((command, code))) => {
            let command = command.replace("\\\"", "\"").replace("\\\\", "\\");
            format!("The command '{command}' returned a non-zero code: {code}")
        }
        _ => error.message.clone(),
    };
    JsonMessage {
        error: message.clone(),
        error_detail: Some(ErrorDetail {
            code: error.exit_code.map_or(0, i64::from),
            message,
        }),
        ..JsonMessage::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_have_the_words_that_clients_look_for() {
        let command = "/bin/sh -c echo \"a\" && false";
        let mut error = Error::failed(format!(
            "process {command:?} did not complete successfully: exit code: 3"
        ));
        error.exit_code = Some(3);
        let told = failure(&error);
        assert_eq!(
            told.error,
            format!("The command '{command}' returned a non-zero code: 3")
        );
        assert_eq!(told.error_detail.map(|detail| detail.code), Some(3));
        let missing = failure(&Error::missing("/a"));
        assert!(
            missing.error.ends_with("stat a: file does not exist"),
            "{}",
            missing.error
        );
    }
}
