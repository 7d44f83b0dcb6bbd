//! The plugins that have been used so far.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::discovery::Directories;
use crate::error::{Error, Result};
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
}

impl Plugins {
    pub fn new(directories: Directories) -> Plugins {
        Plugins {
            directories: Arc::new(directories),
            known: Arc::default(),
        }
    }

    /// The plugin `name`, which must implement `interface`. Looked for anew each time, so that one whose address has
    /// changed or that is gone is noticed; asked what it implements only once.
    pub async fn get(&self, name: &str, interface: &str) -> Result<Plugin> {
        let (directories, owned) = (self.directories.clone(), name.to_owned());
        let found = tokio::task::spawn_blocking(move || directories.find(&owned)).await;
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
            // It may be another program at the same address by now: ask again next time.
            self.known.lock().remove(name);
            Err(Error::NotImplemented {
                name: name.to_owned(),
                interface: interface.to_owned(),
            })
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
        let names = tokio::task::spawn_blocking(move || directories.names()).await;
        let mut asked = JoinSet::new();
        for name in names.unwrap_or_default() {
            let (plugins, interface) = (self.clone(), interface.to_owned());
            asked.spawn(async move {
                let found = tokio::time::timeout(LISTING, plugins.get(&name, &interface)).await;
                (name, found)
            });
        }
        let mut out = Vec::new();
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
