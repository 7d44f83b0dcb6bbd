//! What clients ask about a Dockerfile without building it: `--check` and `--call`.

use crate::files::tree::read_file;
use crate::status;
use bytes::Bytes;
use shoal_node_builder::{Context, Error, Job, Location, Wanted};
use shoal_node_core_build::{self as language, Answer, Dockerfile, Options, Platform};
use std::collections::BTreeMap;
use tonic::Status;

const DOCKERFILE_BYTES_MAX: u64 = 16 << 20;

/// Members of a result's metadata.
pub(crate) async fn answer(question: &str, job: &Job) -> Result<BTreeMap<String, Bytes>, Status> {
    if question == "frontend.subrequests.describe" {
        return Ok(members(language::describe()));
    }
    if !["frontend.lint", "frontend.outline", "frontend.targets"].contains(&question) {
        return Err(status::unknown_question(question));
    }
    let text = dockerfile(job).await.map_err(|error| status::of(&error))?;
    let options = options(job);
    let failed = |error: language::Error| {
        let location = Location {
            file: job.dockerfile.clone(),
            text: text.clone().into(),
            lines: error
                .lines
                .iter()
                .map(|lines| (lines.first, lines.last))
                .collect(),
        };
        status::of(&Error::invalid(error.to_string()).at(location))
    };
    let parsed = || Dockerfile::parse(&job.dockerfile, &text).map_err(&failed);
    Ok(members(match question {
        "frontend.lint" => language::check(&job.dockerfile, &text, &options, &BTreeMap::new()),
        "frontend.outline" => language::outline(&parsed()?, &options).map_err(&failed)?,
        _ => language::targets(&parsed()?),
    }))
}

fn members(answer: Answer) -> BTreeMap<String, Bytes> {
    let mut members = BTreeMap::from([
        ("result.json".to_owned(), Bytes::from(answer.json)),
        ("result.txt".to_owned(), Bytes::from(answer.text)),
        ("version".to_owned(), Bytes::from_static(b"1.0.0")),
    ]);
    if answer.status != 0 {
        members.insert(
            "result.statuscode".to_owned(),
            Bytes::from(answer.status.to_string()),
        );
    }
    members
}

async fn dockerfile(job: &Job) -> Result<Vec<u8>, Error> {
    let Context::Client(name) = &job.dockerfile_context else {
        return Err(Error::invalid(
            "a Dockerfile that is elsewhere can be built, and not asked about",
        ));
    };
    let mut names = vec![job.dockerfile.clone()];
    if job.dockerfile == "Dockerfile" {
        names.push("dockerfile".to_owned());
    }
    let wanted = Wanted {
        follow: names.clone(),
        exclude: Vec::new(),
    };
    let tree = job.client.directory(name, &wanted).await?;
    let read = move || {
        for name in names {
            if let Some(text) = read_file(tree.root(), &name, DOCKERFILE_BYTES_MAX)? {
                return Ok(Some(text));
            }
        }
        Ok::<_, std::io::Error>(None)
    };
    let read = tokio::task::spawn_blocking(read).await;
    let read = read.map_err(|error| Error::system(error.to_string()))?;
    let text = read.map_err(|error| Error::system(format!("failed to read dockerfile: {error}")))?;
    text.ok_or_else(|| {
        let name = &job.dockerfile;
        Error::not_found(format!(
            "failed to read dockerfile: open {name}: no such file or directory"
        ))
    })
}

fn options(job: &Job) -> Options {
    let context = |context: &Context| match context {
        Context::Image(name) => language::Context::Image(name.clone()),
        Context::Solved(_) | Context::Layout { .. } => language::Context::Image(String::new()),
        Context::Client(_) | Context::Remote(_) => language::Context::Files,
    };
    let contexts = job
        .contexts
        .iter()
        .map(|(name, given)| (name.clone(), context(given)));
    Options {
        target: job.target.clone(),
        args: job.build_args.clone(),
        labels: job.labels.clone(),
        build_platform: Platform::host(),
        platforms: job.platforms.iter().map(Platform::normalized).collect(),
        contexts: contexts.collect(),
        ..Options::default()
    }
}
