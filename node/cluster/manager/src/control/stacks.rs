//! `/shoal/stacks`.

use super::Control;
use crate::convert::timestamp;
use crate::stacks::{self, store};
use async_trait::async_trait;
use shoal_api_backend::{Error, Result, Stacks};
use shoal_api_types::swarm::{
    RevisionKind, RevisionOutcome, StackChange, StackChangeResponse, StackHistory, StackProgress,
    StackRevision,
};
use shoal_node_core_cluster::http;
use shoal_node_core_compose::{differences, history};
use shoal_node_core_ingress::check;
use shoal_node_stacks::Checkpoint;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, NetworkId};

#[async_trait]
impl Stacks for Control {
    async fn stack_history(&self, stack: &str) -> Result<StackHistory> {
        let state = self.manager.ledger.current().await?;
        if !state.managers_support(FeatureLevel::V8) {
            return Err(Error::not_implemented(
                "storing revisions while a manager runs an earlier release",
            ));
        }
        let (mut revisions, live) = (store::revisions(&state, stack), store::live(&state, stack));
        if live.is_empty() {
            revisions.retain(|revision| revision.outcome == RevisionOutcome::Applying);
        }
        let last_deploy = revisions
            .iter()
            .rfind(|revision| revision.kind == RevisionKind::Deploy);
        let notes = last_deploy
            .map(|revision| revision.notes.clone())
            .unwrap_or_default();
        revisions.retain(|revision| revision.outcome != RevisionOutcome::Unchanged);
        let serving = history::serving(&revisions, &live);
        let inputs = history::inputs(&revisions, None);
        let drift = history::drift(&revisions, &live);
        for revision in &mut revisions {
            differences::name_networks(&mut revision.differences, |id| {
                let network = state.network(&NetworkId::new(id)).filter(|it| !it.is_deleted());
                network.map(|it| it.spec.annotations.name.clone())
            });
        }
        let revisions = revisions.into_iter().map(|revision| StackRevision {
            number: revision.number,
            kind: revision.kind,
            outcome: revision.outcome,
            created_at: timestamp(revision.meta.created_at),
            author: revision.author,
            commit: revision.commit,
            restored: revision.restored,
            changed: revision.changed,
            failed: revision.failed,
            differences: revision.differences,
        });
        Ok(StackHistory {
            revisions: revisions.collect(),
            serving,
            drift,
            notes,
            inputs,
        })
    }

    async fn change_stack(&self, stack: &str, change: StackChange) -> Result<StackChangeResponse> {
        stacks::submit(&self.manager, stack, change).await
    }

    async fn stack_progress(&self, stack: &str, token: &str, cursor: &str) -> Result<StackProgress> {
        // Before the output, so that none follows a result.
        let state = self.manager.ledger.current().await?;
        let mut own = state.revisions().named(stack);
        let revision = own.find(|it| it.stack == stack && !token.is_empty() && it.token.0 == token);
        let revision = revision.ok_or_else(|| {
            Error::not_found(format!(
                "stack {stack} has no revision of this command: another one has removed it"
            ))
        })?;
        let checkpoint: Checkpoint = serde_json::from_str(&revision.checkpoint.0).unwrap_or_default();
        let result = match (revision.outcome, revision.result.clone()) {
            (RevisionOutcome::Applying, _) => None,
            (_, Some(result)) => Some(result.map(|text| text.0).map_err(|text| text.0)),
            (_, None) => Some(Err(format!("another command has taken over stack {stack}"))),
        };
        Ok(StackProgress {
            outcome: revision.outcome,
            written: checkpoint.is_written(),
            result,
            ..self.manager.stack_outputs.read(&revision.id, cursor)
        })
    }

    async fn remove_stack_history(&self, stack: &str) -> Result<()> {
        let remove = |state: &State| {
            // This is the first request of `stack rm`, so a refusal leaves the stack whole.
            let mut own = state
                .services()
                .iter()
                .filter(|it| http::stack(&it.spec) == stack);
            own.try_for_each(|service| check::removal(state, service))
                .map_err(Error::conflict)?;
            Ok((store::replace(state, stack, Vec::new()), ()))
        };
        self.manager.ledger.change(remove).await?;
        self.manager.stack_submitted.notify_one();
        Ok(())
    }
}
