//! One stage after the other: what it starts from, and what each instruction does to it.

mod args;
mod base;
pub(super) mod classic;
mod inherit;
mod steps;

use super::words::Words;
use super::{Graph, run};
use crate::config;
use crate::dockerfile::{Dockerfile, Instruction, Kind};
use crate::environment::Environment;
use crate::epoch;
use crate::error::Error;
use crate::expand::{LENGTH_MAX, Style};
use crate::image::{BaseImage, ImageName, ResultImage};
use crate::lint::Lint;
use crate::options::{NoCache, Options};
use crate::outline::Outline;
use crate::stage_table::{Base, ResolvedInstruction, Stage, StageTable};
use crate::step::{Op, Step, StepId, Workdir};
use inherit::Inheritance;
use shoal_api_types::Timestamp;
use shoal_node_core_image::{ConfigFile, Platform};
use std::collections::BTreeMap;
use std::sync::Arc;

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub struct Builder<'a> {
    pub dockerfile: &'a Dockerfile,
    pub options: &'a Options,
    images: &'a BTreeMap<ImageName, BaseImage>,
    pub lint: Lint,
    pub graph: Graph,
    /// Base images that have a step already.
    known: BTreeMap<ImageName, StepId>,
    epoch: Option<String>,
    text: usize,
}

/// A stage as far as it has come.
#[derive(Clone, Debug)]
pub struct State {
    pub top: Option<StepId>,
    layers: Vec<StepId>,
    pub file: ConfigFile,
    /// Entries of the history that are the base image's.
    inherited: usize,
    pub platform: Platform,
    /// Variables for expansion and RUN: the image's and ARGs.
    pub scope: Environment,
    /// The same as lists, until it changes: the variables, and the names of the ARGs.
    pub list: Option<(Arc<[String]>, Arc<[String]>)>,
    /// The image's.
    env: Environment,
    /// Variables of the image that an ARG of this stage hides.
    hidden: Vec<String>,
    /// Some WORKDIR of this file came before.
    rooted: bool,
}

/// Where in its stage a step is.
pub struct StageCursor<'a> {
    pub stage: &'a Stage,
    pub number: usize,
    pub table: &'a StageTable,
    /// The last step of each stage before.
    pub tops: &'a [Option<StepId>],
    done: usize,
    total: usize,
    no_cache: bool,
    /// The current instruction is an ONBUILD trigger.
    in_trigger: bool,
}

