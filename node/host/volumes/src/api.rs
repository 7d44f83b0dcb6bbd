//! `docker volume …`.

use super::plugin::Seen;
use super::table::{self, ANONYMOUS, LOCAL, VolumeRequest, VolumeTable};
use crate::error::{Error, Result, blocking};
use crate::host_paths::HostPaths;
use crate::prune::{IsDetached, ServiceVolumes};
use async_trait::async_trait;
use parking_lot::RwLock;
use shoal_api_backend as api;
use shoal_api_types::volume::*;
use shoal_api_types::{Dict, Filters, Slice};
use shoal_node_core_host::labels::{self, Place};
use shoal_node_core_host::patterns::Patterns;
use shoal_node_core_host::restrictions::{self, Restrictions};
use shoal_node_drivers_volumes::Mark;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone)]
pub struct Volumes {
    pub(super) table: VolumeTable,
    pub(super) host_paths: HostPaths,
    pub(super) services: Arc<RwLock<Option<Arc<dyn ServiceVolumes>>>>,
    pub(super) is_detached: Arc<RwLock<Option<IsDetached>>>,
    restrictions: Option<Arc<Restrictions>>,
}

impl Volumes {
    pub fn new(table: VolumeTable) -> Self {
        Volumes {
            table,
            host_paths: HostPaths::default(),
            services: Arc::default(),
            is_detached: Arc::default(),
            restrictions: None,
        }
    }

    pub fn with_restrictions(self, restrictions: Option<Restrictions>) -> Self {
        Volumes {
            restrictions: restrictions.map(Arc::new),
            ..self
        }
    }

    pub fn table(&self) -> &VolumeTable {
        &self.table
    }

    /// The volumes that are neither anonymous nor locked by a move, as far as they are known without asking a plugin.
    pub fn named(&self) -> Vec<Volume> {
        let all = self.table.list();
        let named = all
            .iter()
            .filter(|volume| !volume.labels.contains_key(ANONYMOUS) && !self.table.is_locked(&volume.name));
        named.map(|volume| self.show(volume)).collect()
    }

    /// The names of the locked volumes that promotions have set aside.
    pub fn retired(&self) -> Vec<String> {
        self.table.retired()
    }

    /// Changes with [`Self::named`]: at once for a move or a restore, otherwise within a second.
    pub fn changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.table.locks.changed.subscribe()
    }

    fn show(&self, volume: &table::Volume) -> Volume {
        let dict = |map: &BTreeMap<String, String>, sent: bool| match map.is_empty() && !sent {
            true => Dict::nil(),
            false => map.clone().into(),
        };
        let locked = |why: &str| BTreeMap::from([("Locked".to_owned(), serde_json::Value::from(why))]).into();
        Volume {
            created_at: volume.created_at.parse().unwrap_or_default(),
            driver: volume.driver.clone(),
            labels: dict(&volume.labels, volume.sent.labels),
            mountpoint: volume.mountpoint.clone(),
            name: volume.name.clone(),
            options: dict(&volume.options, volume.sent.options),
            status: match self.table.mark(&volume.name) {
                Some(Mark::Incoming(_)) => locked("incoming"),
                Some(mark) if mark.is_retired() => locked("retired"),
                Some(Mark::Outgoing(_)) => locked("outgoing"),
                _ => Dict::nil(),
            },
            scope: LOCAL.into(),
            ..Volume::default()
        }
    }

    /// With what a plugin knows of it.
    async fn show_all(&self, volume: &table::Volume) -> Volume {
        let mut shown = self.show(volume);
        if volume.driver != LOCAL {
            let foreign = self.table.foreign();
            shown.scope = foreign.scope(&volume.driver).await;
            if let Some(seen) = foreign.look(&volume.name, &volume.driver).await {
                complete(&mut shown, seen);
            }
        }
        shown
    }

    /// How many containers use it.
    fn users(&self, name: &str) -> usize {
        let mounters = self
            .table
            .containers_with(name)
            .into_iter()
            .map(|user| user.mounts.container);
        std::collections::BTreeSet::from_iter(mounters.chain(self.table.binders_of(name))).len()
    }

    /// With sizes, for `docker system df`. Blocks.
    pub fn measured(&self) -> Vec<Volume> {
        let signed = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        let mut out = Vec::new();
        for volume in self.table.driver().list() {
            // A device or a network share takes no space in the data root, and walking it may take hours.
            if self.table.driver().is_mount(&volume.name) {
                continue;
            }
            let volume = table::Volume::from(volume);
            let mut shown = self.show(&volume);
            shown.usage_data = Some(VolumeUsage {
                ref_count: signed(self.users(&volume.name) as u64),
                size: signed(self.table.driver().usage(&volume.name).unwrap_or(0)),
            });
            out.push(shown);
        }
        out
    }

    /// What plugins keep: ours, and what else they list. With warnings for the client.
    async fn others(&self, ours: &[&table::Volume]) -> (Vec<Volume>, Vec<String>) {
        let (listed, mut warnings) = self.table.foreign().list().await;
        let mut scopes: BTreeMap<String, String> = BTreeMap::new();
        let mut out: Vec<Volume> = ours.iter().map(|v| self.show(v)).collect();
        for (driver, seen) in listed {
            match out.iter_mut().find(|v| v.name == seen.name && v.driver == driver) {
                Some(shown) => complete(shown, seen),
                None if self.table.get(&seen.name).is_ok() => {
                    warnings.push(format!(
                        "volume {} of driver {driver} is hidden by another volume with the same name",
                        seen.name
                    ));
                }
                None => {
                    let mut shown = Volume {
                        name: seen.name.clone(),
                        driver,
                        scope: LOCAL.into(),
                        ..Volume::default()
                    };
                    complete(&mut shown, seen);
                    out.push(shown);
                }
            }
        }
        for shown in &mut out {
            if !scopes.contains_key(&shown.driver) {
                let scope = self.table.foreign().scope(&shown.driver).await;
                scopes.insert(shown.driver.clone(), scope);
            }
            shown.scope = scopes[&shown.driver].clone();
        }
        (out, warnings)
    }
}

