//! One backup that a label or a default target asks for. It is derived again for each job, and never stored.

use crate::continuity::was_empty;
use crate::records::contents;
use crate::sets::{Owner, Set, below, describe};
use crate::target::CLUSTER;
use shoal_api_types::backup::{
    BackupJob, DumpCommand, FailureKind, JobError, LACKED_DUMP, Secret, Source, SourceKind, Subject,
    lacks_tag, snapshot_entry,
};
use shoal_api_types::labels::{BACKUP_SCHEDULE_DEFAULT, BackupOptions, Retention, allows_partial, saves_all};
use shoal_api_types::transfer::VolumeIdentity;
use shoal_node_core_schedule::cron::Schedule;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The source's name, without a suffix.
    pub name: String,
    pub target: String,
    /// Without the prefix that [`approval`](crate::approval) may add.
    pub repository: String,
    pub subject: Subject,
    pub keep: Retention,
    /// The owner's container, if that is running.
    pub container: Option<String>,
    /// The owner has not run yet, or the place of its data is unknown.
    pub lacks_data: bool,
    /// Volumes and host paths that its services name, and that the node does not have.
    pub absent: Vec<String>,
    /// For the user, after a backup.
    pub notes: Vec<String>,
    /// Locations inside its volumes and folders.
    pub(crate) exclude: Vec<String>,
    /// Describes the data of its set that the snapshot will not have, apart from what is excluded.
    pub(crate) lacks: Vec<String>,
    /// See [`BackupJob::dumped_paths`].
    pub(crate) dumped_paths: Vec<String>,
    dump: Option<Secret>,
    max_freeze: Duration,
    saves_all: bool,
    invalid: Option<String>,
}

impl Wanted {
    /// With all data of the set that is not excluded.
    pub(crate) fn new(set: &Set, owner: &Owner, target: &str, labels: &BTreeMap<String, String>) -> Self {
        let mut wanted = Self {
            name: owner.source.clone(),
            target: target.into(),
            repository: owner.repository.clone(),
            subject: Subject {
                owner: owner.name.clone(),
                slot: owner.slot,
                stack: owner.stack.clone(),
                schedule: BACKUP_SCHEDULE_DEFAULT.into(),
                timezone: "UTC".into(),
                allows_partial: allows_partial(labels),
                ..set.valued()
            },
            container: owner.container.clone(),
            lacks_data: set.lacks_data,
            absent: set.absent.clone(),
            ..Self::default()
        };
        wanted
            .absent
            .retain(|item| !wanted.subject.excluded.contains(item));
        let apply = |options| wanted.apply(options, saves_all(labels));
        let applied = BackupOptions::of(labels).and_then(|options| options.map_or(Ok(()), apply));
        wanted.invalid = applied.err();
        wanted
    }

    /// The cluster's state, which every target gets.
    pub fn cluster(target: &str) -> Self {
        Self {
            name: CLUSTER.into(),
            target: target.into(),
            repository: CLUSTER.into(),
            subject: Subject {
                kind: SourceKind::Cluster,
                schedule: BACKUP_SCHEDULE_DEFAULT.into(),
                timezone: "UTC".into(),
                ..Subject::default()
            },
            ..Self::default()
        }
    }

    fn apply(&mut self, options: BackupOptions<'_>, saves_all: bool) -> Result<(), String> {
        Schedule::of_backup(options.schedule, options.timezone)?;
        self.keep = options.keep;
        self.saves_all = saves_all;
        self.max_freeze = options.max_freeze;
        self.dump = options.dump.map(|command| Secret(command.into()));
        self.subject.schedule = options.schedule.into();
        self.subject.timezone = options.timezone.into();
        self.subject.keep = options.keep.to_string();
        let has_files = saves_all && (self.lacks_data || contents(&self.subject).next().is_some());
        self.subject.dump = options.dump.is_some() && !has_files;
        self.subject.adds_dump = options.dump.is_some() && has_files;
        Ok(())
    }

    /// Containers of one name on different nodes are different sources.
    pub fn is(&self, source: &Source) -> bool {
        self.is_namesake(source)
            && (self.subject.kind != SourceKind::Container || self.subject.node_id == source.subject.node_id)
    }

    /// The stack counts, so that a deployer cannot inherit, and then expire, the backups of another stack.
    pub(crate) fn is_namesake(&self, source: &Source) -> bool {
        self.target == source.target
            && self.subject.stack == source.subject.stack
            && self.repository == source.base_repository()
            && source.name.split('@').next() == Some(&self.name)
    }

