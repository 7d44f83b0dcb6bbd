//! Stages for one platform: what each starts from, which the target needs, which images have to be known.

mod global_args;
mod image_names;

use crate::dockerfile::{Dockerfile, Instruction, Kind, StageText, parse_statement, read_statements};
use crate::environment::Environment;
use crate::epoch;
use crate::error::{Error, Lines};
use crate::expand::{Expanded, Style, expand};
use crate::image::{BaseImage, ImageName};
use crate::lint::Lint;
use crate::mount;
use crate::options::Options;
pub(crate) use global_args::global_args;
use image_names::{is_image_name, named, outside};
use shoal_node_core_image::Platform;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Of all base images of a build together.
const TRIGGERS_MAX: usize = 10_000;

#[derive(Debug)]
pub struct StageTable {
    pub platform: Platform,
    /// ARGs before the first FROM, and those that are there without it.
    pub args: Environment,
    pub stages: Vec<Stage>,
    pub target: usize,
    /// Images that are not known yet.
    pub needed: BTreeMap<ImageName, Lines>,
    triggers: usize,
}

#[derive(Debug)]
pub struct Stage {
    /// Empty for none.
    pub name: String,
    pub from: Arc<Instruction>,
    pub base: Base,
    /// A named context took its place: nothing is added to that, no triggers either.
    pub replaced: bool,
    /// `--platform`.
    pub platform: Option<Platform>,
    pub instructions: Vec<ResolvedInstruction>,
    /// Whether the target needs it.
    pub needed: bool,
    /// Global ARGs that its FROM uses.
    pub args: BTreeSet<String>,
}

/// An instruction, and where `--from` leads: one place for COPY, one for each mount of RUN.
#[derive(Clone, Debug)]
pub struct ResolvedInstruction {
    pub instruction: Arc<Instruction>,
    pub from: Vec<Option<Base>>,
    /// It comes from ONBUILD of the base image.
    pub trigger: bool,
}

/// What files come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Base {
    Stage(usize),
    Scratch,
    Image(ImageName),
    /// A named context that holds files.
    Files(String),
}

impl StageTable {
    /// `all`: every stage is needed, as for a check without a target.
    pub fn new(
        dockerfile: &Dockerfile,
        options: &Options,
        platform: &Platform,
        images: &BTreeMap<ImageName, BaseImage>,
        all: bool,
        lint: &mut Lint,
    ) -> Result<StageTable, Error> {
        let escape = dockerfile.directives.escape;
        let mut table = StageTable {
            platform: platform.clone(),
            args: global_args(dockerfile, options, platform, true)?,
            stages: Vec::new(),
            target: 0,
            needed: BTreeMap::new(),
            triggers: 0,
        };
        epoch::resolve_global(&mut table.args, options);
        let defaults = global_args(dockerfile, options, platform, false);
        let mut names = BTreeMap::new();
        for text in &dockerfile.stages {
            let lines = text.from.lines;
            let stage = table
                .stage(text, options, escape, &names, lint)
                .map_err(|e| e.at(lines))?;
            if let (Kind::From { image, .. }, Ok(defaults)) = (&text.from.kind, &defaults)
                && let Ok(name) = expand(image, defaults, escape, Style::Word)
                && !is_image_name(&name.text)
            {
                let message = format!("With the defaults of its ARGs {image} is not a valid image name");
                lint.warn("InvalidDefaultArgInFrom", message, lines, &text.from.comments);
            }
            if !stage.name.is_empty() {
                names.insert(stage.name.clone(), table.stages.len());
            }
            table.stages.push(stage);
        }
        table.target = table.find_target(&options.target, &names)?;
        table.reach(options, images, &names, all)?;
        Ok(table)
    }

