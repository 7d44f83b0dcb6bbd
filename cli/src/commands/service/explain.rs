//! `service explain`: what a service's replicas wait for, and which nodes could take one.

use crate::app::Leaf;
use crate::commands::parse::{name, required, switch};
use crate::format::{align_to, binary_size, render};
use clap::Arg;
use shoal_api_types::swarm::{NodeVerdict, ServiceExplanation, WaitingReplica};

/// Of each section, unless `--no-trunc` is given.
const ROWS_MAX: usize = 20;

const HELP: &str = "\
The first table lists the replicas that are not running, and what each is waiting for.
The second shows whether one more task would fit on each node and, if not, why.
FREE means not reserved by any task (--reserve-cpu, --reserve-memory); it does not mean idle.

Examples:
  shoal service explain web
  shoal service explain --format json web";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "explain"],
        also: &[],
        about: "Show why tasks of a service are not running, node by node",
        args: |command| {
            let format = Arg::new("format").long("format").value_name("string");
            name(command, "SERVICE")
                .arg(format.help("Format output as 'json' or with a Go template"))
                .arg(switch(
                    "no-trunc",
                    "Show all rows, not only the first 20 of each table",
                ))
                .after_help(HELP)
        },
        run: |s, m| {
            Box::pin(async move {
                let path = format!("/services/{}/explain", required(m, "name")?);
                let found: ServiceExplanation = s.client.get(&path).await?;
                match m.get_one::<String>("format") {
                    Some(format) => println!("{}", render(format, &serde_json::to_value(found)?)?),
                    None if m.get_flag("no-trunc") => print!("{}", text(&found, usize::MAX)),
                    None => print!("{}", text(&found, ROWS_MAX)),
                }
                Ok(0)
            })
        },
    }
}

fn text(found: &ServiceExplanation, rows_max: usize) -> String {
    let failed = match found.failed.len() {
        0 => String::new(),
        count => format!(", {count} failed"),
    };
    let mut out = format!(
        "{}: {} running, {} waiting{failed}\n",
        found.name,
        found.running,
        found.waiting.len()
    );
    for image in &found.resolved_image {
        out += &format!(
            "image {}: {}\n",
            found.image,
            super::image_origin::describe(image, true)
        );
    }
    if !found.update.is_empty() {
        out += &format!("{}\n", found.update);
    }
    let sections: [(&str, Vec<String>); 3] = [
        (
            "REPLICA\tSTATE\tREASON",
            found
                .waiting
                .iter()
                .chain(&found.failed)
                .map(replica_row)
                .collect(),
        ),
        (
            "NODE\tTASKS\tFREE CPUS\tFREE MEMORY\tONE MORE FITS",
            found.nodes.iter().map(node_row).collect(),
        ),
        ("NOTES", found.notes.clone()),
    ];
    for (header, mut rows) in sections.into_iter().filter(|(_, rows)| !rows.is_empty()) {
        let more = rows.len().saturating_sub(rows_max);
        rows.truncate(rows_max);
        rows.insert(0, header.to_owned());
        out += &format!("\n{}", align_to(0, &rows));
        if more > 0 {
            out += &format!("and {more} more (--no-trunc shows all)\n");
        }
    }
    out
}

fn replica_row(replica: &WaitingReplica) -> String {
    let row = format!("{}\t{}\t{}", replica.name, replica.state, replica.reason);
    match replica.last_error.as_str() {
        "" => row,
        error => format!("{row} (last error: {error})"),
    }
}

fn node_row(node: &NodeVerdict) -> String {
    let fits = match node.reasons.as_slice() {
        [] => "yes".to_owned(),
        reasons => format!("no: {}", reasons.join("; ")),
    };
    let cpus = node.unreserved_nano_cpus as f64 / 1e9;
    let memory = binary_size(node.unreserved_memory_bytes as f64);
    format!("{}\t{}\t{cpus}\t{memory}\t{fits}", node.name, node.tasks)
}
