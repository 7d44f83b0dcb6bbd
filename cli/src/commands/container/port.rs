//! `port`.

use crate::json::JsonExt;
use crate::leaf::Leaf;
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::bail;
use clap::Arg;
use serde_json::Value as Json;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "port"],
        also: &[&["port"]],
        about: "Show a container's published ports",
        args: |c| name(c, "CONTAINER").arg(Arg::new("port").value_name("PRIVATE_PORT[/PROTO]")),
        run: |s, m| {
            Box::pin(async move {
                let id = object(m, "name")?;
                let info: Json = s.client.get(&format!("/containers/{id}/json")).await?;
                let wanted = text(m, "port").map(|p| {
                    let p = p.trim_end_matches('/');
                    if p.contains('/') {
                        p.to_owned()
                    } else {
                        format!("{p}/tcp")
                    }
                });
                let mut lines = Vec::new();
                for (port, bindings) in info["NetworkSettings"]["Ports"].fields() {
                    if wanted.as_ref().is_some_and(|w| w != port) {
                        continue;
                    }
                    for b in bindings.items() {
                        let (ip, host) = (b["HostIp"].text(), b["HostPort"].text());
                        let to = if ip.contains(':') {
                            format!("[{ip}]:{host}")
                        } else {
                            format!("{ip}:{host}")
                        };
                        lines.push(if wanted.is_some() {
                            to
                        } else {
                            format!("{port} -> {to}")
                        });
                    }
                }
                if let (Some(wanted), true) = (wanted, lines.is_empty()) {
                    bail!("no public port '{wanted}' published for {id}");
                }
                lines.sort();
                if is_docker() {
                    lines
                        .sort_by_key(|line| line.split('/').next().and_then(|port| port.parse::<u16>().ok()));
                }
                lines.iter().for_each(|l| println!("{l}"));
                Ok(0)
            })
        },
    }
}
