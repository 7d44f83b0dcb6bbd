//! Lists as docker prints them: a table with a header, `--format` over rows, `-q` for ids alone.

use super::template::Template;
use super::template::types::Type;
use super::text::align_to;
use crate::json::JsonExt;
use crate::parse::{many, one, switch};
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::{Arg, ArgMatches, Command};
use serde_json::Value as Json;

/// A column of the default table: its header and the row's field it shows.
#[derive(Clone, Copy)]
pub struct Column(pub &'static str, pub &'static str);

/// Rows are flat objects with the fields that `--format` knows.
pub struct Listing<'a> {
    pub columns: &'a [Column],
    /// What `-q` prints.
    pub id: &'static str,
    pub rows: Vec<Json>,
}

impl Listing<'_> {
    pub fn format_arg() -> Arg {
        one(
            "format",
            "string",
            "Output format: 'table', 'table TEMPLATE', 'json' or a Go template",
        )
    }

    /// `--format`, `-q`, `--no-trunc` and `--filter`.
    pub fn args(command: Command) -> Command {
        Listing::unfiltered_args(command).arg(
            many(
                "filter",
                "Show only entries that match this filter (KEY=VALUE, such as label=team=web)",
            )
            .short('f')
            .value_name("filter"),
        )
    }

    /// For lists that have no filters.
    pub fn unfiltered_args(command: Command) -> Command {
        command
            .arg(Listing::format_arg())
            .arg(switch("quiet", "Print IDs only").short('q'))
            .arg(switch("no-trunc", "Print IDs and long values in full"))
    }

    /// For lists that shorten nothing: `--no-trunc` is not offered, but scripts may pass it.
    pub fn untruncated(command: Command) -> Command {
        command.mut_arg("no-trunc", |arg| arg.hide(true))
    }

    /// Prints the rows as the options of [`Listing::args`] ask, and returns the command's exit code.
    pub fn show(matches: &ArgMatches, columns: &[Column], id: &'static str, rows: Vec<Json>) -> Result<u8> {
        Listing { columns, id, rows }.print(matches).map(|()| 0)
    }

    pub fn print(&self, matches: &ArgMatches) -> Result<()> {
        if matches.get_flag("quiet") {
            for row in &self.rows {
                println!("{}", row[self.id].text());
            }
            return Ok(());
        }
        self.print_as(
            matches
                .get_one::<String>("format")
                .map_or("table", String::as_str),
        )
    }

    pub fn print_as(&self, format: &str) -> Result<()> {
        print!("{}", self.render(format, &[])?);
        Ok(())
    }

    /// `titles` are for fields that the default table lacks.
    pub(super) fn render(&self, format: &str, titles: &[Column]) -> Result<String> {
        let table = format.strip_prefix("table").map(str::trim);
        let source = match table {
            Some("") => {
                let cells = self.columns.iter().map(|column| format!("{{{{.{}}}}}", column.1));
                cells.collect::<Vec<_>>().join("\t")
            }
            _ => unescape(table.unwrap_or(format)),
        };
        let template = Template::parse(&source)?;
        let lines = self.rows.iter().map(|row| template.render(Type::Row, row));
        let mut lines = lines.collect::<Result<Vec<_>>>()?;
        if table.is_none() {
            return Ok(lines.into_iter().map(|line| line + "\n").collect());
        }
        let titles = titles
            .iter()
            .chain(self.columns)
            .map(|column| (column.1, column.0));
        lines.insert(0, template.render_header(titles.collect()));
        Ok(align_to(10, &lines))
    }
}

/// Replaces `\t` and `\n` in the format of a list.
pub fn unescape(format: &str) -> String {
    let format = if is_docker() {
        format.trim_matches(' ')
    } else {
        format
    };
    format.replace("\\t", "\t").replace("\\n", "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_list_has_a_header_for_any_field() {
        let listing = Listing {
            columns: &[Column("CONTAINER ID", "ID")],
            id: "ID",
            rows: Vec::new(),
        };
        let table = listing.render(r#"table {{.ID}}\t{{.CreatedAt}}\t{{.Label "a.b-c"}}"#, &[]);
        assert_eq!(table.unwrap(), "CONTAINER ID   CREATED AT   b c\n");
    }
}
