//! What a connection of another node may ask for.

use http::Method;
use shoal_api_backend::{Containers, Error, Result};
use shoal_node_core_access::{Server, classify};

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
        let allowed = match (self, classify(method.as_str(), path)) {
            (Access::Denied, _) => {
                return Err(Error::forbidden(
                    "the node's engine is closed to other nodes (cluster-access is false)",
                ));
            }
            // A newer node learns that this one lacks the route.
            (_, None) => return Err(Error::not_found("page not found")),
            (Access::Cluster, Some(found)) => found.rule.server != Server::Node,
            (Access::Engine, Some(found)) => found.rule.for_nodes,
            (Access::TaskLogs, Some(found)) if found.rule.pattern == "/containers/{id}/logs" => {
                let container = containers.inspect(&found.name(), false).await?;
                container.config.labels.contains_key(TASK_LABEL)
            }
            (Access::TaskLogs, _) => false,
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
