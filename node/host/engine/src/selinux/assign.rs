//! The labels of a new container, build step or sandbox.

use super::{Selinux, State};
use crate::error::{Result, invalid, system};
use crate::state::{MountRecord, Owner, Record};
use shoal_api_types::mount::MountType;
use shoal_node_core_host::binds;
use shoal_node_core_host::selinux::{Labels, Options, Sharing, free_level, label_option};
use shoal_node_drivers_runtime::selinux as kernel;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

pub(crate) const SERVICE_ID: &str = "com.docker.swarm.service.id";

impl Selinux {
    /// Labels a new container, and returns a warning for its client. `modes` has `z` or `Z` by destination, for a task's binds.
    /// The level is reserved until [`Selinux::release`].
    pub fn assign(
        &self,
        record: &mut Record,
        modes: &BTreeMap<String, String>,
        predecessor: Option<&Record>,
    ) -> Result<Option<String>> {
        if matches!(self.state, State::Absent) {
            return Ok(None);
        }
        let points = record.mounts.iter_mut().map(|mount| &mut mount.point);
        for point in points.filter(|point| point.kind == MountType::Bind) {
            if let Some(mode) = modes.get(&point.destination) {
                point.mode.clone_from(mode);
            } else if record
                .pod
                .as_ref()
                .is_some_and(|pod| pod.relabelled_mounts.contains(&point.destination))
            {
                point.mode = "Z".into();
            }
        }
        let Some(policy) = self.policy() else {
            return Ok(self.warn_if_requested(record));
        };
        record.selinux = self.choose(policy, record, predecessor)?;
        if record.selinux.is_some() {
            self.check_binds(record)?;
        }
        Ok(None)
    }

    /// Labels with a new level, unless `options` has one. It is reserved for `owner` until [`Selinux::release`].
    pub fn allocate(&self, owner: &str, options: &[String]) -> Result<Option<Labels>> {
        let Some(policy) = self.policy() else {
            return Ok(None);
        };
        let options = Options::parse(options).map_err(invalid)?;
        if options.context.disable {
            return Ok(None);
        }
        let labels = policy.at_level(&self.reserve_level(owner, None)?).with(&options);
        checked(labels).map(Some).inspect_err(|_| self.release(owner))
    }

    pub fn reserve(&self, owner: &str, labels: &Labels) {
        self.reserved
            .lock()
            .insert(owner.into(), (labels.level().into(), None));
    }

    pub fn release(&self, owner: &str) {
        self.reserved.lock().remove(owner);
    }

    fn choose(
        &self,
        policy: &Labels,
        record: &Record,
        predecessor: Option<&Record>,
    ) -> Result<Option<Labels>> {
        let options = Options::parse(&record.host.security_opt).map_err(invalid)?;
        // The host's message queues must keep their label.
        if options.context.disable || record.host.ipc_mode == "host" {
            return Ok(None);
        }
        let host = &record.host;
        let joined = [&host.ipc_mode, &host.pid_mode]
            .into_iter()
            .filter_map(|mode| self.find(mode.strip_prefix("container:")?));
        let mut partners: Vec<Option<Labels>> = match record.sandbox() {
            Some(sandbox) => vec![sandbox.selinux.clone()],
            None => joined.map(|other| other.selinux.clone()).collect(),
        };
        // It could not use what an unconfined partner shares.
        if partners.contains(&None) {
            return Ok(None);
        }
        let lenders = host
            .volumes_from
            .iter()
            .filter_map(|from| self.find(binds::parse_volumes_from(from).ok()?.0));
        let lent = Vec::from_iter(
            lenders
                .filter(|other| other.mounts.iter().any(is_private))
                .filter_map(|other| other.selinux.clone()),
        );
        partners.extend(lent.iter().map(|labels| Some(policy.at_level(labels.level()))));
        let partners = Vec::from_iter(partners.into_iter().flatten());
        // A recreate may be rolled back, and the old container then needs its files.
        let labels = match partners
            .first()
            .or(predecessor.and_then(|old| old.selinux.as_ref()))
        {
            Some(labels) => labels.with(&options),
            None => policy
                .at_level(&self.reserve_level(&record.id, sharing_service(record))?)
                .with(&options),
        };
        // Another level would take the lenders' files from them.
        let binding = if options.context.level.is_empty() {
            &partners
        } else {
            &lent
        };
        if let Some(other) = binding.iter().find(|other| other.level() != labels.level()) {
            return Err(invalid(format!(
                "cannot share namespaces or :Z mounts between the SELinux levels {} and {}: give the containers the same \
                 --security-opt label=level:LEVEL, or mount with :z",
                labels.level(),
                other.level()
            )));
        }
        checked(labels).map(Some)
    }