    fn stage(
        &self,
        text: &StageText,
        options: &Options,
        escape: char,
        names: &BTreeMap<String, usize>,
        lint: &mut Lint,
    ) -> Result<Stage, Error> {
        let Kind::From {
            image,
            name,
            platform: written,
            ..
        } = &text.from.kind
        else {
            return Err(Error::new("a stage begins with FROM"));
        };
        let mut args = BTreeSet::new();
        let mut word = |text_of: &str, lint: &mut Lint| -> Result<Expanded, Error> {
            let word = expand(text_of, &self.args, escape, Style::Word).map_err(Error::new)?;
            lint.undefined("UndefinedArgInFrom", &word.unknown, &self.args, &text.from);
            args.extend(word.used.iter().cloned());
            Ok(word)
        };
        let base = word(image, lint)?;
        if base.text.is_empty() {
            return Err(Error::new(format!("base name ({image}) should not be blank")));
        }
        let platform = match written.is_empty() {
            true => None,
            false => {
                let found = word(written, lint)?;
                if found.text.is_empty() {
                    return Err(Error::new(format!(
                        "empty platform value from expression {written}"
                    )));
                }
                let platform = Platform::parse_on(&found.text, &options.build_platform)
                    .map_err(|why| Error::new(format!("failed to parse platform {written}: {why}")))?;
                let comments = &text.from.comments;
                let only_target = found.unknown.is_empty() && found.used.iter().eq(["TARGETPLATFORM"]);
                if only_target && self.args.get("TARGETPLATFORM") == Some(&found.text) {
                    let message = format!("{written} is already the default platform");
                    lint.warn("RedundantTargetPlatform", message, text.from.lines, comments);
                }
                let says = name.contains(&platform.os) || name.contains(&platform.architecture);
                if !written.contains('$') && !says {
                    let message = format!("--platform has the constant value {written:?}");
                    lint.warn(
                        "FromPlatformFlagConstDisallowed",
                        message,
                        text.from.lines,
                        comments,
                    );
                }
                Some(platform)
            }
        };
        let wanted = platform.clone().unwrap_or_else(|| self.platform.clone());
        // A context of the stage's own name takes the place of the whole stage.
        let replaced = Some(name)
            .filter(|name| !name.is_empty())
            .and_then(|name| named(options, name, &wanted));
        let taken = replaced.is_some();
        let instructions = match &replaced {
            Some(_) => Vec::new(),
            None => text
                .instructions
                .iter()
                .map(|instruction| without_sources(instruction, false))
                .collect(),
        };
        let base = match (replaced, names.get(&base.text.to_lowercase())) {
            (Some(base), _) => base,
            (None, Some(stage)) => Base::Stage(*stage),
            (None, None) => outside(&base.text, options, &wanted),
        };
        Ok(Stage {
            name: name.clone(),
            from: text.from.clone(),
            base,
            replaced: taken,
            platform,
            instructions,
            needed: false,
            args,
        })
    }

    fn find_target(&self, target: &str, names: &BTreeMap<String, usize>) -> Result<usize, Error> {
        if target.is_empty() {
            return Ok(self.stages.len() - 1);
        }
        let number = target
            .parse::<usize>()
            .ok()
            .filter(|number| *number < self.stages.len());
        names
            .get(&target.to_lowercase())
            .copied()
            .or(number)
            .ok_or_else(|| {
                let error = Error::new(format!("target stage {target:?} could not be found"));
                error.suggest(target, names.keys().map(|name| &**name))
            })
    }

