//! Runs a stack's builds on the connected node, several at a time.

use super::build_order::{self, BuildImages};
use super::contexts::Contexts;
use super::local_images::LocalImages;
use super::project::Project;
use crate::commands::build::screen::Screen;
use crate::commands::build::{Context, Run};
use crate::commands::image::args::with_query;
use crate::leaf::Session;
use crate::parse::pairs;
use crate::settings;
use anyhow::{Context as _, Result, ensure};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use shoal_api_client::{Error, Target};
use shoal_node_core_compose::{Build, Finding, Service, Stack};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::rc::Rc;

/// Each still gets a few rows of a small terminal. The node limits their steps itself.
const PARALLEL: usize = 4;

pub struct Builds<'a> {
    pub s: &'a Session,
    pub local: &'a LocalImages<'a>,
    pub project: &'a Project,
    pub contexts: Contexts<'a>,
    /// Names no image.
    pub dry_run: bool,
    pub quiet: bool,
}

struct Job<'a> {
    service: &'a Service,
    build: &'a Build,
    /// `None` if Compose builds it.
    context: Option<Context>,
}

impl Builds<'_> {
    /// Returns the images' ids by service; `None` for a build that a dry run skips. The first failure cancels all builds.
    pub async fn run(&self, services: &[&Service]) -> Result<BTreeMap<String, Option<String>>> {
        let (mut jobs, mut images) = (BTreeMap::new(), Vec::new());
        for &service in services {
            let Some(build) = &service.build else { continue };
            let context = self.context(service, build)?;
            let dockerfile = context.as_ref().map(Context::dockerfile_text).unwrap_or_default();
            jobs.insert(
                images.len(),
                Job {
                    service,
                    build,
                    context,
                },
            );
            images.push(BuildImages::new(build, service.image(), &dockerfile));
        }
        let board = (jobs.len() > 1).then(Rc::default);
        let (mut unfinished, mut started) = (build_order::order(&images), BTreeSet::new());
        let (mut running, mut ids) = (FuturesUnordered::new(), BTreeMap::new());
        loop {
            while running.len() < PARALLEL
                && let Some(at) = build_order::next(&images, &unfinished, &started)
                && let Some(job) = jobs.remove(&at)
            {
                started.insert(at);
                let key = job.service.key.clone();
                let mut screen =
                    Screen::new(None, self.quiet || self.dry_run).unless_cached(format!("Building {key}"));
                if let Some(board) = &board {
                    screen = screen.beside_others(board, &key);
                }
                running.push(async move { (at, key, self.build(job, screen).await) });
            }
            let Some((at, key, id)) = running.next().await else {
                return Ok(ids);
            };
            let id = id.with_context(|| failed(&key))?;
            ids.insert(key, id);
            unfinished.retain(|&other| other != at);
        }
    }

    fn context(&self, service: &Service, build: &Build) -> Result<Option<Context>> {
        ensure!(
            !build.needs_compose || self.contexts.scope.is_none(),
            "services.{}.build needs `docker compose build`, which is for admins: remove the keys that the note names, or push the image and pass --no-build",
            service.key
        );
        let context = (!build.needs_compose).then(|| open_context(self.project, build));
        context.transpose().with_context(|| failed(&service.key))
    }

    async fn build(&self, job: Job<'_>, screen: Screen) -> Result<Option<String>> {
        let Job {
            service,
            build,
            context,
        } = job;
        if self.dry_run && context.is_none() {
            eprintln!(
                "note: services.{}.build: not built, so changed sources are not shown",
                service.key
            );
            return Ok(None);
        }
        if !self.quiet && (context.is_none() || self.dry_run) {
            eprintln!("Building {}", service.key);
        }
        let id = match context {
            Some(context) => self.build_directly(service, build, context, screen).await,
            None => build_by_compose(self.s, self.local, self.project, service, self.quiet).await,
        };
        id.map(Some)
    }

    async fn build_directly(
        &self,
        service: &Service,
        build: &Build,
        context: Context,
        screen: Screen,
    ) -> Result<String> {
        let s = self.s;
        let proxies = settings::proxies(&s.client.target().to_string(), &build.args);
        let args = json!(pairs(&[build.args.clone(), proxies].concat())).to_string();
        let fixed = [
            ("version", "2"),
            ("dockerfile", context.dockerfile_name()),
            ("remote", context.url()),
            ("buildargs", &args),
        ];
        let tags = build
            .tags
            .iter()
            .map(String::as_str)
            .chain([service.image()])
            .filter(|_| !self.dry_run);
        let mut query = build.query.clone();
        query.extend(
            tags.map(|tag| ("t", tag))
                .chain(fixed)
                .chain(self.contexts.scope.map(|stack| ("stack", stack)))
                .map(|(key, value)| (key.into(), value.into())),
        );
        let mut run = Run::new(screen).for_service(&service.spec.name);
        let file = build.dockerfile.as_deref();
        let kept = self.contexts.upload(&context, &mut run).await?;
        if let Some((kept, rest)) = kept.zip(context.only_dockerfile()) {
            let path = with_query(
                "/build",
                &[query.clone(), vec![("context".into(), kept)]].concat(),
            );
            match run.complete(s, &path, rest, file).await {
                // It was pruned meanwhile, or another checkout has replaced it.
                Err(error) if error.downcast_ref().and_then(Error::status) == Some(404) => {}
                built => return built,
            }
        }
        run.complete(s, &with_query("/build", &query), context, file)
            .await
    }
}

