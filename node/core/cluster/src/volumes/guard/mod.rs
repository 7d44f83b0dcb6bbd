//! Refuses a change that takes a stack's or a strict service off its data, or gives that data a second server.
//!
//! The specs and records show what is at stake. The nodes are asked only then, because data without files needs no guard.
//! `core/host::data` has the rule for an image's `VOLUME`s, which managers do not know.

mod directories;
mod generated;
mod images;
mod leaving;
mod mounts;
mod removed;
mod replicas;
mod servers;

pub use images::successors;
pub(crate) use leaving::rollback_obstacle;
pub(crate) use removed::layout;
pub use replicas::DERIVED_SHARING;
pub(crate) use servers::is_copy;
pub use servers::{Sharing, undeclared_sharing};

use super::records;
use super::survey::Reports;
use shoal_api_types::swarm::VolumeFinding;
use shoal_node_core_host::data::{Location, is_guarded};
use shoal_node_core_host::project_files::of_mount;
use shoal_raft_objects::{CopyState, FolderQuery, NodeId, ServiceSpec, Time, VolumeQuery};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

pub struct Guard<'a> {
    state: &'a State,
    specs: &'a [ServiceSpec],
    /// With the name of the changed service.
    risks: Vec<(&'a str, Risk)>,
}

/// A refusal that applies if one node's copy has files.
struct Risk {
    data: Location,
    node: NodeId,
    evidence: Evidence,
    /// Other data. The refusal applies only if symbolic links or a `device` lead both to the same files.
    alias: Option<Location>,
    /// A service gets one refusal for each subject.
    subject: String,
    message: String,
}

#[derive(PartialEq)]
enum Evidence {
    Files,
    /// Network storage does not count.
    LocalFiles,
    /// The merge of these project files would skip some.
    Skipped(String),
}

impl<'a> Guard<'a> {
    /// False for a new service that no state could make the guard refuse, so `state` need not be current. If it lacks a service
    /// of this name that exists, the creation fails anyway.
    pub fn applies(state: &State, spec: &ServiceSpec) -> bool {
        is_guarded(&spec.labels)
            || spec.task_template.mounts().next().is_some()
            || state.service_named(&spec.name).is_some()
    }

    /// `specs` are about to be written, after the removal of the services `pruned`.
    pub fn new(state: &'a State, wall: Time, specs: &'a [ServiceSpec], pruned: &[String]) -> Self {
        let mut risks = servers::risks(state, wall, specs, pruned);
        for spec in specs {
            let own = leaving::risks(state, spec, specs, pruned).into_iter();
            let own = own.chain(replicas::risks(state, spec, pruned));
            risks.extend(own.map(|risk| (spec.name.as_str(), risk)));
        }
        risks.retain(|(_, risk)| {
            records::get(state, risk.data.split().0, &risk.node)
                .is_none_or(|copy| !matches!(copy.state, CopyState::Released | CopyState::Outdated))
        });
        Self { state, specs, risks }
    }

    /// For specs that are a whole file: also refuses the rename of a service that was removed earlier.
    pub fn add_removed_services(&mut self) {
        for spec in self.specs {
            let own = leaving::of_removed(self.state, spec, self.specs).into_iter();
            self.risks.extend(own.map(|risk| (spec.name.as_str(), risk)));
        }
    }

    /// Also refuses changed project files that their volume would not take.
    pub fn add_project_files(&mut self) {
        for spec in self.specs {
            let old = self.state.service_named(&spec.name);
            for mount in spec.task_template.mounts() {
                let (Some(files), Some(data)) = (of_mount(mount), mounts::locate(mount, &mount.source))
                else {
                    continue;
                };
                let mut had = old.iter().flat_map(|old| old.spec.task_template.mounts());
                if had.any(|had| had.target == mount.target && of_mount(had).as_ref() == Some(&files)) {
                    continue;
                }
                for copy in
                    records::named(self.state, &mount.source).filter(|copy| copy.state == CopyState::Current)
                {
                    let message = format!(
                        "the project's changes would not reach {}, where tasks have changed the same files: copy yours into \
                         the task first (`shoal cp`), or pass --skip-conflicting-files to keep the task's",
                        mount.target
                    );
                    let risk = Risk {
                        data: data.clone(),
                        node: copy.node.clone(),
                        evidence: Evidence::Skipped(files.to_string()),
                        alias: None,
                        subject: mount.target.clone(),
                        message,
                    };
                    self.risks.push((&spec.name, risk));
                }
            }
        }
    }

