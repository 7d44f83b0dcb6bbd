//! Runs a stack's builds on the connected node, several at a time.

use super::build_order::{self, BuildImages};
use super::contexts::Contexts;
use super::project::Project;
use crate::commands::build::screen::Screen;
use crate::commands::build::{self, Context, Run, ServicePlan};
use crate::commands::image::args::with_query;
use crate::leaf::Session;
use anyhow::{Context as _, Result, bail, ensure};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use shoal_api_client::Error;
use shoal_cli_platform::path::canonical;
use shoal_node_core_compose::{Build, Finding, Service, Stack, selection};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

/// Each still gets a few rows of a small terminal. The node limits their steps itself.
const PARALLEL: usize = 4;

pub struct Builds<'a> {
    pub s: &'a Session,
    pub project: &'a Project,
    pub contexts: Contexts<'a>,
    /// Names no image.
    pub dry_run: bool,
    pub quiet: bool,
}

struct Job<'a> {
    service: &'a Service,
    build: &'a Build,
    request: Request<'a>,
}

enum Request<'a> {
    /// `POST /build`, which deployers may use too, and which sends only the changed parts of files.
    Upload(Context),
    Session(Box<ServicePlan<'a>>),
}

impl Builds<'_> {
    /// Returns the images' ids by service. The first failure cancels all builds.
    pub async fn run(&self, services: &[&Service]) -> Result<BTreeMap<String, String>> {
        let (mut jobs, mut images) = (BTreeMap::new(), Vec::new());
        for &service in services {
            let Some(build) = &service.build else { continue };
            let context = open_context(self.project, build).with_context(|| failed(&service.key))?;
            let dockerfile = context.dockerfile_text();
            let request = self
                .request(build, context)
                .with_context(|| failed(&service.key))?;
            jobs.insert(
                images.len(),
                Job {
                    service,
                    build,
                    request,
                },
            );
            images.push(BuildImages::new(
                &service.key,
                build,
                service.image(),
                &dockerfile,
            ));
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
                let built = ids.clone();
                running.push(async move { (at, key, self.build(job, &built, screen).await) });
            }
            let Some((at, key, id)) = running.next().await else {
                return Ok(ids);
            };
            let id = id.with_context(|| failed(&key))?;
            ids.insert(key, id);
            unfinished.retain(|&other| other != at);
        }
    }

    fn request<'a>(&self, build: &'a Build, context: Context) -> Result<Request<'a>> {
        let Some(key) = build.session_key() else {
            return Ok(Request::Upload(context));
        };
        if self.contexts.scope.is_some() {
            bail!("only admins can build with {key}: remove the key, or push the image and pass --no-build");
        }
        let (project, withheld) = (self.project, self.project.withheld_files());
        let plan = ServicePlan::new(self.s, build, context, &project.directory, project, withheld)?;
        Ok(Request::Session(Box::new(plan)))
    }

    async fn build(&self, job: Job<'_>, built: &BTreeMap<String, String>, screen: Screen) -> Result<String> {
        let Job {
            service,
            build,
            request,
        } = job;
        if !self.quiet && self.dry_run {
            eprintln!("Building {}", service.key);
        }
        let names = build.tags.iter().map(String::as_str).chain([service.image()]);
        let names = Vec::from_iter(names.filter(|_| !self.dry_run));
        let run = Run::new(screen).for_service(&service.spec.name);
        match request {
            Request::Upload(context) => self.upload(build, &names, context, run).await,
            Request::Session(plan) => plan.run(self.s, &service.spec.name, &names, built, run).await,
        }
    }

    async fn upload(&self, build: &Build, names: &[&str], context: Context, mut run: Run) -> Result<String> {
        let s = self.s;
        let mut query = build::query(s, build, &context);
        query.extend(
            names
                .iter()
                .map(|name| ("t", *name))
                .chain(self.contexts.scope.map(|stack| ("stack", stack)))
                .map(|(key, value)| (key.into(), value.into())),
        );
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

/// Explains why a Dockerfile does not find a secret's file.
pub fn secrets_in_contexts(project: &Project, stack: &Stack) -> Vec<Finding> {
    let services = selection::needed_builds(stack);
    let builds = Vec::from_iter(services.iter().filter_map(|service| service.build.as_ref()));
    let contexts = Vec::from_iter(
        builds
            .iter()
            .filter_map(|build| open_context(project, build).ok()),
    );
    let named = builds.iter().flat_map(|build| build.contexts.values());
    let named = Vec::from_iter(named.filter_map(|source| canonical(project.directory.join(source)).ok()));
    if contexts.is_empty() {
        return Vec::new();
    }
    let is_in_context = |path: &Path| {
        contexts
            .iter()
            .filter_map(Context::folder)
            .any(|folder| folder.has(path))
            || named.iter().any(|folder| path.starts_with(folder))
    };
    let note = |(_, key)| Finding {
        key: format!("secrets.{key}.file"),
        message: "is left out of the build context: a step can read it through build.secrets".into(),
    };
    let secrets = project.all_secret_files().iter();
    secrets
        .filter(|(path, _)| is_in_context(path))
        .map(note)
        .collect()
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
        project.withheld_files(),
    )
}
