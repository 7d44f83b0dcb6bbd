//! Chooses a version for each data set: a snapshot, a standby's copy or a kept one.

use super::Order;
use super::meaning::{Holder, Meaning, has, items};
use super::predecessor::{is_member, passed_over};
use crate::Scheduler;
use crate::progress::Progress;
use crate::store::select;
use shoal_api_backend::{Error, Result, Standbys};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    EMPTY_VERSION, KeptCopy, Origin, STANDBY_VERSION, Source, SourceKind, StoredSnapshot, Subject,
};
use shoal_api_types::swarm::PromoteRequest;
use shoal_node_core_backup::restoring;
use shoal_node_core_cluster::standby::is_copy_behind_backup;
use shoal_raft_objects::Standby;
use std::collections::BTreeSet;

/// One version of one data set.
pub(super) struct Choice {
    pub name: String,
    pub subject: Subject,
    pub origin: Origin,
    pub time: Timestamp,
    /// The volumes and folders to take from it.
    pub items: Vec<String>,
    /// Only this part of its one item.
    pub path: String,
    /// The node that has a standby's or a kept copy, or that can read the snapshot.
    pub node: String,
    pub backup: Option<Backup>,
}

pub(super) struct Backup {
    pub source: Source,
    pub snapshot: StoredSnapshot,
    pub latest: Option<StoredSnapshot>,
}

#[derive(Default)]
pub(super) struct Choices {
    pub chosen: Vec<Choice>,
    /// By service. The live data is lost, so its node has to be fenced.
    pub promotions: Vec<(String, PromoteRequest)>,
    /// By name: why a set has no files to restore.
    pub unavailable: Vec<(String, String)>,
    /// The snapshots that are a dump alone, which the user has to load.
    pub dumps: Vec<Choice>,
    pub failed: Vec<(String, Result<()>)>,
}

impl Choices {
    /// Drops the snapshots of the record's replica. With `is_covered`, a target that could not be read no longer matters.
    pub fn supersede(&mut self, order: &Order, record: &Standby, is_covered: bool) {
        let is_other = |name: &String| {
            !order
                .meaning
                .subjects()
                .any(|(own, subject)| own == name && is_member(record, subject))
        };
        self.chosen
            .retain(|choice| is_other(&choice.name) && !is_member(record, &choice.subject));
        self.unavailable.retain(|(name, _)| is_other(name));
        if is_covered {
            self.failed.retain(|(name, _)| is_other(name));
        }
    }
}

impl Scheduler {
    /// The versions to restore.
    pub(super) async fn choose(&self, order: &Order, progress: &Progress) -> Result<Choices> {
        let mut choices = self
            .versions(order, order.is_managed && order.is_whole(), progress)
            .await?;
        for dump in choices.chosen.extract_if(.., |choice| choice.items.is_empty()) {
            if order.is_managed {
                choices.dumps.push(dump);
                continue;
            }
            let why = format!(
                "its backup is a dump: save it with `shoal backup restore {0} -o FILE`, and load it with the database's own tool; \
                 `shoal data restore {0}` prints the steps",
                dump.name
            );
            choices.unavailable.push((dump.name, why));
        }
        self.spare_moved(order, &mut choices, progress).await?;
        if order.request.path.is_empty() && order.meaning.item.is_none() && !order.is_all() {
            self.spare_other_stacks(order, &mut choices.chosen, progress)?;
            self.warn_of_shared(order, &choices.chosen, progress).await?;
        }
        if order.request.discard_live
            && (!choices.promotions.is_empty() || choices.chosen.iter().any(|choice| choice.backup.is_none()))
        {
            return Err(Error::invalid(
                "--discard-live is only for snapshots: omit it, or choose one with --version",
            ));
        }
        Ok(choices)
    }

