//! Starts a copy from similar data on this node. A manifest follows, so a seed that is outdated, incomplete or changing only
//! costs traffic.

use super::set::{self, Set};
use crate::data::{archive_error, open};
use crate::error::{Result, io};
use crate::table::{LOCAL, VolumeTable, error};
use shoal_node_drivers_archive as archive;
use shoal_node_drivers_volumes::{Mark, Volumes as Driver};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use tokio_util::sync::CancellationToken;

impl VolumeTable {
    /// The standby copy of a volume, in any set.
    pub(crate) fn standby_data(&self, name: &str) -> Option<PathBuf> {
        Driver::check_name(name).ok()?;
        let sets = self.standbys().list().ok()?;
        let mut copies = sets
            .iter()
            .filter_map(|id| Some(set::directory(self, id).ok()?.join(name)));
        copies.find(|path| path.exists())
    }

    /// The volume as it was when a move or a promotion took it from this node.
    pub(super) fn former_data(&self, name: &str) -> Option<PathBuf> {
        match self.mark(name) {
            Some(Mark::Outgoing(_)) => Some(self.path(name)),
            _ => Some(self.path(self.retired_as(name).last()?)),
        }
    }

    /// Copies as much as it can. Unlike a tree copy, an archive keeps holes and tolerates files that vanish.
    pub(crate) fn seed(&self, source: &Path, target: &File, cancel: &CancellationToken) {
        let copied = std::thread::scope(|scope| {
            let top = open(source)?;
            let (reader, writer) = std::io::pipe().map_err(io("create", "a pipe"))?;
            let write = move || archive::backup(top.as_fd(), BTreeMap::new(), writer).map(drop);
            let thread = std::thread::Builder::new().name("archive".into());
            thread
                .spawn_scoped(scope, write)
                .map_err(io("start a thread", "for an archive"))?;
            archive::restore(target.as_fd(), self.within_spare(Until(reader, cancel))).map_err(archive_error)
        });
        if let Err(error) = copied {
            tracing::warn!(source = %source.display(), %error, "could not copy all local data; the other node sends the rest");
        }
    }

    /// Turns the original that has `mark` into the set's partial copy, unless the set has data for it already.
    pub(crate) fn seed_standby(&self, id: &str, name: &str, mark: Option<Mark>) -> Result<()> {
        if self.mark(name) != mark || self.has_own_disk(name) {
            return Ok(());
        }
        let mut set = Set::open_for_copying(self, id)?;
        let path = set.directory.join(name);
        let is_whole = set.state.has_whole(name);
        let _turn = self.changing.blocking_lock();
        if self.mark(name) != mark || is_whole || !set::names_in(&path).is_ok_and(|names| names.is_empty()) {
            return Ok(());
        }
        self.check_idle(name)?;
        self.check_not_pending(name)?;
        set.turn.partial.remove(name);
        self.driver().remove_to(name, &path).map_err(error)?;
        self.emit("destroy", name, LOCAL);
        Ok(())
    }
}

/// Ends early once it is cancelled.
struct Until<'a, R>(R, &'a CancellationToken);

impl<R: Read> Read for Until<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        match self.1.is_cancelled() {
            true => Ok(0),
            false => self.0.read(buffer),
        }
    }
}
