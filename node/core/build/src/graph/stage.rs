//! One stage after the other: what it starts from, and what each instruction does to it.

mod args;
mod base;
mod steps;

use super::{Graph, run};
use crate::config;
use crate::dockerfile::{Dockerfile, Instruction, Kind};
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{LENGTH_MAX, Style, expand};
use crate::image::{BaseImage, ImageName, ResultImage};
use crate::lint::Lint;
use crate::options::{NoCache, Options};
use crate::outline::Outline;
use crate::stage_table::{Base, ResolvedInstruction, Stage, StageTable};
use crate::step::{Op, Step, StepId, Workdir};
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
    /// The same as a list, while it holds.
    pub list: Option<Arc<[String]>>,
    /// The image's.
    env: Environment,
    /// Names of ARGs, in their order.
    pub declared: Vec<String>,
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
        let epoch = self.options.args.get("SOURCE_DATE_EPOCH").map(|epoch| &**epoch);
        self.epoch = match epoch.or(table.args.get("SOURCE_DATE_EPOCH")) {
            None | Some("") => None,
            Some(seconds) => match seconds.parse::<i64>() {
                Ok(seconds) => Some(Timestamp::from_unix(seconds, 0).to_string()),
                Err(_) => return Err(Error::new(format!("invalid SOURCE_DATE_EPOCH: {seconds}"))),
            },
        };
        self.graph.outline = Outline::default();
        let mut states: Vec<Option<State>> = vec![None; table.stages.len()];
        let mut tops = vec![None; table.stages.len()];
        for (number, stage) in table.stages.iter().enumerate().filter(|(_, stage)| stage.needed) {
            let below = self
                .inherit(table, number, &mut states)
                .map_err(|e| e.at(stage.from.lines))?;
            let state = self.stage(table, number, below, &tops)?;
            tops[number] = state.top;
            states[number] = Some(state);
        }
        if let Some(state) = states[table.target].take() {
            let result = self.result(table, state);
            self.graph.results.push(result);
        }
        Ok(())
    }

    /// The state of the stage that stage `number` starts from, if it starts from one. The last stage that needs it takes it
    /// without a copy, so the cost of a chain of stages is linear.
    fn inherit(
        &mut self,
        table: &StageTable,
        number: usize,
        states: &mut [Option<State>],
    ) -> Result<Option<State>, Error> {
        let Base::Stage(below) = table.stages[number].base else {
            return Ok(None);
        };
        let mut later = table.stages[number + 1..].iter();
        let state =
            if below == table.target || later.any(|stage| stage.needed && stage.base == Base::Stage(below)) {
                self.spend(states[below].as_ref().map_or(0, State::size))?;
                states[below].clone()
            } else {
                states[below].take()
            };
        let mut state = state.ok_or_else(|| Error::new("a stage has no base"))?;
        state.file.config.on_build = Default::default();
        Ok(Some(state))
    }

    fn result(&mut self, table: &StageTable, state: State) -> ResultImage {
        let mut file = state.file;
        if !self.options.platforms.is_empty() || file.os.is_empty() {
            file.os.clone_from(&table.platform.os);
            file.architecture.clone_from(&table.platform.architecture);
            file.variant.clone_from(&table.platform.variant);
        }
        if !self.options.labels.is_empty() {
            let mut text = "LABEL".to_owned();
            for (key, value) in &self.options.labels {
                file.config.labels.insert(key.clone(), value.clone());
                text = text + " " + key + "=" + value;
            }
            self.classic(text, None, table.target);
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
        self.outline_of(table, stage);
        self.classic(stage.from.text.clone(), state.top.filter(|_| own), number);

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
            self.instruction(&mut state, resolved, &mut cursor, &mut own_command)
                .map_err(|error| error.at(instruction.lines))?;
            let trigger = if resolved.trigger { "ONBUILD " } else { "" };
            let step = state.top.filter(|_| state.top != top);
            self.classic(format!("{trigger}{}", instruction.text), step, number);
        }
        state.file.config.env = state.env.list().into();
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
            Kind::Arg(args) => return self.args(state, args, instruction, cursor),
            Kind::Maintainer(author) => {
                state.file.author.clone_from(author);
                return self.remember(state, format!("MAINTAINER {author}"), true);
            }
            Kind::Workdir(path) => {
                if !state.rooted && !path.starts_with(['/', '$']) {
                    let message = format!("{path} is below a directory that the base image names");
                    unwise = Some(("WorkdirRelativePath", message));
                }
                state.rooted = true;
            }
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
        let escape = self.dockerfile.directives.escape;
        let (lint, scope) = (&mut self.lint, &state.scope);
        let mut word = |text: &str| match expand(text, scope, escape, Style::Word) {
            Ok(word) => {
                lint.undefined("UndefinedVar", &word.unknown, scope, instruction);
                Ok(word.text)
            }
            Err(why) => Err(Error::new(why)),
        };
        let change = config::apply(&instruction.kind, &mut state.file.config, own_command, &mut word)?;
        for (name, value) in change.env {
            state.env.set(&name, &value);
            state.scope.set(&name, &value);
            state.list = None;
        }
        bounded(&state.scope)?;
        match instruction.kind {
            Kind::Onbuild(_) => Ok(()),
            Kind::Workdir(_) => self.workdir(state, instruction, change.history, cursor),
            _ => self.remember(state, change.history, true),
        }
    }

    fn workdir(
        &mut self,
        state: &mut State,
        instruction: &Instruction,
        history: String,
        cursor: &mut StageCursor,
    ) -> Result<(), Error> {
        let path = state.file.config.working_dir.clone();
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

impl State {
    /// Roughly what a copy costs.
    fn size(&self) -> usize {
        let history = self.file.history.iter().map(|entry| entry.created_by.len() + 100);
        2 * self.scope.size() + history.sum::<usize>()
    }
}

fn bounded(scope: &Environment) -> Result<(), Error> {
    match scope.size() > LENGTH_MAX {
        true => Err(Error::new("the environment grows to more than 1 MiB")),
        false => Ok(()),
    }
}
