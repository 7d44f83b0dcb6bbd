//! Examines the host and prints the findings.

use super::host;
use crate::format::{Column, Listing};
use crate::leaf::Session;
use crate::parse::{on, text};
use crate::terminal::colour::{Colour, paint};
use anyhow::{Result, bail};
use clap::ArgMatches;
use serde_json::json;
use shoal_api_client::Target;
use shoal_node_core_doctor::{Finding, Status, examine};

const COLUMNS: &[Column] = &[
    Column("CHECK", "Check"),
    Column("STATUS", "Status"),
    Column("FINDING", "Message"),
    Column("FIX", "Fix"),
];

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let Target::Unix(socket) = s.client.target() else {
        bail!(
            "could not check {}: `shoal doctor` examines the host that it runs on. Run `ssh HOST sudo shoal doctor`, or name a local socket with -H",
            s.client.target()
        );
    };
    let findings = examine(&host::gather(&s.client, socket, text(m, "data-root")).await);
    match text(m, "format") {
        None => print(&findings),
        Some(format) => {
            let rows = findings.iter().map(|finding| json!(finding)).collect();
            Listing {
                columns: COLUMNS,
                id: "Check",
                rows,
            }
            .print_as(format)?;
        }
    }
    let fails = |finding: &Finding| {
        finding.status == Status::Error || (finding.status == Status::Warning && on(m, "strict"))
    };
    Ok(findings.iter().any(fails).into())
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
            finding.check,
            paint(colour, &format!("{word:10}")),
            finding.message
        );
        for (index, line) in finding.fix.lines().enumerate() {
            println!("{:>26}{line}", if index == 0 { "fix: " } else { "" });
        }
    }
}
