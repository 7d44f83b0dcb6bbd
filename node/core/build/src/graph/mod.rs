//! From instructions to steps.

mod copy;
mod reads;
mod run;
mod stage;
mod words;

pub(crate) use copy::fetched;
pub use reads::Reads;
pub use run::is_proxy;
pub use stage::classic::{Classic, ClassicRole, ClassicStage, ClassicStep};

use crate::dockerfile::{Dockerfile, Kind};
use crate::epoch;
use crate::error::{Error, Lines};
use crate::image::{BaseImage, ImageName, ResultImage};
use crate::lint::{Lint, Warning};
use crate::options::Options;
use crate::outline::Outline;
use crate::stage_table::StageTable;
use crate::step::Step;
use shoal_api_types::limits;
use shoal_node_core_image::Platform;
use stage::Builder;
use std::collections::{BTreeMap, BTreeSet};

/// What the target needs of a Dockerfile.
#[derive(Clone, Debug)]
pub struct Stages {
    /// Base images that are needed for certain, with the lines that name them: to look up all at once.
    pub images: BTreeMap<ImageName, Lines>,
    /// What the lint rules find without the base images.
    pub warnings: Vec<Warning>,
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
    pub classic: Classic,
    /// `--build-arg`s that nothing declares.
    pub unused_args: Vec<String>,
    pub(crate) outline: Outline,
}

/// Finds the target and what it needs.
pub fn stages(dockerfile: &Dockerfile, options: &Options) -> Result<Stages, Error> {
    find_stages(dockerfile, options, false)
}

/// `all`: every stage is needed.
pub(crate) fn find_stages(dockerfile: &Dockerfile, options: &Options, all: bool) -> Result<Stages, Error> {
    let platforms = limits::PLATFORMS.check(options.platforms.len());
    platforms.map_err(|error| Error::new(error.to_string()))?;
    let mut lint = Lint::of_file(dockerfile, options)?;
    epoch::epoch_source(dockerfile, options).map_err(|error| lint.attach(error))?;
    let mut stages = Stages {
        images: BTreeMap::new(),
        warnings: Vec::new(),
        dockerfile: dockerfile.clone(),
        options: options.clone(),
        all,
    };
    epoch::resolve_given(&mut stages.options);
    for platform in stages.platforms() {
        let table = stages.table(&platform, &BTreeMap::new(), &mut lint)?;
        stages.images.extend(table.needed);
    }
    stages.warnings = lint.warnings();
    Ok(stages)
}

/// Lays out the steps.
pub fn graph(stages: &Stages, images: &BTreeMap<ImageName, BaseImage>) -> Result<GraphOutcome, Error> {
    let (dockerfile, options) = (&stages.dockerfile, &stages.options);
    let mut lint = Lint::of_file(dockerfile, options)?;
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
        builder
            .platform(table)
            .map_err(|error| builder.lint.attach(error))?;
    }
    let mut graph = builder.done()?;
    graph.unused_args = unused(dockerfile, &tables, options);
    Ok(GraphOutcome::Graph(graph))
}

impl Stages {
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
        let table = StageTable::new(&self.dockerfile, &self.options, platform, images, self.all, lint);
        table.map_err(|error| lint.attach(error))
    }
}

/// ARGs count if they are run: those of triggers do, and those of stages after the target do not.
fn unused(dockerfile: &Dockerfile, tables: &[StageTable], options: &Options) -> Vec<String> {
    let mut declared = BTreeSet::new();
    let stages = tables.iter().flat_map(|table| &table.stages);
    let run = stages
        .filter(|stage| stage.needed)
        .flat_map(|stage| &stage.instructions);
    for instruction in dockerfile
        .args
        .iter()
        .chain(run.map(|resolved| &resolved.instruction))
    {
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
        .chain(&options.valueless_args)
        .filter(|name| !declared.contains(name) && !known(name));
    names.cloned().collect()
}
