//! The private key of the encrypted tunnel, on disk. Other nodes could learn a new one only from a manager.
//!
//! Only the machine that saved it uses it: peers follow a key to the address of its last packet, so a clone of the disk would
//! take the original's traffic.

use super::OverlayNetworks;
use crate::store;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shoal_node_core_network::overlay::Key;
use shoal_node_core_network::underlay;
use shoal_node_drivers_network::{host_interfaces, permanent_macs};
use shoal_node_os::file;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// What differs on a clone.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Machine {
    product_uuid: String,
    macs: Vec<[u8; 6]>,
    /// Only without network cards: DHCP may not have finished when the daemon starts.
    addresses: Vec<String>,
}

impl Machine {
    pub fn this(sid: &str) -> Self {
        let macs = permanent_macs().unwrap_or_default();
        let interfaces = macs.is_empty().then(host_interfaces).and_then(Result::ok);
        Self {
            product_uuid: file::read_text("/sys/class/dmi/id/product_uuid").unwrap_or_default(),
            macs,
            addresses: underlay::describe(sid, &interfaces.unwrap_or_default(), "").addresses,
        }
    }
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Content {
    private: Key,
    machine: Machine,
}

pub(super) struct SavedKey {
    path: PathBuf,
    /// `None` until a manager has said whether it may be on disk.
    is_allowed: Mutex<Option<bool>>,
    /// What the file has. Locked while it is written.
    content: Mutex<Option<Content>>,
    /// The last attempt failed, and that is in the log.
    failing: AtomicBool,
}

impl SavedKey {
    pub fn new(dir: &Path) -> Self {
        let path = dir.join("tunnel-key");
        let content = store::read_json(&path).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), %error, "could not read the tunnel's key; using a new one");
            None
        });
        Self {
            path,
            is_allowed: Mutex::default(),
            content: Mutex::new(content),
            failing: AtomicBool::new(false),
        }
    }

    pub fn load(&self, machine: impl FnOnce() -> Machine) -> Option<Key> {
        let content = self.content.lock();
        let own = content.as_ref().filter(|saved| saved.machine == machine());
        own.map(|saved| saved.private)
    }

    fn write(&self, new: Content) -> io::Result<()> {
        let mut content = self.content.lock();
        if content.as_ref() != Some(&new) {
            store::write_json(&self.path, &new)?;
            *content = Some(new);
        }
        Ok(())
    }

    fn remove(&self) -> io::Result<()> {
        let mut content = self.content.lock();
        if content.is_some() {
            file::overwrite_after(&self.path, || file::remove(&self.path))?;
            *content = None;
        }
        Ok(())
    }
}

impl OverlayNetworks {
    /// Takes effect with the next [`Self::save_key`].
    pub fn allow_saved_key(&self, is_allowed: bool) {
        *self.0.inner.overlay.saved_key.is_allowed.lock() = Some(is_allowed);
    }

    /// Saves the key if a network needs it, or deletes it if it must not be on disk. Blocks.
    pub fn save_key(&self) {
        let state = &self.0.inner.overlay;
        let is_used = state.now.lock().plan().is_some_and(|plan| plan.tunnel.is_some());
        let (saved, is_allowed) = (&state.saved_key, *state.saved_key.is_allowed.lock());
        let done = match is_allowed {
            Some(true) if is_used => saved.write(Content {
                private: state.driver.private_key(),
                machine: Machine::this(&self.0.inner.sid),
            }),
            Some(false) => saved.remove(),
            _ => Ok(()),
        };
        if !saved.failing.swap(done.is_err(), Ordering::Relaxed)
            && let Err(error) = done
        {
            tracing::warn!(path = %saved.path.display(), %error, "could not update the file with the tunnel's key");
        }
    }

    /// Whether the network reaches other nodes through the tunnel.
    pub fn needs_key(&self, network: &str) -> bool {
        let now = self.0.inner.overlay.now.lock();
        let found = now
            .plan()
            .and_then(|plan| plan.tunnel.as_ref().zip(plan.segments.get(network)));
        found.is_some_and(|(tunnel, segment)| !tunnel.peers.is_empty() && tunnel.vnis.contains(&segment.vni))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_the_machine_that_saved_a_key_loads_it() {
        let dir = tempfile::tempdir().unwrap();
        let machine = |card| Machine {
            macs: vec![[card; 6]],
            ..Machine::default()
        };
        let load = |card| SavedKey::new(dir.path()).load(|| machine(card));
        let saved = SavedKey::new(dir.path());
        let content = Content {
            private: [7; 32],
            machine: machine(1),
        };
        saved.write(content).unwrap();
        assert_eq!(saved.path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!([load(1), load(2)], [Some([7; 32]), None]);
        saved.remove().unwrap();
        assert_eq!(load(1), None);
    }
}
