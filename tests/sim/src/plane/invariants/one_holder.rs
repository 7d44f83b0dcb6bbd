//! An address of a network has one holder: a task that is not over, a service, a node or the gateway. Networks do not
//! overlap. A task that is to be stopped leaves the nodes' tables first.

use super::{Verdict, changed};
use shoal_raft_objects::{NetworkId, TaskState};
use shoal_raft_store::State;
use std::net::Ipv4Addr;

pub fn check(before: &State, after: &State) -> Verdict {
    for (_, task) in changed(before, after) {
        let overlay = task.spec.networks.len();
        if overlay > 0 && task.networks.is_empty() && task.status.state >= TaskState::Assigned && !ended(task)
        {
            return Err(format!("{} has a node and no address on its network", task.id));
        }
    }
    let addressed =
        changed(before, after).any(|(old, new)| old.map_or(&[][..], |old| &old.networks) != new.networks);
    let others = after
        .services()
        .iter()
        .map(|s| s.meta)
        .chain(after.nodes().iter().map(|n| n.meta));
    let mut others = others.chain(after.networks().iter().map(|n| n.meta));
    if !addressed && others.all(|meta| meta.touched != after.applied()) {
        return Ok(());
    }
    let mut holders: Vec<(Ipv4Addr, &NetworkId, &str)> = Vec::new();
    for network in after.networks().iter() {
        for subnet in &network.subnets {
            holders.push((
                subnet.gateway.parse().map_err(|_| "no gateway")?,
                &network.id,
                "the gateway",
            ));
        }
    }
    for task in after.tasks().iter().filter(|t| !ended(t)) {
        holders.extend(
            task.networks
                .iter()
                .map(|on| (on.address, &on.network, task.id.as_str())),
        );
    }
    for service in after.services().iter() {
        let vips = service.endpoint.virtual_ips.iter();
        holders.extend(vips.map(|vip| (vip.address, &vip.network, service.id.as_str())));
    }
    for node in after.nodes().iter() {
        holders.extend(
            node.attachments
                .iter()
                .map(|on| (on.address, &on.network, node.id.as_str())),
        );
    }
    holders.sort_unstable();
    if let Some([one, other]) = holders
        .windows(2)
        .find(|two| (two[0].0, two[0].1) == (two[1].0, two[1].1))
    {
        return Err(format!("{} is held by {} and by {}", one.0, one.2, other.2));
    }
    let vnis: Vec<_> = after.networks().iter().filter_map(|n| n.vni).collect();
    let mut unique = vnis.clone();
    unique.sort_unstable();
    unique.dedup();
    if unique.len() != vnis.len() {
        return Err(format!("networks share an identifier: {vnis:?}"));
    }
    Ok(())
}

fn ended(task: &shoal_raft_objects::Task) -> bool {
    task.status.state.is_terminal()
}
