//! The data that a user's name means, and its kept versions.

use super::choice::of_kept;
use super::running::key;
use crate::Scheduler;
use crate::store::select;
use futures_util::{StreamExt, stream};
use shoal_api_backend::{Class, ClusterNode, Error, Result};
use shoal_api_types::backup::{
    Job, JobError, JobReport, KeptCopy, Operation, RemoveKept, RestoreData, Source, SourceKind, Subject,
    VersionJob,
};
use shoal_api_types::container::ContainerInspect;
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::sets::Mount;
use shoal_node_core_backup::{restoring, selection, services};
use shoal_node_core_cluster::data::{self, DataSet};
use shoal_raft_objects::FeatureLevel;
use std::time::Duration;

const REQUESTS_MAX: usize = 64;
pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(20);

/// A data set, with or without backups.
#[derive(Clone, Default)]
pub(super) struct Holder {
    pub name: String,
    /// Its volumes and folders include those that are missing.
    pub subject: Subject,
    pub mounts: Vec<Mount>,
}

pub(super) struct Meaning {
    pub sources: Vec<Source>,
    pub sets: Vec<Holder>,
    /// The sets that the name does not mean.
    pub others: Vec<Holder>,
    /// Set if the name is a stack's or a Compose project's.
    pub stack: Option<String>,
    /// Set if it names no service or container, and so can only be a volume or folder.
    pub item: Option<String>,
}

pub(super) fn items(subject: &Subject) -> impl Iterator<Item = &String> {
    subject.volumes.iter().chain(&subject.folders)
}

pub(super) fn has(subject: &Subject, item: &str) -> bool {
    items(subject).any(|own| own == item)
}

impl Meaning {
    /// With their names. The sets come first, because they are more recent.
    pub fn subjects(&self) -> impl Iterator<Item = (&String, &Subject)> {
        let sources = self.sources.iter().map(|source| (&source.name, &source.subject));
        self.sets
            .iter()
            .map(|set| (&set.name, &set.subject))
            .chain(sources)
    }

    pub fn keys(&self) -> Vec<String> {
        self.subjects()
            .map(|(_, subject)| key(subject))
            .chain(self.item.clone())
            .collect()
    }

    /// Replicas have volumes of the same name, so a copy belongs to the one on its node, if there is one.
    fn owns(&self, copy: &KeptCopy) -> bool {
        let is_anothers = |set: &Holder| set.subject.node_id == copy.node_id && has(&set.subject, &copy.name);
        match &self.item {
            Some(item) => copy.name == *item || copy.stack == *item,
            None if self.sets.iter().any(is_anothers) || self.stack.as_ref() == Some(&copy.stack) => true,
            None => {
                !self.others.iter().any(is_anothers)
                    && self.subjects().any(|(_, subject)| has(subject, &copy.name))
            }
        }
    }
}

impl Scheduler {
    /// An empty name means all sources.
    pub(super) async fn meaning(&self, text: &str) -> Result<Meaning> {
        let all = self.stored_sources().await?;
        let mut sources = match text {
            "" => select(all.clone(), &[])?,
            _ => selection::select(&all, text).into_iter().cloned().collect(),
        };
        if !text.is_empty()
            && sources
                .iter()
                .any(|source| source.subject.kind == SourceKind::Cluster)
        {
            return Err(Error::invalid(
                "restore the cluster's state with `shoal backup recover`, on a host that is in no swarm",
            ));
        }
        let name = match text.split_once('/') {
            Some((_, name)) if !sources.is_empty() => name,
            _ => text.trim_end_matches('/'),
        };
        let mut others: Vec<_> = data::sets(&self.state()?.unwrap_or_default())
            .into_iter()
            .map(of_services)
            .collect();
        let has_folders = sources.iter().any(|source| !source.subject.folders.is_empty());
        if !text.is_empty()
            && (sources
                .iter()
                .all(|source| source.subject.kind == SourceKind::Container)
                || has_folders)
        {
            others.extend(self.container_holders().await);
        }
        let is_member = |subject: &Subject| {
            subject
                .members
                .iter()
                .any(|member| member == name || format!("{member}.{}", subject.slot) == name)
        };
        let subjects = || {
            others
                .iter()
                .map(|set| &set.subject)
                .chain(sources.iter().map(|source| &source.subject))
        };
        let foreign = services::foreign_sources(&self.state()?.unwrap_or_default(), &all, text);
        let is_stack = !name.is_empty()
            && !subjects().any(is_member)
            && (!foreign.is_empty() || subjects().any(|subject| subject.stack == name));
        if is_stack {
            sources.extend(foreign.into_iter().cloned());
        }
        let is_meant = |set: &mut Holder| {
            let own = &set.subject;
            let is_saved = |source: &Source| {
                source.subject.node_id == own.node_id
                    && source.subject.slot == own.slot
                    && own.members.contains(&source.subject.owner)
            };
            set.name == name
                || is_member(own)
                || (is_stack && own.stack == name)
                || sources.iter().any(is_saved)
        };
        let mut sets: Vec<_> = others.extract_if(.., is_meant).collect();
        let item = (sources.is_empty() && sets.is_empty()).then(|| name.to_owned());
        if item.is_some() {
            sets.extend(others.extract_if(.., |set| has(&set.subject, name)));
            sources.extend(
                all.into_iter()
                    .filter(|source| has(&source.subject, name) || source.identities.contains_key(name)),
            );
        }
        Ok(Meaning {
            sources,
            sets,
            others,
            stack: is_stack.then(|| name.to_owned()),
            item,
        })
    }

