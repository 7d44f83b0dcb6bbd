//! `network doctor`: checks each node's kernel against the cluster's networks, and the paths between nodes.

use crate::json::JsonExt;
use crate::leaf::Leaf;
use crate::parse::bare;
use clap::Command;
use serde_json::Value as Json;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["network", "doctor"],
        also: &[],
        about: "Check the cluster's networks on every node and send probes between the nodes",
        args: |command: Command| {
            command.arg(bare(
                "here",
                "Check only this host's network setup, and send no probes to other nodes",
            ))
        },
        run: |s, matches| {
            Box::pin(async move {
                let info: Json = s.client.get("/info").await?;
                let alone = info["Swarm"]["LocalNodeState"] != "active";
                if matches.get_flag("here") || alone {
                    let host = info["Name"].as_str().unwrap_or("this host").to_owned();
                    let found: Json = s.client.get("/shoal/networks/doctor").await?;
                    return Ok(say(&host, &found));
                }
                let found: Json = s.client.get("/shoal/networks/doctor?all=true").await?;
                let nodes = found["Nodes"].as_array().cloned().unwrap_or_default();
                let codes = nodes.iter().map(|node| {
                    let name = node["Name"].as_str().filter(|name| !name.is_empty());
                    say(name.or(node["ID"].as_str()).unwrap_or_default(), node)
                });
                Ok(codes.max().unwrap_or(0))
            })
        },
    }
}

/// 0 where all is well, 1 where it is not or cannot be known.
fn say(host: &str, found: &Json) -> u8 {
    let error = found["Error"].text();
    let differences = found["Differences"].as_array().cloned().unwrap_or_default();
    if error.is_empty() && differences.is_empty() {
        println!("{host}: no network problems found");
        return 0;
    }
    if !error.is_empty() {
        println!("{host}: {error}");
    }
    for difference in differences.iter().filter_map(Json::as_str) {
        println!("{host}: {difference}");
    }
    1
}
