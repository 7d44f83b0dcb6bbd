//! From a job to the steps of its build: the Dockerfile, its `.dockerignore` and its base images.

use std::collections::BTreeMap;
use std::ffi::OsStr;

use futures_util::future::try_join_all;
use shoal_node_core_build::{
    self as language, ConfigFile, Dockerfile, Graph, GraphOutcome, ImageName, Op, Options, Patterns, Sandbox,
    Step, StepId,
};
use shoal_node_drivers_images::{Digest, Platform, Sealed};
use shoal_node_os::root;

use crate::bases::{self, Search};
use crate::builder::{Builder, Built};
use crate::client::Wanted;
use crate::contexts::Contexts;
use crate::error::{Error, Location, Result};
use crate::files::Files;
use crate::job::{Context, Job, NoCache};
use crate::oci_layout;
use crate::origin::Material;
use crate::progress::{Event, Warning};
use crate::runner::Network;
use crate::vertices::Vertices;

const DOCKERFILE_BYTES_MAX: u64 = 16 << 20;
const IGNORE_BYTES_MAX: u64 = 1 << 20;
/// Names the result of another build, or an OCI layout, where an image is expected.
const RESULT: &str = "build-result://";

/// What a build consists of.
pub(crate) struct PreparedBuild {
    pub graph: Graph,
    pub bases: BTreeMap<ImageName, Base>,
    pub contexts: Contexts,
    pub vertices: Vertices,
    pub dockerfile: Location,
}

impl PreparedBuild {
    /// The vertex of a step.
    pub fn vertex(&self, step: StepId) -> String {
        self.vertices.id(&format!("step {step}"))
    }
}

/// A base image: its layers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Base {
    pub top: Option<Digest>,
    pub file: ConfigFile,
    /// The image itself, or what another build made it from.
    pub materials: Vec<Material>,
    _layers: Option<Sealed>,
}

impl Builder {
    pub(crate) async fn prepare(&self, job: &Job) -> Result<PreparedBuild> {
        let vertices = Vertices::new(job.progress.clone());
        let contexts = Contexts::new(self.inner.clone(), job, vertices.clone());
        let shown = job.dockerfile.rsplit('/').next().unwrap_or_default();
        let loading = format!("[internal] load build definition from {shown}");
        // Side by side: each costs round trips to the client.
        let (dockerfile, ignore) = tokio::join!(
            biased;
            vertices.within(&loading, read(&contexts, job)),
            vertices.within("[internal] load .dockerignore", contexts.ignore_file(&job.context)),
        );
        let (name, text, own) = dockerfile?;
        let dockerfile = Location {
            file: name.rsplit('/').next().unwrap_or_default().to_owned(),
            text: text.clone().into(),
            lines: Vec::new(),
        };
        let fault = |error: language::Error| {
            let lines = error
                .lines
                .iter()
                .map(|lines| (lines.first, lines.last))
                .collect();
            Error::invalid(error.to_string()).at(Location {
                lines,
                ..dockerfile.clone()
            })
        };
        let parsed = Dockerfile::parse(&dockerfile.file, &text).map_err(&fault)?;
        let ignore = match own {
            Some(own) => Some(own),
            None => ignore?,
        };
        let ignore = ignore.map(|text| Patterns::parse(&text)).transpose();
        let ignore = ignore.map_err(|e| Error::invalid(format!("error from .dockerignore: {e}")))?;
        let options = options(job, ignore.clone());
        let stages = language::stages(&parsed, &options).map_err(&fault)?;
        let mut bases = BTreeMap::new();
        let mut known = BTreeMap::new();
        let mut needed = stages.images.clone();
        let graph = loop {
            let search = needed.iter().filter(|(name, _)| !known.contains_key(*name));
            let found = search.map(|(name, lines)| {
                let location = Location {
                    lines: vec![(lines.first, lines.last)],
                    ..dockerfile.clone()
                };
                let found = self.base(job, &vertices, name);
                async move { found.await.map_err(|error| error.at(location)) }
            });
            let found = try_join_all(found).await?;
            for (name, image, base) in found {
                known.insert(name.clone(), image);
                bases.insert(name, base);
            }
            match language::graph(&stages, &known).map_err(&fault)? {
                GraphOutcome::Graph(graph) => break graph,
                GraphOutcome::Needs(more) => needed = more,
            }
        };
        for step in &graph.steps {
            allowed(job, step).map_err(|error| {
                error.at(Location {
                    lines: vec![(step.lines.first, step.lines.last)],
                    ..dockerfile.clone()
                })
            })?;
        }
        for warning in &graph.warnings {
            let lines = warning.lines;
            let warning = Warning {
                vertex: vertices.id(&loading),
                short: format!("{}: {} (line {})", warning.rule, warning.message, lines.first),
                detail: vec![warning.description.to_owned()],
                url: warning.url(),
                lines: vec![(lines.first, lines.last)],
            };
            vertices.progress.tell(Event::Warning(warning)).await;
        }
        contexts.narrow(&graph, ignore);
        Ok(PreparedBuild {
            graph,
            bases,
            contexts,
            vertices,
            dockerfile,
        })
    }

