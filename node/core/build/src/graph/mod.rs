//! From instructions to steps.

mod copy;
mod run;
mod stage;

pub use run::is_proxy;

use crate::dockerfile::{Dockerfile, Kind};
use crate::error::{Error, Lines};
use crate::image::{BaseImage, ImageName, ResultImage};
use crate::lint::{Lint, Warning};
use crate::options::Options;
use crate::outline::Outline;
use crate::stage_table::StageTable;
use crate::step::{Source, Step, StepId};
use shoal_api_types::limits;
use shoal_node_core_image::Platform;
use stage::Builder;
use std::collections::{BTreeMap, BTreeSet};

/// What the target needs of a Dockerfile.
#[derive(Clone, Debug)]
pub struct Stages {
    /// Base images that are needed for certain, with the lines that name them: to look up all at once.
    pub images: BTreeMap<ImageName, Lines>,
    dockerfile: Dockerfile,
    options: Options,
    /// All stages, whatever the target: for a check.
    all: bool,
}

/// What [`graph`] answers.
#[derive(Clone, Debug)]
pub enum GraphOutcome {
    Graph(Graph),
    /// These images have to be known first.
    Needs(BTreeMap<ImageName, Lines>),
}

/// A build.
#[derive(Clone, Debug, Default)]
pub struct Graph {
    /// Each after those that it needs. Steps that do not need each other can run side by side.
    pub steps: Vec<Step>,
    /// One for each platform.
    pub results: Vec<ResultImage>,
    pub warnings: Vec<Warning>,
    /// What the classic builder's clients are told, in the order of the Dockerfile.
    pub classic: Vec<ClassicStep>,
    /// `--build-arg`s that nothing declares.
    pub unused_args: Vec<String>,
    pub(crate) outline: Outline,
}

/// `Step 2/4 : RUN make`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicStep {
    /// The instruction as written, on one line.
    pub text: String,
    /// None: it changes the configuration only.
    pub step: Option<StepId>,
    /// The number of its stage: at the end of each, clients are told an image's id.
    pub stage: usize,
}

/// What a build reads of a context.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reads {
    Nothing,
    All,
    /// Relative paths: what a client has to send, with what links there need.
    Paths(Vec<String>),
}

impl Graph {
    /// Of the context, or of a named one.
    pub fn reads(&self, source: &Source) -> Reads {
        let inputs = self.steps.iter().flat_map(|step| &step.inputs);
        let mut paths = BTreeSet::new();
        for input in inputs.filter(|input| input.from == *source) {
            let path = match &input.kept {
                Some(kept) => format!("{}/{kept}", input.path.trim_end_matches('/')),
                None => input.path.clone(),
            };
            // Of a pattern the directory above it.
            let fixed = match path.find(['*', '?', '[', '\\']) {
                Some(end) => &path[..path[..end].rfind('/').unwrap_or(0)],
                None => &*path,
            };
            match fixed.trim_matches('/') {
                "" => return Reads::All,
                path => paths.insert(path.to_owned()),
            };
        }
        match paths.is_empty() {
            true => Reads::Nothing,
            false => Reads::Paths(paths.into_iter().collect()),
        }
    }
}

/// Finds the target and what it needs.
pub fn stages(dockerfile: &Dockerfile, options: &Options) -> Result<Stages, Error> {
    let platforms = limits::PLATFORMS.check(options.platforms.len());
    platforms.map_err(|error| Error::new(error.to_string()))?;
    let mut stages = Stages {
        images: BTreeMap::new(),
        dockerfile: dockerfile.clone(),
        options: options.clone(),
        all: false,
    };
    for platform in stages.platforms() {
        let table = stages.table(&platform, &BTreeMap::new(), &mut Lint::default())?;
        stages.images.extend(table.needed);
    }
    Ok(stages)
}

/// Lays out the steps.
pub fn graph(stages: &Stages, images: &BTreeMap<ImageName, BaseImage>) -> Result<GraphOutcome, Error> {
    let (dockerfile, options) = (&stages.dockerfile, &stages.options);
    let directive = dockerfile.directives.check.as_deref().unwrap_or_default();
    let check = options
        .args
        .get("BUILDKIT_DOCKERFILE_CHECK")
        .map_or(directive, |check| check);
    let mut lint = Lint::new(check)?;
    lint.file(dockerfile);

    let mut tables = Vec::new();
    let mut needed = BTreeMap::new();
    for platform in stages.platforms() {
        let mut table = stages.table(&platform, images, &mut lint)?;
        needed.append(&mut table.needed);
        tables.push(table);
    }
    if !needed.is_empty() {
        return Ok(GraphOutcome::Needs(needed));
    }
    let mut builder = Builder::new(dockerfile, options, images, lint);
    for table in &tables {
        builder.platform(table)?;
    }
    let mut graph = builder.done()?;
    graph.unused_args = unused(dockerfile, options);
    Ok(GraphOutcome::Graph(graph))
}

impl Stages {
    /// For a check, which needs no target.
    pub(crate) fn with_all(mut self) -> Stages {
        self.all = self.options.target.is_empty();
        self
    }

    fn platforms(&self) -> Vec<Platform> {
        match self.options.platforms.is_empty() {
            true => vec![self.options.build_platform.clone()],
            false => self.options.platforms.clone(),
        }
    }

    fn table(
        &self,
        platform: &Platform,
        images: &BTreeMap<ImageName, BaseImage>,
        lint: &mut Lint,
    ) -> Result<StageTable, Error> {
        StageTable::new(&self.dockerfile, &self.options, platform, images, self.all, lint)
    }
}

fn unused(dockerfile: &Dockerfile, options: &Options) -> Vec<String> {
    let mut declared = BTreeSet::new();
    let stages = dockerfile.stages.iter().flat_map(|stage| &stage.instructions);
    for instruction in dockerfile.args.iter().chain(stages) {
        if let Kind::Arg(args) = &instruction.kind {
            declared.extend(args.iter().map(|(name, _)| name));
        }
    }
    let known = |name: &str| {
        name.starts_with("BUILDKIT_")
            || name == "SOURCE_DATE_EPOCH"
            || name == "SHOAL_NETWORK"
            || run::is_proxy(name)
    };
    let names = options
        .args
        .keys()
        .filter(|name| !declared.contains(name) && !known(name));
    names.cloned().collect()
}
