//! The text of a Dockerfile and its instructions.
//!
//! The syntax is our own, since no crate has it whole: of those that keep the lines of what they read, none knows several
//! heredocs in one instruction, empty continued lines or the comments that describe stages.

mod arguments;
mod flags;
mod heredoc;
mod instruction;
mod statements;
pub(crate) mod words;

pub(crate) use arguments::parse as parse_statement;
pub(crate) use heredoc::Heredoc;
pub(crate) use instruction::{Command, Files, Instruction, Kind, Pair};
pub use statements::is_builtin_frontend;
pub(crate) use statements::{Directives, Statement, read as read_statements};

use crate::error::Error;
use crate::options::Options;
use crate::text;
use std::sync::Arc;

/// The largest Dockerfile. Those with whole programs in heredocs have some hundred KiB.
const SIZE_MAX: usize = 2 << 20;
/// More were written by a program that went wrong.
const INSTRUCTIONS_MAX: usize = 10_000;
const STAGES_MAX: usize = 1000;

/// A Dockerfile that was understood.
#[derive(Clone, Debug)]
pub struct Dockerfile {
    /// `Dockerfile`, for excerpts in errors.
    pub name: String,
    /// The bytes as they came, for the same.
    pub source: Arc<[u8]>,
    pub(crate) directives: Directives,
    /// ARG before the first FROM.
    pub(crate) args: Vec<Arc<Instruction>>,
    pub(crate) stages: Vec<StageText>,
    /// The last lines of the instructions that have an empty continuation line.
    pub(crate) gaps: Vec<u32>,
}

/// A FROM and what follows it.
#[derive(Clone, Debug)]
pub(crate) struct StageText {
    pub from: Arc<Instruction>,
    pub instructions: Vec<Arc<Instruction>>,
}

impl Dockerfile {
    /// The options decide whether a `# syntax=` line applies.
    pub fn parse(name: &str, bytes: &[u8], options: &Options) -> Result<Dockerfile, Error> {
        let (dockerfile, outcome) = Dockerfile::parse_partly(name, bytes, options);
        outcome.map(|()| dockerfile)
    }

    /// Also returns the instructions before an error, which a check still reports on.
    pub(crate) fn parse_partly(
        name: &str,
        bytes: &[u8],
        options: &Options,
    ) -> (Dockerfile, Result<(), Error>) {
        let mut dockerfile = Dockerfile {
            name: name.to_owned(),
            source: bytes.into(),
            directives: Directives::default(),
            args: Vec::new(),
            stages: Vec::new(),
            gaps: Vec::new(),
        };
        let outcome = dockerfile.read(bytes, options);
        (dockerfile, outcome)
    }

    fn read(&mut self, bytes: &[u8], options: &Options) -> Result<(), Error> {
        if bytes.len() > SIZE_MAX {
            let size = bytes.len() >> 10;
            return Err(Error::new(format!(
                "the Dockerfile has {size} KiB; the limit is {} KiB",
                SIZE_MAX >> 10
            )));
        }
        let text = text::decode(bytes);
        if text.is_empty() {
            return Err(Error::new("the Dockerfile cannot be empty"));
        }
        let (directives, statements) = statements::read(&text).map_err(placed)?;
        match (
            options
                .args
                .get("BUILDKIT_SYNTAX")
                .filter(|image| !image.is_empty()),
            &directives.syntax,
        ) {
            // The classic builder has no frontends.
            _ if options.classic => {}
            (Some(image), _) => statements::check_frontend(image)?,
            (None, Some((image, lines))) => {
                statements::check_frontend(image).map_err(|e| placed(e.at(*lines)))?
            }
            (None, None) => {}
        }
        if statements.is_empty() {
            return Err(Error::new("file with no instructions"));
        }
        if statements.len() > INSTRUCTIONS_MAX {
            return Err(Error::new(format!(
                "the Dockerfile has more than {INSTRUCTIONS_MAX} instructions"
            )));
        }
        self.directives = directives;
        self.gaps = statements.iter().filter_map(|statement| statement.gap).collect();
        for statement in statements {
            let lines = statement.lines;
            let instruction = arguments::parse(statement, self.directives.escape)
                .map_err(|error| placed(error.at(lines)))?;
            let instruction = Arc::new(instruction);
            match (&instruction.kind, self.stages.last_mut()) {
                (Kind::From { .. }, _) => self.stages.push(StageText {
                    from: instruction,
                    instructions: Vec::new(),
                }),
                (_, Some(stage)) => stage.instructions.push(instruction),
                (Kind::Arg(_), None) => self.args.push(instruction),
                (_, None) => {
                    let error = Error::new("no build stage in current context").hint("FROM comes first");
                    return Err(placed(error.at(lines)));
                }
            }
        }
        match self.stages.len() {
            0 => Err(Error::new("dockerfile contains no stages to build").hint("FROM is missing")),
            1..=STAGES_MAX => Ok(()),
            _ => Err(Error::new(format!(
                "the Dockerfile has more than {STAGES_MAX} stages"
            ))),
        }
    }
}

/// As clients know errors of the syntax.
fn placed(mut error: Error) -> Error {
    if let Some(lines) = error.lines.first() {
        error.message = format!(
            "dockerfile parse error on line {}: {}",
            lines.first, error.message
        );
    }
    error
}
