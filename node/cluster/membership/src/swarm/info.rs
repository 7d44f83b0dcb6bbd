//! The `Swarm` field of `docker info`.

use super::Swarm;
use super::membership::Membership;
use crate::SwarmError;
use shoal_api_types::Slice;
use shoal_api_types::swarm as api;
use shoal_node_agent::ClusterView;
use shoal_node_core_host::labels::{self, Place};
use shoal_node_manager::convert::cluster::info;

impl Swarm {
    /// The `Swarm` header of `_ping`: `inactive`, `error`, `locked`, `active/manager` or `active/worker`. Computed for every request,
    /// so it reads only this node's own membership.
    pub fn ping_state(&self) -> String {
        match self.membership() {
            Some(membership) if membership.manager().is_some() => "active/manager",
            Some(_) => "active/worker",
            None => state_without_membership(self.inner.failure.lock().as_ref()),
        }
        .to_owned()
    }

    /// For the warnings of `docker info`.
    pub fn manager_warnings(&self) -> Vec<String> {
        let manager = self.membership().and_then(|membership| membership.manager());
        let mut warnings = manager.map(|manager| manager.warnings()).unwrap_or_default();
        warnings.extend(self.slow_disk_warning());
        if let Some(membership) = self.membership() {
            warnings.extend(membership.agent().iter().flat_map(|agent| agent.waiting_tasks()));
            warnings.extend(membership.agent().and_then(|agent| agent.refusal()));
        }
        warnings
    }

    fn slow_disk_warning(&self) -> Option<String> {
        let took = self.membership()?.manager()?.ledger.consensus().slow_syncs()?;
        Some(format!(
            "this manager's disk is slow: each of the Raft log's last syncs (fsync) took {} ms or more, which delays changes \
             to the swarm and leader elections",
            took.as_millis()
        ))
    }

    pub(super) fn describe(&self) -> api::Info {
        match self.membership() {
            Some(membership) => of(&membership),
            None => {
                let failure = self.inner.failure.lock();
                let state = state_without_membership(failure.as_ref());
                api::Info {
                    local_node_state: state.to_owned(),
                    error: failure.as_ref().map(ToString::to_string).unwrap_or_default(),
                    ..Default::default()
                }
            }
        }
    }
}

fn state_without_membership(failure: Option<&SwarmError>) -> &'static str {
    match failure {
        None => "inactive",
        Some(SwarmError::Locked) => "locked",
        Some(_) => "error",
    }
}

fn of(membership: &Membership) -> api::Info {
    let saved = membership.saved();
    let node_addr = saved
        .advertise_addr
        .rsplit_once(':')
        .map_or(saved.advertise_addr.as_str(), |(ip, _)| ip)
        .trim_matches(['[', ']'])
        .to_owned();
    let mut shown = api::Info {
        node_id: membership.credentials.identity().node.to_string(),
        node_addr,
        local_node_state: "active".to_owned(),
        error: membership.failure().unwrap_or_default(),
        ..Default::default()
    };
    if let Some(manager) = membership.manager() {
        let state = manager.ledger.state();
        shown.control_available = true;
        shown.nodes = count(state.nodes().len());
        let managers = manager.ledger.managers();
        shown.managers = count(managers.len());
        shown.remote_managers = peers(managers);
        shown.cluster = state.cluster().map(|c| info(c));
        for problem in state
            .cluster()
            .iter()
            .flat_map(|c| labels::problems(Place::Swarm, &c.spec.annotations.labels))
        {
            shown.warnings.push(format!("WARNING: {}", problem.message));
        }
        if state.cluster().is_none() {
            // This manager has not received the state since it started.
            shown.local_node_state = "pending".to_owned();
            shown.control_available = false;
        }
    } else if let Some(agent) = membership.agent() {
        let ClusterView {
            cluster,
            nodes,
            managers,
        } = agent.cluster();
        let known = !cluster.id.is_empty();
        // The stock client refuses by itself where this is false, and queries the cluster where it is true.
        shown.control_available = known && agent.worker_forwarding();
        if shown.control_available {
            shown.cluster = Some(info(&cluster));
            shown.nodes = i64::try_from(nodes).unwrap_or(i64::MAX);
            shown.managers = i64::try_from(managers).unwrap_or(i64::MAX);
        }
        if !known {
            shown.local_node_state = "pending".to_owned();
        }
        let managers = agent.managers().into_iter().filter(|m| !m.node.is_empty());
        shown.remote_managers = peers(managers.map(|m| (m.node.to_string(), m.addr)).collect());
    }
    shown
}

fn peers(managers: Vec<(String, String)>) -> Slice<api::Peer> {
    let peers = managers
        .into_iter()
        .map(|(node_id, addr)| api::Peer { node_id, addr });
    Slice(Some(peers.collect()))
}

fn count(n: usize) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}
