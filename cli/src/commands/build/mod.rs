//! `build`: sends a context to `POST /build`, and shows the steps as they run.
//!
//! `request` and `context` say what is sent. `steps` folds the daemon's messages into a list, `view` makes text of that list, and
//! `screen` prints it. Flags such as `--secret` need BuildKit's protocol instead: `plan`, `solve` and `session`.
//! `service` makes either request from the `build` of a Compose file.

mod context;
mod plan;
pub mod prune;
mod raw_progress;
mod request;
mod run;
pub mod screen;
mod service;
mod session;
mod solve;
mod steps;
pub mod view;

use crate::commands::image::push;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context as _, Result, ensure};
use clap::ArgMatches;
pub use context::{Context, Withheld};
use plan::Plan;
pub use run::Run;
use screen::Screen;
use serde_json::json;
pub use service::{ServicePlan, query};
use solve::IMAGE_ID;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["image", "build"],
        also: &[&["build"], &["builder", "build"]],
        about: "Build an image using a Dockerfile",
        args: request::args,
        run: |s, m| Box::pin(build(s, m)),
    }
}

async fn build(s: &Session, m: &ArgMatches) -> Result<u8> {
    request::check(m)?;
    let context = Context::open(required(m, "name")?, text(m, "file"))?;
    let (daemon, file) = (s.client.target().to_string(), text(m, "file"));
    if let Some(call) = request::call(m) {
        return solve::call(s, Plan::new(m, context, &daemon)?, call).await;
    }
    let progress = text(m, "progress");
    let quiet = on(m, "quiet") || progress == Some("quiet");
    let hidden = quiet || matches!(progress, Some("none" | "rawjson"));
    let mut run = Run::new(Screen::new(progress, hidden));
    (run.gzip, run.raw_json) = (on(m, "compress"), progress == Some("rawjson"));
    let has_session = request::session_flag(m).is_some();
    let mut is_stdout_free = true;
    let built = if has_session {
        let dockerfile = context.dockerfile_text();
        let plan = Plan::new(m, context, &daemon)?;
        is_stdout_free = plan
            .offer
            .sinks
            .values()
            .all(|sink| *sink != session::Sink::Stdout);
        let built = solve::build(s, plan, &mut run).await;
        run.end(built, file, &dockerfile)
    } else {
        let path = request::path(m, &context, &daemon)?;
        run.complete(s, &path, context, file)
            .await
            .map(|id| json!({IMAGE_ID: id}))
    };
    if on(m, "explain") {
        eprint!("\n{}", view::explanation(&run.steps));
    }
    let metadata = built?;
    let id = metadata[IMAGE_ID].text();
    if let Some(file) = text(m, "metadata-file") {
        std::fs::write(file, format!("{metadata:#}\n"))
            .with_context(|| format!("could not write the metadata to {file}"))?;
    }
    if let Some(file) = text(m, "iidfile") {
        ensure!(
            !id.is_empty(),
            "could not write the image ID to {file}: no --output is an image"
        );
        std::fs::write(file, id).with_context(|| format!("could not write the image ID to {file}"))?;
    }
    let tags = list(m, "tag");
    if !hidden {
        eprintln!("\n{}", view::summary(&run.steps, id, &tags, run.began.elapsed()));
    } else if quiet && is_stdout_free && !id.is_empty() {
        println!("{id}");
    }
    for tag in tags.iter().filter(|_| on(m, "push") && !has_session) {
        push::send(s, tag, false, "", hidden).await?;
    }
    Ok(0)
}
