//! What a connection of another node may ask for.

use crate::forward::is_cluster_call;
use http::Method;
use shoal_api_backend::{Containers, Error, Result};

const TASK_LABEL: &str = "com.docker.swarm.task.id";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Access {
    /// Calls about the cluster, which a node passes on to a manager.
    #[default]
    Cluster,
    /// Containers, and what is needed to create one. Never this node's membership, its builder or its plugins.
    Engine,
    /// The logs of tasks' containers.
    TaskLogs,
    /// This node has switched the access to its engine off.
    Denied,
}

impl Access {
    /// The path has no version any more.
    pub(crate) async fn check(self, method: &Method, path: &str, containers: &dyn Containers) -> Result<()> {
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        let allowed = match (self, &parts[..]) {
            (Access::Cluster, _) => is_cluster_call(method, path),
            (Access::Engine, ["containers" | "exec" | "images" | "volumes", ..]) => true,
            (Access::Engine, ["shoal", "volumes" | "transfers", ..]) => true,
            (Access::Engine, ["events" | "version" | "networks", ..]) => method == Method::GET,
            (Access::Engine, ["shoal", "status" | "history"]) => method == Method::GET,
            (Access::Engine, ["shoal", "users", "-", "endpoint"]) => method == Method::GET,
            // A node that may run containers here can read the log's files anyway.
            (Access::Engine, ["shoal", "audit"]) => method == Method::GET,
            (Access::TaskLogs, ["containers", name, "logs"]) if method == Method::GET => {
                let container = containers.inspect(name, false).await?;
                container.config.labels.contains_key(TASK_LABEL)
            }
            (Access::Denied, _) => {
                return Err(Error::forbidden(
                    "the node's engine is closed to other nodes (cluster-access is false)",
                ));
            }
            _ => false,
        };
        if !allowed {
            tracing::warn!(
                path,
                "refused a forwarded request: nodes may not forward this route"
            );
            return Err(Error::forbidden("this request cannot be forwarded between nodes"));
        }
        Ok(())
    }
}
