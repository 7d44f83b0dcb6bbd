//! `shoal swarm update`.

use super::spec::send;
use super::{ca, lock, role};
use crate::commands::network::encryption;
use crate::commands::options::{self, Opt, Takes::*, opt};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::Result;
use clap::ArgMatches;
use clap::parser::ValueSource;
use serde_json::{Value as Json, json};

const MANAGERS_LABEL: &str = shoal_api_types::labels::MANAGERS;
const FULL_MESH_LABEL: &str = shoal_api_types::labels::FULL_MESH_NODES;

/// `swarm init` has these too.
#[rustfmt::skip]
pub const SETTINGS: &[Opt] = &[
    opt("task-history-limit", Int, "Orchestration/TaskHistoryRetentionLimit", "Finished tasks to keep for each replica"),
    opt("dispatcher-heartbeat", Duration, "Dispatcher/HeartbeatPeriod", "Time between a node's heartbeats, such as 5s"),
    opt("snapshot-interval", Int, "Raft/SnapshotInterval", "Raft log entries between two snapshots (stored, but without effect)"),
    opt("max-snapshots", Int, "Raft/KeepOldSnapshots", "Older Raft snapshots to keep (stored, but without effect)"),
];

pub fn apply_settings(m: &ArgMatches, spec: &mut Json) -> Result<()> {
    for flag in ["snapshot-interval", "max-snapshots"]
        .into_iter()
        .filter(|flag| given(m, flag))
    {
        warn_ignored(
            flag,
            "the value is stored, but managers compact their logs by their own limits",
        );
    }
    options::apply(m, SETTINGS, spec)
}

pub fn leaf() -> Leaf {
    Leaf {
        path: &["swarm", "update"],
        also: &[],
        about: "Change the cluster's settings",
        args: |c| {
            options::args(ca::settings(c), SETTINGS)
                .arg(switch("autolock", lock::AUTOLOCK_HELP))
                .arg(role::forwarding_arg())
                .arg(encryption::cluster_arg())
                .arg(one(
                    "managers",
                    "int",
                    "Number of managers to maintain by promoting workers: 3, 5 or 7 (0 turns it off)",
                ))
                .arg(one(
                    "full-mesh-nodes",
                    "int",
                    "All nodes share images in clusters of up to this many nodes (default 256). In larger clusters, a node gets images only from registries, managers and 16 other nodes",
                ))
        },
        run: |s, m| Box::pin(update(s, m)),
    }
}

async fn update(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mut swarm: Json = s.client.get("/swarm").await?;
    let root = swarm["TLSInfo"]["TrustRoot"].clone();
    let spec = &mut swarm["Spec"];
    ca::apply_settings(m, &mut spec["CAConfig"], &root)?;
    apply_settings(m, spec)?;
    match (number::<u32>(m, "managers")?, &mut spec["Labels"]) {
        (Some(0), Json::Object(labels)) => drop(labels.remove(MANAGERS_LABEL)),
        (Some(count @ 1..), labels) => labels[MANAGERS_LABEL] = json!(count.to_string()),
        _ => {}
    }
    if let Some(nodes) = number::<u32>(m, "full-mesh-nodes")? {
        spec["Labels"][FULL_MESH_LABEL] = json!(nodes.to_string());
    }
    role::apply_forwarding(m, spec);
    let encrypts = encryption::apply(m, spec);
    let autolock = &mut spec["EncryptionConfig"]["AutoLockManagers"];
    let locks = on(m, "autolock") && *autolock != true;
    if m.value_source("autolock") == Some(ValueSource::CommandLine) {
        *autolock = json!(on(m, "autolock"));
    }
    send(s, &swarm, None).await?;
    println!("Swarm updated.");
    if locks {
        lock::how_to_unlock(s).await?;
    }
    if encrypts {
        println!("All overlay networks are encrypted.");
    }
    Ok(0)
}
