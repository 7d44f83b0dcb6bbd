//! Removing the directories of a group.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::fs::{AtFlags, CWD, unlinkat};
use rustix::io::Errno;

use crate::dir::Dir;
use crate::error::{Error, Result};
use crate::hierarchy::Hierarchy;
use crate::kill;

const BUSY_MS_MAX: u64 = 2_000;

impl Hierarchy {
    /// Removes the parent and whatever empty groups are left in it. Fails while a process lives there.
    pub fn remove_parent(&self, parent: &str) -> Result<()> {
        for path in self.paths(parent)? {
            tree(&path)?;
        }
        Ok(())
    }

    /// Removes a parent that no container uses, and answers whether it is gone. The groups inside are their shims' to
    /// remove: those of containers that have just ended are waited for, and with one that lives on everything stays.
    pub fn release_parent(&self, parent: &str) -> Result<bool> {
        let paths = self.paths(parent)?;
        let begin = Instant::now();
        loop {
            let mut groups = 0;
            for path in &paths {
                match Dir::open(path.clone()) {
                    Ok(dir) if kill::processes(&dir)?.is_empty() => groups += dir.children()?.len(),
                    Ok(_) => return Ok(false),
                    Err(e) if e.is_not_found() => {}
                    Err(e) => return Err(e),
                }
            }
            if groups == 0 {
                break;
            }
            if begin.elapsed() > Duration::from_millis(BUSY_MS_MAX) {
                return Ok(false);
            }
            sleep(Duration::from_millis(5));
        }
        for path in &paths {
            match unlinkat(CWD, path, AtFlags::REMOVEDIR) {
                Ok(()) | Err(Errno::NOENT) => {}
                // A shim was faster: its container is about to begin.
                Err(Errno::BUSY | Errno::NOTEMPTY) => return Ok(false),
                Err(e) => return Err(Error::io("remove cgroup", path, e)),
            }
        }
        Ok(true)
    }
}

/// Removes `path` and the groups below it. A group that is not there counts as removed. A busy one is tried again until
/// the time is up: the kernel lets go of a dead process a little after its parent has seen it die.
pub(crate) fn tree(path: &Path) -> Result<()> {
    let begin = Instant::now();
    let mut pause_us = 100;
    loop {
        match unlinkat(CWD, path, AtFlags::REMOVEDIR) {
            Ok(()) | Err(Errno::NOENT) => return Ok(()),
            Err(Errno::BUSY | Errno::NOTEMPTY) => {}
            Err(Errno::INTR) => continue,
            Err(e) => return Err(Error::io("remove cgroup", path, e)),
        }
        match Dir::open(path.to_owned()) {
            Ok(dir) => {
                for name in dir.children()? {
                    tree(&dir.path().join(name))?;
                }
            }
            Err(e) if e.is_not_found() => return Ok(()),
            Err(e) => return Err(e),
        }
        if begin.elapsed() > Duration::from_millis(BUSY_MS_MAX) {
            return Err(Error::io("remove cgroup", path, Errno::BUSY));
        }
        sleep(Duration::from_micros(pause_us));
        pause_us = (pause_us * 2).min(20_000);
    }
}
