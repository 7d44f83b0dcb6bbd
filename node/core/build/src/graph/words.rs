//! Expands the words of one instruction, and reports the undefined variables in them.

use super::stage::Builder;
use crate::dockerfile::Instruction;
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{Expanded, Style, expand};
use crate::lint::Lint;

/// Each word has its own limit, but an instruction can have any number of words.
const BYTES_MAX: usize = 16 << 20;

pub struct Words<'a> {
    lint: &'a mut Lint,
    scope: &'a Environment,
    instruction: &'a Instruction,
    escape: char,
    bytes: usize,
}

impl<'a> Words<'a> {
    pub fn new(builder: &'a mut Builder, scope: &'a Environment, instruction: &'a Instruction) -> Words<'a> {
        Words {
            escape: builder.dockerfile.directives.escape,
            lint: &mut builder.lint,
            scope,
            instruction,
            bytes: 0,
        }
    }

    pub fn expand(&mut self, text: &str) -> Result<String, Error> {
        self.expand_as(text, Style::Word)
    }

    pub fn expand_as(&mut self, text: &str, style: Style) -> Result<String, Error> {
        let word = self.expand_quietly(text, style)?;
        self.lint
            .undefined("UndefinedVar", &word.unknown, self.scope, self.instruction);
        Ok(word.text)
    }

    /// Reports no undefined variables.
    pub fn expand_quietly(&mut self, text: &str, style: Style) -> Result<Expanded, Error> {
        // The escape directive does not apply to heredocs.
        let escape = if style == Style::Text { '\\' } else { self.escape };
        let word = expand(text, self.scope, escape, style).map_err(Error::new)?;
        self.bytes += word.text.len();
        match self.bytes > BYTES_MAX {
            true => Err(Error::new(format!(
                "the instruction grows to more than {} MiB",
                BYTES_MAX >> 20
            ))),
            false => Ok(word),
        }
    }
}