/// Only a note, since a Dockerfile may copy the file on purpose.
pub fn secrets_in_contexts(project: &Project, stack: &Stack) -> Vec<Finding> {
    let builds = stack.selected().filter_map(|service| service.build.as_ref());
    let contexts = Vec::from_iter(builds.filter_map(|build| open_context(project, build).ok()));
    let mut secrets = project.secret_files();
    secrets.retain(|path, _| {
        contexts
            .iter()
            .filter_map(Context::folder)
            .any(|folder| folder.sends(path))
    });
    let note = |key: String| Finding {
        key: format!("secrets.{key}.file"),
        message: "is in a build context, so `COPY . .` would put it into an image: list it in .dockerignore"
            .into(),
    };
    secrets.into_values().map(note).collect()
}

fn failed(service: &str) -> String {
    format!("services.{service}.build failed, and nothing was deployed")
}

fn open_context(project: &Project, build: &Build) -> Result<Context> {
    if build.context.contains("://") || build.context.starts_with("git@") {
        ensure!(
            build.inline.is_none(),
            "dockerfile_inline needs a directory as its context"
        );
        return Context::open(&build.context, build.dockerfile.as_deref());
    }
    let directory = project.directory.join(&build.context);
    let file = build
        .dockerfile
        .as_ref()
        .map(|name| directory.join(name).display().to_string());
    Context::of_folder(
        &directory.to_string_lossy(),
        file.as_deref(),
        build.inline.as_deref(),
    )
}

async fn build_by_compose(
    s: &Session,
    local: &LocalImages<'_>,
    project: &Project,
    service: &Service,
    quiet: bool,
) -> Result<String> {
    let shared = s
        .client
        .share()
        .await
        .context("could not create a socket for Compose")?;
    let mut connection = vec!["--host".to_owned(), shared.host.clone()];
    if let Target::Tcp { tls: Some(tls), .. } = s.client.target() {
        connection.push(if tls.verify { "--tlsverify" } else { "--tls" }.into());
        for (flag, file) in [
            ("--tlscacert", &tls.ca),
            ("--tlscert", &tls.cert),
            ("--tlskey", &tls.key),
        ] {
            connection.extend(
                file.iter()
                    .flat_map(|file| [flag.into(), file.display().to_string()]),
            );
        }
    }
    let args = ["build", &format!("--quiet={quiet}"), "--", &service.key];
    let status = project
        .compose
        .run(&connection, &args, || Stdio::from(std::io::stderr()))?
        .status;
    ensure!(status.success(), "`docker compose build` ended with {status}");
    local
        .id(service.image())
        .await?
        .context("`docker compose build` left no image on the node: select the default builder")
}
