//! Reads and changes the stored targets and sources.

use crate::Scheduler;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::Source;
use shoal_node_core_backup::{records, selection};
use shoal_raft_objects::{BackupSource, BackupTarget};

impl Scheduler {
    pub(crate) async fn target(&self, name: &str) -> Result<BackupTarget> {
        self.pause_if_copied().await?;
        let mut all = self.swarm.stored::<BackupTarget>().await?.into_iter();
        all.find(|target| target.name == name)
            .ok_or_else(|| no_target(name))
    }

    pub(crate) async fn stored_sources(&self) -> Result<Vec<Source>> {
        let all = self.swarm.stored::<BackupSource>().await?;
        Ok(all.into_iter().map(|record| record.source).collect())
    }

    /// The source and its target as they are now, after a wait.
    pub(crate) async fn reload(&self, source: &Source) -> Result<(Source, BackupTarget)> {
        let target = self.target(&source.target).await?;
        let mut all = self.stored_sources().await?.into_iter();
        let stored = all.find(|other| records::is_same(other, source));
        Ok((stored.ok_or_else(|| Error::not_found("it was removed"))?, target))
    }

    /// Changes the sources that are `related` to `source`.
    pub(crate) async fn update(
        &self,
        source: &Source,
        related: fn(&Source, &Source) -> bool,
        change: impl Fn(&mut Source) + Sync,
    ) -> Result<()> {
        let apply = |all: &mut Vec<BackupSource>| {
            let sources = all.iter_mut().map(|record| &mut record.source);
            sources.filter(|other| related(other, source)).for_each(&change);
            Ok(())
        };
        self.swarm.change(&apply).await
    }
}

/// The sources that `names` mean, or all.
pub(crate) fn select(mut all: Vec<Source>, names: &[String]) -> Result<Vec<Source>> {
    let mut selected = Vec::new();
    for name in names {
        let found = selection::select(&all, name);
        if found.is_empty() {
            return Err(Error::not_found(format!(
                "{name:.128} is not backed up: see `shoal backup ls`, or label it shoal.backup=TARGET with a target from `shoal backup target ls`"
            )));
        }
        selected.extend(found.into_iter().cloned());
    }
    all.retain(|source| names.is_empty() || selected.contains(source));
    match all.is_empty() {
        true => Err(no_targets()),
        false => Ok(all),
    }
}

pub(crate) fn no_target(name: &str) -> Error {
    Error::not_found(format!(
        "backup target {name:.64} not found: see `shoal backup target ls`"
    ))
}

pub(crate) fn no_targets() -> Error {
    Error::not_found("there is no backup target: add one with `shoal backup target add`")
}
