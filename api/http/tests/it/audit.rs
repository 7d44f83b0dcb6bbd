//! Which requests are recorded, and with which outcome.

use crate::fake;
use crate::wire::{Daemon, until};
use async_trait::async_trait;
use shoal_api_backend::{Audit, ReadAudit, Result};
use shoal_api_http::{Backends, router};
use shoal_api_types::audit::AuditRecord;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;

#[derive(Default)]
struct Log(Mutex<Vec<AuditRecord>>);

#[async_trait]
impl Audit for Log {
    fn record(&self, record: AuditRecord) {
        self.0.lock().unwrap().push(record);
    }
    async fn read(&self, _: ReadAudit) -> Result<Vec<AuditRecord>> {
        Ok(self.0.lock().unwrap().clone())
    }
}

impl Log {
    /// The new records as `KIND ACTION OBJECT OUTCOME STATUS`.
    fn take(&self) -> Vec<String> {
        let records = std::mem::take(&mut *self.0.lock().unwrap());
        let line = |r: AuditRecord| {
            format!(
                "{} {} {} {} {}",
                r.kind,
                r.action,
                r.object,
                r.outcome.as_str(),
                r.status
            )
        };
        records.into_iter().map(line).collect()
    }
}

async fn start() -> (Daemon, Arc<Log>) {
    let log = Arc::new(Log::default());
    let backends = Backends {
        audit: Some(log.clone()),
        ..fake::backends()
    };
    (Daemon::serving(router(backends)).await, log)
}

#[tokio::test]
async fn changes_are_recorded_once_and_reads_are_not() {
    let (daemon, log) = start().await;
    daemon.get("/containers/json").await;
    daemon.get("/containers/nothing/json").await;
    assert_eq!(log.take(), [""; 0]);
    for (target, expected) in [
        (
            "/v1.44/containers/forever/start",
            "container start forever ok 304",
        ),
        ("/containers/nothing/stop", "container stop nothing failed 404"),
        (
            "/v1.44/containers/n1/nothing/stop",
            "container stop n1/nothing failed 404",
        ),
        (
            "/v1.1/containers/forever/stop",
            "container stop forever failed 400",
        ),
        ("/images/create?fromImage=fine&tag=1", "image pull fine:1 ok 200"),
        ("/images/create?fromImage=broken", "image pull broken failed 200"),
        (
            "/images/create?fromImage=refused",
            "image pull refused failed 404",
        ),
        ("/no/route?token=hunter2", "request POST /no/route failed 404"),
    ] {
        daemon.post(target, "").await;
        assert_eq!(log.take(), [expected], "{target}");
    }
}

#[tokio::test]
async fn only_names_are_taken_from_a_request() {
    let (daemon, log) = start().await;
    let body = r#"{"image": "x", "env": ["A=hunter2"], "labels": {"com.docker.compose.project": "shop", "b": "hunter2"}}"#;
    assert_eq!(daemon.post("/containers/create?name=web", body).await.status, 201);
    daemon
        .post("/containers/forever/update", r#"{"memory": 123456789}"#)
        .await;
    daemon.post("/containers/forever/kill?signal=hunter2", "").await;
    daemon
        .post("/images/create?fromImage=ann:hunter2@registry/x", "")
        .await;
    daemon
        .post("/build?t=app&buildargs=%7B%22A%22:%22hunter2%22%7D", "")
        .await;
    let text = String::from_utf8(daemon.get("/shoal/audit").await.body).unwrap();
    assert!(!text.contains("hunter2") && !text.contains("123456789"), "{text}");
    let records = log.0.lock().unwrap().clone();
    assert_eq!(records.len(), 5, "{text}");
    let created = &records[0];
    assert_eq!((&*created.object, &*created.stack), ("web", "shop"));
    assert_eq!(created.object_id, "c".repeat(64));
    assert_eq!(records[1].fields, ["Memory"]);
    assert_eq!(records[4].object, "app");
}

#[tokio::test]
async fn a_request_that_its_client_abandons_is_recorded() {
    let (daemon, log) = start().await;
    let mut socket = daemon.connect().await;
    let request = b"POST /images/create?fromImage=slow HTTP/1.1\r\nHost: d\r\n\r\n";
    socket.write_all(request).await.unwrap();
    until(&mut socket, b"Pulling").await;
    drop(socket);
    let began = Instant::now();
    while log.0.lock().unwrap().is_empty() {
        assert!(began.elapsed() < Duration::from_secs(10), "no record");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(log.take(), ["image pull slow failed 200"]);
}

#[tokio::test]
async fn invalid_queries_are_explained() {
    let (daemon, _) = start().await;
    for query in ["limit=0", "limit=10001", "limit=x", "outcome=fine", "since=soon"] {
        assert_eq!(
            daemon.get(&format!("/shoal/audit?{query}")).await.status,
            400,
            "{query}"
        );
    }
    assert_eq!(Daemon::start().await.get("/shoal/audit").await.status, 503);
}
