//! The backups that labels ask for. They are derived again for each job, and never stored.

use crate::target::CLUSTER;
use shoal_api_types::backup::{
    BackupJob, DumpCommand, FailureKind, JobError, Secret, Source, SourceKind, Subject,
};
use shoal_api_types::labels::{BACKUP, BACKUP_SCHEDULE_DEFAULT, BackupOptions, Retention, allows_partial};
use shoal_api_types::transfer::VolumeIdentity;
use shoal_node_core_schedule::cron::Schedule;
use std::collections::BTreeMap;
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
    /// Volumes that its services name, and that are not local volumes with data.
    pub absent: Vec<String>,
    dump: Option<Secret>,
    max_freeze: Duration,
    invalid: Option<String>,
}

impl Wanted {
    /// `None` without the label `shoal.backup`.
    pub fn new(
        name: String,
        repository: String,
        subject: Subject,
        labels: &BTreeMap<String, String>,
    ) -> Option<Self> {
        let mut wanted = Self {
            name,
            target: labels.get(BACKUP)?.clone(),
            repository,
            subject: Subject {
                schedule: BACKUP_SCHEDULE_DEFAULT.into(),
                timezone: "UTC".into(),
                allows_partial: allows_partial(labels),
                ..subject
            },
            ..Self::default()
        };
        wanted.invalid = BackupOptions::of(labels)
            .transpose()?
            .and_then(|options| wanted.apply(options))
            .err();
        Some(wanted)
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

    fn apply(&mut self, options: BackupOptions<'_>) -> Result<(), String> {
        Schedule::of_backup(options.schedule, options.timezone)?;
        self.keep = options.keep;
        self.max_freeze = options.max_freeze;
        self.dump = options.dump.map(|command| Secret(command.into()));
        self.subject.schedule = options.schedule.into();
        self.subject.timezone = options.timezone.into();
        self.subject.keep = options.keep.to_string();
        self.subject.dump = options.dump.is_some();
        if self.subject.dump {
            self.subject.skipped.clear();
        }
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
            volumes,
            skipped,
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
                format!("volume {name} is missing"),
            ));
        }
        let dump = match (self.dump.clone(), self.container.clone()) {
            (Some(command), Some(container)) => Some(DumpCommand { container, command }),
            (Some(_), None) => {
                return Err(JobError::new(
                    FailureKind::Dump,
                    format!("could not run the dump command: {owner} is not running"),
                ));
            }
            (None, _) if volumes.is_empty() => {
                let only: String = skipped
                    .iter()
                    .map(|mount| format!("; {mount} is not backed up"))
                    .collect();
                let why =
                    format!("{owner} has no named local volume{only}: mount one, or set shoal.backup.dump");
                return Err(JobError::new(FailureKind::Config, why));
            }
            (None, _) => None,
        };
        let previous = |name: &String| {
            let id = source.identities.get(name)?.clone();
            Some(VolumeIdentity { id, filled: false })
        };
        Ok(BackupJob {
            host: source.name.clone(),
            tags: Vec::new(),
            volumes: volumes
                .iter()
                .map(|name| (name.clone(), previous(name)))
                .collect(),
            dump,
            max_freeze_ms: self.max_freeze.as_millis() as u64,
        })
    }

    /// Whether both are members of one group, with the same labels.
    fn duplicates(&self, other: &Self) -> bool {
        let (a, b) = (&self.subject, &other.subject);
        !a.volumes.is_empty()
            && [self, other].iter().all(|wanted| wanted.dump.is_none() && wanted.invalid.is_none())
            && (&a.volumes, &a.node_id, &a.members) == (&b.volumes, &b.node_id, &b.members)
            && (&self.target, &a.schedule, &a.timezone, &a.keep) == (&other.target, &b.schedule, &b.timezone, &b.keep)
            // Replicas with a copy each look alike until they have nodes.
            && (!self.lacks_data || a.owner != b.owner)
    }
}

/// Backs up a group once, under its first name. Members whose labels differ keep their own backups.
pub fn merge(mut all: Vec<Wanted>) -> Vec<Wanted> {
    all.sort_by(|a, b| {
        (&a.repository, a.subject.slot, &a.name).cmp(&(&b.repository, b.subject.slot, &b.name))
    });
    let mut merged: Vec<Wanted> = Vec::new();
    for wanted in all {
        match merged.iter_mut().find(|first| first.duplicates(&wanted)) {
            Some(first) => first.max_freeze = first.max_freeze.max(wanted.max_freeze),
            None => merged.push(wanted),
        }
    }
    // A dump covers only its owner's data.
    let covered: Vec<_> = merged
        .iter()
        .flat_map(|wanted| match wanted.subject.dump {
            true => std::slice::from_ref(&wanted.subject.owner),
            false => &wanted.subject.members,
        })
        .cloned()
        .collect();
    for Wanted { subject, .. } in &mut merged {
        let others = subject.members.iter().filter(|member| !covered.contains(member));
        subject
            .skipped
            .extend(others.map(|member| format!("the volumes of {member}")));
    }
    merged
}