    async fn base(
        &self,
        job: &Job,
        vertices: &Vertices,
        name: &ImageName,
    ) -> Result<(ImageName, language::BaseImage, Base)> {
        let given = name.name.strip_prefix(RESULT);
        if let Some((shown, context)) = given.and_then(|given| job.contexts.get_key_value(given)) {
            let base = self.base_of_context(job, context, shown, &name.platform).await?;
            let image = language::BaseImage {
                shown: shown.clone(),
                digest: base.top.as_ref().map_or("none", Digest::as_str).to_owned(),
                file: base.file.clone(),
            };
            return Ok((name.clone(), image, base));
        }
        let search = Search {
            images: &self.inner.images,
            client: &*job.client,
            progress: &*job.progress,
            pull: job.pull,
            exact: !job.platforms.is_empty() || name.platform != Platform::host(),
        };
        let shown = shoal_node_drivers_images::Reference::parse(&name.name);
        let shown = shown.map_or(name.name.clone(), |reference| reference.or_latest().to_string());
        let loading = match job.platforms.len() {
            0 | 1 => format!("[internal] load metadata for {shown}"),
            _ => format!("[{} internal] load metadata for {shown}", name.platform),
        };
        let image = vertices
            .within(&loading, search.find(name, &vertices.id(&loading)))
            .await?;
        let described = bases::described(&name.name, &image);
        let base = Base {
            top: image.layers.last().cloned(),
            _layers: image.layers.last().and_then(|top| self.inner.images.sealed(top)),
            file: described.file.clone(),
            materials: vec![Material::image(&name.name, &name.platform, bases::digest(&image))],
        };
        Ok((name.clone(), described, base))
    }

    async fn base_of_context(
        &self,
        job: &Job,
        context: &Context,
        name: &str,
        platform: &Platform,
    ) -> Result<Base> {
        let missing = || Error::not_found(format!("the context {name} has no image"));
        let (file, layers, materials) = match context {
            Context::Solved(solved) => {
                let rank = |built: &&Built| platform.rank(&built.platform).unwrap_or(u32::MAX);
                let built = solved
                    .results
                    .iter()
                    .min_by_key(rank)
                    .ok_or_else(missing)?
                    .clone();
                (
                    built.config,
                    built._layers,
                    Vec::from_iter(built.origin.materials),
                )
            }
            Context::Layout { store, digest } => {
                let layout = job.client.layout(store).await?;
                let (file, layers) = oci_layout::read(&self.inner.images, &*layout, digest, platform).await?;
                let material = Material {
                    uri: format!("pkg:oci/{name}"),
                    digest: digest.to_string(),
                };
                (file, layers, vec![material])
            }
            _ => return Err(missing()),
        };
        Ok(Base {
            top: layers.as_ref().map(|top| top.chain.clone()),
            file,
            materials,
            _layers: layers,
        })
    }
}

