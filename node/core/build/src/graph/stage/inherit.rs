//! Passes the state of a stage to the stages that start from it, at a cost that is linear in the Dockerfile's size.

use super::State;
use crate::stage_table::{Base, StageTable};
use std::mem::take;

pub(super) struct Inheritance<'a> {
    table: &'a StageTable,
    states: Vec<Option<State>>,
    /// For each stage, how many stages have yet to start from it. The target counts the result as one.
    heirs: Vec<usize>,
    /// The target and the stages that it starts from. Only their history, labels, ports and volumes reach the image.
    in_result: Vec<bool>,
}

impl<'a> Inheritance<'a> {
    pub fn new(table: &'a StageTable) -> Inheritance<'a> {
        let count = table.stages.len();
        let (mut heirs, mut in_result) = (vec![0; count], vec![false; count]);
        (heirs[table.target], in_result[table.target]) = (1, true);
        for (number, stage) in table.stages.iter().enumerate().rev() {
            if let (true, Base::Stage(below)) = (stage.needed, &stage.base) {
                heirs[*below] += 1;
                in_result[*below] |= in_result[number];
            }
        }
        Inheritance {
            table,
            states: vec![None; count],
            heirs,
            in_result,
        }
    }

    /// The state that a stage starts with, if it starts from another stage.
    pub fn inherit(&mut self, number: usize) -> Option<State> {
        let Base::Stage(below) = self.table.stages[number].base else {
            return None;
        };
        self.heirs[below] -= 1;
        let mut state = self.states[below].take()?;
        if self.heirs[below] > 0 {
            let file = &mut state.file;
            let config = &mut file.config;
            let large = (
                take(&mut file.history),
                take(&mut config.labels),
                take(&mut config.exposed_ports),
                take(&mut config.volumes),
            );
            let mut kept = state.clone();
            let file = match self.in_result[number] {
                true => &mut state.file,
                false => &mut kept.file,
            };
            let config = &mut file.config;
            (file.history, config.labels, config.exposed_ports, config.volumes) = large;
            self.states[below] = Some(kept);
        }
        state.file.config.on_build = Default::default();
        // As in BuildKit, each stage applies the image's variables again, over the inherited ARGs.
        for name in take(&mut state.hidden) {
            state.scope.set(&name, state.env.get(&name).unwrap_or_default());
            state.list = None;
        }
        Some(state)
    }

    pub fn has_heirs(&self, number: usize) -> bool {
        self.heirs[number] > 0
    }

    /// Whether the state of a stage's base is still kept for other stages.
    pub fn has_copied_base(&self, number: usize) -> bool {
        matches!(self.table.stages[number].base, Base::Stage(below) if self.has_heirs(below))
    }

    pub fn keep(&mut self, number: usize, state: State) {
        self.states[number] = self.has_heirs(number).then_some(state);
    }

    pub fn into_target(mut self) -> Option<State> {
        self.states[self.table.target].take()
    }
}
