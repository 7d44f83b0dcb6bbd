//! `shoal status`.

use crate::commands::backup;
use crate::commands::service::standby;
use crate::format::{Listing, ago, align_to, render};
use crate::leaf::{Leaf, Session};
use crate::parse::{filtered, one, text};
use crate::terminal::colour::{Colour, paint};
use anyhow::{Result, bail};
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemList, Severity};
use shoal_api_types::swarm::StandbyStatus;
use shoal_node_core_compose::STACK_LABEL;
use std::time::Duration;

/// The ages are an addition to the problems, and must not delay them for long.
const AGES_TIMEOUT: Duration = Duration::from_secs(5);
/// What follows the verdict is bounded, so that the verdict stays on the screen of a large cluster.
const AGES_MAX: usize = 10;
const NAMES_MAX: usize = 10;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["system", "status"],
        also: &[&["status"]],
        about: "List the problems of the cluster or host, and exit with 1 if there are any",
        args: |c| {
            c.arg(one(
                "stack",
                "string",
                "Show only the problems of this stack or Compose project",
            ))
            .arg(Listing::format_arg().help("Output format: 'json' or a Go template"))
        },
        run: |s, m| Box::pin(status(s, m)),
    }
}

async fn status(s: &Session, m: &ArgMatches) -> Result<u8> {
    let ProblemList {
        mut problems,
        unchecked,
        advice,
    } = match s.client.get("/shoal/problems").await {
        Err(error) if error.status() == Some(404) => {
            bail!("could not list the problems: the daemon is not Shoal, or is an older version")
        }
        list => list?,
    };
    if let Some(stack) = text(m, "stack") {
        problems.retain(|problem| problem.stack == stack);
        if problems.is_empty() && unchecked.is_empty() && !exists(s, stack).await? {
            bail!("could not check stack {stack}: it has no service or container");
        }
    }
    let template = text(m, "format").filter(|format| *format != "table");
    match template {
        Some(template) => {
            for problem in &problems {
                let mut fields = json!(problem);
                for key in ["Detail", "Node", "Stack", "Since", "Hint"] {
                    if fields.get(key).is_none() {
                        fields[key] = "".into();
                    }
                }
                println!("{}", render(template, &fields)?);
            }
        }
        None if !problems.is_empty() => print_table(&problems),
        None if unchecked.is_empty() => println!("{}", paint(Colour::Green, "No problems.")),
        None => println!("No problems in what could be checked."),
    }
    let lacks_leader = unchecked.iter().any(|gap| gap.source == CLUSTER_SOURCE);
    if template.is_none() && !lacks_leader {
        let _ = tokio::time::timeout(AGES_TIMEOUT, print_ages(s, text(m, "stack"))).await;
    }
    if template.is_none() && text(m, "stack").is_none() {
        eprint!("{}", format_advice(&advice));
    }
    for gap in &unchecked {
        eprintln!("WARNING: {}", gap.reason);
    }
    Ok(u8::from(!problems.is_empty() || lacks_leader))
}

/// Risks of one kind with the same remedy are one piece of advice. The API lists each, since users see only their own stacks'.
fn format_advice(advice: &[Problem]) -> String {
    let mut groups: Vec<(&Problem, Vec<&str>)> = Vec::new();
    for risk in advice {
        let is_alike = |first: &Problem| first.code == risk.code && first.hint == risk.hint;
        match groups.iter_mut().find(|(first, _)| is_alike(first)) {
            Some((_, others)) => others.push(&risk.name),
            None => groups.push((risk, Vec::new())),
        }
    }
    let mut text = String::new();
    for (first, others) in groups {
        text += &format!("\nAdvice: {}.\n", first.reason);
        if !others.is_empty() {
            let names = others[..others.len().min(NAMES_MAX)].join(", ");
            let rest = if others.len() > NAMES_MAX { ", …" } else { "" };
            text += &format!("  The same applies to {} more: {names}{rest}\n", others.len());
        }
        text += &format!("  Try: {}\n", first.hint);
    }
    text
}