fn complete(shown: &mut Volume, seen: Seen) {
    shown.mountpoint = seen.mountpoint;
    if let Some(created) = seen.created_at {
        shown.created_at = created.parse().unwrap_or_default();
    }
    if let Some(status) = seen.status {
        shown.status = status.into();
    }
}

#[async_trait]
impl api::Volumes for Volumes {
    fn data(&self) -> Result<&dyn api::VolumeData> {
        Ok(&self.table)
    }

    async fn list(&self, filters: Filters) -> Result<VolumeListResponse> {
        let dangling = filters
            .get_bool("dangling")
            .map_err(|v| Error::invalid(format!("invalid filter 'dangling=[{v}]'")))?;
        let names = Patterns::of(&filters, "name");
        let passes = |volume: &Volume| {
            let label = |key: &str| volume.labels.get(key).map(String::as_str);
            names.find_in(&volume.name)
                && filters.matches("driver", &volume.driver)
                && filters.matches_labels("label", label)
                && dangling.is_none_or(|d| d == (self.users(&volume.name) == 0))
        };
        let ours = self.table.list();
        let (local, others): (Vec<_>, Vec<_>) = ours.iter().partition(|v| v.driver == LOCAL);
        let mut volumes: Vec<Volume> = local.into_iter().map(|v| self.show(v)).collect();
        let (others, warnings) = self.others(&others).await;
        volumes.extend(others);
        volumes.retain(passes);
        Ok(VolumeListResponse {
            volumes,
            warnings: Slice((!warnings.is_empty()).then_some(warnings)),
        })
    }

    async fn inspect(&self, name: &str) -> Result<Volume> {
        Ok(self.show_all(&self.table.find(name).await?).await)
    }

    async fn create(&self, request: VolumeCreateRequest) -> Result<Volume> {
        if let (Some(own), Some(options)) = (&self.restrictions, &request.driver_opts.0)
            && let Some(why) = restrictions::message(own.against_volume(&request.driver, options))
        {
            return Err(Error::invalid(format!("create {}: {why}", request.name)));
        }
        let mut wanted = VolumeRequest::new(request.driver, request.labels, request.driver_opts);
        let name = match request.name.as_str() {
            "" => {
                wanted.labels.insert(ANONYMOUS.into(), String::new());
                crate::new_id()
            }
            name => name.to_string(),
        };
        let stored = self
            .table
            .get(&name)
            .map(|volume| volume.labels)
            .unwrap_or_default();
        labels::check(Place::Volume, &wanted.labels, &stored).map_err(Error::invalid)?;
        let (volume, _) = self.table.create(&name, wanted).await?;
        let mut shown = self.show(&volume);
        if volume.driver != LOCAL {
            shown.scope = self.table.foreign().scope(&volume.driver).await;
        }
        Ok(shown)
    }

    async fn remove(&self, name: &str, force: bool) -> Result<()> {
        if self.table.is_locked(name) {
            if !force && self.table.is_retired(name) {
                return Err(Error::conflict(format!(
                    "remove {name}: volume may hold writes that the promoted standby copy lacks; `shoal volume backup` saves it, and --force removes it"
                )));
            }
            if !force || self.table.sessions.is_active(name) {
                return Err(Error::conflict(format!(
                    "remove {name}: volume is locked by a move; --force removes it from a minute after the move's last step"
                )));
            }
            let turn = self.table.changing.clone().lock_owned().await;
            let (table, name) = (self.table.clone(), name.to_owned());
            return blocking(move || {
                let _turn = turn;
                table.remove_locked(&name)
            })
            .await;
        }
        match self.table.remove_unused(name, "").await {
            Err(e) if force && e.class != api::Class::Conflict => {
                // As in Docker, force is the way to get rid of a volume whose plugin is gone or broken.
                if self.table.foreign().get(name).is_some() {
                    self.table.foreign().forget(name)?;
                }
                if e.class == api::Class::NotFound {
                    Ok(())
                } else {
                    Err(e)
                }
            }
            done => done,
        }
    }

    async fn unused(&self) -> Result<Vec<String>> {
        let mut all = Filters::new();
        all.add("all", "true");
        let (unneeded, _) = self.select_unneeded(&all).await?;
        Ok(unneeded.into_iter().map(|volume| volume.name).collect())
    }

    async fn prune(&self, filters: Filters) -> Result<VolumePruneReport> {
        self.remove_unneeded(&filters).await
    }
}
