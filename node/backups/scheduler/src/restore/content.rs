//! A version's dump or files, for `-o`.

use super::choice::Choice;
use crate::Scheduler;
use crate::progress::Progress;
use crate::turns::Work;
use futures_util::StreamExt;
use shoal_api_backend::{BoxStream, Bytes, Error, Result};
use shoal_api_types::backup::{Job, JobError, Operation, Replace, Repository, RestoreData};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::restoring;
use shoal_node_core_cluster::keys::Key;
use std::sync::Arc;

impl Scheduler {
    /// The dump, unless the request names files or there is none. `only_dump` refuses files.
    pub(crate) async fn read_version(
        &self,
        request: RestoreData,
        only_dump: bool,
    ) -> Result<BoxStream<Result<Bytes>>> {
        restoring::check(&request).map_err(Error::invalid)?;
        let (mut order, progress) = (
            self.order(request, Replace::Refuse, !only_dump).await?,
            Progress::default(),
        );
        let (is_whole, sources) = (order.is_whole(), &mut order.meaning.sources);
        if is_whole
            && order.request.version.is_empty()
            && sources.iter().any(|source| source.active && source.subject.dump)
        {
            sources.retain(|source| source.subject.dump || source.subject.adds_dump);
        }
        let mut choices = Box::pin(self.versions(&order, false, &progress)).await?;
        let (request, all) = (&order.request, &mut choices.chosen);
        let has_dump =
            |choice: &Choice| is_whole && choice.backup.as_ref().is_some_and(|backup| backup.snapshot.dump);
        let is_exact = |choice: &Choice| {
            choice
                .backup
                .as_ref()
                .is_some_and(|backup| backup.snapshot.id.starts_with(&request.version))
        };
        if all.iter().any(is_exact) {
            all.retain(is_exact);
        }
        if all.iter().any(has_dump) {
            all.retain(has_dump);
        }
        if all.len() > 1 {
            let names: Vec<_> = all.iter().map(|choice| choice.name.as_str()).collect();
            return Err(Error::invalid(format!(
                "the name is ambiguous: use one of {}",
                names.join(", ")
            )));
        }
        let Some(choice) = all.pop() else {
            choices.failed.into_iter().try_for_each(|(_, result)| result)?;
            return Err(Error::not_found(choices.unavailable.pop().unwrap_or_default().1));
        };
        let operation = match (&choice.backup, &choice.items[..]) {
            (Some(backup), _) if has_dump(&choice) => Operation::ReadDump {
                snapshot: backup.snapshot.id.clone(),
            },
            (Some(backup), _) if is_whole && backup.snapshot.lacks_dump() => {
                return Err(Error::not_found(format!(
                    "snapshot {:.8} lacks the dump: choose an earlier one that `shoal data ls {}` lists with (dump), or name \
                     one of {} for its files",
                    backup.snapshot.id,
                    choice.name,
                    choice.items.join(", ")
                )));
            }
            (Some(backup), _) if only_dump => {
                return Err(Error::invalid(format!(
                    "snapshot {:.8} has volumes, not a dump: restore it without -o",
                    backup.snapshot.id
                )));
            }
            (_, [item]) => Operation::Read {
                origin: choice.origin.clone(),
                name: item.clone(),
                path: choice.path.clone(),
            },
            (_, []) => {
                return Err(Error::invalid(format!(
                    "the backup is a dump, without files: name only {}",
                    choice.name
                )));
            }
            (_, items) => {
                return Err(Error::invalid(format!(
                    "-o writes one volume, folder or path: add one of {}",
                    items.join(", ")
                )));
            }
        };
        let (mut node, mut repository, mut turn) = (choice.node.clone(), Repository::default(), None);
        if let Some(backup) = &choice.backup {
            if !has_dump(&choice) && !self.has_versions(&node) {
                node = self.nodes().remove(0).id;
            }
            turn = Some(self.turns.take(&backup.source, Work::Read).await);
            let target = self.target(&backup.source.target).await?;
            repository = self
                .keys_for(&node, &target, Key::Backup(&backup.source))
                .map_err(api_error)?;
        }
        let output = self
            .jobs
            .read_on(
                &node,
                Job {
                    repository,
                    operation,
                },
            )
            .await;
        let source = choice.backup.map(|backup| backup.source);
        if let (Err(error), Some(source)) = (&output, &source) {
            self.note_damage(source, error).await;
        }
        let reader = source.map(|source| Arc::new((self.clone(), source)));
        Ok(Box::pin(output.map_err(api_error)?.then(move |piece| {
            let _held_until_the_end = &turn;
            let reader = reader.clone();
            async move {
                let cause = piece.as_ref().err().and_then(|error| error.source.as_deref());
                if let Some(error) = cause.and_then(|cause| cause.downcast_ref::<JobError>())
                    && let Some((this, source)) = reader.as_deref()
                {
                    this.note_damage(source, error).await;
                }
                piece
            }
        })))
    }
}
