//! The rules in which the classic builder differs from BuildKit, and the steps that its clients are shown.

use super::{Builder, State, bounded};
use crate::config::below;
use crate::dockerfile::{Command, Instruction, Kind};
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{Style, expand};
use crate::graph::is_proxy;
use crate::image::ImageName;
use crate::stage_table::{Base, ResolvedInstruction, Stage};
use crate::step::{Op, StepId};
use shoal_api_types::container::HealthConfig;
use shoal_node_core_image::History;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A build as the classic builder presents it. Empty for BuildKit's clients.
#[derive(Clone, Debug, Default)]
pub struct Classic {
    /// In the order of the Dockerfile.
    pub steps: Vec<ClassicStep>,
    /// By stage number, up to the target.
    pub stages: Vec<ClassicStage>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicStage {
    /// The image below the stage, perhaps through other stages.
    pub base: Option<ImageName>,
    /// False if no instruction follows that image.
    pub has_instructions: bool,
    /// The stage's last step. It runs even if the target does not need it.
    pub top: Option<StepId>,
    /// Kept here because only the stages below the target inherit the whole configuration.
    volumes: Arc<BTreeSet<String>>,
}

/// `Step 2/4 : RUN make`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicStep {
    /// The instruction as written, on one line.
    pub text: String,
    /// The instruction as the image's history has it, with variables replaced.
    pub history: String,
    /// None: it changes the configuration only.
    pub step: Option<StepId>,
    pub role: ClassicRole,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClassicRole {
    /// An ARG before the first FROM.
    GlobalArg,
    /// Begins the stage with this number. `parent` is the stage that it continues.
    From {
        stage: usize,
        parent: Option<usize>,
    },
    /// An ONBUILD instruction of the base. It has no step number.
    Trigger,
    Instruction,
}

impl Builder<'_> {
    pub(super) fn begin_classic_stage(&mut self, state: &mut State, stage: &Stage, number: usize) {
        if self.graph.classic.steps.is_empty() {
            for arg in &self.dockerfile.args {
                self.show(arg.text.clone(), String::new(), None, ClassicRole::GlobalArg);
            }
        }
        let (shown, parent) = match &stage.base {
            Base::Stage(parent) => (self.graph.classic.stages.get(*parent).cloned(), Some(*parent)),
            Base::Image(name) => {
                let stage = ClassicStage {
                    base: Some(name.clone()),
                    volumes: Arc::new(volumes(state).collect()),
                    ..ClassicStage::default()
                };
                (Some(stage), None)
            }
            Base::Scratch | Base::Files(_) => {
                state.file.config.working_dir.clear();
                (None, None)
            }
        };
        self.graph.classic.stages.push(shown.unwrap_or_default());
        let role = ClassicRole::From {
            stage: number,
            parent,
        };
        self.show(stage.from.text.clone(), String::new(), None, role);
        // MAINTAINER is not inherited.
        if !stage.instructions.is_empty() {
            state.file.author.clear();
        }
        // An ARG ends with its stage.
        if state.scope.declared().next().is_some() {
            state.scope = state.env.clone();
            state.list = None;
        }
        // Proxies are variables without an ARG.
        for (name, value) in &self.options.args {
            if is_proxy(name) && state.scope.get(name).is_none() {
                state.scope.set(name, value);
                state.list = None;
            }
        }
    }

    /// ARG: an ENV of the same name wins, and the history has the default, never the value that the client gave.
    pub(super) fn classic_args(
        &mut self,
        state: &mut State,
        args: &[(String, Option<String>)],
        globals: &Environment,
    ) -> Result<(), Error> {
        let mut defaults = Vec::new();
        for (_, default) in args {
            let default = default.as_ref().map(|text| self.word(state, text)).transpose()?;
            self.spend(default.as_ref().map_or(0, String::len))?;
            defaults.push(default);
        }
        let mut history = "ARG".to_owned();
        for ((name, _), default) in args.iter().zip(defaults) {
            history = history + " " + name;
            if let Some(default) = &default {
                history = history + "=" + default;
            }
            let given = self.options.args.get(name).cloned();
            let value = given.or(default).or_else(|| globals.get(name).map(String::from));
            match value {
                _ if state.env.get(name).is_some() => {}
                Some(value) => state.scope.set(name, &value),
                // It replaces an earlier ARG of this name.
                None => state.scope.unset(name),
            }
            state.scope.declare(name);
        }
        state.list = None;
        bounded(&state.scope)?;
        self.remember(state, history, true)
    }

