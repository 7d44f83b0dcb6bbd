//! The Dockerfile of a job with the options for it: the start of a build and of a subrequest.

use std::sync::Arc;

use shoal_node_core_build::{self as language, Dockerfile, Options, Patterns, Stages};

use crate::builder::Inner;
use crate::contexts::Contexts;
use crate::error::{Error, Location, Result};
use crate::job::Job;
use crate::prepare::{options, read};
use crate::progress::{Event, Warning};
use crate::sources::Fetcher;
use crate::vertices::Vertices;

/// Each warning of a build is sent with an excerpt whose size grows with the Dockerfile.
const WARNINGS_MAX: usize = 200;

pub(crate) struct Definition {
    pub dockerfile: Location,
    pub options: Options,
    /// Id of the vertex that loaded the file. Warnings belong to it.
    vertex: String,
}

impl Definition {
    pub async fn load(job: &Job, contexts: &Contexts, vertices: &Vertices) -> Result<Definition> {
        let shown = job.dockerfile.rsplit('/').next().unwrap_or_default();
        let loading = format!("[internal] load build definition from {shown}");
        // Side by side: each costs round trips to the client.
        let (dockerfile, ignore) = tokio::join!(
            biased;
            vertices.within(&loading, read(contexts, job)),
            vertices.within("[internal] load .dockerignore", contexts.ignore_file(&job.context)),
        );
        let (name, text, own) = dockerfile?;
        let ignore = match own {
            Some(own) => Some(own),
            None => ignore?,
        };
        let ignore = ignore.map(|text| Patterns::parse(&text)).transpose();
        let ignore = ignore.map_err(|e| Error::invalid(format!("error from .dockerignore: {e}")))?;
        Ok(Definition {
            dockerfile: Location {
                file: name.rsplit('/').next().unwrap_or_default().to_owned(),
                text: text.into(),
                lines: Vec::new(),
            },
            options: options(job, ignore),
            vertex: vertices.id(&loading),
        })
    }

    /// Parses the file, and fetches the source that `SOURCE_DATE_EPOCH` names.
    pub async fn stages(&mut self, inner: &Arc<Inner>, job: &Job) -> Result<Stages> {
        let parsed = Dockerfile::parse(&self.dockerfile.file, &self.dockerfile.text, &self.options);
        let parsed = parsed.map_err(|error| self.fault(error))?;
        let source = language::epoch_source(&parsed, &self.options).map_err(|error| self.fault(error))?;
        if let Some(source) = source {
            let fetcher = Fetcher {
                inner: inner.clone(),
                client: job.client.clone(),
                no_cache: false,
            };
            self.options.source_time = fetcher.time(job, source).await?;
        }
        language::stages(&parsed, &self.options).map_err(|error| self.fault(error))
    }

    /// An error in the Dockerfile, with its lines.
    pub fn fault(&self, error: language::Error) -> Error {
        let lines = error.lines.iter().map(|lines| (lines.first, lines.last));
        Error::invalid(error.to_string()).at(Location {
            lines: lines.collect(),
            ..self.dockerfile.clone()
        })
    }

    pub async fn report(&self, warnings: &[language::Warning], vertices: &Vertices) {
        for warning in warnings.iter().take(WARNINGS_MAX) {
            let lines = warning.lines;
            let warning = Warning {
                vertex: self.vertex.clone(),
                short: format!("{}: {} (line {})", warning.rule, warning.message, lines.first),
                detail: vec![warning.description.to_owned()],
                url: warning.url(),
                lines: vec![(lines.first, lines.last)],
            };
            vertices.progress.tell(Event::Warning(warning)).await;
        }
        if warnings.len() > WARNINGS_MAX {
            let text = format!(
                "{} more warnings are shown by --check\n",
                warnings.len() - WARNINGS_MAX
            );
            vertices.log(&self.vertex, text).await;
        }
    }
}
