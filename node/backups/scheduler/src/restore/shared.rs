//! Data that several applications mount is saved once, so a snapshot can have more or less than what a name means.

use super::Order;
use super::choice::Choice;
use super::meaning::{has, items};
use crate::Scheduler;
use crate::progress::Progress;
use shoal_api_backend::Result;
use shoal_api_types::backup::{Source, SourceKind};
use shoal_api_types::event::STACK;
use shoal_node_core_backup::{restoring, services};
use std::path::Path;

impl Scheduler {
    /// Drops the data that only other stacks write. A group that leaves its node needs all its data, and keeps it.
    pub(super) fn spare_other_stacks(
        &self,
        order: &Order,
        chosen: &mut Vec<Choice>,
        progress: &Progress,
    ) -> Result<()> {
        let (state, name) = (self.state()?.unwrap_or_default(), &order.request.name);
        let service = state
            .service_named(name)
            .or_else(|| state.service_named(name.rsplit_once('.')?.0));
        let Some(stack) = order
            .meaning
            .stack
            .as_ref()
            .or_else(|| service?.spec.labels.get(STACK))
        else {
            return Ok(());
        };
        let nodes = self.nodes();
        for choice in chosen.iter_mut() {
            let subject = &mut choice.subject;
            let stays = nodes.iter().any(|node| node.id == subject.node_id && !node.down)
                && order.node.as_ref().is_none_or(|node| node.id == subject.node_id);
            let is_live = choice.backup.as_ref().is_some_and(|backup| {
                let source =
                    restoring::present_name(&order.meaning.sources, &backup.source).unwrap_or(&backup.source);
                source.active && !source.awaits_restore
            });
            // `backup restore` has always restored the whole group of a stack's own source.
            let is_whole = !order.is_managed && (order.meaning.stack.is_none() || subject.stack == *stack);
            if subject.kind != SourceKind::Service || !stays || !is_live || is_whole {
                continue;
            }
            choice.items.retain(|item| {
                let writers = services::writers(&state, subject, item);
                let Some(other) = writers.first().filter(|_| !writers.contains(&stack.as_str())) else {
                    return true;
                };
                progress.report(
                    name,
                    format!("{item} stays as it is: it is the data of the stack {other}"),
                );
                subject.volumes.retain(|own| own != item);
                subject.folders.retain(|own| own != item);
                false
            });
            subject.stack.clone_from(stack);
        }
        chosen.retain(|choice| !choice.items.is_empty());
        Ok(())
    }

    /// Names the data that is in another application's snapshots, and the other containers whose volumes are replaced.
    pub(super) async fn warn_of_shared(
        &self,
        order: &Order,
        chosen: &[Choice],
        progress: &Progress,
    ) -> Result<()> {
        let (sources, meaning) = (self.stored_sources().await?, &order.meaning);
        let is_restored = |item: &String, node: &String| {
            let here = chosen.iter().filter(|choice| choice.subject.node_id == *node);
            here.flat_map(|choice| &choice.items)
                .any(|top| Path::new(item).starts_with(top))
        };
        for set in &meaning.sets {
            let node = &set.subject.node_id;
            for item in items(&set.subject).filter(|item| !is_restored(item, node)) {
                let saves = |source: &Source| {
                    source.active && source.subject.node_id == *node && has(&source.subject, item)
                };
                if !meaning.sources.iter().any(saves)
                    && let Some(Source { name, .. }) = sources.iter().find(|source| saves(source))
                {
                    let warning = format!(
                        "WARNING: {item} is shared with {name}, and is not restored: `shoal data restore {item}` restores it for both"
                    );
                    progress.report(&set.name, warning);
                }
            }
        }
        for other in meaning
            .others
            .iter()
            .filter(|set| !order.is_beside() && set.subject.kind == SourceKind::Container)
        {
            for volume in other
                .subject
                .volumes
                .iter()
                .filter(|name| is_restored(name, &other.subject.node_id))
            {
                let warning = format!("WARNING: this also replaces {volume}, the data of {}", other.name);
                progress.report(&order.request.name, warning);
            }
        }
        Ok(())
    }
}
