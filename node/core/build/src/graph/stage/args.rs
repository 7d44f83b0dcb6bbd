//! ARG: values of the build, of the Dockerfile and of the stage.

use super::{Builder, StageCursor, State, bounded};
use crate::dockerfile::{Instruction, Kind};
use crate::error::Error;
use crate::expand::{Style, expand};
use crate::outline::Arg;
use crate::stage_table::{Stage, StageTable};

impl Builder<'_> {
    pub(super) fn args(
        &mut self,
        state: &mut State,
        args: &[(String, Option<String>)],
        instruction: &Instruction,
        cursor: &StageCursor,
    ) -> Result<(), Error> {
        let mut history = "ARG".to_owned();
        for (name, default) in args {
            let global = cursor.table.args.get(name);
            let value = match (self.options.args.get(name), default) {
                (Some(value), _) => Some(value.clone()),
                (None, Some(default)) => {
                    let word = expand(
                        default,
                        &state.scope,
                        self.dockerfile.directives.escape,
                        Style::Word,
                    );
                    let word = word.map_err(Error::new)?;
                    self.lint
                        .undefined("UndefinedVar", &word.unknown, &state.scope, instruction);
                    Some(word.text)
                }
                (None, None) => global.map(String::from),
            };
            let arg = Arg::new(name, value.as_deref(), instruction);
            match default.is_none() && global.is_some() {
                true => self.graph.outline.inherited_arg(arg, &self.dockerfile.args),
                false => self.graph.outline.arg(arg),
            }
            history = history + " " + name;
            if let Some(value) = value {
                history = history + "=" + &value;
                state.scope.set(name, &value);
                state.list = None;
            }
            if !state.declared.contains(name) {
                state.declared.push(name.clone());
            }
        }
        bounded(&state.scope)?;
        self.remember(state, history, true)
    }

    /// ARGs before the first FROM are taken where a FROM names them.
    pub(super) fn outline_of(&mut self, table: &StageTable, stage: &Stage) {
        for instruction in &self.dockerfile.args {
            if let Kind::Arg(args) = &instruction.kind {
                for (name, _) in args.iter().filter(|(name, _)| stage.args.contains(name)) {
                    self.graph
                        .outline
                        .arg(Arg::new(name, table.args.get(name), instruction));
                }
            }
        }
    }
}
