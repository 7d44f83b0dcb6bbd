//! Chooses each source's snapshot: the newest, that of a run, or the last one up to a time.

use super::Order;
use super::choice::{Backup, Choice, Choices};
use super::meaning::has;
use crate::Scheduler;
use crate::progress::Progress;
use crate::turns::Work;
use shoal_api_backend::{Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{Origin, STANDBY_VERSION, Source, SourceKind, StoredSnapshot};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::{records, restoring, retention, selection};
use shoal_node_core_cluster::data::{self, DataSet};

/// The backups of one run begin at different times at two targets.
const TWIN_SECONDS_MAX: i64 = 600;

/// A source with its complete snapshots.
struct Series {
    source: Source,
    snapshots: Vec<StoredSnapshot>,
    latest: Option<StoredSnapshot>,
    reader: String,
}

impl Scheduler {
    pub(super) async fn of_snapshots(
        &self,
        order: &Order,
        choices: &mut Choices,
        progress: &Progress,
    ) -> Result<()> {
        let (request, meant) = (&order.request, &order.meaning.sources);
        let version = Some(request.version.as_str())
            .filter(|version| !matches!(*version, "" | "latest" | STANDBY_VERSION));
        // A service that the user has removed since the recovery waits for nothing.
        let sets = data::sets(&self.state()?.unwrap_or_default());
        let is_removed = |source: &Source| {
            let has_owner = |set: &DataSet| set.members.iter().any(|(name, _)| *name == source.subject.owner);
            !source.active
                && source.subject.kind == SourceKind::Service
                && sets.iter().any(|set| set.removed && has_owner(set))
        };
        let waits =
            |source: &Source| source.awaits_restore && !source.subject.is_global() && !is_removed(source);
        let needed = selection::to_restore(
            meant
                .iter()
                .filter(|source| !order.is_all() || waits(source))
                .cloned()
                .collect(),
        );
        // A global service does not wait for its data, so it runs already.
        for source in meant
            .iter()
            .filter(|source| order.is_all() && source.awaits_restore && source.subject.is_global())
        {
            let name = &source.name;
            progress.report(
                name,
                format!("WARNING: skipped, because its service is global: if you need the data, run `shoal data restore {name}`"),
            );
        }
        // An earlier version may be in another target, or under a former name.
        let searched = if version.is_some() || request.at.is_some() {
            meant
        } else {
            &needed
        };
        // `shoal data ls` lists the snapshots under all names that the data has had. TARGET/NAME means one series.
        let stored = self.stored_sources().await?;
        let mut renamed = stored.clone();
        renamed.retain(|other| {
            let time = |source: &Source| source.last.as_ref().map(|last| last.time);
            let continues = |source: &Source| {
                let was_container =
                    restoring::is_other_name(source, other) || restoring::is_predecessor(source, other);
                ((order.is_managed && was_container) || restoring::is_former_name(source, other))
                    && (version.is_some() || request.at.is_some() || time(other) > time(source))
            };
            !request.name.contains('/')
                && searched.iter().any(continues)
                && !searched.iter().any(|source| records::is_same(source, other))
        });
        let (mut all, mut errors) = (Vec::new(), Vec::new());
        for source in searched.iter().chain(&renamed) {
            match self.series(source, progress).await {
                Ok(series) => all.push(series),
                Err(error) if renamed.contains(source) => progress.report(
                    &source.name,
                    format!(
                        "WARNING: could not read the snapshots under this name: {}",
                        error.message
                    ),
                ),
                Err(error) => errors.push((source, error)),
            }
        }
        for (source, error) in errors
            .iter_mut()
            .filter(|_| version.is_none() && request.at.is_none())
        {
            all.extend(self.at_other_target(source, meant, error, progress).await);
        }
        let every: Vec<&StoredSnapshot> = all.iter().flat_map(|series| &series.snapshots).collect();
        let exact: Vec<_> = every
            .iter()
            .filter(|snapshot| version.is_some_and(|id| snapshot.id.starts_with(id)))
            .collect();
        // One snapshot stands for its run only if the name is a stack's.
        let is_single = !exact.is_empty() && order.meaning.stack.is_none();
        let run = match exact[..] {
            [] => version,
            [only] => only.run().filter(|_| !is_single),
            _ => {
                return Err(Error::invalid(format!(
                    "several snapshots begin with {}: give more of the id",
                    request.version
                )));
            }
        };
        let is_exact = |snapshot: &StoredSnapshot| exact.iter().any(|only| only.id == snapshot.id);
        let is_requested = |snapshot: &StoredSnapshot| match request.at {
            Some(at) => snapshot.time <= at,
            None => is_exact(snapshot) || (run.is_some() && snapshot.run() == run),
        };
        let mut requested = Vec::new();
        for series in &all {
            let own = series.snapshots.iter().filter(|snapshot| is_requested(snapshot));
            requested.extend(own.map(|snapshot| (&series.source, snapshot.time)));
        }
        let needed = restoring::of_one_kind(&needed, &requested);
        let mut found = Vec::new();
        for series in &all {
            let snapshot = match (version, request.at) {
                (Some(_), _) => series.snapshots.iter().rfind(|snapshot| is_requested(snapshot)),
                (None, Some(at)) => restoring::newest_at(&series.snapshots, &every, at),
                (None, None) => {
                    // A volume or folder that is no longer mounted is only in earlier snapshots.
                    let has_item = |snapshot: &&StoredSnapshot| {
                        order.meaning.item.as_ref().is_some_and(|item| {
                            snapshot.volumes.contains(item) || snapshot.folders().contains(item)
                        })
                    };
                    let latest = series.latest.as_ref();
                    latest
                        .filter(has_item)
                        .or(series.snapshots.iter().rfind(has_item))
                        .or(latest)
                }
            };
            let is_needed = needed
                .iter()
                .any(|source| restoring::is_same_data(source, &series.source));
            found.extend(
                snapshot
                    .filter(|snapshot| is_needed || is_exact(snapshot))
                    .map(|snapshot| (series, snapshot)),
            );
        }
        if version.is_some() && found.is_empty() {
            let (name, id) = (&request.name, &request.version);
            let none = || {
                Error::not_found(format!(
                    "{name:.128} has no snapshot {id:.64}: see `shoal data ls {name:.128}`"
                ))
            };
            return Err(errors.pop().map_or_else(none, |(_, error)| error));
        }
        found.sort_by_key(|(series, snapshot)| {
            std::cmp::Reverse((is_exact(snapshot), !series.source.subject.dump, snapshot.time))
        });
        let is_chosen = |chosen: &[Choice], source: &Source| {
            chosen
                .iter()
                .flat_map(|choice| &choice.backup)
                .any(|backup| restoring::is_same_data(&backup.source, source))
        };
        let mut superseded = Vec::new();
        for (series, snapshot) in found {
            if is_chosen(&choices.chosen, &series.source) {
                continue;
            }
            if let Some(last) = series.source.last.as_ref().filter(|last| {
                version.is_none()
                    && request.at.is_none()
                    && series.snapshots.iter().all(|one| one.id != last.snapshot)
            }) {
                let warning = format!(
                    "WARNING: its last backup, snapshot {:.8}, is no longer in {}, so snapshot {:.8} is used",
                    last.snapshot, series.source.target, snapshot.id
                );
                progress.report(&series.source.name, warning);
            }
            let mut choice = of_snapshot(series, snapshot);
            // The node, the constraints and the standby are those of the service as it is now.
            if let Some(present) = restoring::present_name(meant, &series.source) {
                choice.subject = present.subject.clone();
            }
            choice.items.retain(|item| {
                !choices
                    .chosen
                    .iter()
                    .any(|newer| has_same(newer, &series.source, item))
            });
            match choice.items.is_empty() && snapshot.has_files() {
                true => superseded.push(choice),
                false => choices.chosen.push(choice),
            }
        }
        if version.is_none() && request.at.is_none() {
            warn_of_newer(&stored, &choices.chosen, progress);
        }
        // A folder precedes those inside it.
        choices.chosen.sort_by_cached_key(|choice| {
            let folders = choice.items.iter().filter(|item| item.starts_with('/'));
            (
                folders.map(|path| path.matches('/').count()).min(),
                choice.name.clone(),
            )
        });
        let oldest = choices.chosen.iter().map(|choice| choice.time).min();
        let is_later = |source: &Source, time| {
            let own = all
                .iter()
                .filter(|series| restoring::is_same_data(&series.source, source));
            source.active
                && !source.awaits_restore
                && source.since > time
                && own
                    .flat_map(|series| &series.snapshots)
                    .all(|snapshot| snapshot.time > time)
        };
        let lacking: Vec<_> = needed
            .iter()
            .filter(|source| {
                !is_single && !is_chosen(&choices.chosen, source) && !is_chosen(&superseded, source)
            })
            .collect();
        for source in lacking {
            let name = source.name.clone();
            if let Some((_, error)) = errors.iter().find(|(other, _)| records::is_same(other, source)) {
                choices.failed.push((name, Err(error.clone())));
            } else if order.is_managed && oldest.is_some_and(|time| is_later(source, time)) {
                progress.report(
                    &name,
                    "WARNING: its backups began after this version, so its data stays as it is",
                );
            } else if source.last.is_none() {
                let why = self
                    .former_backup_or(&source.subject.volumes, format!("{name} has no backup"))
                    .await?;
                choices.unavailable.push((name, why));
            } else if let Some((other, snapshot)) =
                request.at.and_then(|at| under_other_name(&all, source, at))
            {
                let why = format!(
                    "its data of that time was backed up under another name: run `shoal data restore {}/{} --version {:.8}`",
                    other.target, other.name, snapshot.id
                );
                choices.failed.push((name, Err(Error::not_found(why))));
            } else if request.at.is_some()
                && let Some(first) = first_time(&all, source)
            {
                let why = format!("it has no snapshot of that time: the oldest is of {first}");
                choices.failed.push((name, Err(Error::not_found(why))));
            } else {
                let why = format!(
                    "it has no snapshot of that run or time: see `shoal data ls {name}`, and choose by --at, or restore the others by their names"
                );
                choices.failed.push((name, Err(Error::not_found(why))));
            }
        }
        for source in selection::one_for_each_data_set(meant.clone()) {
            if !is_single
                && !source.active
                && !needed.iter().any(|other| restoring::is_same_data(other, &source))
            {
                progress.report(
                    &source.name,
                    "skipped, because it is inactive: restore it by name if you need it",
                );
            }
        }
        Ok(())
    }

    /// Stands in for a source that cannot be read. Backups that are much older are only named in `error`.
    async fn at_other_target(
        &self,
        source: &Source,
        meant: &[Source],
        error: &mut Error,
        progress: &Progress,
    ) -> Option<Series> {
        let time = |source: &Source| source.last.as_ref().map_or(0, |last| last.time.seconds);
        let is_twin = |other: &&Source| {
            other.target != source.target
                && other.subject.dump == source.subject.dump
                && other.last.is_some()
                && records::share_data(other, source)
        };
        let other = meant.iter().filter(is_twin).max_by_key(|other| time(other))?;
        let Source { target, name, .. } = other;
        if time(other) < time(source) - TWIN_SECONDS_MAX {
            error.message += &format!("; `shoal data restore {target}/{name}` restores an older backup");
            return None;
        }
        progress.report(
            name,
            format!(
                "WARNING: trying the target {target}, because {} failed: {error}",
                source.target
            ),
        );
        self.series(other, progress).await.ok()
    }

    async fn series(&self, source: &Source, progress: &Progress) -> Result<Series> {
        let status = format!("waiting for the list of snapshots from target {}", source.target);
        progress
            .explain_wait(&source.name, status, self.read_series(source))
            .await
    }

    async fn read_series(&self, source: &Source) -> Result<Series> {
        let _turn = self.turns.take(source, Work::List).await;
        let (source, target) = self.reload(source).await?;
        let (listed, reader) = self.list(&target, &source).await.map_err(api_error)?;
        let snapshots = retention::good(&source, &listed).cloned().collect();
        let latest = retention::choose(&source, &target, &listed, "").ok().cloned();
        Ok(Series {
            source,
            snapshots,
            latest,
            reader,
        })
    }

    /// Names the backup that `volumes` have under an earlier name, or else returns `why`.
    pub(super) async fn former_backup_or(&self, volumes: &[String], why: String) -> Result<String> {
        let all = self.stored_sources().await?;
        Ok(selection::former_holder(&all, volumes).map_or(why, |old| {
            format!(
                "its data was backed up under another name: run `shoal backup restore {}/{}`",
                old.target, old.name
            )
        }))
    }
}

/// The last snapshot under a former name or in a former target is not the last backup of the data.
fn warn_of_newer(stored: &[Source], chosen: &[Choice], progress: &Progress) {
    let sources = || {
        chosen
            .iter()
            .flat_map(|choice| &choice.backup)
            .map(|backup| &backup.source)
    };
    for source in sources() {
        if let Some(newer) = selection::newer_holder(stored, source)
            && let Some(last) = &newer.last
            && !sources().any(|other| records::is_same(other, newer))
        {
            let warning = format!(
                "WARNING: this data has a newer backup, of {}: for that, run `shoal data restore {}/{}`",
                Timestamp::from_unix(last.time.seconds, 0),
                newer.target,
                newer.name
            );
            progress.report(&source.name, warning);
        }
    }
}

fn first_time(all: &[Series], source: &Source) -> Option<Timestamp> {
    let own = all
        .iter()
        .filter(|series| restoring::is_same_data(&series.source, source));
    let times = own
        .flat_map(|series| &series.snapshots)
        .map(|snapshot| snapshot.time.seconds);
    Some(Timestamp::from_unix(times.min()?, 0))
}

/// The newest snapshot up to `at` in which an ended source has this one's data, as on the node that a stack has left.
fn under_other_name<'a>(
    all: &'a [Series],
    source: &Source,
    at: Timestamp,
) -> Option<(&'a Source, &'a StoredSnapshot)> {
    let ended = all.iter().filter(|series| !series.source.active);
    let found =
        ended.filter_map(|series| Some((&series.source, restoring::newest_at(&series.snapshots, &[], at)?)));
    found
        .filter(|(_, snapshot)| {
            let saved = [snapshot.volumes.clone(), snapshot.folders()].concat();
            saved.iter().any(|item| has(&source.subject, item))
        })
        .max_by_key(|(_, snapshot)| snapshot.time)
}

/// Whether the choice has the `item` of a source that has ended, as under a service's later name.
fn has_same(choice: &Choice, source: &Source, item: &String) -> bool {
    let (a, b) = (&choice.subject, &source.subject);
    !source.active
        && !source.awaits_restore
        && (a.kind, a.slot, &a.stack) == (b.kind, b.slot, &b.stack)
        && ((a.kind == SourceKind::Service && !a.is_global()) || a.node_id == b.node_id)
        && choice.items.contains(item)
}

fn of_snapshot(series: &Series, snapshot: &StoredSnapshot) -> Choice {
    Choice {
        name: series.source.name.clone(),
        subject: series.source.subject.clone(),
        origin: Origin::Snapshot(snapshot.id.clone()),
        time: snapshot.time,
        items: [snapshot.volumes.clone(), snapshot.folders()].concat(),
        path: String::new(),
        node: series.reader.clone(),
        backup: Some(Backup {
            source: series.source.clone(),
            snapshot: snapshot.clone(),
            latest: series.latest.clone(),
        }),
    }
}
