//! Keeps new features and earlier builds apart: whichever comes second to a cluster is refused.

use crate::error;
use crate::ledger::{Ledger, WriteError};
use shoal_api_backend::Result;
use shoal_raft_consensus::State;
use shoal_raft_objects::{Cluster, FeatureLevel, Node, NodeDescription, Refusal, Role, Write};

/// Nodes that a refusal names.
const NAMED_MAX: usize = 10;

/// The nodes that have to know a feature.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Managers,
    Nodes,
}

impl Scope {
    fn includes(self, node: &Node) -> bool {
        self == Scope::Nodes || node.role == Role::Manager || node.spec.role == Role::Manager
    }
}

/// Refuses `feature` unless every node in `scope` has `level`, including those that are down. The first success writes the
/// level into the cluster object, so that [`admits`] keeps earlier builds out from then on.
pub(crate) async fn require(ledger: &Ledger, scope: Scope, level: FeatureLevel, feature: &str) -> Result<()> {
    loop {
        let state = ledger.current().await?;
        let outdated: Vec<String> = (state.nodes().iter())
            .filter(|node| scope.includes(node) && node.description.feature_level() < level)
            .map(|node| format!("{} ({})", node.description.hostname, node.id))
            .take(NAMED_MAX)
            .collect();
        let cluster = state.cluster().ok_or_else(error::not_ready)?;
        let mut levels = cluster.required_levels;
        let (who, required) = match scope {
            Scope::Managers => ("manager", &mut levels.managers),
            Scope::Nodes => ("node", &mut levels.nodes),
        };
        if !outdated.is_empty() {
            return Err(error::precondition(format!(
                "{feature} needs a newer version of Shoal on every {who}: upgrade or remove {}",
                outdated.join(", ")
            )));
        }
        if *required >= level {
            return Ok(());
        }
        *required = level;
        let mut changed = Cluster::clone(cluster);
        changed.required_levels = levels;
        if level > FeatureLevel::V7 {
            changed.first_uses.push((level, feature.into()));
        }
        let write = Write::Update {
            object: changed.into(),
            touched: cluster.meta.touched,
        };
        match ledger.write(vec![write]).await {
            // The next round sees a node that joined before the write.
            Ok(_) | Err(WriteError::Refused(Refusal::Stale { .. })) => {}
            Err(other) => return Err(other.into()),
        }
    }
}

/// Like [`require`] for a feature that is left out, not refused, while a node in `scope` lacks `level`. Returns whether it is on.
pub(crate) async fn enable(
    ledger: &Ledger,
    state: &State,
    scope: Scope,
    level: FeatureLevel,
) -> Result<bool> {
    let role = match scope {
        Scope::Managers => Role::Manager,
        Scope::Nodes => Role::Worker,
    };
    let mut nodes = state.nodes().iter().filter(|node| scope.includes(node));
    if nodes.any(|node| node.description.feature_level() < level) {
        return Ok(false);
    }
    if state
        .cluster()
        .is_none_or(|cluster| cluster.required_levels.of(role) < level)
    {
        require(ledger, scope, level, "this request").await?;
    }
    Ok(true)
}

/// Refuses `role` to a node whose build lacks what the cluster has made use of.
pub(crate) fn admits(cluster: &Cluster, node: &NodeDescription, role: Role) -> Result<()> {
    if node.feature_level() >= cluster.required_levels.of(role) {
        return Ok(());
    }
    Err(error::precondition(format!(
        "node {} cannot be a {} of this swarm, which uses features of a newer version of Shoal: upgrade the node first",
        node.hostname,
        crate::convert::node::role(role)
    )))
}
