//! Certificates on disk: a directory that only root can read.
//!
//! A node's key and certificate live in one file, so that a crash can never leave one without the other. On a locked manager
//! that file is sealed with the unlock key and holds the key of the Raft log as well. So one rename locks a manager or changes
//! its unlock key.

use crate::{Error, Identity, UnlockKey};
use parking_lot::Mutex;
use shoal_node_os::file;
use shoal_raft_objects::Role;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};
use zeroize::Zeroizing;

const NODE: &str = "swarm-node.pem";
const ROOT: &str = "swarm-root-ca.crt";
/// Begins a sealed node file. Sealed in it are the log's key and the text of the plain file.
const SEALED: &[u8] = b"shoal-sealed 1\n";
const FILE_BYTES_MAX: u64 = 1 << 20;

/// All that a node needs to prove who it is.
#[derive(Clone, PartialEq, Eq)]
pub struct Issued {
    pub certificate_pem: String,
    pub key_pem: String,
    pub root_pem: String,
}

/// The keys that a locked manager has in the clear in its memory only.
#[derive(Clone)]
pub struct Lock {
    pub unlock_key: UnlockKey,
    log_key: Zeroizing<[u8; 32]>,
}

impl Lock {
    pub fn new(unlock_key: UnlockKey, log_key: &[u8; 32]) -> Self {
        let log_key = Zeroizing::new(*log_key);
        Self { unlock_key, log_key }
    }

    pub fn log_key(&self) -> &[u8; 32] {
        &self.log_key
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lock(..)")
    }
}

/// The directory of one node's certificates. Clones share its [`Lock`].
#[derive(Clone, Debug)]
pub struct Files {
    dir: PathBuf,
    /// Held while the files are read or written.
    lock: Arc<Mutex<Option<Lock>>>,
}

