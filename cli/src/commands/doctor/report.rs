//! Examines the host or the cluster, and prints the findings.

use super::cluster;
use crate::format::{Column, Listing};
use crate::leaf::Session;
use crate::parse::{on, text};
use crate::terminal::colour::{Colour, paint};
use anyhow::{Result, ensure};
use clap::ArgMatches;
use serde_json::json;
use shoal_node_core_doctor::{Finding, Status};

const COLUMNS: &[Column] = &[
    Column("NODE", "Node"),
    Column("CHECK", "Check"),
    Column("STATUS", "Status"),
    Column("FINDING", "Message"),
    Column("FIX", "Fix"),
];

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    #[cfg(target_os = "linux")]
    if let shoal_api_client::Target::Unix(socket) = s.client.target()
        && !on(m, "cluster")
    {
        let facts = super::host::gather(&s.client, socket, text(m, "data-root")).await;
        let findings = shoal_node_core_doctor::examine(&facts);
        match text(m, "format") {
            None => print(&findings),
            Some(format) => {
                let rows = findings.iter().map(|finding| json!(finding)).collect();
                Listing {
                    columns: &COLUMNS[1..],
                    id: "Check",
                    rows,
                }
                .print_as(format)?;
            }
        }
        return Ok(exit_code(m, &findings));
    }
    ensure!(
        text(m, "data-root").is_none(),
        "--data-root applies only to the local host: run `ssh HOST sudo shoal doctor --data-root DIRECTORY`"
    );
    let sections = cluster::examine(&s.client).await?;
    match text(m, "format") {
        None => sections
            .iter()
            .for_each(|(node, findings)| print_section(node, findings)),
        Some(format) => {
            let rows = sections.iter().flat_map(|(node, findings)| {
                findings.iter().map(move |finding| {
                    let mut row = json!(finding);
                    row["Node"] = json!(node);
                    row
                })
            });
            Listing {
                columns: COLUMNS,
                id: "Check",
                rows: rows.collect(),
            }
            .print_as(format)?;
        }
    }
    Ok(sections
        .iter()
        .map(|(_, findings)| exit_code(m, findings))
        .max()
        .unwrap_or(0))
}

fn exit_code(m: &ArgMatches, findings: &[Finding]) -> u8 {
    let fails = |finding: &Finding| {
        finding.status == Status::Error || (finding.status == Status::Warning && on(m, "strict"))
    };
    findings.iter().any(fails).into()
}

/// Only counts the checks that a node has passed.
fn print_section(node: &str, findings: &[Finding]) {
    if node.is_empty() {
        println!("Checklist for production (notes are advice):");
        return print(findings);
    }
    let (passed, others): (Vec<_>, Vec<_>) = findings
        .iter()
        .cloned()
        .partition(|finding| finding.status == Status::Ok);
    println!("Node {}: {} checks passed", printable(node), passed.len());
    if !others.is_empty() {
        print(&others);
    }
    println!();
}

/// Other hosts' texts must not drive the terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn print(findings: &[Finding]) {
    println!("CHECK      STATUS    FINDING");
    for finding in findings {
        let (colour, word) = match finding.status {
            Status::Ok => (Colour::Green, "ok"),
            Status::Note => (Colour::Cyan, "note"),
            Status::Skipped => (Colour::Faint, "skipped"),
            Status::Warning => (Colour::Yellow, "warning"),
            Status::Error => (Colour::Red, "error"),
        };
        println!(
            "{:11}{}{}",
            printable(&finding.check),
            paint(colour, &format!("{word:10}")),
            printable(&finding.message)
        );
        for (index, line) in finding.fix.lines().map(printable).enumerate() {
            println!("{:>26}{line}", if index == 0 { "fix: " } else { "" });
        }
    }
}