    /// Adapts an instruction that was just applied. `step` is the step that it added.
    pub(super) fn finish_classic_instruction(
        &mut self,
        state: &mut State,
        resolved: &ResolvedInstruction,
        step: Option<StepId>,
    ) -> Result<(), Error> {
        let instruction = &*resolved.instruction;
        match &instruction.kind {
            Kind::Onbuild(trigger) => self.remember(state, format!("ONBUILD {trigger}"), true)?,
            Kind::Cmd(_) | Kind::Entrypoint(_) => state.file.config.args_escaped = false,
            Kind::Volume(_) => self.add_volumes(state)?,
            _ => {}
        }
        let stage = self.graph.classic.stages.last();
        let volumes = stage.map(|stage| stage.volumes.clone()).unwrap_or_default();
        let history = match step
            .and_then(|id| self.graph.steps.get_mut(id))
            .map(|step| &mut step.op)
        {
            Some(Op::Run(run)) => {
                let is_arg = |name: &str| state.env.get(name).is_none();
                let is_undeclared_proxy = |entry: &String| {
                    let name = entry.split('=').next().unwrap_or_default();
                    is_proxy(name) && is_arg(name) && !state.scope.is_declared(name)
                };
                run.proxies.clear();
                if run.env.iter().any(is_undeclared_proxy) {
                    let (proxies, env): (Vec<_>, Vec<_>) =
                        run.env.iter().cloned().partition(is_undeclared_proxy);
                    (run.proxies, run.env) = (proxies, env.into());
                }
                run.volumes = volumes.iter().cloned().collect();
                let args = state.scope.declared().filter(|name| is_arg(name));
                let args = args.filter_map(|name| Some(format!("{name}={}", state.scope.get(name)?)));
                let mut words: Vec<String> = args.collect();
                words.sort();
                if !words.is_empty() || !run.proxies.is_empty() {
                    words.insert(0, format!("|{}", words.len()));
                }
                words.extend(run.args.iter().cloned());
                let bytes = run.volumes.iter().map(String::len).sum();
                self.spend(bytes)?;
                words.join(" ")
            }
            Some(Op::Workdir(workdir)) => {
                workdir.user = "0:0".into();
                self.nop_history(state, instruction)?
            }
            _ => self.nop_history(state, instruction)?,
        };
        self.spend(2 * history.len())?;
        if let Some(entry) = state.file.history.last_mut() {
            entry.created_by.clone_from(&history);
            entry.comment.clear();
        }
        let role = match resolved.trigger {
            true => ClassicRole::Trigger,
            false => ClassicRole::Instruction,
        };
        self.show(instruction.text.clone(), history, step, role);
        if let Some(stage) = self.graph.classic.stages.last_mut() {
            (stage.has_instructions, stage.top) = (true, state.top);
        }
        Ok(())
    }

    /// Each `--label` is an instruction at the end of the target.
    pub(super) fn add_classic_labels(&mut self, state: &mut State) {
        for (key, value) in &self.options.labels {
            let text = format!("LABEL {key}={value}");
            let history = nop(state, &format!(" {text}"));
            state.file.history.push(History {
                created_by: history.clone(),
                empty_layer: true,
                ..History::default()
            });
            self.show(text, history, None, ClassicRole::Instruction);
            if let Some(stage) = self.graph.classic.stages.last_mut() {
                stage.has_instructions = true;
            }
        }
    }

    fn add_volumes(&mut self, state: &State) -> Result<(), Error> {
        let Some(stage) = self.graph.classic.stages.last_mut() else {
            return Ok(());
        };
        Arc::make_mut(&mut stage.volumes).extend(volumes(state));
        let bytes = stage.volumes.iter().map(String::len).sum();
        self.spend(bytes)
    }

    /// The history entry of any instruction but RUN, from the entry that BuildKit would write.
    fn nop_history(&self, state: &State, instruction: &Instruction) -> Result<String, Error> {
        let text = state.file.history.last().map_or("", |entry| &entry.created_by);
        let text = match &instruction.kind {
            Kind::Copy(_) | Kind::Workdir(_) => text.trim_end_matches(" # buildkit").to_owned(),
            Kind::Expose(ports) => {
                let mut ports = ports.clone();
                ports.sort();
                let ports = ports.iter().map(|port| self.word(state, port));
                let ports = ports.collect::<Result<Vec<_>, _>>()?.join(" ");
                format!(
                    " EXPOSE {}",
                    ports.split_whitespace().collect::<Vec<_>>().join(" ")
                )
            }
            _ => format!(" {text}"),
        };
        Ok(nop(state, &text))
    }

    fn word(&self, state: &State, text: &str) -> Result<String, Error> {
        let word = expand(text, &state.scope, self.dockerfile.directives.escape, Style::Word);
        Ok(word.map_err(Error::new)?.text)
    }

