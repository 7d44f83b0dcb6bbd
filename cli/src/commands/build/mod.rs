//! `build`: sends a context to `POST /build`, and shows the steps as they run.
//!
//! `request` and `context` say what is sent. `steps` folds the daemon's messages into a list, `view` makes text of that list, and
//! `screen` prints it.

mod context;
mod request;
pub mod screen;
mod steps;
pub mod view;

use crate::app::{Exit, Leaf, Session};
use crate::commands::image::push;
use crate::commands::parse::*;
use crate::credentials;
use crate::json::JsonExt;
use anyhow::{Context as _, Result, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::ArgMatches;
pub use context::Context;
use futures_util::StreamExt;
use http::Method;
use prost::Message;
use screen::Screen;
use shoal_api_buildkit::control::StatusResponse;
use shoal_api_types::message::JsonMessage;
use std::time::{Duration, Instant};
use steps::Steps;

const FRAME: Duration = Duration::from_millis(100);

pub fn leaf() -> Leaf {
    Leaf {
        path: &["image", "build"],
        also: &[&["build"]],
        about: "Build an image using a Dockerfile",
        args: request::args,
        run: |s, m| Box::pin(build(s, m)),
    }
}

async fn build(s: &Session, m: &ArgMatches) -> Result<u8> {
    request::check(m)?;
    let context = Context::open(required(m, "name")?, text(m, "file"))?;
    let path = request::path(m, &context, &s.client.target().to_string())?;
    let mut run = Run::new(Screen::new(text(m, "progress"), on(m, "quiet")));
    let built = run.complete(s, &path, context, text(m, "file")).await;
    if on(m, "explain") {
        eprint!("\n{}", view::explanation(&run.steps));
    }
    let id = built?;
    if let Some(file) = text(m, "iidfile") {
        std::fs::write(file, &id).with_context(|| format!("could not write the image ID to {file}"))?;
    }
    let tags = list(m, "tag");
    match on(m, "quiet") {
        true => println!("{id}"),
        false => eprintln!("\n{}", view::summary(&run.steps, &id, &tags, run.began.elapsed())),
    }
    for tag in tags.iter().filter(|_| on(m, "push")) {
        push::send(s, tag, false, "", on(m, "quiet")).await?;
    }
    Ok(0)
}

/// One build, as far as the daemon has told of it.
pub struct Run {
    screen: Screen,
    steps: Steps,
    began: Instant,
    /// Of the Dockerfile, first and last.
    failed_lines: Vec<(usize, usize)>,
}

impl Run {
    pub fn new(screen: Screen) -> Run {
        Run {
            screen,
            steps: Steps::default(),
            began: Instant::now(),
            failed_lines: Vec::new(),
        }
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
        self.screen.end(&self.steps, self.began.elapsed());
        built.inspect_err(|_| {
            eprint!(
                "{}",
                view::excerpt(file.unwrap_or("Dockerfile"), &dockerfile, &self.failed_lines)
            )
        })
    }

    async fn follow(&mut self, s: &Session, path: &str, context: Context) -> Result<String> {
        let (body, upload) = context.into_body();
        let mut frames = tokio::time::interval(FRAME);
        let answer = s
            .client
            .lines::<JsonMessage>(Method::POST, path, body, credentials::header_of_all());
        tokio::pin!(answer);
        let messages = loop {
            tokio::select! {
                messages = &mut answer => break messages,
                _ = frames.tick() => self.screen.sending(upload.as_ref().map_or(0, |u| u.sent()), self.began.elapsed()),
            }
        };
        if let Some(upload) = upload {
            upload.finish().await?;
        }
        let mut messages = messages?;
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
                _ = frames.tick() => self.screen.draw(&self.steps, self.began.elapsed()),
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
                for change in self.steps.apply(status, self.began.elapsed()) {
                    self.screen.tell(&self.steps, &change);
                }
            }
            _ => {}
        }
        Ok(None)
    }
}