    /// The query for [`Guard::nodes`]; None if nothing is at stake.
    pub fn query(&self) -> Option<VolumeQuery> {
        let all = self
            .risks
            .iter()
            .flat_map(|(_, risk)| risk.alias.iter().chain([&risk.data]));
        let names: BTreeSet<&str> = all.map(|data| data.split().0).collect();
        let mut folders: Vec<_> = self.risks.iter().filter_map(|(_, risk)| risk.folder()).collect();
        folders.dedup();
        (!names.is_empty()).then(|| VolumeQuery {
            names: names.into_iter().map(str::to_owned).collect(),
            folders,
            ..VolumeQuery::default()
        })
    }

    pub fn nodes(&self) -> BTreeSet<&NodeId> {
        self.risks.iter().map(|(_, risk)| &risk.node).collect()
    }

    pub fn refusals(&self, reports: &Reports) -> Vec<VolumeFinding> {
        let mut all = BTreeMap::new();
        for (service, risk) in &self.risks {
            if let Some(message) = risk.refusal(self.state, reports) {
                all.entry((service, &risk.subject)).or_insert(VolumeFinding {
                    service: (*service).into(),
                    message,
                });
            }
        }
        all.into_values().collect()
    }
}

impl Risk {
    fn folder(&self) -> Option<FolderQuery> {
        let (volume, subpath) = self.data.split();
        (!subpath.is_empty()).then(|| FolderQuery {
            volume: volume.into(),
            subpath: subpath.into(),
            seed: match &self.evidence {
                Evidence::Skipped(seed) => seed.clone(),
                _ => String::new(),
            },
        })
    }

    fn refusal(&self, state: &State, reports: &Reports) -> Option<String> {
        let (name, query) = (self.data.split().0, self.folder());
        let (record, report) = (records::get(state, name, &self.node), reports.get(&self.node));
        let found = report.into_iter().flatten().find(|found| found.name == name);
        let mut message = self.message.clone();
        if let Some(alias) = &self.alias {
            let other = report?
                .iter()
                .find(|other| other.name == alias.split().0 && !other.empty)?;
            let own = Location::of(&other.real_path)?.join(alias.split().1);
            let theirs = Location::of(&found?.real_path)?.join(self.data.split().1);
            message = format!(
                "{alias} has the files of {}; {message}",
                own.overlap(&theirs)?.as_str()
            );
        }
        let mut folders = found.iter().flat_map(|found| &found.folders);
        let files = folders
            .find(|folder| Some(&folder.query) == query.as_ref())
            .map(|folder| &folder.files);
        if let Evidence::Skipped(_) = self.evidence {
            let files = files.filter(|files| !files.is_empty())?;
            return Some(format!("{}: {}", files.join(", "), self.message));
        }
        let (has_files, is_external) = match (found, record) {
            (Some(found), _) => (
                !found.empty && files.is_none_or(|files| !files.is_empty()),
                found.external,
            ),
            // Its disk may not be mounted.
            (None, Some(copy)) if report.is_some() => (copy.missing, false),
            (None, Some(copy)) => (
                !copy.empty && copy.state != CopyState::Removed,
                copy.state == CopyState::External,
            ),
            (None, None) => (report.is_none(), false),
        };
        (has_files && !(is_external && self.evidence == Evidence::LocalFiles)).then_some(message)
    }
}

fn node_name<'a>(state: &'a State, node: &NodeId) -> &'a str {
    state
        .node(node)
        .map_or("a removed node", |node| node.display_name())
}