    /// A source that has no history.
    pub fn source(&self) -> Source {
        Source {
            name: self.name.clone(),
            target: self.target.clone(),
            repository: self.repository.clone(),
            subject: self.subject.clone(),
            ..Source::default()
        }
    }

    pub fn job(&self, source: &Source) -> Result<BackupJob, JobError> {
        let Subject {
            owner,
            skipped,
            adds_dump,
            ..
        } = &self.subject;
        if let Some(why) = &self.invalid {
            return Err(JobError::new(FailureKind::Config, why));
        }
        if self.lacks_data {
            let why = format!("no node is known to have the data of {owner}");
            return Err(JobError::new(FailureKind::Discontinued, why));
        }
        if let Some(name) = self
            .absent
            .iter()
            .find(|name| source.identities.contains_key(*name))
        {
            return Err(JobError::new(
                FailureKind::Discontinued,
                format!("{} is missing", describe(name)),
            ));
        }
        let excluded: BTreeSet<_> = self.subject.excluded.iter().chain(&self.exclude).collect();
        let mut lacks = self.lacks.clone();
        lacks.extend(
            excluded
                .iter()
                .map(|location| format!("excluded {}", describe(location))),
        );
        let dump = match (self.dump.clone(), self.container.clone()) {
            (Some(command), Some(container)) => Some(DumpCommand { container, command }),
            (Some(_), None) if *adds_dump => {
                lacks.push(LACKED_DUMP.into());
                None
            }
            (Some(_), None) => return Err(self.not_running()),
            (None, _) if contents(&self.subject).next().is_none() => {
                let only: String = skipped
                    .iter()
                    .map(|mount| format!("; {mount} is not backed up"))
                    .collect();
                let why = format!(
                    "{owner} has no named local volume or host folder to save{only}: mount one, or set shoal.backup.dump"
                );
                return Err(JobError::new(FailureKind::Config, why));
            }
            (None, _) => None,
        };
        // The target may have later snapshots than a source that awaits its restore knows of.
        let last = source.last.as_ref().filter(|_| !source.awaits_restore);
        let previous = |name: &String| {
            let id = source.identities.get(name)?.clone();
            let is_empty = last.is_some_and(|last| was_empty(&self.subject, last, name));
            (!is_empty).then_some(VolumeIdentity { id, filled: false })
        };
        let in_snapshot = |location: &String| {
            let inside = |top: &String| Some(format!("{}/{}", snapshot_entry(top), below(location, top)?));
            contents(&self.subject).find_map(inside)
        };
        Ok(BackupJob {
            host: source.name.clone(),
            tags: lacks.iter().map(|what| lacks_tag(what)).collect(),
            exclude: self.exclude.iter().filter_map(in_snapshot).collect(),
            adds_dump: *adds_dump,
            dumped_paths: self.dumped_paths.clone(),
            volumes: contents(&self.subject)
                .map(|name| (name.clone(), previous(name)))
                .collect(),
            dump,
            counts: source.required_counts(),
            max_freeze_ms: self.max_freeze.as_millis() as u64,
            ..BackupJob::default()
        })
    }

    /// Set if its job saves the files without the dump, and these may be incomplete. All files of a stopped database are complete.
    pub fn dump_failure(&self) -> Option<JobError> {
        let excludes = !(self.subject.excluded.is_empty() && self.exclude.is_empty());
        (self.subject.adds_dump && self.container.is_none() && excludes).then(|| self.not_running())
    }

    fn not_running(&self) -> JobError {
        let why = format!(
            "could not run the dump command: {} is not running",
            self.subject.owner
        );
        JobError::new(FailureKind::Dump, why)
    }

    /// Takes the place of a duplicate, and returns whether `other` is one.
    pub(crate) fn absorbs(&mut self, other: &Self) -> bool {
        let is_duplicate = self.duplicates(other);
        if is_duplicate {
            self.max_freeze = self.max_freeze.max(other.max_freeze);
        }
        is_duplicate
    }

    /// Whether both are members of one group, with the same labels.
    fn duplicates(&self, other: &Self) -> bool {
        let (a, b) = (&self.subject, &other.subject);
        contents(a).next().is_some()
            && (a.folders == b.folders || !(a.volumes.is_empty() || other.saves_all))
            && [self, other].iter().all(|wanted| wanted.dump.is_none() && wanted.invalid.is_none())
            && (&a.volumes, &a.node_id, &a.members) == (&b.volumes, &b.node_id, &b.members)
            && (&self.target, &a.schedule, &a.timezone, &a.keep) == (&other.target, &b.schedule, &b.timezone, &b.keep)
            // Replicas with a copy each look alike until they have nodes.
            && (!self.lacks_data || a.owner != b.owner)
    }
}
