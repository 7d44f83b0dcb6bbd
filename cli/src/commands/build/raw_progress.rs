//! `--progress rawjson`: each progress message in the JSON form that buildx prints.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value as Json, json};
use shoal_api_buildkit::control::StatusResponse;

pub fn render(update: &StatusResponse) -> Json {
    fn time(at: Option<impl ToString>) -> Option<String> {
        at.map(|at| at.to_string())
    }
    let vertexes = update.vertexes.iter().map(|step| {
        json!({
            "digest": step.digest, "inputs": step.inputs, "name": step.name, "cached": step.cached, "error": step.error,
            "started": time(step.started), "completed": time(step.completed),
        })
    });
    let statuses = update.statuses.iter().map(|line| {
        json!({
            "id": line.id, "vertex": line.vertex, "name": line.name, "current": line.current, "total": line.total,
            "timestamp": time(line.timestamp), "started": time(line.started), "completed": time(line.completed),
        })
    });
    let logs = update.logs.iter().map(|log| {
        let data = BASE64_STANDARD.encode(&log.message);
        json!({"vertex": log.vertex, "stream": log.stream, "data": data, "timestamp": time(log.timestamp)})
    });
    let warnings = update.warnings.iter().map(|warning| {
        let short = BASE64_STANDARD.encode(&warning.short);
        json!({"vertex": warning.vertex, "level": warning.level, "short": short, "url": warning.url})
    });
    json!({
        "vertexes": Json::from_iter(vertexes), "statuses": Json::from_iter(statuses),
        "logs": Json::from_iter(logs), "warnings": Json::from_iter(warnings),
    })
}