    fn show(&mut self, text: String, history: String, step: Option<StepId>, role: ClassicRole) {
        self.graph.classic.steps.push(ClassicStep {
            text,
            history,
            step,
            role,
        });
    }
}

/// A new HEALTHCHECK takes the options that it does not set from the one that it replaces.
pub(super) fn inherit_health_options(state: &mut State, old: Option<HealthConfig>) {
    let (Some(new), Some(old)) = (&mut state.file.config.healthcheck, old) else {
        return;
    };
    for (new, old) in [
        (&mut new.interval, old.interval),
        (&mut new.timeout, old.timeout),
        (&mut new.start_period, old.start_period),
        (&mut new.start_interval, old.start_interval),
        (&mut new.retries, old.retries),
    ] {
        if *new == 0 {
            *new = old;
        }
    }
}

fn volumes(state: &State) -> impl Iterator<Item = String> {
    let paths = state.file.config.volumes.keys();
    paths.map(|path| below("/", path)).filter(|path| path != "/")
}

/// `/bin/sh -c #(nop) TEXT`.
fn nop(state: &State, text: &str) -> String {
    let command = Command {
        words: vec![format!("#(nop) {text}")],
        shell: true,
    };
    command.args(&state.file.config.shell).join(" ")
}

#[cfg(test)]
mod tests {
    use crate::stories::{build, known_images};
    use crate::{ClassicRole, Graph, Op, Options, Platform, Run};

    fn classic(dockerfile: &str, args: &[(&str, &str)]) -> Graph {
        let options = Options {
            classic: true,
            build_platform: Platform::new("linux", "amd64", ""),
            args: args
                .iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect(),
            ..Options::default()
        };
        build(dockerfile.as_bytes(), &options, &known_images()).expect("a graph")
    }

    fn history(graph: &Graph) -> Vec<String> {
        let entries = graph.results[0].finish(&[]).history.into_iter().skip(1);
        entries.map(|entry| entry.created_by).collect()
    }

    fn last_run(graph: &Graph) -> &Run {
        match graph.steps.last().map(|step| &step.op) {
            Some(Op::Run(run)) => run,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn history_hides_the_value_of_an_unused_arg() {
        let graph = classic("FROM base\nARG TOKEN=${TOKEN:-none}\n", &[("TOKEN", "secret")]);
        assert_eq!(history(&graph), ["/bin/sh -c #(nop)  ARG TOKEN=none"]);
    }

    #[test]
    fn env_wins_and_args_end_with_their_stage() {
        let text = "FROM base AS a\nARG OLD=1\nFROM a\nENV A=env\nARG Z=z A=arg B=b UNSET\nRUN make\n";
        let graph = classic(text, &[("A", "given")]);
        assert_eq!(*last_run(&graph).env, ["PATH=/bin", "A=env", "Z=z", "B=b"]);
        assert_eq!(history(&graph)[3], "|2 B=b Z=z /bin/sh -c make");
    }

    #[test]
    fn proxies_expand_but_stay_out_of_keys() {
        let graph = classic("FROM base\nLABEL p=$no_proxy\nRUN make\n", &[("no_proxy", "lan")]);
        assert_eq!(
            history(&graph),
            ["/bin/sh -c #(nop)  LABEL p=lan", "|0 /bin/sh -c make"]
        );
        let run = last_run(&graph);
        assert_eq!(*run.env, ["PATH=/bin"]);
        assert_eq!(run.proxies, ["no_proxy=lan"]);
    }

    #[test]
    fn global_args_are_expanded_together_and_can_be_unset() {
        let graph = classic(
            "ARG A=1 C=3\nARG A=2 B=$A C\nFROM base\nARG A B C\nRUN make\n",
            &[],
        );
        assert_eq!(history(&graph)[1], "|2 A=2 B=1 /bin/sh -c make");
    }

    #[test]
    fn only_args_that_are_run_count_as_used() {
        let text = "FROM base AS a\nONBUILD ARG A\nFROM a\nONBUILD ARG B\n";
        assert_eq!(classic(text, &[("A", "1"), ("B", "2")]).unused_args, ["B"]);
    }

    #[test]
    fn every_stage_runs_and_sees_its_volumes() {
        let graph = classic("ARG G\nFROM rich\nVOLUME log/\nRUN test\nFROM base\n", &[]);
        assert_eq!(graph.classic.steps[0].role, ClassicRole::GlobalArg);
        let top = graph.classic.stages[0].top.expect("the first stage has a step");
        assert!(matches!(&graph.steps[top].op, Op::Run(run) if run.volumes == ["/data", "/log"]));
        assert!(!graph.classic.stages[1].has_instructions);
    }
}
