//! Chooses the data that a lost replica's former owner has kept since a failover, if nothing else is newer.

use super::Order;
use super::choice::{Choice, Choices};
use super::meaning::{Holder, LIST_TIMEOUT};
use crate::Scheduler;
use crate::progress::Progress;
use shoal_api_backend::{ClusterNode, Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{KeptCopy, Origin, Subject};
use shoal_node_core_cluster::standby::{FormerData, former_data};
use shoal_raft_objects::Standby;
use tokio::time::timeout;

pub(super) fn is_member(record: &Standby, subject: &Subject) -> bool {
    record.members.contains(&(subject.owner.clone(), subject.slot))
}

/// Refuses a default that would pass over newer data. `why` says what that is, and why it is not taken.
pub(super) fn passed_over(name: &str, why: &str, snapshot: Option<&Choice>) -> Error {
    let way = match snapshot.map(|choice| (&choice.origin, choice.time)) {
        Some((Origin::Snapshot(id), time)) => format!(
            "To continue without the writes since {}: shoal data restore {name} --version {id:.8}",
            Timestamp::from_unix(time.seconds, 0)
        ),
        _ => format!("`shoal data ls {name}` lists what --version can choose"),
    };
    Error::conflict(format!("nothing was changed, because {why}\n{way}"))
}

impl Scheduler {
    pub(super) async fn of_predecessors(
        &self,
        order: &Order,
        choices: &mut Choices,
        progress: &Progress,
    ) -> Result<()> {
        let state = self.state()?.unwrap_or_default();
        let records = Vec::from_iter(state.standbys().iter().cloned());
        for record in records {
            let Some(set) = order
                .meaning
                .sets
                .iter()
                .find(|set| is_member(&record, &set.subject))
            else {
                continue;
            };
            let saved = last_saved(order, &record, choices);
            for data in former_data(&state, &record, saved) {
                if self
                    .choose_former(order, &record, set, &data, choices, progress)
                    .await?
                {
                    break;
                }
            }
        }
        Ok(())
    }

    /// False if the node no longer has the data.
    async fn choose_former(
        &self,
        order: &Order,
        record: &Standby,
        set: &Holder,
        data: &FormerData,
        choices: &mut Choices,
        progress: &Progress,
    ) -> Result<bool> {
        let Some(node) = self
            .nodes()
            .into_iter()
            .find(|node| node.id == data.node.as_str())
        else {
            return Ok(false);
        };
        let (name, listed) = (
            &set.name,
            self.kept_after_failover(&set.name, &node, data, progress).await,
        );
        let found = format!(
            "{} has the data of {name} from before the failover of {}, which is newer than any backup",
            node.name,
            Timestamp::from_unix(data.promoted_at.seconds, 0)
        );
        let snapshot = choices
            .chosen
            .iter()
            .find(|choice| is_member(record, &choice.subject) && !choice.items.is_empty());
        let refusal = |why: String| passed_over(name, &format!("{found}, but {why}"), snapshot);
        let mut copies = match listed {
            Ok(copies) => copies,
            Err(_) if node.down && !data.is_known => return Ok(false),
            Err(why) => return Err(refusal(why)),
        };
        // A restore gives a reason for what it sets aside.
        copies.retain(|copy| copy.reason.is_empty() && record.volumes.contains(&copy.name));
        let Some(until) = data.version(copies.iter().map(|copy| copy.until)) else {
            return Ok(false);
        };
        copies.retain(|copy| copy.until == until);
        let items = Vec::from_iter(copies.iter().map(|copy| copy.name.clone()));
        let version = copies.first().map(KeptCopy::version).unwrap_or_default();
        let command = format!("shoal data restore {name} --version {version}");
        let mut needed = record
            .volumes
            .iter()
            .chain(snapshot.into_iter().flat_map(|choice| &choice.items));
        if let Some(item) = needed.find(|item| !items.contains(item)) {
            return Err(refusal(format!(
                "lacks {item}\nTo restore what it has: {command}"
            )));
        }
        if order.node.as_ref().is_some_and(|other| other.id != node.id) {
            return Err(refusal(
                "can only be restored there: omit --node, and move the service afterwards".into(),
            ));
        }
        progress.report(name, format!("{found}: using it, as version {version}"));
        // A target that could not be read may have more than these volumes.
        let mut sources = order
            .meaning
            .sources
            .iter()
            .filter(|source| is_member(record, &source.subject));
        let is_covered =
            sources.all(|source| super::meaning::items(&source.subject).all(|item| items.contains(item)));
        choices.supersede(order, record, is_covered);
        choices.chosen.push(Choice {
            name: name.clone(),
            subject: set.subject.clone(),
            origin: Origin::Kept(until),
            time: Timestamp::from_unix(until, 0),
            items,
            path: String::new(),
            node: node.id,
            backup: None,
        });
        Ok(true)
    }

    /// The node's kept copies, or why they cannot tell yet.
    async fn kept_after_failover(
        &self,
        name: &str,
        node: &ClusterNode,
        data: &FormerData,
        progress: &Progress,
    ) -> Result<Vec<KeptCopy>, String> {
        if node.down {
            return Err("that node is down: bring it back, and repeat the command".into());
        } else if data.is_pending {
            return Err("that node has yet to set it aside: repeat the command in a moment".into());
        } else if data.is_known && !self.has_versions(&node.id) {
            return Err("that node runs an earlier release: upgrade it, and repeat the command".into());
        }
        let status = format!("waiting for the list of kept versions from {}", node.name);
        let listing = timeout(LIST_TIMEOUT, self.kept_on(node));
        match progress.explain_wait(name, status, listing).await {
            Ok(Ok(copies)) => Ok(copies),
            Ok(Err(error)) => Err(format!("it cannot be read: {error}")),
            Err(_) => Err("that node does not respond: check it, and repeat the command".into()),
        }
    }
}

/// The records stand in for a target that could not be read.
fn last_saved(order: &Order, record: &Standby, choices: &Choices) -> Option<Timestamp> {
    let chosen = choices
        .chosen
        .iter()
        .filter(|choice| is_member(record, &choice.subject));
    let unread = order.meaning.sources.iter().filter(|source| {
        is_member(record, &source.subject) && choices.failed.iter().any(|(name, _)| *name == source.name)
    });
    let recorded = unread.filter_map(|source| Some(source.last.as_ref()?.time));
    chosen.map(|choice| choice.time).chain(recorded).max()
}