    /// For a request with a path, the item of each mount includes its subpath.
    pub(super) async fn meaning_of(&self, request: &RestoreData) -> Result<Meaning> {
        let mut meaning = self.meaning(&request.name).await?;
        if request.path.is_empty() {
            return Ok(meaning);
        }
        let (state, nodes) = (self.state()?.unwrap_or_default(), self.nodes());
        for Holder { subject, mounts, .. } in &mut meaning.sets {
            let mut specs: Vec<shoal_api_types::mount::Mount> = Vec::new();
            for member in &subject.members {
                if subject.kind == SourceKind::Service {
                    specs.extend(
                        state
                            .service_named(member)
                            .iter()
                            .flat_map(|service| service.spec.task_template.mounts())
                            .cloned(),
                    );
                } else if let Some(node) = nodes.iter().find(|node| node.id == subject.node_id) {
                    let shown: ContainerInspect =
                        self.get(node, &format!("/containers/{member}/json")).await?;
                    specs.extend(shown.host_config.mounts.iter().cloned());
                }
            }
            for spec in specs {
                let is_same = |own: &&mut Mount| {
                    own.path == spec.target && (own.item == spec.source || own.item.starts_with('/'))
                };
                if let Some(options) = spec
                    .volume_options
                    .as_ref()
                    .filter(|options| !options.subpath.is_empty())
                    && let Some(own) = mounts.iter_mut().find(is_same)
                {
                    own.item += &format!("/{}", options.subpath);
                }
            }
        }
        Ok(meaning)
    }

    /// Of the nodes that respond.
    async fn container_holders(&self) -> Vec<Holder> {
        let services = &self.service_sets().unwrap_or_default();
        let requests = stream::iter(self.nodes())
            .map(|node| async move { self.container_sets(&node, services).await.unwrap_or_default() });
        let sets = requests.buffered(REQUESTS_MAX).concat().await.into_iter();
        sets.map(|set| Holder {
            subject: Subject {
                kind: SourceKind::Container,
                owner: set.name.clone(),
                members: set.members,
                stack: set.stack,
                node_id: set.node_id,
                node: set.node,
                volumes: [set.volumes, set.absent].concat(),
                folders: set.folders,
                ..Subject::default()
            },
            mounts: set.owners.into_iter().flat_map(|owner| owner.mounts).collect(),
            name: set.name,
        })
        .collect()
    }

    /// Empty for a node of an earlier release.
    pub(crate) async fn kept_on(&self, node: &ClusterNode) -> Result<Vec<KeptCopy>> {
        if !self.has_versions(&node.id) {
            return Ok(Vec::new());
        }
        let report = self
            .version_job(&node.id, VersionJob::ListKept)
            .await
            .map_err(api_error)?;
        let placed = |copy| KeptCopy {
            node_id: node.id.clone(),
            node: node.name.clone(),
            ..copy
        };
        Ok(report.versions.kept.into_iter().map(placed).collect())
    }

