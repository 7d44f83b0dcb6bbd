//! The volumes that there are, and who uses them. Only this makes and removes volumes, one change at a time.

use super::locks::Locks;
use super::mounted::Users;
use super::plugin::{Foreign, Known};
use super::transfer::Sessions;
use super::view::View;
use crate::blocking::blocking;
use crate::error::{Result, conflict, failed, internal, invalid, not_found, rejected};
use crate::events::Events;
use crate::state::{Handle, MountRecord, Registry};
use rustix::fs::OFlags;
use shoal_api_types::Dict;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::binds;
use shoal_node_drivers_shim::Rootfs;
use shoal_node_drivers_volumes::{Sent, Volumes as Driver};
use shoal_node_os::layers::Layers;
use shoal_node_os::root;
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Docker marks the volumes that nobody named.
pub const ANONYMOUS: &str = "com.docker.volume.anonymous";

#[derive(Clone)]
pub struct VolumeTable {
    driver: Driver,
    foreign: Foreign,
    users: Users,
    pub(super) registry: Registry,
    events: Events,
    /// Volumes that a container being made is about to use: (volume, container).
    pub(super) pending: Arc<parking_lot::Mutex<Vec<(String, String)>>>,
    pub(super) changing: Arc<Mutex<()>>,
    pub(super) locks: Arc<Locks>,
    pub(super) sessions: Arc<Sessions>,
}

/// The driver of volumes that are directories of ours.
pub const LOCAL: &str = "local";

/// A volume, whoever keeps it.
#[derive(Clone, Debug)]
pub struct Volume {
    pub name: String,
    pub driver: String,
    /// RFC 3339; empty where only a plugin knows.
    pub created_at: String,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    /// Empty where only a plugin knows.
    pub mountpoint: String,
    /// Whether a task that asks for other options is refused.
    pub checks_options: bool,
    pub sent: Sent,
}

impl From<shoal_node_drivers_volumes::Volume> for Volume {
    fn from(volume: shoal_node_drivers_volumes::Volume) -> Volume {
        Volume {
            mountpoint: volume.mountpoint.to_string_lossy().into_owned(),
            name: volume.name,
            driver: LOCAL.into(),
            created_at: volume.created_at,
            labels: volume.labels,
            options: volume.options,
            checks_options: volume.checks_options,
            sent: volume.sent,
        }
    }
}

/// What a container wants of a volume that it may have to make.
#[derive(Clone, Debug, Default)]
pub struct VolumeRequest {
    /// Empty is any: the one that has it, or `local`.
    pub driver: String,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    pub sent: Sent,
}

impl VolumeRequest {
    pub fn new(driver: String, labels: Dict<String>, options: Dict<String>) -> Self {
        VolumeRequest {
            driver,
            sent: Sent {
                labels: !labels.is_nil(),
                options: !options.is_nil(),
            },
            labels: labels.into_map(),
            options: options.into_map(),
        }
    }
}

/// A volume that gets what the image has at its place, if it is empty.
#[derive(Clone, Debug)]
pub struct Fill {
    pub volume: String,
    /// The directory in it that is mounted; empty is all of it.
    pub subpath: String,
    /// In the image.
    pub path: String,
}

impl VolumeTable {
    pub(crate) fn new(driver: Driver, foreign: Foreign, registry: Registry, events: Events) -> Self {
        VolumeTable {
            driver,
            foreign,
            users: Users::default(),
            registry,
            events,
            pending: Arc::default(),
            changing: Arc::default(),
            locks: Arc::default(),
            sessions: Arc::default(),
        }
    }

    pub fn driver(&self) -> &Driver {
        &self.driver
    }

    pub(super) fn foreign(&self) -> &Foreign {
        &self.foreign
    }

    pub(super) fn users(&self) -> &Users {
        &self.users
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.driver.path(name).unwrap_or_default()
    }

    pub fn get(&self, name: &str) -> Result<Volume> {
        match self.foreign.get(name) {
            Some(known) => Ok(foreign(name, known)),
            None => self.driver.get(name).map(Volume::from).map_err(error),
        }
    }

    /// The same, after asking the drivers of others: they may have what another host made, and have lost what we made.
    pub async fn find(&self, name: &str) -> Result<Volume> {
        if self.foreign.get(name).is_none()
            && let Ok(local) = self.driver.get(name)
        {
            return Ok(local.into());
        }
        match self.foreign.lookup(name).await? {
            Some(known) => Ok(foreign(name, known)),
            None => self.get(name),
        }
    }

    /// Of ours, whoever keeps them.
    pub fn list(&self) -> Vec<Volume> {
        let local = self.driver.list().into_iter().map(Volume::from);
        let others = self
            .foreign
            .all()
            .into_iter()
            .map(|(name, known)| foreign(&name, known));
        local.chain(others).collect()
    }

