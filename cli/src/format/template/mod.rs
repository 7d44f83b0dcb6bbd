//! `--format`: Go templates over typed values, as Docker's CLI renders them.

mod execute;
mod functions;
mod methods;
mod parsed;
mod print;
#[cfg(test)]
mod tests;
pub mod types;
mod value;

use crate::exit::Exit;
use crate::stand_in::is_docker;
use anyhow::{Context, Result, ensure};
use execute::execute;
use gotmpl::parse::{Expr, ListNode, Node, Parser, PipeNode};
use parsed::Dialect;
pub use parsed::Template;
use serde_json::Value as Json;
use types::Type;
use value::{UnknownField, Value};

/// Docker's prefix, also of errors at execution.
const ERROR_PREFIX: &str = "template parsing error";

/// Renders an object that has no Go type.
pub fn render(source: &str, data: &Json) -> Result<String> {
    Template::parse_in(Dialect::Shoal, source)
        .context(ERROR_PREFIX)?
        .render(Type::Any, data)
}

impl Template {
    /// `json` stands for `{{json .}}`.
    pub fn parse(source: &str) -> Result<Self> {
        let dialect = if is_docker() {
            Dialect::Docker
        } else {
            Dialect::Shoal
        };
        Self::parse_in(dialect, source).context(ERROR_PREFIX)
    }

    /// Parses the `--format` of a command that prints no list. Docker exits with 64 if that is invalid.
    pub fn of_flag(format: Option<&str>) -> Result<Option<Self>> {
        let parsed = format
            .filter(|format| !format.is_empty())
            .map(Self::parse)
            .transpose();
        parsed.map_err(|error| Exit(if is_docker() { 64 } else { 1 }, format!("{error:#}")).into())
    }

    fn parse_in(dialect: Dialect, source: &str) -> Result<Self> {
        let source = if source == "json" { "{{json .}}" } else { source };
        let parse = |source: &str| Parser::new(source, "{{", "}}")?.parse();
        let (root, defined) = parse(source)?;
        if dialect == Dialect::Docker {
            // The parser accepts unbalanced blocks. Appended text then does not end up at the top level.
            let (marked, _) = parse(&format!("{source}\0"))?;
            let is_balanced =
                matches!(marked.nodes.last(), Some(Node::Text(last)) if last.text.ends_with('\0'));
            ensure!(
                is_balanced,
                "each if, range and with needs exactly one {{{{end}}}}"
            );
        }
        check_functions(&root)?;
        Ok(Self {
            root,
            defined,
            dialect,
        })
    }

    /// Renders the typed value and, if that fails, the untyped JSON with its own field names.
    pub fn render(&self, kind: Type, data: &Json) -> Result<String> {
        let typed = Value::new(kind, data.clone());
        let (output, result) = execute(self, &typed);
        let Err(typed_error) = result else {
            return Ok(output);
        };
        let mut json = if kind == Type::Row {
            typed.encode()
        } else {
            data.clone()
        };
        if self.dialect == Dialect::Shoal {
            // Released versions print `<no value>` for the fields below these, where Docker fails.
            for (part, key) in [
                ("State", "Health"),
                ("Config", "Healthcheck"),
                ("HostConfig", "Init"),
            ] {
                if let Some(Json::Object(part)) = json.get_mut(part) {
                    part.entry(key).or_insert(Json::Null);
                }
            }
        }
        match execute(self, &Value::new(Type::Any, json)) {
            (output, Ok(())) => Ok(output),
            // The template may be meant for either, so the errors can be at different places.
            (_, Err(error)) if kind != Type::Row => Err(error.context(typed_error).context(ERROR_PREFIX)),
            _ => Err(typed_error.context(ERROR_PREFIX)),
        }
    }

    /// Renders the titles of a table up to the first error, since the template is written for its rows.
    pub fn render_header(&self, titles: Json) -> String {
        execute(self, &Value::new(Type::Header, titles)).0
    }

    /// Fails if the template names a field that `sample` lacks, for commands that may have nothing to print.
    pub fn check_fields(&self, kind: Type, sample: &Json) -> Result<()> {
        let is_absent = |field: &UnknownField| sample.get(&field.name).is_none();
        match execute(self, &Value::new(kind, sample.clone())).1 {
            Err(error) if error.downcast_ref().is_some_and(is_absent) => Err(error.context(ERROR_PREFIX)),
            _ => Ok(()),
        }
    }
}

fn check_functions(block: &ListNode) -> Result<()> {
    block.nodes.iter().try_for_each(|node| match node {
        Node::Action(action) => check_pipeline(&action.pipe),
        Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
            check_pipeline(&branch.pipe)?;
            check_functions(&branch.body)?;
            branch.else_body.iter().try_for_each(check_functions)
        }
        _ => Ok(()),
    })
}

fn check_pipeline(pipe: &PipeNode) -> Result<()> {
    pipe.commands
        .iter()
        .flat_map(|command| &command.args)
        .try_for_each(check_operand)
}

fn check_operand(operand: &Expr) -> Result<()> {
    match operand {
        Expr::Identifier(_, name) => {
            let known = functions::NAMES;
            ensure!(
                known.contains(&name.as_str()),
                "function {name:?} not defined: use one of {}",
                known.join(", ")
            );
            Ok(())
        }
        Expr::Pipe(_, pipe) => check_pipeline(pipe),
        Expr::Chain(_, inner, _) => check_operand(inner),
        _ => Ok(()),
    }
}