    /// At least one copy. Fails if a node that may have a part of the version does not respond. `only` names the one node to ask.
    pub(super) async fn kept_version(
        &self,
        name: &str,
        meaning: &Meaning,
        until: i64,
        only: Option<&str>,
    ) -> Result<Vec<KeptCopy>> {
        let mut nodes = self.nodes();
        nodes.retain(|node| only.is_none_or(|only| only == node.name || only == node.id));
        let requests = stream::iter(nodes).map(|node| async move {
            let listed = tokio::time::timeout(LIST_TIMEOUT, self.kept_on(&node)).await;
            (listed.ok().and_then(Result::ok), node)
        });
        let (mut copies, mut silent) = (Vec::new(), Vec::new());
        for (listed, node) in requests.buffered(REQUESTS_MAX).collect::<Vec<_>>().await {
            match listed {
                Some(all) => copies.extend(
                    all.into_iter()
                        .filter(|copy| copy.until == until && meaning.owns(copy)),
                ),
                None => silent.push(node),
            }
        }
        let may_have = |node: &&ClusterNode| {
            let mut own = meaning.sets.iter().filter(|set| set.subject.node_id == node.id);
            copies.is_empty() || own.any(|set| !copies.iter().any(|copy| has(&set.subject, &copy.name)))
        };
        match silent.iter().find(may_have) {
            Some(node) => Err(Error::unavailable(format!(
                "node {} does not respond, and may have this version or a part of it: wait for it, or name one service",
                node.name
            ))),
            None if copies.is_empty() => Err(Error::not_found(format!(
                "{name:.128} has no such version: see `shoal data ls {name:.128}`"
            ))),
            None => Ok(copies),
        }
    }

    pub(crate) async fn remove_version(&self, request: RemoveKept) -> Result<Vec<KeptCopy>> {
        let (until, node) = restoring::parse_kept_id(&request.version).filter(|_| !request.name.is_empty()).ok_or_else(|| {
            Error::invalid("give a name and a kept version, as `shoal data ls NAME` lists it; snapshots expire by shoal.backup.keep")
        })?;
        let meaning = self.meaning(&request.name).await?;
        let copies = self.kept_version(&request.name, &meaning, until, node).await?;
        // An id that a restore finds ambiguous must not delete both versions.
        if let Some(error) = of_kept(&meaning, copies.clone())
            .err()
            .filter(|error| error.class == Class::Conflict)
        {
            return Err(error);
        }
        for copy in &copies {
            let job = VersionJob::RemoveKept {
                until,
                names: vec![copy.name.clone()],
            };
            self.version_job(&copy.node_id, job).await.map_err(api_error)?;
        }
        Ok(copies)
    }

    /// Whether the node knows [`VersionJob`].
    pub(crate) fn has_versions(&self, node: &str) -> bool {
        let state = self.state().ok().flatten().unwrap_or_default();
        state
            .node(&node.into())
            .is_none_or(|node| node.description.feature_level() >= FeatureLevel::V8)
    }

    /// Runs a job that needs no repository.
    pub(super) async fn version_job(&self, node: &str, job: VersionJob) -> Result<JobReport, JobError> {
        self.jobs
            .run_on(
                node,
                Job {
                    repository: Default::default(),
                    operation: Operation::Versions(job),
                },
            )
            .await
    }
}

fn of_services(set: DataSet) -> Holder {
    let name = set.name();
    let (owner, slot) = set
        .policies
        .first()
        .map(|policy| (policy.service.clone(), policy.slot))
        .or(set.members.first().cloned())
        .unwrap_or_default();
    let all = [set.volumes, set.folders, set.missing].concat().into_iter();
    let (folders, volumes) = all.partition(|item| item.starts_with('/'));
    Holder {
        name,
        subject: Subject {
            owner,
            slot,
            members: set.members.into_iter().map(|(service, _)| service).collect(),
            stack: set.stack,
            node_id: set.node.map(|node| node.to_string()).unwrap_or_default(),
            volumes,
            folders,
            skipped: set.uncovered,
            ..Subject::default()
        },
        mounts: set
            .mounts
            .into_iter()
            .map(|mount| Mount {
                item: mount.data,
                path: mount.path,
                writes: mount.writes,
            })
            .collect(),
    }
}