    /// A choice without items is a dump alone.
    pub(super) async fn versions(
        &self,
        order: &Order,
        may_promote: bool,
        progress: &Progress,
    ) -> Result<Choices> {
        let (request, mut choices) = (&order.request, Choices::default());
        let is_newest = request.version.is_empty() && request.at.is_none();
        if let Some((until, node)) = restoring::parse_kept_id(&request.version) {
            choices.chosen = of_kept(
                &order.meaning,
                self.kept_version(&request.name, &order.meaning, until, node)
                    .await?,
            )?;
        } else if request.version == EMPTY_VERSION {
            choices.chosen = of_empty(order)?;
        } else if request.version == STANDBY_VERSION {
            self.of_standbys(order, may_promote, &mut choices, progress)
                .await?;
            if choices.chosen.is_empty() && choices.promotions.is_empty() {
                return Err(Error::not_found(format!(
                    "{0} has no complete standby copy: see `shoal data ls {0}`",
                    request.name
                )));
            }
        } else {
            self.of_snapshots(order, &mut choices, progress).await?;
            if is_newest && may_promote {
                self.of_standbys(order, true, &mut choices, progress).await?;
                Box::pin(self.of_predecessors(order, &mut choices, progress)).await?;
            }
            if order.meaning.sources.is_empty() && choices.promotions.is_empty() && choices.chosen.is_empty()
            {
                return Err(match select(Vec::new(), std::slice::from_ref(&request.name)) {
                    Err(error) if !order.is_managed => error,
                    _ => Error::not_found(format!(
                        "{0:.128} is not backed up: `shoal data ls {0:.128}` lists what --version can choose",
                        request.name
                    )),
                });
            }
        }
        narrow(order, &mut choices)?;
        Ok(choices)
    }

    /// Unless the request names it, a standby's copy is only chosen if the live data is lost and no snapshot is newer.
    async fn of_standbys(
        &self,
        order: &Order,
        may_promote: bool,
        choices: &mut Choices,
        progress: &Progress,
    ) -> Result<()> {
        let is_requested = order.request.version == STANDBY_VERSION;
        let state = self.state()?.unwrap_or_default();
        let records = Vec::from_iter(state.standbys().iter().cloned());
        for record in records {
            if !is_requested && is_copy_behind_backup(&state, &record) {
                continue;
            }
            let is_own = |subject: &Subject| is_member(&record, subject);
            let set = order.meaning.sets.iter().find(|set| is_own(&set.subject));
            let whole = record
                .copy
                .iter()
                .chain(&record.former)
                .find_map(|copy| Some((&copy.node, copy.point.as_ref()?)));
            let (Some(Holder { name, subject, .. }), Some((node, point))) = (set, whole) else {
                continue;
            };
            let time = Timestamp::from_unix_nanos(point.taken_at.0.into());
            let request = PromoteRequest {
                slot: Some(subject.slot),
                epoch: Some(record.epoch),
                ..PromoteRequest::default()
            };
            let preview = PromoteRequest {
                dry_run: true,
                ..request.clone()
            };
            let is_lost = may_promote
                && self
                    .swarm
                    .manager_control()?
                    .promote(&subject.owner, preview)
                    .await
                    .is_ok_and(|preview| !preview.lossless);
            let is_up = |id: &str| self.nodes().iter().any(|node| node.id == id && !node.down);
            let is_stranded = may_promote && !is_up(record.owner.as_str()) && is_up(node.as_str());
            // A standby has no host folders.
            let is_lacking = |item: &String| !record.volumes.contains(item);
            let mut rest = Choices::default();
            if is_requested && is_stranded && items(subject).any(is_lacking) {
                self.of_snapshots(order, &mut rest, progress).await?;
                rest.chosen.retain_mut(|choice| {
                    choice.items.retain(is_lacking);
                    is_own(&choice.subject) && !choice.items.is_empty()
                });
                choices.failed.append(&mut rest.failed);
            }
            let snapshot = choices
                .chosen
                .iter()
                .find(|choice| is_own(&choice.subject) && !choice.items.is_empty());
            // A copy from before a restore has the data that the user has replaced.
            let is_newer =
                snapshot.is_none_or(|snapshot| snapshot.time <= time && point.epoch >= record.replaced);
            let has_all = rest.chosen.is_empty()
                && snapshot.is_none_or(|snapshot| !snapshot.items.iter().any(is_lacking));
            if is_stranded
                && is_newer
                && !has_all
                && let Some(Choice {
                    origin: Origin::Snapshot(id),
                    time: saved,
                    ..
                }) = snapshot
            {
                return Err(Error::conflict(format!(
                    "the standby copy of {name} is newer than its snapshot, but has only {}. Choose:\n  \
                     shoal data restore {name} --version standby     # that of {}, and the rest from the snapshot\n  \
                     shoal data restore {name} --version {id:.8}    # everything of {}",
                    record.volumes.join(", "),
                    Timestamp::from_unix(time.seconds, 0),
                    Timestamp::from_unix(saved.seconds, 0),
                )));
            }
            let is_elsewhere =
                !is_requested && order.node.as_ref().is_some_and(|other| other.id != node.as_str());
            let is_refused = !is_lost && !is_up(record.owner.as_str());
            let host = self.node_name(node.as_str());
            if !is_requested
                && is_newer
                && snapshot.is_some()
                && !host.is_empty()
                && (is_refused || (is_lost && is_elsewhere))
            {
                let obstacle = match is_refused {
                    true if is_stranded => {
                        format!("it cannot be promoted: see `shoal service standby {name}`")
                    }
                    true => "that node is down: bring it back, and repeat the command".to_owned(),
                    false => "it can only be promoted there: omit --node, and move the service afterwards"
                        .to_owned(),
                };
                let why = format!(
                    "the standby copy of {name} on {host} is newer than its snapshot, but {obstacle}"
                );
                return Err(passed_over(name, &why, snapshot));
            }
            if is_lost && is_newer && has_all && !is_elsewhere {
                // The records tell that a target which cannot be read has nothing better.
                let is_covered = order
                    .meaning
                    .sources
                    .iter()
                    .filter(|source| is_own(&source.subject))
                    .all(|source| {
                        source.last.as_ref().is_none_or(|last| last.time <= time)
                            && !items(&source.subject).any(is_lacking)
                    });
                choices.supersede(order, &record, is_covered && point.epoch >= record.replaced);
                choices.promotions.push((subject.owner.clone(), request));
            } else if is_requested {
                choices.chosen.push(Choice {
                    name: name.clone(),
                    subject: subject.clone(),
                    origin: Origin::Standby(record.id.to_string()),
                    time,
                    items: record.volumes.clone(),
                    path: String::new(),
                    node: node.to_string(),
                    backup: None,
                });
                // It follows the first step to the standby's node.
                choices.chosen.append(&mut rest.chosen);
            }
        }
        Ok(())
    }
}