/// Errors are ignored: a single host has no standby copies, and an older daemon has neither list.
async fn print_ages(s: &Session, stack: Option<&str>) {
    let (backups, standbys) = tokio::join!(
        backup::api::sources(s),
        s.client.get::<Vec<StandbyStatus>>(standby::STANDBYS)
    );
    let is_shown = |own: &str| stack.is_none_or(|stack| stack == own);
    let mut rows = Vec::new();
    for status in backups.iter().flatten() {
        let source = &status.source;
        if source.active && is_shown(&source.subject.stack) {
            let (last, state) = (backup::ls::last_good(status), backup::ls::state(status));
            rows.push([&source.name, "backup", &source.target, &last, state].join("\t"));
        }
    }
    for status in standbys.iter().flatten().filter(|status| is_shown(&status.stack)) {
        let (last, state) = (standby::last_good(status), standby::state(status));
        rows.push([&status.replica, "standby", &status.standby, &last, &state].join("\t"));
    }
    if rows.len() > AGES_MAX && stack.is_none() {
        println!(
            "\n{} backups and standby copies: `shoal data ls` shows their ages.",
            rows.len()
        );
    } else if !rows.is_empty() {
        rows.sort();
        rows.insert(0, "DATA\tCOPY\tWHERE\tLAST GOOD\tSTATE".into());
        print!("\n{}", align_to(0, &rows));
    }
}

async fn exists(s: &Session, stack: &str) -> Result<bool> {
    let info: Json = s.client.get("/info").await?;
    let in_cluster = info["Swarm"]["LocalNodeState"] == "active";
    for key in [STACK_LABEL, "com.docker.compose.project"] {
        let (mut filters, mut paths) = (vec![format!("label={key}={stack}")], Vec::new());
        if in_cluster {
            paths.push(filtered("/services", &filters)?);
            filters.push("node=all".into());
        }
        paths.push(filtered("/containers/json", &filters)? + "&all=1");
        for path in paths {
            // A node that refuses the list leaves the question open.
            let found: Result<Vec<Json>, _> = s.client.get(&path).await;
            if !found.is_ok_and(|found| found.is_empty()) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn print_table(problems: &[Problem]) {
    let mut rows = vec![(None, "SEVERITY\tOBJECT\tPROBLEM\tWHEN\tREASON".to_owned())];
    for problem in problems {
        let colour = match problem.severity {
            Severity::Error => Colour::Red,
            Severity::Warning => Colour::Yellow,
        };
        let when = problem.since.map(|since| ago(since.seconds)).unwrap_or_default();
        let cells = [
            problem.severity.as_str(),
            &problem.subject(),
            &problem.title,
            &when,
            &problem.reason,
        ];
        rows.push((Some(colour), cells.join("\t")));
        let details = detail_lines(&problem.reason, &problem.detail).into_iter();
        for (prefix, note) in details
            .map(|line| ("", line))
            .chain([("Try: ", problem.hint.as_str())])
        {
            rows.extend((!note.is_empty()).then(|| (Some(Colour::Faint), format!("\t\t\t\t{prefix}{note}"))));
        }
    }
    let (colours, lines): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
    for (line, colour) in align_to(0, &lines).lines().zip(colours) {
        println!(
            "{}",
            colour.map_or_else(|| line.to_owned(), |colour| paint(colour, line))
        );
    }
}

/// A detail of the form "REASON (A; B)" gets a line for each part, since the last one may be the remedy.
fn detail_lines<'a>(reason: &str, detail: &'a str) -> Vec<&'a str> {
    let rest = detail.strip_prefix(reason);
    match rest.and_then(|rest| rest.strip_prefix(" (")?.strip_suffix(')')) {
        Some(parts) => parts.split("; ").collect(),
        None => vec![detail],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_advice_is_given_once_with_a_count() {
        let risk = |name: String, hint: &str| Problem {
            code: "data-unprotected".into(),
            reason: format!("data of {name} has no backup"),
            hint: hint.into(),
            name,
            ..Problem::default()
        };
        let mut advice = Vec::from_iter((0..31).map(|number| risk(format!("db{number}"), "add a target")));
        advice.insert(5, risk("cache".into(), "name the volume"));
        let text = format_advice(&advice);
        assert_eq!(text.lines().count(), 7, "{text}");
        assert!(
            text.contains("db0 has no backup.\n  The same applies to 30 more: db1, db2,"),
            "{text}"
        );
        assert!(
            text.ends_with("cache has no backup.\n  Try: name the volume\n"),
            "{text}"
        );
    }

    #[test]
    fn a_detail_does_not_repeat_its_reason() {
        assert_eq!(
            detail_lines("no node", "no node (a is down; restore)"),
            ["a is down", "restore"]
        );
        assert_eq!(detail_lines("no node", "refused (a; b)"), ["refused (a; b)"]);
    }
}
