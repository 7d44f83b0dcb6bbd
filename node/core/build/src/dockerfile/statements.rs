//! From lines to statements: directives, comments, continued lines, heredocs.

use super::heredoc::{self, Heredoc};
use crate::error::{Error, Lines};

/// An instruction on one line, however many it was written on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Statement {
    pub text: String,
    pub lines: Lines,
    /// The comment lines directly above.
    pub comments: Vec<String>,
    pub heredocs: Vec<Heredoc>,
    /// If a continued line was empty: the last line of the instruction, before its heredocs.
    pub gap: Option<u32>,
}

/// `# escape=…` and its like, which stand above all else.
#[derive(Clone, Debug)]
pub(crate) struct Directives {
    pub escape: char,
    pub syntax: Option<(String, Lines)>,
    pub check: Option<String>,
}

impl Default for Directives {
    fn default() -> Directives {
        Directives {
            escape: '\\',
            syntax: None,
            check: None,
        }
    }
}

pub(crate) fn read(text: &str) -> Result<(Directives, Vec<Statement>), Error> {
    let mut lines = text.lines().zip(1u32..).peekable();
    lines.next_if(|(line, _)| line.starts_with("#!"));
    let mut directives = Directives::default();
    let mut seen = Vec::new();
    while let Some((line, number)) = lines.peek() {
        let place = Lines {
            first: *number,
            last: *number,
        };
        if !directives.take(line, place, &mut seen).map_err(|e| e.at(place))? {
            break;
        }
        lines.next();
    }

    let mut statements = Vec::new();
    let mut comments = Vec::new();
    while let Some((line, first)) = lines.next() {
        let line = line.trim_start();
        if let Some(comment) = line.strip_prefix('#') {
            match comment.trim() {
                "" => comments.clear(),
                comment => comments.push(comment.to_owned()),
            }
            continue;
        }
        if line.is_empty() {
            comments.clear();
            continue;
        }
        let mut statement = Statement {
            lines: Lines { first, last: first },
            comments: std::mem::take(&mut comments),
            ..Statement::default()
        };
        let mut continued = add(&mut statement.text, line, directives.escape);
        let mut has_gap = false;
        while continued && let Some((line, number)) = lines.next() {
            statement.lines.last = number;
            match line.trim_start() {
                "" => has_gap = true,
                line if line.starts_with('#') => {}
                _ => continued = add(&mut statement.text, line, directives.escape),
            }
        }
        statement.gap = has_gap.then_some(statement.lines.last);
        if let Some(at) = statement.text.find('\0') {
            let error = Error::new(format!(
                "a NUL byte after {} characters",
                statement.text[..at].chars().count()
            ));
            return Err(error.at(statement.lines));
        }
        if statement.text.trim().is_empty() {
            continue;
        }
        for mut heredoc in heredoc::begun(&statement.text) {
            loop {
                let Some((line, number)) = lines.next() else {
                    let error = Error::new("unterminated heredoc");
                    return Err(error
                        .hint(format!("no line contains only {}", heredoc.name))
                        .at(statement.lines));
                };
                statement.lines.last = number;
                if heredoc.ends_with(line) {
                    break;
                }
                heredoc.content += line;
                heredoc.content.push('\n');
            }
            statement.heredocs.push(heredoc);
        }
        statements.push(statement);
    }
    Ok((directives, statements))
}

/// Adds a line, and answers whether it goes on in the next one.
fn add(text: &mut String, line: &str, escape: char) -> bool {
    match line.trim_end_matches([' ', '\t']).strip_suffix(escape) {
        Some(rest) if !rest.ends_with(escape) => {
            text.push_str(rest);
            true
        }
        _ => {
            text.push_str(line);
            false
        }
    }
}

impl Directives {
    /// Whether the line is a directive.
    fn take(&mut self, line: &str, place: Lines, seen: &mut Vec<String>) -> Result<bool, Error> {
        let directive = line
            .trim_start()
            .strip_prefix('#')
            .and_then(|rest| rest.split_once('='));
        let Some((key, value)) = directive else {
            return Ok(false);
        };
        let (key, value) = (key.trim().to_ascii_lowercase(), value.trim());
        if value.is_empty() || !matches!(&*key, "syntax" | "escape" | "check") {
            return Ok(false);
        }
        if seen.contains(&key) {
            return Err(Error::new(format!("only one {key} parser directive can be used")));
        }
        match &*key {
            "syntax" => self.syntax = Some((value.to_owned(), place)),
            "check" => self.check = Some(value.to_owned()),
            _ => match value {
                "\\" => self.escape = '\\',
                "`" => self.escape = '`',
                _ => {
                    return Err(Error::new(format!(
                        "invalid escape token '{value}' does not match ` or \\"
                    )));
                }
            },
        }
        seen.push(key);
        Ok(true)
    }
}

pub(crate) fn check_frontend(image: &str) -> Result<(), Error> {
    match is_builtin_frontend(image) {
        true => Ok(()),
        false => Err(Error::new(format!(
            "the syntax {image} is not supported: only the docker/dockerfile frontend is built in"
        ))),
    }
}

/// Whether `# syntax=` or `BUILDKIT_SYNTAX` names Docker's own frontend, in any registry and version. Another frontend would
/// be a program to run.
pub fn is_builtin_frontend(image: &str) -> bool {
    let name = image.split(['@', ' ']).next().unwrap_or_default();
    let name = match name.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => name,
        _ => name,
    };
    ["docker/dockerfile", "docker/dockerfile-upstream"]
        .iter()
        .filter_map(|known| name.strip_suffix(known))
        .any(|before| before.is_empty() || before.ends_with('/'))
}