    /// Reserves a free level, or that of another task of `service`.
    fn reserve_level(&self, owner: &str, service: Option<&str>) -> Result<String> {
        let mut reserved = self.reserved.lock();
        let records = Vec::from_iter(
            self.registry
                .all()
                .iter()
                .map(|handle| handle.view().record.clone()),
        );
        let stored = records
            .iter()
            .filter_map(|record| Some((record.selinux.as_ref()?.level(), sharing_service(record))));
        let users = Vec::from_iter(
            reserved
                .values()
                .map(|(level, service)| (level.as_str(), service.as_deref()))
                .chain(stored),
        );
        let taken: HashSet<&str> = users.iter().map(|(level, _)| *level).collect();
        let of_sibling = users
            .iter()
            .find(|(_, other)| service.is_some() && *other == service);
        let level = of_sibling
            .map(|(level, _)| (*level).to_owned())
            .or_else(|| free_level(service.unwrap_or(owner), |level| taken.contains(level)))
            .ok_or_else(|| system("no pair of SELinux categories is free: remove unused containers"))?;
        reserved.insert(owner.into(), (level.clone(), service.map(String::from)));
        Ok(level)
    }

    fn find(&self, reference: &str) -> Option<Arc<Record>> {
        Some(self.registry.get(reference).ok()?.view().record.clone())
    }

    fn warn_if_requested(&self, record: &Record) -> Option<String> {
        let mut options = record
            .host
            .security_opt
            .iter()
            .filter_map(|option| label_option(option));
        // Volumes have `z` by default, and kubelet asks for a relabel of every pod's.
        let relabels = |mount: &MountRecord| {
            is_private(mount)
                || mount.point.kind == MountType::Bind && Sharing::of_mode(&mount.point.mode).is_some()
        };
        let requested = options.any(|option| option != "disable")
            || record.pod.is_none() && record.mounts.iter().any(relabels);
        if !requested || !kernel::is_enabled() {
            return None;
        }
        let warning = self.warning().unwrap_or_else(|| {
            "the SELinux options :z, :Z and label= have no effect: set selinux-enabled in the daemon's configuration".into()
        });
        // No client reads the warnings of a task or a pod.
        tracing::warn!(id = record.id, "{warning}");
        Some(warning)
    }
}

fn is_private(mount: &MountRecord) -> bool {
    Sharing::of_mode(&mount.point.mode) == Some(Sharing::Private)
}

/// The service of a task with a `:Z` bind. With a level for each task, a replica or an update would lock the running ones out.
fn sharing_service(record: &Record) -> Option<&str> {
    let shares = record.owner() == Owner::Cluster && record.mounts.iter().any(is_private);
    record
        .config
        .labels
        .get(SERVICE_ID)
        .filter(|_| shares)
        .map(String::as_str)
}

fn checked(labels: Labels) -> Result<Labels> {
    let unknown = [&labels.process, &labels.mount]
        .into_iter()
        .find(|label| !kernel::is_valid(label));
    match unknown {
        Some(label) => Err(invalid(format!(
            "invalid SELinux label {label}: the host's policy lacks its user, role, type or level; correct the label options"
        ))),
        None => Ok(labels),
    }
}