impl Files {
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            lock: Arc::default(),
        }
    }

    /// Durable when it returns. The root is written first: without a node certificate it means nothing.
    ///
    /// Workers are never locked. A worker's certificate ends the lock, and the key of a former log is gone with it.
    pub fn save(&self, issued: &Issued) -> Result<(), Error> {
        let role = Identity::from_pem(&issued.certificate_pem)?.role;
        let mut lock = self.lock.lock();
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.dir)
            .map_err(failed(&self.dir))?;
        let root = self.dir.join(ROOT);
        file::replace(&root, issued.root_pem.as_bytes(), 0o600).map_err(failed(&root))?;
        let next = lock.clone().filter(|_| role == Role::Manager);
        let text = Zeroizing::new(format!("{}{}", issued.key_pem, issued.certificate_pem));
        self.write_node(text.as_bytes(), next.as_ref())?;
        *lock = next;
        Ok(())
    }

    /// What was saved, or nothing if this node has no certificate. [`Error::Locked`] until a sealed file is unlocked.
    pub fn load(&self) -> Result<Option<Issued>, Error> {
        let lock = self.lock.lock();
        let Some(stored) = self.read(NODE)? else {
            return Ok(None);
        };
        let (node, _) = unseal(stored, lock.as_ref().map(|lock| &lock.unlock_key))?;
        let node = String::from_utf8_lossy(&node);
        let split = node
            .find("-----BEGIN CERTIFICATE-----")
            .ok_or_else(|| Error::parse("node certificate", "the file contains no certificate"))?;
        let (key_pem, certificate_pem) = node.split_at(split);
        Ok(Some(Issued {
            certificate_pem: certificate_pem.to_owned(),
            key_pem: key_pem.to_owned(),
            root_pem: String::from_utf8_lossy(&self.read_existing(ROOT)?).into_owned(),
        }))
    }

    /// Forgets who the node was. What is gone already is no error.
    pub fn remove(&self) -> Result<(), Error> {
        file::remove_directory(&self.dir).map_err(failed(&self.dir))
    }

    pub fn current_lock(&self) -> Option<Lock> {
        self.lock.lock().clone()
    }

    /// Makes the sealed file readable through this handle. The disk stays as it is.
    pub fn unlock(&self, key: &UnlockKey) -> Result<(), Error> {
        let mut lock = self.lock.lock();
        (_, *lock) = unseal(self.read_existing(NODE)?, Some(key))?;
        Ok(())
    }

    /// For a node that becomes a manager and has no log yet: the next [`save`](Self::save) is sealed, with a new log key.
    pub fn lock_next(&self, key: UnlockKey) {
        let mut lock = self.lock.lock();
        lock.get_or_insert_with(|| Lock::new(key, &rand::random()));
    }

    /// Writes a manager's file again, sealed with `next` or plain. Durable when it returns.
    pub fn set_lock(&self, next: Option<Lock>) -> Result<(), Error> {
        let mut lock = self.lock.lock();
        let key = lock.as_ref().map(|lock| &lock.unlock_key);
        let (text, _) = unseal(self.read_existing(NODE)?, key)?;
        // It may have been demoted since the caller looked.
        let role = Identity::from_pem(&String::from_utf8_lossy(&text))?.role;
        let next = next.filter(|_| role == Role::Manager);
        self.write_node(&text, next.as_ref())?;
        *lock = next;
        Ok(())
    }

    /// Durably writes another file with keys, sealed if the node's own is. The caller writes it again when the lock changes.
    pub fn write_protected(&self, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        let stored = seal(bytes, self.current_lock().as_ref())?;
        file::overwrite_after(path, || file::replace(path, &stored, 0o600)).map_err(failed(path))
    }

    pub fn read_protected(&self, path: &Path, bytes_max: u64) -> Result<Option<Zeroizing<Vec<u8>>>, Error> {
        let key = self.current_lock().map(|lock| lock.unlock_key);
        let stored = file::read(path, bytes_max).map_err(failed(path))?;
        stored
            .map(|stored| Ok(unseal(stored, key.as_ref())?.0))
            .transpose()
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Error> {
        let path = self.dir.join(name);
        file::read(&path, FILE_BYTES_MAX).map_err(failed(&path))
    }

    fn read_existing(&self, name: &str) -> Result<Vec<u8>, Error> {
        self.read(name)?
            .ok_or_else(|| failed(&self.dir.join(name))(io::ErrorKind::NotFound.into()))
    }

    fn write_node(&self, text: &[u8], lock: Option<&Lock>) -> Result<(), Error> {
        let path = self.dir.join(NODE);
        let Some(lock) = lock else {
            return file::replace(&path, text, 0o600).map_err(failed(&path));
        };
        let plain = Zeroizing::new([&lock.log_key[..], text].concat());
        let sealed = [SEALED, &lock.unlock_key.seal(&plain)?].concat();
        file::overwrite_after(&path, || file::replace(&path, &sealed, 0o600)).map_err(failed(&path))
    }
}

/// The place of the log's key stays empty: a stale file must not give it to a former unlock key.
fn seal(text: &[u8], lock: Option<&Lock>) -> Result<Vec<u8>, Error> {
    let Some(lock) = lock else {
        return Ok(text.to_vec());
    };
    let plain = Zeroizing::new([&[0; 32], text].concat());
    Ok([SEALED, &lock.unlock_key.seal(&plain)?].concat())
}

/// The text of a node file, and its lock if it is sealed.
fn unseal(stored: Vec<u8>, key: Option<&UnlockKey>) -> Result<(Zeroizing<Vec<u8>>, Option<Lock>), Error> {
    let Some(sealed) = stored.strip_prefix(SEALED) else {
        return Ok((Zeroizing::new(stored), None));
    };
    let key = key.ok_or(Error::Locked)?;
    let plain = key.open(sealed)?;
    let (log_key, text) = plain.split_first_chunk().ok_or(Error::WrongKey)?;
    Ok((
        Zeroizing::new(text.to_vec()),
        Some(Lock::new(key.clone(), log_key)),
    ))
}

/// Removes a file that holds a key, durably, and overwrites its blocks. One that is gone already is no error.
pub fn erase(path: &Path) -> Result<(), Error> {
    let Some(dir) = path.parent().filter(|_| path.exists()) else {
        return Ok(());
    };
    file::overwrite_after(path, || {
        file::remove(path).and_then(|()| file::sync_directory(dir))
    })
    .map_err(failed(path))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::File {
        path: path.to_owned(),
        source,
    }
}
