//! Chooses the node of a restore, and the names that its data gets there.

use super::Order;
use super::choice::Choice;
use super::meaning::items;
use crate::Scheduler;
use crate::progress::Progress;
use shoal_api_backend::{ClusterNode, Error, Result, VolumeRecords};
use shoal_api_types::backup::{RestorePlan, RestoreStep, STANDBY_VERSION, SourceKind};
use shoal_node_core_backup::restoring;
use shoal_node_core_cluster::scheduler::filter::disk;
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_raft_objects::{Availability, CopyState, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// A node, and the names that the version's items get there.
type Destination = (ClusterNode, BTreeMap<String, String>);

impl Scheduler {
    /// Best first. Refuses if the services would keep running on, or start again with, their old data. With `leaves`, omits the node
    /// that has the data, because its disk has failed.
    pub(super) async fn destinations(
        &self,
        order: &Order,
        choice: &Choice,
        plan: &RestorePlan,
        leaves: bool,
        progress: &Progress,
    ) -> Result<Vec<Destination>> {
        let (subject, state) = (
            &choice.subject,
            self.state()?
                .filter(|_| choice.subject.kind == SourceKind::Service),
        );
        let is_mounted = |item: &String| order.mounts(choice, item);
        // A node has written the snapshot, so only the managers' records can tell which host paths it may fill.
        let (wanted, strays): (Vec<String>, Vec<String>) = choice
            .items
            .iter()
            .cloned()
            .partition(|item| !item.starts_with('/') || choice.backup.is_none() || is_mounted(item));
        let is_active = choice.backup.as_ref().is_some_and(|backup| backup.source.active) && order.is_whole();
        if wanted.is_empty()
            || (is_active && items(subject).next().is_some() && !wanted.iter().any(is_mounted))
        {
            let backup = choice.backup.as_ref();
            let remedy = match state.is_some() && backup.is_some_and(|backup| backup.source.awaits_restore) {
                true => format!(
                    "the recovered state is from another deploy, so deploy the current project with `shoal stack deploy \
                     --detach`, and then run `shoal data restore {}`",
                    choice.name
                ),
                false => "change its mounts first, or fetch a copy with --as".to_owned(),
            };
            return Err(Error::conflict(format!(
                "the snapshot has {}, but {} now mounts {}: {remedy}",
                choice.items.join(", "),
                subject.owner,
                Vec::from_iter(items(subject).cloned()).join(", ")
            )));
        }
        for path in strays {
            progress.report(
                &choice.name,
                format!("WARNING: {path} is no longer mounted, and is not restored: --as fetches it"),
            );
        }
        let Some(state) = state else {
            let node = self.node_of_containers(order, choice, &wanted).await?;
            return Ok(vec![(
                node,
                wanted.into_iter().map(|item| (item.clone(), item)).collect(),
            )]);
        };
        let (restore, nodes) = (
            Restore::new(&state, subject, &wanted).stopping(order.stops()),
            self.nodes(),
        );
        let fixed = fixed_node(order, choice)?.map(NodeId::from);
        let mut suitable = restore.nodes(fixed.as_ref()).map_err(Error::conflict)?;
        if leaves && suitable.iter().any(|node| node.id.as_str() == subject.node_id) {
            let others = state
                .nodes()
                .iter()
                .filter(|node| node.id.as_str() != subject.node_id);
            suitable = others
                .flat_map(|node| restore.nodes(Some(&node.id)).unwrap_or_default())
                .collect();
            suitable.retain(|node| disk::fault(node).is_none());
            suitable.sort_by_cached_key(|node| {
                let held = state.volumes().iter().filter(|copy| copy.node == node.id);
                (!node.is_schedulable(), held.count())
            });
            if suitable.is_empty() {
                return Err(Error::conflict(
                    "no other node with a working disk meets its constraints",
                ));
            }
        }
        suitable.sort_by_key(|node| disk::fault(node).is_some());
        let mut all: Vec<Destination> = suitable
            .into_iter()
            .filter_map(|node| {
                Some((
                    nodes.iter().find(|known| known.id == node.id.as_str())?.clone(),
                    restore.names(node),
                ))
            })
            .collect();
        // The records do not show the plan's earlier steps yet. What was on one node stays together, and the rest spreads.
        let is_neighbour = |step: &RestoreStep| step.subject.node_id == subject.node_id;
        all.retain(|(node, names)| {
            let mut sharing = plan.steps.iter().filter(|step| {
                step.fill
                    .names
                    .values()
                    .any(|name| names.values().any(|own| own == name))
            });
            sharing.all(|step| is_neighbour(step) == (step.node_id == node.id))
        });
        all.sort_by_key(|(node, _)| {
            let planned = || plan.steps.iter().filter(|step| step.node_id == node.id);
            (
                !planned().any(is_neighbour),
                planned().filter(|_| node.name != subject.node).count(),
            )
        });
        let is_alive = !leaves && nodes.iter().any(|node| node.id == subject.node_id && !node.down);
        if let Some((node, _)) = all.first()
            && restore.check_whole(&node.id.as_str().into()).is_err()
        {
            let gap = format!(
                "this version has only {}, and {} lacks the rest of the data",
                wanted.join(", "),
                node.name
            );
            if order.is_managed && is_alive {
                return Err(Error::conflict(format!(
                    "{gap}: move the service there first, or use --as"
                )));
            } else if order.is_whole() && order.request.version != STANDBY_VERSION {
                progress.report(
                    &choice.name,
                    format!("WARNING: {gap}, so a task will wait for that"),
                );
            }
        }
        Ok(all)
    }

    async fn node_of_containers(
        &self,
        order: &Order,
        choice: &Choice,
        wanted: &[String],
    ) -> Result<ClusterNode> {
        let subject = &choice.subject;
        if let Some(backup) = &choice.backup
            && let Ok(Some(present)) = self.wanted(&backup.source).await
        {
            if present.container.is_some() && !order.stops() {
                return Err(Error::conflict(format!(
                    "it is running: stop it first with `docker stop {}`, or let `shoal data restore {}` do that",
                    subject.members.join(" "),
                    choice.name
                )));
            }
            if order.node.as_ref().is_some_and(|node| node.id != subject.node_id) {
                return Err(Error::conflict(format!(
                    "container {} is on {}: omit --node, or remove the container first",
                    subject.owner, subject.node
                )));
            }
        }
        let node = self.nearest_node(order, choice)?;
        // A container's node reports its folders itself.
        let is_unconfirmed = !subject.node_id.is_empty()
            && node.id != subject.node_id
            && order.node.is_none()
            && !self.swarm.is_single_host();
        let folders: Vec<_> = wanted
            .iter()
            .filter(|item| item.starts_with('/'))
            .cloned()
            .collect();
        match is_unconfirmed && !folders.is_empty() {
            true => Err(Error::conflict(format!(
                "{} was on {}, which is gone: choose the host that gets it with --node",
                folders.join(", "),
                subject.node
            ))),
            false => Ok(node),
        }
    }

    fn nearest_node(&self, order: &Order, choice: &Choice) -> Result<ClusterNode> {
        let (subject, fixed) = (&choice.subject, fixed_node(order, choice)?);
        let nodes = self
            .nodes()
            .into_iter()
            .filter(|node| fixed.is_none_or(|id| id == node.id));
        match nodes.min_by_key(|node| (node.id != subject.node_id, node.down, node.name != subject.node)) {
            Some(node) if node.down => Err(Error::conflict(format!(
                "node {} is down: choose another with --node",
                node.name
            ))),
            found => found.ok_or_else(|| Error::conflict("the node of the data is no longer in the cluster")),
        }
    }

    /// The record of a volume that was just removed would keep its name from being used.
    pub(super) async fn survey_beside(&self, order: &Order, choice: &Choice, is_alone: bool) -> Result<()> {
        let state = self.state()?.unwrap_or_default();
        for item in &choice.items {
            let name = name_beside(order, choice, item, is_alone);
            if records::named(&state, &name).any(|copy| copy.state == CopyState::Current) {
                self.swarm.manager_control()?.volume_records(Some(&name)).await?;
            }
        }
        Ok(())
    }

    pub(super) fn beside(
        &self,
        order: &Order,
        choice: &Choice,
        is_alone: bool,
        plan: &RestorePlan,
    ) -> Result<Destination> {
        let (mut node, state) = (
            self.nearest_node(order, choice)?,
            self.state()?.unwrap_or_default(),
        );
        // No service could use the copy on a drained node, which may be about to leave the cluster.
        let own = state.node(&NodeId::from(node.id.as_str()));
        if own.is_some_and(|own| own.spec.availability == Availability::Drain)
            && choice.subject.kind == SourceKind::Service
            && !choice.subject.is_global()
            && fixed_node(order, choice)?.is_none()
        {
            let others = self.nodes().into_iter().filter(|other| {
                let known = state.node(&NodeId::from(other.id.as_str()));
                known.is_some_and(|known| known.is_schedulable() && disk::fault(known).is_none())
            });
            node = others.min_by(|a, b| a.id.cmp(&b.id)).unwrap_or(node);
        }
        let planned = plan.steps.iter().filter(|step| step.node_id == node.id);
        let mut taken: BTreeSet<_> = planned
            .flat_map(|step| {
                step.fill.names.iter().filter(move |(item, _)| {
                    step.subject.node_id != choice.subject.node_id || !choice.items.contains(item)
                })
            })
            .map(|(_, name)| name.clone())
            .collect();
        let mut names = BTreeMap::new();
        for item in &choice.items {
            let name = name_beside(order, choice, item, is_alone);
            if name == *item || records::named(&state, &name).any(|copy| copy.state == CopyState::Current) {
                return Err(Error::conflict(format!(
                    "{name} is the data of a service: choose another name for --as, or remove that volume first"
                )));
            }
            if !taken.insert(name.clone()) {
                return Err(Error::conflict(format!(
                    "two volumes or folders would become {name}: restore {item} by its own name"
                )));
            }
            names.insert(item.clone(), name);
        }
        Ok((node, names))
    }
}

fn name_beside(order: &Order, choice: &Choice, item: &str, is_alone: bool) -> String {
    let present = order.meaning.subjects().flat_map(|(_, subject)| &subject.folders);
    let others = Vec::from_iter(present.chain(&choice.items).map(String::as_str));
    restoring::name_beside(&order.request, &choice.subject.stack, item, &others, is_alone)
}

/// The id of the only node that can take the version, if there is no choice.
fn fixed_node<'a>(order: &'a Order, choice: &'a Choice) -> Result<Option<&'a str>> {
    let requested = order.node.as_ref().map(|node| node.id.as_str());
    let is_partial = !choice.path.is_empty() && !order.is_beside();
    match &choice.backup {
        Some(_) if is_partial => Ok(Some(&choice.subject.node_id)),
        Some(_) => Ok(requested),
        None if is_partial && choice.node != choice.subject.node_id => Err(Error::conflict(
            "the data has left the node of this version: fetch it with -o",
        )),
        None if requested.is_some_and(|id| id != choice.node) => Err(Error::invalid(
            "this version is restored on the node that has it: omit --node, and move the service afterwards",
        )),
        None => Ok(Some(&choice.node)),
    }
}
