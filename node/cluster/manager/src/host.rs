//! What the control plane needs of the daemon around it.

use crate::ledger::Ledger;
use async_trait::async_trait;
use shoal_api_backend::{BoxStream, Bytes, Duplex, Error, LogStream, Logs};
use shoal_api_types::access::Identity;
use shoal_api_wire::pipe::Pipe;
use std::collections::BTreeMap;

/// The far end of a connection to this node's engine, with its node's id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Caller {
    ThisNode(String),
    OtherNode(String),
    /// It may read the logs of tasks and nothing else.
    LogReader(String),
}

/// Speaks HTTP on connections between nodes. They are served in the background, and every request on them is answered here.
#[async_trait]
pub trait Http: Send + Sync + 'static {
    /// Serves the cluster calls that another node passes on.
    fn serve(&self, connection: Box<dyn Duplex>, node_id: String);
    /// Serves calls to this node's engine.
    fn serve_engine(&self, connection: Pipe, caller: Caller);
    /// Serves the leader's own calls for a stack's revision, with its author's role. No authorization plugin receives them.
    fn serve_as(&self, connection: Box<dyn Duplex>, author: Identity);
    /// Sends a request to the engine at the other end. A broken connection is `Unavailable`.
    async fn post(
        &self,
        connection: Box<dyn Duplex>,
        path: &str,
        query: &[(&str, &str)],
        body: BoxStream<Result<Bytes, Error>>,
    ) -> Result<BoxStream<Result<Bytes, Error>>, Error>;
    /// Asks the engine at the other end for a container's log.
    async fn read_log(
        &self,
        connection: Box<dyn Duplex>,
        container: &str,
        options: &Logs,
    ) -> Result<LogStream, Error>;
}

/// Work of the leader that another crate implements.
#[async_trait]
pub trait LeaderTask: Send + Sync + 'static {
    /// Called for each term that this manager leads, and dropped at its end.
    async fn run(&self, ledger: Ledger);
}

/// Docker's events of scope `swarm`.
pub trait Events: Send + Sync + 'static {
    /// `kind` is `node`, `service`, …; `action` is `create`, `update` or `remove`.
    fn emit(&self, kind: &str, action: &str, id: &str, attributes: BTreeMap<String, String>);
}