impl<'a> Builder<'a> {
    pub fn new(
        dockerfile: &'a Dockerfile,
        options: &'a Options,
        images: &'a BTreeMap<ImageName, BaseImage>,
        lint: Lint,
    ) -> Builder<'a> {
        Builder {
            dockerfile,
            options,
            images,
            lint,
            graph: Graph::default(),
            known: BTreeMap::new(),
            epoch: None,
            text: 0,
        }
    }

    pub fn done(mut self) -> Result<Graph, Error> {
        self.graph.warnings = self.lint.done()?;
        Ok(self.graph)
    }

    /// Adds the steps for one platform.
    pub fn platform(&mut self, table: &StageTable) -> Result<(), Error> {
        let epoch = self.options.args.get(epoch::ARG).map(|epoch| &**epoch);
        let seconds = epoch
            .or(table.args.get(epoch::ARG))
            .and_then(|text| text.parse().ok());
        self.epoch = seconds.map(|seconds| Timestamp::from_unix(seconds, 0).to_string());
        self.graph.outline = Outline::new(&self.dockerfile.args, &table.args);
        let mut inheritance = Inheritance::new(table);
        let mut tops = vec![None; table.stages.len()];
        for (number, stage) in table.stages.iter().enumerate().filter(|(_, stage)| stage.needed) {
            let below = inheritance.inherit(number);
            if inheritance.has_heirs(number) && inheritance.has_copied_base(number) {
                let size = below.as_ref().map_or(0, |state| 2 * state.scope.size());
                self.spend(size).map_err(|e| e.at(stage.from.lines))?;
            }
            let state = self.stage(table, number, below, &tops)?;
            tops[number] = state.top;
            inheritance.keep(number, state);
        }
        if let Some(state) = inheritance.into_target() {
            let result = self.result(table, state);
            self.graph.results.push(result);
        }
        Ok(())
    }

    fn result(&mut self, table: &StageTable, mut state: State) -> ResultImage {
        if self.options.classic {
            self.add_classic_labels(&mut state);
        }
        let mut file = state.file;
        file.config.env = state.env.list().into();
        if !self.options.platforms.is_empty() || file.os.is_empty() {
            file.os.clone_from(&table.platform.os);
            file.architecture.clone_from(&table.platform.architecture);
            file.variant.clone_from(&table.platform.variant);
        }
        for (key, value) in &self.options.labels {
            file.config.labels.insert(key.clone(), value.clone());
        }
        ResultImage {
            platform: file.platform().normalized(),
            top: state.top,
            layers: state.layers,
            file,
            inherited: state.inherited,
            epoch: self.epoch.clone(),
        }
    }

    fn stage(
        &mut self,
        table: &StageTable,
        number: usize,
        below: Option<State>,
        tops: &[Option<StepId>],
    ) -> Result<State, Error> {
        let stage = &table.stages[number];
        let lines = stage.from.lines;
        let layer = |resolved: &&ResolvedInstruction| {
            matches!(
                resolved.instruction.kind,
                Kind::Run { .. } | Kind::Copy(_) | Kind::Workdir(_)
            )
        };
        let own = matches!(stage.base, Base::Image(_) | Base::Files(_));
        let mut cursor = StageCursor {
            stage,
            number,
            table,
            tops,
            done: 0,
            in_trigger: false,
            total: stage.instructions.iter().filter(layer).count() + usize::from(own),
            no_cache: match &self.options.no_cache {
                NoCache::Cache => false,
                NoCache::All => true,
                NoCache::Stages(names) => names.iter().any(|name| name.eq_ignore_ascii_case(&stage.name)),
            },
        };
        let mut state = match below {
            Some(state) => state,
            None => self.base(&stage.base, &mut cursor).map_err(|e| e.at(lines))?,
        };
        if state.env.get("PATH").is_none() {
            state.env.set("PATH", PATH);
            state.scope.set("PATH", PATH);
        }
        stage
            .args
            .iter()
            .for_each(|name| self.graph.outline.global_arg(name));
        if self.options.classic {
            self.begin_classic_stage(&mut state, stage, number);
        }

        let mut own_command = false;
        let mut seen: BTreeMap<&str, &Instruction> = BTreeMap::new();
        for resolved in &stage.instructions {
            let instruction = &*resolved.instruction;
            self.lint.instruction(instruction);
            let once = match instruction.kind {
                Kind::Cmd(_) => Some("CMD"),
                Kind::Entrypoint(_) => Some("ENTRYPOINT"),
                Kind::Healthcheck(_) => Some("HEALTHCHECK"),
                _ => None,
            };
            if let Some(name) = once
                && let Some(before) = seen.insert(name, instruction)
            {
                let message = format!("Another {name} follows in this stage, and only the last one counts");
                self.lint.warn(
                    "MultipleInstructionsDisallowed",
                    message,
                    before.lines,
                    &before.comments,
                );
            }
            let top = state.top;
            let health = match instruction.kind {
                Kind::Healthcheck(_) if self.options.classic => state.file.config.healthcheck.take(),
                _ => None,
            };
            cursor.in_trigger = resolved.trigger;
            self.instruction(&mut state, resolved, &mut cursor, &mut own_command)
                .map_err(|error| error.at(instruction.lines))?;
            if self.options.classic {
                classic::inherit_health_options(&mut state, health);
                let step = state.top.filter(|_| state.top != top);
                self.finish_classic_instruction(&mut state, resolved, step)
                    .map_err(|error| error.at(instruction.lines))?;
            }
        }
        Ok(state)
    }

    fn instruction(
        &mut self,
        state: &mut State,
        resolved: &ResolvedInstruction,
        cursor: &mut StageCursor,
        own_command: &mut bool,
    ) -> Result<(), Error> {
        let instruction = &*resolved.instruction;
        let mut unwise = None;
        match &instruction.kind {
            Kind::Run { .. } => return run::run(self, state, resolved, cursor),
            Kind::Copy(files) => return super::copy::copy(self, state, resolved, files, cursor),
            Kind::Arg(args) if self.options.classic => {
                return self.classic_args(state, args, &cursor.table.args);
            }
            Kind::Arg(args) => return self.args(state, args, instruction, cursor),
            Kind::Maintainer(author) => {
                state.file.author.clone_from(author);
                return self.remember(state, format!("MAINTAINER {author}"), true);
            }
            Kind::Workdir(path) => return self.workdir(state, path, instruction, cursor),
            Kind::Cmd(command) | Kind::Entrypoint(command) => {
                if command.shell && state.file.config.shell.is_empty() {
                    let name = instruction.name.to_ascii_uppercase();
                    let message = format!("{name} in shell form: the program gets no signals");
                    unwise = Some(("JSONArgsRecommended", message));
                }
                state.file.config.args_escaped |= matches!(instruction.kind, Kind::Cmd(_));
            }
            _ => {}
        }
        if let Some((rule, message)) = unwise {
            self.lint
                .warn(rule, message, instruction.lines, &instruction.comments);
        }
        let mut words = Words::new(self, &state.scope, instruction);
        let config = &mut state.file.config;
        let change = match &instruction.kind {
            Kind::Expose(_) => {
                let mut ports = Vec::new();
                let mut word = |text: &str| {
                    let text = words.expand_quietly(text, Style::Word)?.text;
                    ports.push(text.clone());
                    Ok(text)
                };
                let change = config::apply(&instruction.kind, config, own_command, &mut word)?;
                self.lint.ports(&ports, instruction);
                change
            }
            kind => config::apply(kind, config, own_command, &mut |text| words.expand(text))?,
        };
        for (name, value) in change.env {
            state.env.set(&name, &value);
            state.scope.set(&name, &value);
            state.list = None;
        }
        bounded(&state.scope)?;
        match instruction.kind {
            Kind::Onbuild(_) => Ok(()),
            _ => self.remember(state, change.history, true),
        }
    }

    fn workdir(
        &mut self,
        state: &mut State,
        written: &str,
        instruction: &Instruction,
        cursor: &mut StageCursor,
    ) -> Result<(), Error> {
        let written = Words::new(self, &state.scope, instruction).expand(written)?;
        let is_absolute = written.starts_with('/');
        if !std::mem::replace(&mut state.rooted, true) && !is_absolute {
            let message = format!("{written} is relative to the working directory of the base image");
            self.lint.warn(
                "WorkdirRelativePath",
                message,
                instruction.lines,
                &instruction.comments,
            );
        }
        let path = config::below(&state.file.config.working_dir, &written);
        // BuildKit stores an absolute path as written, with a trailing slash too.
        let stored = if is_absolute && !self.options.classic {
            written
        } else {
            path.clone()
        };
        let history = format!("WORKDIR {stored}");
        state.file.config.working_dir = stored;
        let name = self.expanded_name(state, cursor, &instruction.text);
        if path == "/" {
            return self.remember(state, history, true);
        }
        let step = Step {
            name,
            op: Op::Workdir(Workdir {
                path,
                user: state.file.config.user.clone(),
            }),
            ..self.step(state, cursor, instruction.lines)
        };
        self.add(state, step, history)
    }
}

fn bounded(scope: &Environment) -> Result<(), Error> {
    match scope.size() > LENGTH_MAX {
        true => Err(Error::new("the environment grows to more than 1 MiB")),
        false => Ok(()),
    }
}
