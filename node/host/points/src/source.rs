//! One volume or host path of a point.

use crate::error::{Error, Result};
use crate::outbox::{Outbox, Spooling};
use crate::scratch::Scratch;
use rustix::fs::{Mode, OFlags, fstat};
use shoal_api_backend::Class;
use shoal_api_types::backup::snapshot_entry;
use shoal_api_types::transfer::VolumeIdentity;
use shoal_node_drivers_archive::{Clones, Mirror, QuietFiles, data_bytes, quiet_files};
use shoal_node_volumes::VolumeTable;
use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::SystemTime;

pub struct Source {
    pub name: String,
    pub identity: VolumeIdentity,
    /// The receiver's copy after the passes so far. None if it is empty.
    pub mirror: Option<Mirror>,
    /// None without reflinks.
    pub clones: Option<Clones>,
    pub top: File,
    pub path: PathBuf,
    /// Set for a single file, whose copy is a directory with this one entry.
    pub file_name: Option<String>,
}

impl Source {
    pub fn open(table: &VolumeTable, name: &str) -> Result<Self> {
        let mut file_name = None;
        let (top, path, identity) = if name.starts_with('/') {
            let folder = table
                .open_folder(name)?
                .ok_or_else(|| Error::Missing(name.to_owned()))?;
            if folder.metadata.is_file() {
                file_name = name.rsplit('/').next().map(str::to_owned);
            }
            // Without its disk, a mount point is another, empty directory.
            let identity = folder.identity();
            (folder.top, folder.real, identity)
        } else {
            let (path, identity) = (table.path(name), identity(table, name)?);
            let top = rustix::fs::open(&path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
            let top =
                top.map_err(|e| Error::io(format!("could not open directory {}", path.display()), e))?;
            (top.into(), path, identity)
        };
        Ok(Self {
            name: name.to_owned(),
            identity,
            mirror: None,
            clones: None,
            top,
            path,
            file_name,
        })
    }

    /// Its directory in a tree.
    pub fn entry(&self) -> String {
        snapshot_entry(&self.name)
    }

    pub fn choose_method(&mut self, scratch: &Scratch, number: usize) -> Result<()> {
        let is_plain = !self.name.starts_with('/')
            || (self.file_name.is_none() && scratch.shares_mount_with(&self.path));
        if is_plain && scratch.can_clone_from(&self.top)? {
            let clones = Clones::new(scratch.top.as_fd(), format!("clones-{number}"));
            self.clones = Some(clones.map_err(|e| Error::archive(&self.name, e))?);
        }
        Ok(())
    }

    pub fn bytes(&self) -> u64 {
        match self.file_name {
            Some(_) => self.top.metadata().map_or(0, |file| file.blocks() * 512),
            None => data_bytes(self.top.as_fd()),
        }
    }

    pub fn quiet_files(&self, now: SystemTime) -> Result<QuietFiles> {
        let files = quiet_files(self.top.as_fd(), now).map_err(|e| Error::archive(&self.name, e))?;
        Ok(match &self.file_name {
            Some(name) => files
                .into_values()
                .map(|file| (format!("./{name}").into_bytes(), file))
                .collect(),
            None => files,
        })
    }

    /// Does in advance what it can of `capture`.
    pub fn rehearse(&mut self, outbox: &mut Outbox) -> Result<()> {
        let now = SystemTime::now();
        match (&mut self.clones, &self.mirror) {
            (Some(clones), mirror) => clones
                .prepare(self.top.as_fd(), mirror.as_ref(), now)
                .map_err(|e| Error::archive(&self.name, e)),
            (None, Some(_)) if !outbox.is_local => self.pass(outbox, Spooling::WhileSpaceLasts, Some(now)),
            (None, _) => self.pass(outbox, Spooling::Never, Some(now)),
        }
    }

    /// Runs during the freeze.
    pub fn capture(&mut self, outbox: &mut Outbox) -> Result<()> {
        match &mut self.clones {
            Some(clones) => clones
                .capture(self.top.as_fd(), self.mirror.as_ref())
                .map_err(|e| Error::archive(&self.name, e)),
            None => self.pass(outbox, Spooling::Always, None),
        }
    }

    /// Fails if the volume was removed or restored since it was opened, which looks like deleted files.
    pub fn check_not_replaced(&self, table: &VolumeTable) -> Result<()> {
        let now = Self::open(table, &self.name)?;
        let inode = |file| fstat(file).map(|stat| (stat.st_dev, stat.st_ino));
        match now.identity.id == self.identity.id && inode(&now.top) == inode(&self.top) {
            true => Ok(()),
            false => Err(Error::Disturbed(format!("{} was replaced meanwhile", self.name))),
        }
    }

    /// Adds the pass over the clones, if there are any.
    pub fn finish(mut self, outbox: &mut Outbox) -> Result<(String, Mirror)> {
        let mut mirror = self.take_mirror();
        if let Some(clones) = self.clones {
            mirror = outbox.add(&self.name, Spooling::Never, |out| clones.send(mirror, out))?;
        }
        Ok((self.name, mirror))
    }

    fn pass(&mut self, outbox: &mut Outbox, spooling: Spooling, now: Option<SystemTime>) -> Result<()> {
        let mirror = self.take_mirror();
        self.mirror = Some(outbox.add(&self.name, spooling, |out| match &self.file_name {
            Some(name) => mirror.send_file(self.top.as_fd(), name, now, out),
            None => mirror.send(self.top.as_fd(), now, out),
        })?);
        Ok(())
    }

    fn take_mirror(&mut self) -> Mirror {
        self.mirror.take().unwrap_or_else(|| Mirror::new(self.bytes()))
    }
}

fn identity(table: &VolumeTable, name: &str) -> Result<VolumeIdentity> {
    if table.is_locked(name) {
        return Err(Error::Disturbed(format!(
            "volume {name} is locked, because its data is moving or has moved"
        )));
    }
    table.identity(name).map_err(|error| match error.class {
        Class::NotFound => Error::Missing(name.to_owned()),
        _ => error.into(),
    })
}
