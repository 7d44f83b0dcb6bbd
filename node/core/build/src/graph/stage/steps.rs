//! Adding steps to the graph and entries to the history, with the names that users see.

use super::{Builder, StageCursor, State};
use crate::error::{Error, Lines};
use crate::expand::{Style, expand};
use crate::stage_table::shown;
use crate::step::{Op, Step, Workdir};
use shoal_node_core_image::History;

const COMMENT: &str = "buildkit.dockerfile.v0";
/// Bytes of text in all steps, histories and environments together. Real builds have some hundred KiB.
const TEXT_MAX: usize = 128 << 20;
/// The most that overlayfs stacks.
const LAYERS_MAX: usize = 500;

impl Builder<'_> {
    /// A step on top of what there is, its work still missing.
    pub fn step(&self, state: &State, cursor: &StageCursor, lines: Lines) -> Step {
        let platform = match self.options.platforms.len() {
            0 | 1 => String::new(),
            _ => format!("{} ", cursor.table.platform),
        };
        Step {
            id: self.graph.steps.len(),
            name: String::new(),
            lines,
            platform: state.platform.clone(),
            parent: state.top,
            inputs: Vec::new(),
            op: Op::Workdir(Workdir::default()),
            no_cache: cursor.no_cache,
            stack: None,
            place: format!(
                "{platform}{}/{}",
                shown(&cursor.stage.name, cursor.number),
                cursor.done
            ),
        }
    }

    /// Adds a step that makes a layer.
    pub fn add(&mut self, state: &mut State, step: Step, history: String) -> Result<(), Error> {
        self.spend(step.name.len() + 500)?;
        if state.file.rootfs.diff_ids.len() + state.layers.len() >= LAYERS_MAX {
            let error = Error::new(format!(
                "max depth exceeded: a stage has more than {LAYERS_MAX} layers"
            ));
            return Err(error.hint("the layers of its base image count too"));
        }
        state.top = Some(step.id);
        state.layers.push(step.id);
        self.graph.steps.push(step);
        self.remember(state, history, false)
    }

    pub(super) fn remember(
        &mut self,
        state: &mut State,
        created_by: String,
        empty_layer: bool,
    ) -> Result<(), Error> {
        self.spend(created_by.len() + 100)?;
        state.file.history.push(History {
            created_by,
            comment: COMMENT.into(),
            empty_layer,
            ..History::default()
        });
        Ok(())
    }

    pub fn spend(&mut self, bytes: usize) -> Result<(), Error> {
        self.text = self.text.saturating_add(bytes);
        match self.text > TEXT_MAX {
            true => Err(Error::new(format!(
                "the steps grow to more than {} MiB of text",
                TEXT_MAX >> 20
            ))),
            false => Ok(()),
        }
    }

    /// An instruction as it is shown, known variables replaced.
    pub fn expanded_name(&self, state: &State, cursor: &mut StageCursor, text: &str) -> String {
        let shown = expand(
            text,
            &state.scope,
            self.dockerfile.directives.escape,
            Style::Shown,
        );
        self.name(
            cursor,
            &shown.map_or_else(|_| text.to_owned(), |shown| shown.text),
        )
    }

    /// `[linux/arm64 build 2/3] RUN make`.
    pub(super) fn name(&self, cursor: &mut StageCursor, text: &str) -> String {
        let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        cursor.done += 1;
        let platform = match self.options.platforms.len() {
            0 | 1 => String::new(),
            _ => match (&cursor.stage.platform, &cursor.table.platform) {
                (Some(own), target) if own != target => {
                    format!("{own}->{} ", target.to_string().trim_start_matches("linux/"))
                }
                (_, target) => format!("{target} "),
            },
        };
        let stage = match cursor.table.stages.len() {
            1 => String::new(),
            _ => shown(&cursor.stage.name, cursor.number) + " ",
        };
        let width = cursor.total.to_string().len();
        let trigger = if cursor.in_trigger { "ONBUILD " } else { "" };
        format!(
            "[{platform}{stage}{:>width$}/{}] {trigger}{} {}",
            cursor.done,
            cursor.total,
            word.to_ascii_uppercase(),
            rest.trim_start()
        )
    }
}