    /// Makes it, or answers the one that is there and whether it is new.
    pub async fn create(&self, name: &str, mut request: VolumeRequest) -> Result<(Volume, bool)> {
        let local = matches!(request.driver.as_str(), "" | LOCAL);
        if local {
            binds::volume_name(name).map_err(|e| invalid(format!("create {name}: {e}")))?;
        } else {
            let found = self.foreign.find(&request.driver).await;
            request.driver = found.map_err(|e| e.context(format!("create {name}")))?;
        }
        // A name that nobody has chosen is nobody else's.
        if (request.driver != LOCAL || self.foreign.get(name).is_some())
            && !request.labels.contains_key(ANONYMOUS)
            && let Ok(found) = self.find(name).await
            && found.driver != LOCAL
            && request.driver.is_empty()
        {
            self.foreign.adopt(name, &found.driver)?;
        }
        let _turn = self.changing.lock().await;
        if let Ok(volume) = self.get(name) {
            if !request.driver.is_empty() && request.driver != volume.driver {
                return Err(conflict(format!(
                    "create {name}: driver '{}' already has volume '{name}': volume name must be unique",
                    volume.driver
                )));
            }
            return Ok((volume, false));
        }
        let driver_name = if local {
            LOCAL.to_string()
        } else {
            request.driver.clone()
        };
        let volume = if local {
            let (driver, owned) = (self.driver.clone(), name.to_string());
            let made = move || {
                driver
                    .create(&owned, request.labels, request.options, request.sent)
                    .map_err(error)
            };
            Volume::from(blocking(made).await?)
        } else {
            let known = Known {
                driver: request.driver,
                labels: request.labels,
                options: request.options,
                checks_options: false,
                sent: request.sent,
            };
            let made = self.foreign.create(name, known.clone()).await;
            made.map_err(|e| e.context(format!("create {name}")))?;
            foreign(name, known)
        };
        self.emit("create", name, &driver_name);
        Ok((volume, true))
    }

    /// For a container that is being made: there when this returns, and not removed before the container is known.
    pub(crate) async fn ensure(
        &self,
        name: &str,
        mut request: VolumeRequest,
        anonymous: bool,
        container: &str,
    ) -> Result<(Volume, bool)> {
        self.pending.lock().push((name.into(), container.into()));
        if anonymous {
            request.labels.insert(ANONYMOUS.into(), String::new());
        }
        self.create(name, request).await
    }

    /// The container is known, or will never be.
    pub(crate) fn forget_pending(&self, container: &str) {
        self.pending.lock().retain(|(_, c)| c != container);
    }

    /// Who uses it: known containers, and those being made.
    pub fn users_of(&self, name: &str, except: &str) -> Vec<String> {
        let is_volume = |m: &MountRecord| m.point.kind == MountType::Volume && m.point.name == name;
        let uses = |handle: &Handle| {
            let view = handle.view();
            handle.id() != except && !view.gone && view.record.mounts.iter().any(is_volume)
        };
        let users = self.registry.all().into_iter().filter(uses);
        let mut users: Vec<String> = users.map(|handle| handle.id().to_owned()).collect();
        let pending = self.pending.lock();
        let pending = pending.iter().filter(|(v, c)| v == name && c != except);
        for (_, container) in pending {
            if !users.contains(container) {
                users.push(container.clone());
            }
        }
        users
    }

    /// Removes it unless somebody other than `except` uses it.
    pub async fn remove_unused(&self, name: &str, except: &str) -> Result<()> {
        let unused = || match self.users_of(name, except) {
            users if users.is_empty() => Ok(()),
            users => Err(conflict(format!(
                "remove {name}: volume is in use - [{}]",
                users.join(", ")
            ))),
        };
        unused()?;
        // Not under the lock: a plugin may take a minute to answer.
        let found = self.find(name).await?;
        let _turn = self.changing.lock().await;
        unused()?;
        let volume = self.get(name).unwrap_or(found);
        if volume.driver == LOCAL {
            let (driver, owned) = (self.driver.clone(), name.to_string());
            blocking(move || driver.remove(&owned).map_err(error)).await?;
        } else {
            let removed = self.foreign.remove(name, &volume.driver).await;
            removed.map_err(|e| e.context(format!("remove {name}")))?;
        }
        self.emit("destroy", name, &volume.driver);
        Ok(())
    }

