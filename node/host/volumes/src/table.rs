//! The volumes that there are, and who uses them. Only this makes and removes volumes, one change at a time.

use super::locks::Locks;
use super::mount_journal::Key;
use super::mounted::Users;
use super::plugin::{Foreign, Known};
use super::transfer::Sessions;
use crate::containers::{Containers, Events, Mounts};
use crate::error::{Error, Result, blocking, rejected};
use shoal_api_types::Dict;
use shoal_node_core_host::binds;
use shoal_node_drivers_volumes::{Sent, Volumes as Driver};
use std::collections::BTreeMap;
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
    pub(super) containers: Arc<dyn Containers>,
    events: Arc<dyn Events>,
    /// Volumes that a container being made is about to use: (volume, container).
    pub(super) pending: Arc<parking_lot::Mutex<Vec<(String, String)>>>,
    pub(super) changing: Arc<Mutex<()>>,
    pub(super) locks: Arc<Locks>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) standby_turns: Arc<crate::standby::Turns>,
    /// For the journals of restores that a full disk refuses.
    pub(super) spare_journals: Option<Arc<PathBuf>>,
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

impl VolumeTable {
    pub fn new(driver: Driver, foreign: Foreign, containers: impl Containers, events: impl Events) -> Self {
        let table = VolumeTable {
            driver,
            foreign,
            users: Users::default(),
            containers: Arc::new(containers),
            events: Arc::new(events),
            pending: Arc::default(),
            changing: Arc::default(),
            locks: Arc::default(),
            sessions: Arc::default(),
            standby_turns: Arc::default(),
            spare_journals: None,
        };
        table.with_restores_locked()
    }

    /// Lets a restore discard live data on a full disk.
    pub fn with_exec_root(mut self, exec_root: &std::path::Path) -> Self {
        self.spare_journals = Some(Arc::new(exec_root.join("restores")));
        self.with_restores_locked()
    }

    fn with_restores_locked(self) -> Self {
        if let Err(error) = self.lock_restored() {
            tracing::warn!(%error, "could not lock the data of unfinished restores");
        }
        self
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
            binds::volume_name(name).map_err(|e| Error::invalid(format!("create {name}: {e}")))?;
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
                return Err(Error::conflict(format!(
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
        self.signal_soon(&volume);
        Ok((volume, true))
    }

    /// For a container that is being made: there when this returns, and not removed before the container is known.
    pub async fn ensure(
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
    pub fn forget_pending(&self, container: &str) {
        self.pending.lock().retain(|(_, c)| c != container);
    }

    /// Who uses it: known containers, and those being made.
    pub fn users_of(&self, name: &str, except: &str) -> Vec<String> {
        let users = self.containers_with(name).into_iter();
        let mut users: Vec<String> = users
            .map(|user| user.mounts.container)
            .filter(|id| id != except)
            .collect();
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
        self.remove_unchanged(name, except, None).await
    }

    /// With `selected`, refuses a volume that a restore, move or promotion has put in the place of that one.
    pub(super) async fn remove_unchanged(
        &self,
        name: &str,
        except: &str,
        selected: Option<&shoal_node_drivers_volumes::Volume>,
    ) -> Result<()> {
        let users = || {
            let mut users = self.users_of(name, except);
            for id in self.binders_of(name) {
                if id != except && !users.contains(&id) {
                    users.push(id);
                }
            }
            users
        };
        let unused = || match users() {
            users if users.is_empty() => Ok(()),
            users => Err(Error::conflict(format!(
                "remove {name}: volume is in use - [{}]",
                users.join(", ")
            ))),
        };
        unused()?;
        // Not under the lock: a plugin may take a minute to answer.
        let found = self.find(name).await?;
        // A plugin refuses to remove a volume that it counts as mounted.
        if found.driver != LOCAL {
            self.unmount_unused(&Key::new(name, &found.driver)).await;
        }
        let _turn = self.changing.lock().await;
        unused()?;
        if selected.is_some() && self.driver.get(name).ok().as_ref() != selected {
            return Err(Error::conflict(format!("remove {name}: volume was replaced")));
        }
        let volume = self.get(name).unwrap_or(found);
        if volume.driver == LOCAL {
            let (driver, owned) = (self.driver.clone(), name.to_string());
            blocking(move || driver.remove(&owned).map_err(error)).await?;
        } else {
            let removed = self.foreign.remove(name, &volume.driver).await;
            removed.map_err(|e| e.context(format!("remove {name}")))?;
        }
        self.emit("destroy", name, &volume.driver);
        self.signal_soon(&volume);
        Ok(())
    }

    pub(super) fn emit(&self, action: &str, name: &str, driver: &str) {
        if driver == LOCAL {
            self.trace_event(action, name);
        }
        let attributes = BTreeMap::from([("driver".to_string(), driver.to_string())]);
        self.events.publish(action, name, attributes);
    }
}

impl VolumeTable {
    pub(super) fn pruned(&self, bytes: u64) {
        self.events.pruned(bytes);
    }

    /// A container's process begins to use, or no longer uses, its volumes.
    pub fn told(&self, mounted: bool, mounts: &Mounts) {
        for point in mounts.volume_points() {
            let mut attributes = BTreeMap::from([
                ("container".to_owned(), mounts.container.clone()),
                ("driver".to_owned(), point.driver.clone()),
            ]);
            if mounted {
                attributes.insert("destination".into(), point.destination.clone());
                attributes.insert("propagation".into(), point.propagation.clone());
                attributes.insert("read/write".into(), point.rw.to_string());
            }
            let action = if mounted { "mount" } else { "unmount" };
            self.events.publish(action, &point.name, attributes);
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
pub(super) fn error(e: shoal_node_drivers_volumes::Error) -> Error {
    use shoal_node_drivers_volumes::Error as E;
    match &e {
        E::NotFound(_) => Error::not_found(e.to_string()).with_source(e),
        E::InvalidParameter(_) => rejected(e),
        E::Storage { .. } | E::Mount { .. } => Error::internal(e),
    }
}
