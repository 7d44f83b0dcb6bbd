//! The rows of `node inspect --pretty`, and the conditions in `node ls`.

use crate::commands::pretty::{Row, cpus, plain, size};
use crate::format::{created_at, parse_time};
use crate::json::JsonExt;
use serde::Deserialize;
use serde_json::Value as Json;
use shoal_api_types::swarm::NodeStatus;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    ("ID", "/ID", plain),
    ("Hostname", "/Description/Hostname", plain),
    ("Labels", "/Spec/Labels", plain),
    ("Role", "/Spec/Role", plain),
    ("Availability", "/Spec/Availability", plain),
    ("State", "/Status/State", plain),
    ("Message", "/Status/Message", plain),
    ("Tasks in service", "/Status/Absence/InService", plain),
    ("Hold", "/Status/Absence/Hold", |hold| format!("{}: {}", hold["Reason"].text(), hold["Message"].text())),
    ("Held until", "/Status/Absence/Hold/Until", |time| created_at(parse_time(time.text()))),
    ("Conditions", "/Status/Conditions", |found| format!("{}: {}", found["Kind"].text(), found["Message"].text())),
    ("Address", "/Status/Addr", plain),
    ("Manager address", "/ManagerStatus/Addr", plain),
    ("Reachability", "/ManagerStatus/Reachability", plain),
    ("Leader", "/ManagerStatus/Leader", plain),
    ("Architecture", "/Description/Platform/Architecture", plain),
    ("CPUs", "/Description/Resources/NanoCPUs", cpus),
    ("Memory", "/Description/Resources/MemoryBytes", size),
    ("Engine version", "/Description/Engine/EngineVersion", plain),
    ("Engine labels", "/Description/Engine/Labels", plain),
];

/// A node's hold and conditions at the Unix time `now`. Empty for a healthy node.
pub fn conditions(node: &Json, now: i64) -> String {
    let status = NodeStatus::deserialize(&node["Status"]).unwrap_or_default();
    let hold = status.absence.and_then(|absence| absence.hold).map(|hold| {
        format!(
            "{} (tasks held for {}s)",
            hold.reason,
            (hold.until.seconds - now).max(0)
        )
    });
    let kinds = status.conditions.into_iter().map(|condition| condition.kind);
    hold.into_iter().chain(kinds).collect::<Vec<_>>().join(", ")
}
