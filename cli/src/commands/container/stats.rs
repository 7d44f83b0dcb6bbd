//! `stats`: one sample of each, or a table that follows them.

use crate::commands::cluster_list;
use crate::format::{Column, Listing, binary_size, human_size_short, lists, short_id};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::{Arg, ArgMatches};
use futures_util::future::try_join_all;
use serde_json::{Value as Json, json};
use shoal_api_client::{Error, query};
use std::io::{IsTerminal, Write};
use std::time::Duration;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "stats"],
        also: &[&["stats"]],
        about: "Watch the CPU, memory, network and disk use of containers",
        args: |c| {
            c.arg(switch("all", "Include containers that are not running").short('a'))
                .arg(
                    many(
                        "filter",
                        "Select containers with the filters of `ps`, such as node=all",
                    )
                    .short('f')
                    .conflicts_with("names"),
                )
                .arg(Listing::format_arg())
                .arg(switch("no-stream", "Print one sample and exit"))
                .arg(switch("no-trunc", "Print IDs and long values in full"))
                .arg(Arg::new("names").value_name("CONTAINER").num_args(0..))
        },
        run: |s, m| Box::pin(stats(s, m)),
    }
}

async fn stats(s: &Session, m: &ArgMatches) -> Result<u8> {
    let named = list(m, "names");
    let terminal = std::io::stdout().is_terminal() && text(m, "format").is_none();
    for name in &named {
        // A name that is not there ends the command before the first line.
        s.client
            .get::<Json>(&format!("/containers/{}/json", segment(name)?))
            .await?;
    }
    let all = flag(m, "all");
    let listing = query("/containers/json", &[("all", all), ("filters", &filters(m)?)]);
    loop {
        let (found, missing): (Vec<Json>, _) = match named.is_empty() {
            true => cluster_list::get_with_missing(s, &listing).await?,
            false => (named.iter().map(|name| json!({"Id": name})).collect(), None),
        };
        // Each sample takes a second of measuring: side by side.
        let rows = try_join_all(found.iter().map(|container| async move {
            let reference = container["Id"].text();
            let path = query(
                &format!("/containers/{}/stats", segment(reference)?),
                &[("stream", "0")],
            );
            let mut sample: Json = match s.client.get(&path).await {
                Err(error @ (Error::Connect { .. } | Error::Io(_))) => return Err(error),
                // The container may have been removed.
                sample => sample.unwrap_or_default(),
            };
            // A list across nodes has the one name `/NODE/NAME`.
            if let (Some([name]), true) = (
                container["Names"].as_array().map(Vec::as_slice),
                sample.is_object(),
            ) {
                sample["name"] = name.clone();
            }
            let is_short = is_docker() && container.get("Names").is_some();
            let shown = if is_short {
                short_id(reference)
            } else {
                reference.to_owned()
            };
            Ok(row(&shown, &sample, on(m, "no-trunc")))
        }))
        .await?;
        let columns = &[
            Column("CONTAINER ID", "ID"),
            Column("NAME", "Name"),
            Column("CPU %", "CPUPerc"),
            Column("MEM USAGE / LIMIT", "MemUsage"),
            Column("MEM %", "MemPerc"),
            Column("NET I/O", "NetIO"),
            Column("BLOCK I/O", "BlockIO"),
            Column("PIDS", "PIDs"),
        ];
        if terminal && !on(m, "no-stream") {
            print!("\x1b[H\x1b[2J");
        }
        lists::STATS.show(m, columns, rows)?;
        std::io::stdout().flush()?;
        cluster_list::warn_of(missing.as_deref());
        if on(m, "no-stream") {
            return Ok(0);
        }
        if found.is_empty() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
}

fn row(asked: &str, s: &Json, whole: bool) -> Json {
    let id = s["id"].text();
    let name = s["name"].text().trim_start_matches('/');
    if id.is_empty() {
        let none = |n: usize| ["--"; 2][..n].join(" / ");
        return json!({
            "BlockIO": none(2), "CPUPerc": none(1), "Container": asked, "ID": "--", "MemPerc": none(1),
            "MemUsage": none(2), "Name": "--", "NetIO": none(2), "PIDs": none(1),
        });
    }
    let memory = &s["memory_stats"];
    let cache = ["total_inactive_file", "inactive_file"]
        .iter()
        .find_map(|key| memory["stats"][key].as_f64())
        .unwrap_or(0.0);
    let used = (memory["usage"].number() - cache).max(0.0);
    let limit = memory["limit"].number();
    let (mut received, mut sent) = (0.0, 0.0);
    for network in s["networks"].fields() {
        received += network.1["rx_bytes"].number();
        sent += network.1["tx_bytes"].number();
    }
    let (mut read, mut written) = (0.0, 0.0);
    for entry in s["blkio_stats"]["io_service_bytes_recursive"].items() {
        match entry["op"].as_str().map(str::to_lowercase).as_deref() {
            Some("read") => read += entry["value"].number(),
            Some("write") => written += entry["value"].number(),
            _ => {}
        }
    }
    let share = if limit > 0.0 { used / limit * 100.0 } else { 0.0 };
    json!({
        "BlockIO": format!("{} / {}", human_size_short(read), human_size_short(written)),
        "CPUPerc": format!("{:.2}%", cpu(s)),
        "Container": asked,
        "ID": if whole { id.to_owned() } else { short_id(id) },
        "MemPerc": format!("{share:.2}%"),
        "MemUsage": format!("{} / {}", binary_size(used), binary_size(limit)),
        "Name": name,
        "NetIO": format!("{} / {}", human_size_short(received), human_size_short(sent)),
        "PIDs": s["pids_stats"]["current"].number().to_string(),
    })
}

/// Of one CPU, so more than 100 where several were busy.
fn cpu(s: &Json) -> f64 {
    let (now, before) = (&s["cpu_stats"], &s["precpu_stats"]);
    let used = now["cpu_usage"]["total_usage"].number() - before["cpu_usage"]["total_usage"].number();
    let passed = now["system_cpu_usage"].number() - before["system_cpu_usage"].number();
    let cpus = match now["online_cpus"].number() {
        0.0 => now["cpu_usage"]["percpu_usage"].as_array().map_or(1, Vec::len) as f64,
        cpus => cpus,
    };
    if used > 0.0 && passed > 0.0 {
        used / passed * cpus * 100.0
    } else {
        0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_becomes_a_row() {
        let sample = json!({
            "id": "961e63805aebc5c634574641", "name": "/st",
            "cpu_stats": {"cpu_usage": {"total_usage": 300}, "system_cpu_usage": 2000, "online_cpus": 2},
            "precpu_stats": {"cpu_usage": {"total_usage": 200}, "system_cpu_usage": 1000},
            "memory_stats": {"usage": 1 << 20, "limit": 64 << 20, "stats": {"inactive_file": 1 << 19}},
            "networks": {"eth0": {"rx_bytes": 736, "tx_bytes": 126}}, "pids_stats": {"current": 1},
            "blkio_stats": {"io_service_bytes_recursive": [{"op": "read", "value": 295_000}]},
        });
        let row = row("st", &sample, false);
        assert_eq!(row["CPUPerc"], "20.00%");
        assert_eq!(row["MemUsage"], "512KiB / 64MiB");
        assert_eq!(row["NetIO"], "736B / 126B");
        assert_eq!(row["BlockIO"], "295kB / 0B");
        assert_eq!((&row["PIDs"], &row["ID"]), (&json!("1"), &json!("961e63805aeb")));
    }
}
