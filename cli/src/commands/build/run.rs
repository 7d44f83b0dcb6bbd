//! Follows one build, and sends it with `POST /build`.

use super::context::Context;
use super::screen::Screen;
use super::steps::Steps;
use super::{raw_progress, view};
use crate::commands::upload::Upload;
use crate::credentials;
use crate::exit::Exit;
use crate::json::JsonExt;
use crate::leaf::Session;
use anyhow::{Context as _, Result, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::StreamExt;
use http::{HeaderValue, Method};
use prost::Message;
use shoal_api_buildkit::control::StatusResponse;
use shoal_api_types::message::JsonMessage;
use shoal_api_types::stack_images::SERVICE_HEADER;
use std::time::{Duration, Instant};

pub const FRAME: Duration = Duration::from_millis(100);

/// One build, as far as the daemon has told of it.
pub struct Run {
    screen: Screen,
    pub(super) steps: Steps,
    pub(super) began: Instant,
    /// Of the Dockerfile, first and last.
    pub(super) failed_lines: Vec<(usize, usize)>,
    pub(super) gzip: bool,
    pub(super) raw_json: bool,
    service: Option<HeaderValue>,
}

impl Run {
    pub fn new(screen: Screen) -> Run {
        Run {
            screen,
            steps: Steps::default(),
            began: Instant::now(),
            failed_lines: Vec::new(),
            gzip: false,
            raw_json: false,
            service: None,
        }
    }

    /// The image expires with the revisions of this service's stack.
    pub fn for_service(self, name: &str) -> Run {
        let service = HeaderValue::from_str(name).ok();
        Run { service, ..self }
    }

    /// Sends the request `path` and returns the image's id. `file` names the Dockerfile in an error.
    pub async fn complete(
        &mut self,
        s: &Session,
        path: &str,
        context: Context,
        file: Option<&str>,
    ) -> Result<String> {
        let dockerfile = context.dockerfile_text();
        let built = self.follow(s, path, context).await;
        self.end(built, file, &dockerfile)
    }

    pub(super) fn update(&mut self, status: StatusResponse) {
        if self.raw_json {
            eprintln!("{}", raw_progress::render(&status));
        }
        for change in self.steps.apply(status, self.began.elapsed()) {
            self.screen.tell(&self.steps, &change);
        }
    }

    pub fn note(&mut self, line: &str) {
        self.screen.note(line);
    }

    pub(super) fn draw(&mut self) {
        self.screen.draw(&self.steps, self.began.elapsed());
    }

    /// Draws the last frame and, after a failure, the Dockerfile's faulty lines.
    pub(super) fn end<T>(&mut self, built: Result<T>, file: Option<&str>, dockerfile: &str) -> Result<T> {
        self.screen.end(&self.steps, self.began.elapsed());
        built.inspect_err(|_| {
            eprint!(
                "{}",
                view::excerpt(file.unwrap_or("Dockerfile"), dockerfile, &self.failed_lines)
            )
        })
    }

    /// Shows the upload's progress until its request has an answer. Fails if a file could not be read.
    pub async fn sending<T>(&mut self, upload: Option<Upload>, answer: impl Future<Output = T>) -> Result<T> {
        let (mut frames, mut answer) = (tokio::time::interval(FRAME), Box::pin(answer));
        let answer = loop {
            tokio::select! {
                answer = &mut answer => break answer,
                _ = frames.tick() => self.screen.sending(upload.as_ref().map_or(0, |u| u.sent()), self.began.elapsed()),
            }
        };
        if let Some(upload) = upload {
            upload.finish().await?;
        }
        Ok(answer)
    }

    async fn follow(&mut self, s: &Session, path: &str, context: Context) -> Result<String> {
        let (body, upload) = context.into_body(self.gzip);
        let mut frames = tokio::time::interval(FRAME);
        let mut headers = credentials::header_of_all();
        if let Some(service) = self.service.clone() {
            headers.insert(SERVICE_HEADER, service);
        }
        let answer = s.client.lines::<JsonMessage>(Method::POST, path, body, headers);
        let mut messages = self.sending(upload, answer).await??;
        loop {
            tokio::select! {
                message = messages.next() => {
                    let Some(message) = message else {
                        bail!("the daemon ended the build without an image");
                    };
                    if let Some(id) = self.hear(message?)? {
                        return Ok(id);
                    }
                }
                _ = frames.tick() => self.draw(),
            }
        }
    }

    fn hear(&mut self, message: JsonMessage) -> Result<Option<String>> {
        if let Some(error) = message.error_detail {
            return Err(Exit(1, format!("ERROR: {}", error.message)).into());
        }
        let aux = message.aux.unwrap_or_default();
        match message.id.as_str() {
            "moby.image.id" => return Ok(aux["ID"].as_str().map(str::to_owned)),
            "shoal.dockerfile.lines" => self.failed_lines = serde_json::from_value(aux)?,
            "moby.buildkit.trace" => {
                let bytes = BASE64_STANDARD.decode(aux.text())?;
                let status =
                    StatusResponse::decode(&bytes[..]).context("could not read the build's progress")?;
                self.update(status);
            }
            _ => {}
        }
        Ok(None)
    }
}
