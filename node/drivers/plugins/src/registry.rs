//! Resolves plugins by name: the managed ones first, then plain sockets.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::discovery::Directories;
use crate::error::{Error, Result};
use crate::managed::Managed;
use crate::plugin::{Call, Plugin};

/// A plugin that is there answers at once.
const ACTIVATION: Call = Call {
    limit: Duration::from_secs(15),
    again: false,
};
/// One that hangs must not hold up whoever asks all of them.
const LISTING: Duration = Duration::from_secs(5);
/// Between two looks for one that is being started.
const PAUSE: Duration = Duration::from_millis(250);
/// More than this many names are not remembered: they are asked again.
const KNOWN_MAX: usize = 256;

/// A cheap handle.
#[derive(Debug, Clone, Default)]
pub struct Plugins {
    directories: Arc<Directories>,
    known: Arc<Mutex<BTreeMap<String, Plugin>>>,
    /// By id.
    managed: Arc<Mutex<BTreeMap<String, Managed>>>,
    /// By the name that the user gave, which need not be installed.
    holds: Arc<Mutex<BTreeMap<String, Weak<()>>>>,
    changed: watch::Sender<()>,
}

/// Marks a managed plugin as in use until the last clone is dropped. Only `force` disables or removes it meanwhile.
#[derive(Debug, Clone)]
pub struct Hold {
    _count: Arc<()>,
}

impl Plugins {
    pub fn new(directories: Directories) -> Plugins {
        Plugins {
            directories: Arc::new(directories),
            ..Plugins::default()
        }
    }

    /// Adds or replaces a managed plugin. Also called when its process has been restarted.
    pub fn publish(&self, plugin: Managed) {
        self.managed.lock().insert(plugin.id.clone(), plugin);
        self.changed.send_replace(());
    }

    pub fn withdraw(&self, id: &str) {
        self.managed.lock().remove(id);
        self.changed.send_replace(());
    }

    /// Signals each change of a managed plugin. Plain sockets are not watched.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// The enabled managed plugins of a kind, by name.
    pub fn managed(&self, interface: &str) -> Vec<Plugin> {
        let managed = self.managed.lock();
        let enabled = managed.values().filter(|plugin| plugin.enabled).cloned();
        let mut found: Vec<Plugin> = enabled.map(Plugin::from_managed).collect();
        found.retain(|plugin| plugin.implements(interface));
        found.sort_by(|one, other| one.name().cmp(other.name()));
        found
    }

    pub fn has_managed(&self) -> bool {
        !self.managed.lock().is_empty()
    }

    pub fn hold(&self, name: &str) -> Hold {
        let mut holds = self.holds.lock();
        holds.retain(|_, count| count.strong_count() > 0);
        let count = holds.get(name).and_then(Weak::upgrade).unwrap_or_default();
        holds.insert(name.to_owned(), Arc::downgrade(&count));
        Hold { _count: count }
    }

    pub fn is_held(&self, plugin: &Managed) -> bool {
        let holds = self.holds.lock();
        let mut held = holds.iter().filter(|(_, count)| count.strong_count() > 0);
        held.any(|(name, _)| plugin.is_named(name))
    }

    /// Whether it is a managed plugin that someone has disabled, as opposed to an upgrade.
    pub fn is_turned_off(&self, name: &str) -> bool {
        self.find_managed(name)
            .is_some_and(|plugin| !plugin.enabled && !plugin.upgrading)
    }

    fn find_managed(&self, name: &str) -> Option<Managed> {
        let managed = self.managed.lock();
        managed.values().find(|plugin| plugin.is_named(name)).cloned()
    }

    /// The plugin `name`, which must implement `interface`. Looked for anew each time, so that one whose address has
    /// changed or that is gone is noticed; asked what it implements only once.
    pub async fn get(&self, name: &str, interface: &str) -> Result<Plugin> {
        let found = self.resolve(name, interface).await;
        if matches!(found, Err(Error::NotImplemented { .. })) {
            // It may be another program at the same address by now: activate it again next time.
            self.known.lock().remove(name);
        }
        found
    }

    async fn resolve(&self, name: &str, interface: &str) -> Result<Plugin> {
        let not_implemented = || Error::NotImplemented {
            name: name.to_owned(),
            interface: interface.to_owned(),
        };
        if let Some(managed) = self.find_managed(name) {
            if !managed.enabled {
                return Err(Error::Disabled(managed.name));
            }
            let plugin = Some(Plugin::from_managed(managed));
            return plugin
                .filter(|plugin| plugin.implements(interface))
                .ok_or_else(not_implemented);
        }
        let (directories, owned) = (self.directories.clone(), name.to_owned());
        let found = shoal_node_spawn::spawn_blocking(move || directories.find(&owned)).await;
        let address = match found {
            Ok(Ok(address)) => address,
            Ok(Err(error)) => {
                self.known.lock().remove(name);
                return Err(error);
            }
            Err(error) => {
                return Err(Error::Description {
                    name: name.to_owned(),
                    why: error.to_string(),
                });
            }
        };
        let known = self.known.lock().get(name).cloned();
        let plugin = match known {
            Some(plugin) if *plugin.address() == address => plugin,
            _ => {
                let plugin = Plugin::activate(name, address, ACTIVATION).await?;
                let mut known = self.known.lock();
                if known.len() < KNOWN_MAX {
                    known.insert(name.to_owned(), plugin.clone());
                }
                plugin
            }
        };
        if plugin.implements(interface) {
            Ok(plugin)
        } else {
            Err(not_implemented())
        }
    }

    /// The same for a plugin that may be about to start, as after a boot: one that is not there is looked for again until
    /// `patience` is over.
    pub async fn get_within(&self, name: &str, interface: &str, patience: Duration) -> Result<Plugin> {
        let until = tokio::time::Instant::now() + patience;
        loop {
            match self.get(name, interface).await {
                Err(Error::NotFound(_) | Error::Unreachable { .. })
                    if tokio::time::Instant::now() < until =>
                {
                    tokio::time::sleep(PAUSE).await;
                }
                done => return done,
            }
        }
    }

    /// Those used so far that implement `interface`.
    pub fn known(&self, interface: &str) -> Vec<Plugin> {
        let known = self.known.lock();
        let serving = known.values().filter(|plugin| plugin.implements(interface));
        serving.cloned().collect()
    }

    /// Every plugin that can be found and answers, if it implements `interface`. Those that do not answer are left out.
    pub async fn all(&self, interface: &str) -> Vec<Plugin> {
        let directories = self.directories.clone();
        let names = shoal_node_spawn::spawn_blocking(move || directories.names()).await;
        let mut asked = JoinSet::new();
        let mut names = names.unwrap_or_default();
        names.retain(|name| self.find_managed(name).is_none());
        for name in names {
            let (plugins, interface) = (self.clone(), interface.to_owned());
            asked.spawn(async move {
                let found = tokio::time::timeout(LISTING, plugins.resolve(&name, &interface)).await;
                (name, found)
            });
        }
        let mut out = self.managed(interface);
        while let Some(asked) = asked.join_next().await {
            match asked {
                Ok((_, Ok(Ok(plugin)))) => out.push(plugin),
                Ok((_, Ok(Err(Error::NotImplemented { .. })))) | Err(_) => {}
                Ok((name, Ok(Err(error)))) => {
                    tracing::debug!(plugin = name, %error, "could not activate a plugin")
                }
                Ok((name, Err(_))) => {
                    tracing::warn!(plugin = name, "plugin did not respond within {LISTING:?}")
                }
            }
        }
        out.sort_by(|one, other| one.name().cmp(other.name()));
        out
    }
}