/// A Dockerfile may come from anybody: it gets no more of the host than who builds it has allowed.
fn allowed(job: &Job, step: &Step) -> Result<()> {
    let Op::Run(run) = &step.op else {
        return Ok(());
    };
    let host_network = job.host_network_allowed || job.network == Network::Host;
    if run.insecure && !job.insecure_allowed {
        return Err(Error::invalid("security.insecure is not allowed"));
    }
    if run.network == language::Network::Host && !host_network {
        return Err(Error::invalid("network.host is not allowed"));
    }
    Ok(())
}

/// The Dockerfile's path and text, and the `.dockerignore` that is its own.
async fn read(contexts: &Contexts, job: &Job) -> Result<(String, Vec<u8>, Option<Vec<u8>>)> {
    let name = match job.dockerfile.as_str() {
        "" => "Dockerfile",
        name => name,
    };
    let mut names = vec![name.to_owned()];
    if name == "Dockerfile" {
        names.push("dockerfile".to_owned());
    }
    let mut follow = names.clone();
    follow.push(format!("{name}.dockerignore"));
    let wanted = Wanted {
        follow,
        exclude: Vec::new(),
    };
    let files = contexts.open(&job.dockerfile_context, &wanted).await?;
    for name in names {
        if let Some(text) = read_file(&files, &name, DOCKERFILE_BYTES_MAX)? {
            let ignore = read_file(&files, &format!("{name}.dockerignore"), IGNORE_BYTES_MAX)?;
            return Ok((name, text, ignore));
        }
    }
    Err(Error::not_found(format!(
        "failed to read dockerfile: open {name}: no such file or directory"
    )))
}

/// A file of a context; one that is too large is refused.
pub(crate) fn read_file(files: &Files, path: &str, bytes_max: u64) -> Result<Option<Vec<u8>>> {
    let text = root::read(files.root(), OsStr::new(path), bytes_max + 1);
    let text = text.map_err(|e| Error::failed(format!("read {path}: {e}")))?;
    match text {
        Some(text) if text.len() as u64 > bytes_max => {
            Err(Error::invalid(format!("{path} has more than {bytes_max} bytes")))
        }
        text => Ok(text),
    }
}

fn options(job: &Job, ignore: Option<Patterns>) -> Options {
    let contexts = job.contexts.iter().map(|(name, context)| {
        let context = match context {
            Context::Image(reference) => language::Context::Image(reference.clone()),
            Context::Solved(_) | Context::Layout { .. } => {
                language::Context::Image(format!("{RESULT}{name}"))
            }
            Context::Client(_) | Context::Remote(_) => language::Context::Files,
        };
        (name.clone(), context)
    });
    let ulimits = job.ulimits.iter().map(|limit| language::Ulimit {
        name: limit.name.clone(),
        soft: limit.soft,
        hard: limit.hard,
    });
    Options {
        target: job.target.clone(),
        args: job.build_args.clone(),
        labels: job.labels.clone(),
        build_platform: Platform::host(),
        platforms: job.platforms.iter().map(Platform::normalized).collect(),
        contexts: contexts.collect(),
        no_cache: match &job.no_cache {
            NoCache::None => language::NoCache::Cache,
            NoCache::All => language::NoCache::All,
            NoCache::Stages(stages) => language::NoCache::Stages(stages.clone()),
        },
        sandbox: Sandbox {
            network: match &job.network {
                Network::Default => language::Network::Default,
                Network::None => language::Network::None,
                Network::Host => language::Network::Host,
                Network::Named(name) => language::Network::Named(name.clone()),
            },
            hostname: job.hostname.clone(),
            hosts: job.hosts.clone(),
            shm_size: i64::try_from(job.shm_bytes).unwrap_or(0),
            ulimits: ulimits.collect(),
            cgroup_parent: job.cgroup_parent.clone(),
        },
        ignore,
    }
}