/// [`narrow`] leaves the one directory that the request names.
fn of_empty(order: &Order) -> Result<Vec<Choice>> {
    let all = order.meaning.sets.iter().map(|set| Choice {
        name: set.name.clone(),
        subject: set.subject.clone(),
        origin: Origin::Empty,
        time: crate::now(),
        items: items(&set.subject).cloned().collect(),
        path: String::new(),
        node: set.subject.node_id.clone(),
        backup: None,
    });
    let all: Vec<_> = all.filter(|choice| !choice.items.is_empty()).collect();
    match all.is_empty() {
        true => Err(Error::not_found(format!(
            "{:.128} has no volume or host folder: see `shoal data ls`",
            order.request.name
        ))),
        false => Ok(all),
    }
}

/// Fails with a conflict if the copies are different versions of one set.
pub(super) fn of_kept(meaning: &Meaning, mut copies: Vec<KeptCopy>) -> Result<Vec<Choice>> {
    // A standby's or an outdated copy may have the same time as the live data, which is newer.
    let rank = |copy: &KeptCopy| (!copy.reason.is_empty(), copy.reason != KeptCopy::OUTDATED);
    let best = copies.iter().map(rank).max();
    copies.retain(|copy| Some(rank(copy)) == best);
    let mut all: Vec<Choice> = Vec::new();
    for copy in &copies {
        // A set that is on another node has moved, unless that node has its own copy.
        let may_own = |subject: &Subject| {
            subject.node_id == copy.node_id
                || (subject.kind == SourceKind::Service
                    && !copies
                        .iter()
                        .any(|other| other.name == copy.name && other.node_id == subject.node_id))
        };
        let mut owners: Vec<_> = meaning
            .subjects()
            .filter(|(_, subject)| has(subject, &copy.name) && may_own(subject))
            .collect();
        owners.sort_by_key(|(_, subject)| subject.node_id != copy.node_id);
        let (name, subject) = match owners.first() {
            Some((name, first))
                if first.node_id != copy.node_id
                    && owners.iter().any(|(_, other)| other.slot != first.slot) =>
            {
                return Err(Error::invalid(format!(
                    "several replicas have a volume {}: name one, such as {name}",
                    copy.name
                )));
            }
            Some((name, subject)) => ((*name).clone(), (*subject).clone()),
            None => (
                copy.name.clone(),
                Subject {
                    kind: SourceKind::Container,
                    stack: copy.stack.clone(),
                    node_id: copy.node_id.clone(),
                    ..Subject::default()
                },
            ),
        };
        match all
            .iter_mut()
            .find(|choice| choice.name == name && choice.subject == subject)
        {
            Some(choice) if choice.node != copy.node_id => {
                let rivals = copies
                    .iter()
                    .filter(|other| other.name == copy.name || choice.items.contains(&other.name));
                let ids =
                    BTreeSet::from_iter(rivals.map(|one| restoring::kept_id_on(&one.version(), &one.node)));
                return Err(Error::conflict(format!(
                    "several nodes have kept data of {name} at that time, and it may differ: use --version {}",
                    Vec::from_iter(ids).join(" or ")
                )));
            }
            Some(choice) => choice.items.push(copy.name.clone()),
            None => all.push(Choice {
                name,
                subject,
                origin: Origin::Kept(copy.until),
                time: Timestamp::from_unix(copy.until, 0),
                items: vec![copy.name.clone()],
                path: copy.path.clone(),
                node: copy.node_id.clone(),
                backup: None,
            }),
        }
    }
    Ok(all)
}

