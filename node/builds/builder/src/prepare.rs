//! From a job to the steps of its build: the Dockerfile, its `.dockerignore` and its base images.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use shoal_node_core_build::{
    self as language, ConfigFile, Device, Graph, GraphOutcome, ImageName, Network, Op, ResultImage, Source,
    Step, StepId,
};
use shoal_node_drivers_images::{Digest, Platform, Sealed};

use crate::bases::{self, Search};
use crate::builder::Builder;
use crate::contexts::Contexts;
use crate::definition::{Definition, RESULT};
use crate::error::{Error, Location, Result};
use crate::job::{Context, Job};
use crate::oci_layout;
use crate::solved::{Built, Material, Origin};
use crate::vertices::Vertices;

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

    /// Describes a result whose steps are done.
    pub(crate) fn origin(&self, result: &ResultImage) -> Origin {
        let mut needed: BTreeSet<_> = result.top.into_iter().collect();
        let (mut steps, mut materials) = (Vec::new(), BTreeSet::new());
        materials.extend(self.contexts.material(&Source::Context));
        for step in self.graph.steps.iter().rev() {
            if !needed.contains(&step.id) {
                continue;
            }
            needed.extend(step.parent);
            for input in &step.inputs {
                match &input.from {
                    Source::Step(id) => needed.extend([*id]),
                    source => materials.extend(self.contexts.material(source)),
                }
            }
            if let Op::Image { name, .. } = &step.op
                && let Some(base) = self.bases.get(name)
            {
                materials.extend(base.materials.iter().cloned());
            }
            steps.push(step.clone());
        }
        steps.reverse();
        Origin {
            dockerfile: self.dockerfile.clone(),
            steps,
            materials,
        }
    }
}

/// A base image: its layers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Base {
    pub top: Option<Digest>,
    pub file: ConfigFile,
    /// The id of an image in the store.
    pub id: Option<String>,
    /// The image itself, or what another build made it from.
    pub materials: Vec<Material>,
    _layers: Option<Sealed>,
}

impl Builder {
    pub(crate) async fn prepare(&self, job: &Job) -> Result<PreparedBuild> {
        let vertices = Vertices::new(job.progress.clone());
        let contexts = Contexts::new(self.inner.clone(), job, vertices.clone());
        let mut definition = Definition::load(job, &contexts, &vertices).await?;
        let stages = definition.stages(&self.inner, job).await?;
        let dockerfile = definition.dockerfile.clone();
        let mut bases = BTreeMap::new();
        let mut known = BTreeMap::new();
        let mut needed = stages.images.clone();
        let mut graph = loop {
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
            match language::graph(&stages, &known) {
                Ok(GraphOutcome::Graph(graph)) => break graph,
                Ok(GraphOutcome::Needs(more)) => needed = more,
                Err(error) => {
                    definition.report(&error.warnings, &vertices).await;
                    return Err(definition.fault(error));
                }
            }
        };
        if let Some(stack) = &job.stack {
            language::confine(&mut graph.steps, stack).map_err(|error| definition.fault(error))?;
        }
        for step in &graph.steps {
            allowed(job, step).map_err(|error| {
                error.at(Location {
                    lines: vec![(step.lines.first, step.lines.last)],
                    ..dockerfile.clone()
                })
            })?;
        }
        let devices = self.select_devices(job, &mut graph.steps).await?;
        devices.map_err(|error| definition.fault(error))?;
        definition.report(&graph.warnings, &vertices).await;
        contexts.narrow(&graph, definition.options.ignore);
        Ok(PreparedBuild {
            graph,
            bases,
            contexts,
            vertices,
            dockerfile,
        })
    }

    /// Replaces the patterns of `RUN --device` by the devices of this host, so that these are part of the keys.
    async fn select_devices(&self, job: &Job, steps: &mut [Step]) -> Result<Result<(), language::Error>> {
        let wants = |step: &Step| matches!(&step.op, Op::Run(run) if !run.devices.is_empty());
        if !steps.iter().any(wants) {
            return Ok(Ok(()));
        }
        let runner = self.inner.runner.clone();
        let available = crate::blocking(move || Ok(runner.devices())).await?;
        Ok(steps.iter_mut().try_for_each(|step| {
            if let Op::Run(run) = &mut step.op {
                let names = language::select_devices(&run.devices, &available, &job.devices_allowed);
                let names = names.map_err(|error| error.at(step.lines))?.into_iter();
                run.devices = names.map(|name| Device { name, required: true }).collect();
            }
            Ok(())
        }))
    }

    pub(crate) async fn base(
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
            platforms: &job.platforms,
            untagged: Some(&self.inner.untagged),
            stack: job.stack.as_deref(),
        };
        let shown = shoal_node_drivers_images::Reference::parse(&name.name);
        let shown = shown.map_or(name.name.clone(), |reference| reference.or_latest().to_string());
        let loading = match job.platforms.len() {
            0 | 1 => format!("[internal] load metadata for {shown}"),
            _ => format!("[{} internal] load metadata for {shown}", name.platform),
        };
        let vertex = vertices.id(&loading);
        let admitted = async {
            let before = job.service.as_ref().map(|_| self.inner.images.ids());
            let image = search.find(name, &vertex).await?;
            if let Some(before) = before {
                self.inner
                    .runner
                    .base_used(&image.id, !before.contains(&image.id))
                    .await;
            }
            if let Some(warning) = search.admit(&self.inner.trust, &name.name, &image).await? {
                vertices.log(&vertex, format!("WARNING: {warning}\n")).await;
            }
            Ok(image)
        };
        let image = vertices.within(&loading, admitted).await?;
        let described = bases::described(&name.name, &image);
        let base = Base {
            top: image.layers.last().cloned(),
            _layers: image.layers.last().and_then(|top| self.inner.images.sealed(top)),
            file: described.file.clone(),
            id: Some(image.id.clone()),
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
                let (file, layers) =
                    oci_layout::read(&self.inner.images, &self.inner.trust, &*layout, digest, platform)
                        .await?;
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
            id: None,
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
    let host_network = job.host_network_allowed || job.sandbox.network == Network::Host;
    if run.insecure && !job.insecure_allowed {
        return Err(Error::invalid("security.insecure is not allowed"));
    }
    if run.network == Network::Host && !host_network {
        return Err(Error::invalid("network.host is not allowed"));
    }
    Ok(())
}
