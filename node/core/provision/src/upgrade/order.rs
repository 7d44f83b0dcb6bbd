//! Chooses the node that restarts next. The choice is repeated after each node, because the leader and nodes' health change.

use shoal_api_types::swarm::Node;
use std::collections::BTreeMap;

/// A node that needs the package.
#[derive(Debug, Clone, Copy)]
pub struct Pending<'a> {
    pub id: &'a str,
    /// An earlier command began to upgrade it, and did not see it healthy.
    pub is_unfinished: bool,
}

pub fn is_up(node: &Node) -> bool {
    node.status.state == "ready"
        && node
            .manager_status
            .as_ref()
            .is_none_or(|manager| manager.reachability == "reachable")
}

pub fn role(node: &Node) -> &'static str {
    match &node.manager_status {
        Some(manager) if manager.leader => "leader",
        Some(_) => "manager",
        None => "worker",
    }
}

pub fn managers(nodes: &[Node]) -> impl Iterator<Item = &Node> {
    nodes.iter().filter(|node| node.manager_status.is_some())
}

/// Whether the quorum outlasts the restart of a manager while all others are up.
pub fn can_spare_a_manager(nodes: &[Node]) -> bool {
    managers(nodes).count() > 2
}

/// The index in `pending` of the next node, or the reason to wait. `is_first` until the package has worked on a node.
pub fn next(nodes: &[Node], pending: &[Pending<'_>], is_first: bool) -> Result<usize, String> {
    let worker_first = is_first && !can_spare_a_manager(nodes);
    let by_id: BTreeMap<&str, &Node> = nodes.iter().map(|node| (node.id.as_str(), node)).collect();
    let mut candidates = Vec::new();
    for (index, one) in pending.iter().enumerate() {
        let node = *by_id
            .get(one.id)
            .ok_or_else(|| format!("the node {} has left the cluster", one.id))?;
        let rank = match &node.manager_status {
            _ if one.is_unfinished && !is_up(node) => 0,
            _ if one.is_unfinished => 1,
            None if worker_first => 2,
            Some(manager) if !manager.leader => 3,
            Some(_) => 4,
            None => 5,
        };
        candidates.push((rank, index, node));
    }
    let (_, index, node) = candidates
        .into_iter()
        .min_by_key(|(rank, ..)| *rank)
        .ok_or("no node is left")?;
    let name = &node.description.hostname;
    if !is_up(node) && !pending[index].is_unfinished {
        return Err(format!(
            "{name} is down\nfix: start it, or name only the other hosts"
        ));
    }
    if node
        .manager_status
        .as_ref()
        .is_some_and(|manager| manager.reachability == "reachable")
    {
        let absent = managers(nodes).filter(|other| other.id != node.id && !is_up(other));
        let absent: Vec<&str> = absent.map(|other| other.description.hostname.as_str()).collect();
        let count = managers(nodes).count();
        if !absent.is_empty() && count - absent.len() - 1 <= count / 2 {
            return Err(format!(
                "a restart of {name} would lose the quorum, because these managers are down: {}\nfix: start them, or replace them with `shoal node demote` and `shoal node promote`",
                absent.join(", ")
            ));
        }
    }
    Ok(index)
}

/// All of `pending` in the order of [`next`], if each returns healthy and nothing else changes.
pub fn plan<'a>(nodes: &[Node], pending: &[Pending<'a>]) -> Result<Vec<Pending<'a>>, String> {
    let (mut nodes, mut pending, mut order) = (nodes.to_vec(), pending.to_vec(), Vec::new());
    while !pending.is_empty() {
        let chosen = pending.remove(next(&nodes, &pending, order.is_empty())?);
        for node in nodes.iter_mut().filter(|node| node.id == chosen.id) {
            node.status.state = "ready".into();
            if let Some(manager) = &mut node.manager_status {
                manager.reachability = "reachable".into();
            }
        }
        order.push(chosen);
    }
    Ok(order)
}