/// Leaves only the volume, folder or path that the request names.
fn narrow(order: &Order, choices: &mut Choices) -> Result<()> {
    let (request, meaning) = (&order.request, &order.meaning);
    let saved = BTreeSet::from_iter(choices.chosen.iter().flat_map(|choice| choice.items.clone()));
    let is_named = |item: &&String| saved.contains(*item) || !meaning.sources.is_empty();
    let mut only = meaning
        .item
        .as_ref()
        .filter(is_named)
        .map(|item| (item.clone(), None));
    if !request.path.is_empty() && !saved.is_empty() {
        let candidates = only.map_or_else(|| Vec::from_iter(saved.iter().cloned()), |(item, _)| vec![item]);
        let mounts: Vec<_> = meaning.sets.iter().flat_map(|set| set.mounts.clone()).collect();
        let (item, rest) = restoring::locate(&request.path, &candidates, &mounts).map_err(Error::invalid)?;
        only = Some((item, Some(rest)));
    }
    let Some((item, path)) = only.filter(|_| !saved.is_empty()) else {
        return Ok(());
    };
    choices.chosen.retain(|choice| choice.items.contains(&item));
    choices
        .chosen
        .dedup_by(|a, b| a.subject.node_id == b.subject.node_id);
    let needs = |name: &String| {
        meaning
            .subjects()
            .any(|(own, subject)| own == name && items(subject).any(|other| *other == item))
    };
    choices.unavailable.retain(|(name, _)| needs(name));
    choices.failed.retain(|(name, _)| needs(name));
    match &mut choices.chosen[..] {
        [] => Err(Error::not_found(format!(
            "this version does not have {item}: see `shoal data ls {}`",
            request.name
        ))),
        [choice] => {
            choice.items = vec![item];
            choice.path = path.unwrap_or(std::mem::take(&mut choice.path));
            Ok(())
        }
        [first, ..] => Err(Error::invalid(format!(
            "several nodes have {item}: name one replica or container, such as {}",
            first.name
        ))),
    }
}
