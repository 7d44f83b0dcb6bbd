//! Stores the objects that no control loop reads: webhooks, and the targets and sources of backups.

use super::Control;
use crate::error;
use crate::feature_level::{Scope, require};
use crate::ledger::WriteError;
use shoal_api_backend::Result;
use shoal_raft_consensus::{Row, State, Table};
use shoal_raft_objects::{BackupSource, BackupTarget, FeatureLevel, Refusal, Webhook, Write};
use std::collections::BTreeSet;

/// Keeps a proposal small.
const WRITES_MAX: usize = 128;

pub trait Stored: Row + Send + Sync {
    /// The level that all managers need, and the request that is refused without it.
    const FEATURE: (FeatureLevel, &str);
    fn table(state: &State) -> &Table<Self>;
    /// The same for this object, whose settings may need more.
    fn feature(&self) -> (FeatureLevel, &'static str) {
        Self::FEATURE
    }
}

impl Stored for Webhook {
    const FEATURE: (FeatureLevel, &str) = (FeatureLevel::V6, "adding a webhook");
    fn table(state: &State) -> &Table<Self> {
        state.webhooks()
    }
}

impl Stored for BackupTarget {
    const FEATURE: (FeatureLevel, &str) = (FeatureLevel::V7, "adding a backup target");
    fn table(state: &State) -> &Table<Self> {
        state.backup_targets()
    }

    fn feature(&self) -> (FeatureLevel, &'static str) {
        match self.default {
            true => (FeatureLevel::V8, "a default backup target"),
            false => Self::FEATURE,
        }
    }
}

impl Stored for BackupSource {
    const FEATURE: (FeatureLevel, &str) = BackupTarget::FEATURE;
    fn table(state: &State) -> &Table<Self> {
        state.backup_sources()
    }
}

impl Control {
    /// Writes the difference that `change` makes. It may be called more than once, and a large difference is not atomic.
    pub async fn change_stored<T: Stored>(
        &self,
        change: &(dyn Fn(&mut Vec<T>) -> Result<()> + Sync),
    ) -> Result<()> {
        let ledger = &self.manager.ledger;
        'attempts: loop {
            let state = ledger.current().await?;
            let mut changed: Vec<_> = T::table(&state).iter().map(|old| T::clone(old)).collect();
            change(&mut changed)?;
            let (level, feature) = changed.iter().map(T::feature).max().unwrap_or(T::FEATURE);
            let writes = difference(&state, changed);
            let required = state.cluster().ok_or_else(error::not_ready)?.required_levels;
            if !writes.is_empty() && required.managers < level {
                require(ledger, Scope::Managers, level, feature).await?;
            }
            for part in writes.chunks(WRITES_MAX) {
                match ledger.write(part.to_vec()).await {
                    Ok(_) => {}
                    Err(WriteError::Refused(Refusal::Stale { .. })) => continue 'attempts,
                    Err(other) => return Err(other.into()),
                }
            }
            return Ok(());
        }
    }
}

/// The writes after which the table holds exactly `changed`.
pub fn difference<T: Stored>(state: &State, changed: Vec<T>) -> Vec<Write> {
    let (table, ids) = (
        T::table(state),
        changed.iter().map(T::id).collect::<BTreeSet<_>>(),
    );
    let removed = table.iter().filter(|old| !ids.contains(old.id()));
    let mut writes: Vec<_> = removed
        .map(|old| Write::Delete {
            kind: T::KIND,
            id: T::id_str(old.id()).to_owned(),
            touched: None,
        })
        .collect();
    for new in changed {
        match table.get(new.id()) {
            None => writes.push(Write::Create(new.into_object())),
            Some(old) if **old == new => {}
            Some(old) => writes.push(Write::Update {
                object: new.into_object(),
                touched: old.meta().touched,
            }),
        }
    }
    writes
}
