//! Requests that are too large, and a handler that panics.

use crate::wire::Daemon;
use serde_json::{Map, Value, json};

#[tokio::test]
async fn a_panic_fails_its_own_request_alone() {
    let daemon = Daemon::start().await;
    let reply = daemon.get("/containers/panics/json").await;
    assert_eq!(reply.status, 500);
    assert!(reply.message().starts_with("internal error") && reply.header("Api-Version").is_some());
    assert_eq!(daemon.get("/containers/echo/json").await.status, 200);
}

#[tokio::test]
async fn too_many_labels_are_refused_wherever_they_are() {
    let daemon = Daemon::start().await;
    let labels = |count: usize| {
        (0..count)
            .map(|n| (n.to_string(), json!("")))
            .collect::<Map<_, _>>()
    };
    let in_mount = json!({"HostConfig": {"Mounts": [{"VolumeOptions": {"labels": labels(4_097)}}]}});
    let plain = json!({"Labels": labels(4_097)});
    let requests: [(&str, &Value); 7] = [
        ("containers", &in_mount),
        ("containers", &plain),
        ("networks", &plain),
        ("volumes", &plain),
        ("secrets", &plain),
        ("configs", &plain),
        ("services", &plain),
    ];
    for (kind, body) in requests {
        let reply = daemon.post(&format!("/{kind}/create"), &body.to_string()).await;
        assert_eq!(
            (reply.status, &*reply.message()),
            (400, "too many labels: 4097, the limit is 4096"),
            "{kind}"
        );
    }
    let most = json!({"Image": "a", "Labels": labels(4_096)});
    assert_eq!(
        daemon.post("/containers/create", &most.to_string()).await.status,
        201
    );
}
