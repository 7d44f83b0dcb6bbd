//! ARG: values of the build, of the Dockerfile and of the stage.

use super::{Builder, StageCursor, State, bounded};
use crate::dockerfile::Instruction;
use crate::error::Error;
use crate::graph::words::Words;
use crate::outline::Arg;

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
                (None, Some(default)) => Some(Words::new(self, &state.scope, instruction).expand(default)?),
                (None, None) => global.map(String::from),
            };
            match default.is_none() && global.is_some() {
                true => self.graph.outline.global_arg(name),
                false => (self.graph.outline).arg(Arg::new(name, value.as_deref(), instruction)),
            }
            history = history + " " + name;
            if let Some(value) = value {
                self.spend(value.len())?;
                history = history + "=" + &value;
                state.scope.set(name, &value);
                state.hidden.extend(state.env.get(name).map(|_| name.clone()));
            }
            state.scope.declare(name);
        }
        state.list = None;
        bounded(&state.scope)?;
        self.remember(state, history, true)
    }
}