    /// Marks what the target needs, and puts triggers of base images in their places.
    fn reach(
        &mut self,
        options: &Options,
        images: &BTreeMap<ImageName, BaseImage>,
        names: &BTreeMap<String, usize>,
        all: bool,
    ) -> Result<(), Error> {
        let mut open = if all {
            (0..self.stages.len()).collect()
        } else if options.classic {
            (0..=self.target).collect()
        } else {
            vec![self.target]
        };
        while let Some(at) = open.pop() {
            if std::mem::replace(&mut self.stages[at].needed, true) {
                continue;
            }
            let lines = self.stages[at].from.lines;
            let triggers = self.triggers(at, images).map_err(|e| e.at(lines))?;
            let mut instructions = triggers;
            instructions.append(&mut self.stages[at].instructions);
            let mut bases = vec![(self.stages[at].base.clone(), lines)];
            for resolved in &mut instructions {
                let lines = resolved.instruction.lines;
                for from in sources(&resolved.instruction).map_err(|e| e.at(lines))? {
                    let base = match from {
                        None => None,
                        Some(from) => Some(self.source(&from, at, names, options).map_err(|e| e.at(lines))?),
                    };
                    bases.extend(base.clone().map(|base| (base, lines)));
                    resolved.from.push(base);
                }
            }
            self.stages[at].instructions = instructions;
            for (base, lines) in bases {
                match base {
                    Base::Stage(stage) => open.push(stage),
                    Base::Image(name) if !images.contains_key(&name) => {
                        self.needed.entry(name).or_insert(lines);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// ONBUILD of the image or stage below.
    fn triggers(
        &mut self,
        at: usize,
        images: &BTreeMap<ImageName, BaseImage>,
    ) -> Result<Vec<ResolvedInstruction>, Error> {
        let stage = &self.stages[at];
        let texts: Vec<String> = match &stage.base {
            Base::Stage(below) => {
                let below = self.stages[*below].instructions.iter();
                let texts = below
                    .filter(|resolved| !resolved.trigger)
                    .filter_map(|resolved| match &resolved.instruction.kind {
                        Kind::Onbuild(text) => Some(text.clone()),
                        _ => None,
                    });
                texts.collect()
            }
            Base::Image(name) if !stage.replaced => images
                .get(name)
                .map(|image| image.file.config.on_build.to_vec())
                .unwrap_or_default(),
            _ => Vec::new(),
        };
        self.triggers += texts.len();
        if self.triggers > TRIGGERS_MAX {
            return Err(Error::new(format!(
                "base images have more than {TRIGGERS_MAX} ONBUILD triggers"
            )));
        }
        let lines = stage.from.lines;
        let read = |text: &String| {
            let (_, mut statements) = read_statements(text)?;
            let Some(mut statement) = statements.pop().filter(|_| statements.is_empty()) else {
                return Err(Error::new(format!(
                    "the ONBUILD trigger {text:?} is not one instruction"
                )));
            };
            statement.lines = lines;
            let instruction = parse_statement(statement, '\\')?;
            match instruction.kind {
                Kind::Onbuild(_) | Kind::From { .. } => Err(Error::new(format!(
                    "{} isn't allowed as an ONBUILD trigger",
                    instruction.name
                ))),
                _ => Ok(without_sources(&Arc::new(instruction), true)),
            }
        };
        texts.iter().map(read).collect()
    }

    /// `--from`: a stage's name, its number, or an image.
    fn source(
        &self,
        from: &str,
        at: usize,
        names: &BTreeMap<String, usize>,
        options: &Options,
    ) -> Result<Base, Error> {
        let number = from.parse::<usize>().ok();
        if number.is_some_and(|number| number >= self.stages.len()) {
            return Err(Error::new(format!("invalid stage index {from}")));
        }
        let lower = from.to_lowercase();
        // Of several with one name the last one before this stage is meant.
        let named = names.get(&lower).map(|&last| match last < at {
            true => last,
            false => (self.stages[..at].iter().rposition(|stage| stage.name == lower)).unwrap_or(last),
        });
        match named.or(number) {
            Some(stage) if stage < at => Ok(Base::Stage(stage)),
            Some(stage) if stage == at => Err(Error::new(format!(
                "circular dependency detected on stage: {from}"
            ))),
            Some(_) => Err(Error::new(format!(
                "cannot copy from stage {from:?}, it needs to be defined before current stage {:?}",
                shown(&self.stages[at].name, at)
            ))),
            // An image is for the build's platform, also in a stage with `--platform`.
            None => Ok(outside(from, options, &self.platform)),
        }
    }
}

/// A stage's name, or `stage-2`.
pub fn shown(name: &str, number: usize) -> String {
    match name.is_empty() {
        true => format!("stage-{number}"),
        false => name.to_owned(),
    }
}

fn without_sources(instruction: &Arc<Instruction>, trigger: bool) -> ResolvedInstruction {
    ResolvedInstruction {
        instruction: instruction.clone(),
        from: Vec::new(),
        trigger,
    }
}

/// What `--from` says: for COPY one answer, for RUN one for each mount.
fn sources(instruction: &Instruction) -> Result<Vec<Option<String>>, Error> {
    match &instruction.kind {
        Kind::Copy(files) => Ok(vec![Some(files.from.clone()).filter(|from| !from.is_empty())]),
        Kind::Run { mounts, .. } => mounts.iter().map(|text| mount::from(text)).collect(),
        _ => Ok(Vec::new()),
    }
}
