//! Data that has moved since the managers' state was saved. Its node has writes that no snapshot has.

use super::Order;
use super::choice::{Choice, Choices};
use crate::Scheduler;
use crate::progress::Progress;
use shoal_api_backend::{Result, VolumeRecords};
use shoal_api_types::backup::SourceKind;
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_cluster::{data, moves};
use shoal_raft_objects::{NodeId, Volume};
use shoal_raft_store::State;

/// Why the data is not restored, if another node may have it.
pub(super) fn objection(state: &State, copy: &Volume) -> Option<String> {
    let advice = data::advice_if_moved(state, copy)?;
    Some(format!("{} was on {}, but {advice}", copy.name, copy.hostname))
}

impl Scheduler {
    /// `--all` leaves out such sets. A user who names one gets a warning.
    pub(super) async fn spare_moved(
        &self,
        order: &Order,
        choices: &mut Choices,
        progress: &Progress,
    ) -> Result<()> {
        for choice in std::mem::take(&mut choices.chosen) {
            let (name, objections) = (choice.name.clone(), self.objections(order, &choice).await?);
            if choice.backup.is_some() && choice.subject.kind == SourceKind::Service && !order.is_beside() {
                let state = self.state()?.unwrap_or_default();
                for way in choice
                    .items
                    .iter()
                    .filter_map(|item| moves::kept_original(&state, item))
                {
                    progress.report(&name, format!("WARNING: {way}"));
                }
            }
            if objections.is_empty() || !order.is_all() {
                for why in objections {
                    progress.report(&name, format!("WARNING: {why}"));
                }
                choices.chosen.push(choice);
                continue;
            }
            progress.report(
                &name,
                format!("to restore its snapshot instead, run `shoal data restore {name}`"),
            );
            let named = objections.into_iter().map(|why| (name.clone(), why));
            choices.unavailable.extend(named);
        }
        Ok(())
    }

    async fn objections(&self, order: &Order, choice: &Choice) -> Result<Vec<String>> {
        let (node, mut all) = (NodeId::from(choice.subject.node_id.as_str()), Vec::new());
        if choice.subject.kind != SourceKind::Service || order.is_beside() {
            return Ok(all);
        }
        for item in &choice.items {
            let state = self.state()?.unwrap_or_default();
            if !records::get(&state, item, &node).is_some_and(|copy| data::is_gone(&state, copy)) {
                continue;
            }
            // A node may have joined a moment ago.
            if order.is_all() {
                self.swarm.manager_control()?.volume_records(Some(item)).await?;
            }
            let state = self.state()?.unwrap_or_default();
            all.extend(records::get(&state, item, &node).and_then(|copy| objection(&state, copy)));
        }
        Ok(all)
    }
}
