//! A host that pretends to run containers.

use async_trait::async_trait;
use parking_lot::Mutex;
use shoal_api_wire::images::{
    MeetRequest, MeetResponse, Offer, Piece, ReadRequest, ResolveRequest, ResolveResponse,
};
use shoal_api_wire::pipe::Pipe;
use shoal_node_agent::{
    Attachments, BlobPieces, Executor, Exit, ImageSource, LogLine, LogOptions, Peers, SecretsAndConfigs,
    Started, TaskError,
};
use shoal_node_membership::host;
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{NodeDescription, NodeId, Task, TaskId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tonic::Status;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Life {
    Created,
    Running,
    Ended(i32),
}

pub struct FakeHost {
    name: String,
    pub containers: Mutex<BTreeMap<TaskId, watch::Sender<Life>>>,
    /// The values of the secrets that its tasks were started with.
    pub secrets: Mutex<Vec<Vec<u8>>>,
    /// The other nodes, once the agent has said.
    pub peers: Mutex<Option<Peers>>,
    /// Lines that were taken of the logs of containers from the image `loud`, which never stops talking.
    pub taken: Arc<AtomicUsize>,
    /// The engine neither describes the host nor lists containers.
    pub hangs: watch::Sender<bool>,
    /// Open connections to its engine.
    pub connections: Arc<AtomicUsize>,
}

impl FakeHost {
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            containers: Mutex::default(),
            secrets: Mutex::default(),
            peers: Mutex::default(),
            taken: Arc::default(),
            hangs: watch::Sender::default(),
            connections: Arc::default(),
        }
    }

    pub fn running(&self) -> Vec<TaskId> {
        let containers = self.containers.lock();
        let running = containers
            .iter()
            .filter(|(_, life)| *life.borrow() == Life::Running);
        running.map(|(id, _)| id.clone()).collect()
    }

    /// The container's process ends.
    pub fn end(&self, task: &TaskId, code: i32) {
        if let Some(life) = self.containers.lock().get(task) {
            life.send_replace(Life::Ended(code));
        }
    }

    async fn await_engine(&self) {
        self.hangs.subscribe().wait_for(|hangs| !hangs).await.unwrap();
    }

    fn status(code: i32) -> ContainerStatus {
        ContainerStatus {
            container_id: "c".repeat(64),
            pid: 1,
            exit_code: code,
            ..Default::default()
        }
    }
}

#[async_trait]
impl Executor for FakeHost {
    async fn describe(&self) -> NodeDescription {
        self.await_engine().await;
        NodeDescription {
            hostname: self.name.clone(),
            os: "linux".into(),
            architecture: "x86_64".into(),
            nano_cpus: 2_000_000_000,
            memory_bytes: 4 << 30,
            engine_version: "test".into(),
            ..Default::default()
        }
    }

    fn joined(&self, peers: Peers, _: Attachments) {
        *self.peers.lock() = Some(peers);
    }

    fn has_kernel_wireguard(&self) -> bool {
        self.name == "wireguard"
    }

    async fn prepare(&self, task: &Task, _: Option<String>) -> Result<(), TaskError> {
        if task
            .spec
            .container_spec
            .as_ref()
            .is_some_and(|c| c.image == "missing")
        {
            return Err(TaskError::Fatal("No such image: missing".into()));
        }
        let mut containers = self.containers.lock();
        containers
            .entry(task.id.clone())
            .or_insert_with(|| watch::Sender::new(Life::Created));
        Ok(())
    }

    async fn start(
        &self,
        task: &Task,
        files: &SecretsAndConfigs,
        _: Option<std::time::Duration>,
    ) -> Result<Started, TaskError> {
        let own = files
            .secrets
            .iter()
            .filter(|secret| task.spec.secret_ids().any(|id| id == secret.id.as_str()));
        self.secrets
            .lock()
            .extend(own.map(|secret| secret.spec.data.clone()));
        match self.containers.lock().get(&task.id) {
            Some(life) => {
                life.send_replace(Life::Running);
                Ok(Started {
                    container: Self::status(0),
                    ports: Vec::new(),
                })
            }
            None => Err(TaskError::Fatal("no such container".into())),
        }
    }

    async fn wait(&self, task: &Task) -> Result<Exit, TaskError> {
        let life = self.containers.lock().get(&task.id).map(watch::Sender::subscribe);
        let Some(mut life) = life else {
            return Err(TaskError::Fatal("no such container".into()));
        };
        let ended = life.wait_for(|life| matches!(life, Life::Ended(_))).await;
        match ended.map(|life| *life) {
            Ok(Life::Ended(code)) => Ok(Exit {
                code,
                container: Self::status(code),
                ..Exit::default()
            }),
            _ => Err(TaskError::Fatal("container was removed".into())),
        }
    }

    async fn shutdown(&self, task: &Task) -> Result<(), TaskError> {
        if let Some(life) = self.containers.lock().get(&task.id) {
            life.send_replace(Life::Ended(143));
        }
        Ok(())
    }

    async fn remove(&self, task: &TaskId) -> Result<(), TaskError> {
        self.containers.lock().remove(task);
        Ok(())
    }

    async fn tasks(&self) -> Result<Vec<TaskId>, TaskError> {
        self.await_engine().await;
        Ok(self.containers.lock().keys().cloned().collect())
    }

    async fn logs(&self, _: &Task, _: LogOptions) -> Result<mpsc::Receiver<LogLine>, TaskError> {
        unreachable!("managers of this build read logs from the engine")
    }
}

impl FakeHost {
    /// An engine that reads to the end and answers one line. The log of service `loud` has no end.
    pub async fn serve(self: Arc<Self>, mut connection: Pipe, caller: host::Caller) -> std::io::Result<()> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        let mut asked = String::new();
        connection.read_to_string(&mut asked).await?;
        let long = "x".repeat(16 << 10) + "\n";
        while asked.starts_with("loud.") {
            connection.write_all(long.as_bytes()).await?;
            self.taken.fetch_add(1, Ordering::Relaxed);
        }
        connection
            .write_all(format!("{asked}, {caller:?}, from {}", self.name).as_bytes())
            .await?;
        connection.shutdown().await?;
        connection.closed().cancelled().await;
        self.connections.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }
}

/// Has one image under every name: its id is the host's name.
#[async_trait]
impl ImageSource for FakeHost {
    fn knows(&self, node: &NodeId) -> bool {
        self.peers.lock().as_ref().is_some_and(|peers| peers.knows(node))
    }

    async fn resolve(&self, _: ResolveRequest) -> Result<ResolveResponse, Status> {
        Ok(ResolveResponse {
            evidence: Default::default(),
            offer: Some(Offer {
                image_id: self.name.clone(),
                ..Offer::default()
            }),
        })
    }

    async fn meet(&self, caller: &str, _: MeetRequest) -> Result<MeetResponse, Status> {
        Ok(MeetResponse {
            held: vec![caller.to_owned()],
            ..MeetResponse::default()
        })
    }

    async fn read(&self, request: ReadRequest) -> Result<BlobPieces, Status> {
        if request.digest == "none" {
            return Err(Status::not_found("no such blob"));
        }
        let broken = (request.digest == "broken").then(|| Err(Status::internal("it broke")));
        let data = match request.digest.as_str() {
            "large" => vec![b'x'; 900_000].into(),
            _ => request.digest.into_bytes().into(),
        };
        let pieces = [
            Piece {
                moved: 7,
                ..Piece::default()
            },
            Piece { data, moved: 0 },
        ];
        let pieces = pieces.map(Ok).into_iter().chain(broken);
        Ok(Box::pin(tokio_stream::iter(pieces)))
    }
}