    /// Gives empty volumes what the image has at their place.
    pub(crate) async fn fill(&self, rootfs: &Rootfs, wanted: &[Fill], tmp: PathBuf) -> Result<()> {
        let (driver, rootfs) = (self.driver.clone(), rootfs.clone());
        let mut wanted = self.only_filled(&rootfs, wanted).await?;
        wanted.retain(|fill| !self.is_locked(&fill.volume));
        if wanted.is_empty() {
            return Ok(());
        }
        // Each by where its files are; one that is only there while it is used is mounted for this.
        let user = format!("fill-{}", crate::ids::short(&crate::ids::new()));
        let mut places = Vec::new();
        for fill in &wanted {
            let name = &fill.volume;
            match self.mount(name, &user).await {
                Ok(place) => places.push((place.unwrap_or_else(|| self.path(name)), fill.clone())),
                // The container's start says why, as in Docker.
                Err(error) => {
                    tracing::debug!(
                        volume = name,
                        error = error.message,
                        "could not copy the image's files into a volume"
                    );
                }
            }
        }
        let filled = blocking(move || {
            let view = View::open(&rootfs, &tmp)?;
            for (
                place,
                Fill {
                    volume,
                    subpath,
                    path,
                },
            ) in places
            {
                let mut held = Vec::new();
                // One that is not there, or leads outside, is refused when the container starts.
                let Ok(place) = crate::volumes::subpath(&place, &subpath, &mut held) else {
                    continue;
                };
                if !place.is_dir() {
                    continue;
                }
                let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
                let from = root::open(&view.root, &path, flags)
                    .map_err(|e| failed(format!("open {path} of the image"), e))?;
                driver
                    // The directory itself, where the place is named by a descriptor.
                    .copy_up_to(from.as_fd(), &place.join("."))
                    .map_err(|e| failed(format!("fill volume {volume} from {path}"), e))?;
            }
            Ok(())
        })
        .await;
        for fill in &wanted {
            self.unmount(&fill.volume, &user).await;
        }
        filled
    }

    /// Those that the image has a directory for.
    async fn only_filled(&self, rootfs: &Rootfs, wanted: &[Fill]) -> Result<Vec<Fill>> {
        let (rootfs, wanted) = (rootfs.clone(), wanted.to_vec());
        blocking(move || {
            let layers = match &rootfs {
                Rootfs::Overlay { lower, upper, .. } => {
                    Layers::open(std::iter::once(upper.as_path()).chain(lower.iter().map(PathBuf::as_path)))
                }
                Rootfs::Directory(dir) => Layers::open([dir.as_path()]),
            };
            let layers = layers.map_err(|e| failed("open the image's layers", e))?;
            // A subpath may name a file.
            let mut whole = wanted.iter().filter(|fill| fill.subpath.is_empty());
            if let Some(fill) = whole.find(|fill| matches!(layers.read(&fill.path, 0), Ok(Some(_)))) {
                return Err(invalid(format!(
                    "cannot mount volume over existing file, file exists {}",
                    fill.path
                )));
            }
            let there = |path: &str| layers.is_dir(path).unwrap_or(false);
            Ok(wanted.into_iter().filter(|fill| there(&fill.path)).collect())
        })
        .await
    }

    pub(crate) fn emit(&self, action: &str, name: &str, driver: &str) {
        let attributes = BTreeMap::from([("driver".to_string(), driver.to_string())]);
        self.events.publish("volume", action, name, attributes);
    }
}

impl VolumeTable {
    pub(super) fn pruned(&self, bytes: u64) {
        self.events.pruned("volume", bytes);
    }

    /// A container's process begins to use, or no longer uses, its volumes.
    pub(crate) fn told(&self, mounted: bool, record: &crate::state::Record) {
        for mount in record.mounts.iter().filter(|m| m.point.kind == MountType::Volume) {
            let mut attributes = BTreeMap::from([
                ("container".to_owned(), record.id.clone()),
                ("driver".to_owned(), mount.point.driver.clone()),
            ]);
            if mounted {
                attributes.insert("destination".into(), mount.point.destination.clone());
                attributes.insert("propagation".into(), mount.point.propagation.clone());
                attributes.insert("read/write".into(), mount.point.rw.to_string());
            }
            let action = if mounted { "mount" } else { "unmount" };
            self.events
                .publish("volume", action, &mount.point.name, attributes);
        }
    }
}

fn foreign(name: &str, known: Known) -> Volume {
    Volume {
        name: name.into(),
        driver: known.driver,
        created_at: String::new(),
        labels: known.labels,
        options: known.options,
        mountpoint: String::new(),
        checks_options: known.checks_options,
        sent: known.sent,
    }
}

/// The driver's error in the API's classes.
pub(super) fn error(e: shoal_node_drivers_volumes::Error) -> crate::error::Error {
    use shoal_node_drivers_volumes::Error as E;
    match &e {
        E::NotFound(_) => not_found(e.to_string()).with_source(e),
        E::InvalidParameter(_) => rejected(e),
        E::Storage { .. } | E::Mount { .. } => internal(e),
    }
}
