//! Applies a stored pass so that it can be repeated after a kill or a power loss at any instant.
//!
//! A pass names each path once, and either creates it anew, removes it, or writes given bytes at given offsets. All of that can
//! be repeated; a rename cannot, since its source may be another file the second time. So all renamed files are first moved to
//! a directory of pins, durably, and the pass then links them from there.

use std::collections::BTreeMap;
use std::io::{BufReader, Read, Seek};
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::fs::{AtFlags, fsync, linkat};
use rustix::io::Errno;
use shoal_node_core_host::tarball::{Member, Tar};
use shoal_node_os::descriptor;

use super::exact::{receive, rename};
use super::{COPY_BUFFER, read_error, storable};
use crate::error::{Error, Result};
use crate::exact::{Note, Versions, checksum};

/// Allowed for each new file and each extent, which may begin or end within a block of the disk.
const DISK_BLOCK: u64 = 4096;

/// A pass that is complete and undamaged.
#[derive(Debug, Clone, Copy)]
pub struct Verified {
    pub versions: Versions,
    /// An estimate of the space that applying it takes, as if it overwrote and removed nothing.
    pub growth_bytes: u64,
}

/// Reads a pass to its end, and changes nothing.
pub fn verify(pass: impl Read) -> Result<Verified> {
    let (mut labels, mut growth_bytes) = (BTreeMap::new(), 0u64);
    scan(pass, |member, note| {
        // A committed pass that cannot be applied would cost the copy its last point.
        storable::check_exact(member)?;
        match note {
            Some(Note::Volume { labels: found }) => labels = found,
            Some(Note::Remove) => {}
            _ => {
                for (_, length) in member.sparse.as_deref().unwrap_or(&[(0, member.size)]) {
                    growth_bytes = growth_bytes.saturating_add(*length).saturating_add(DISK_BLOCK);
                }
            }
        }
        Ok(())
    })?;
    Ok(Verified {
        versions: Versions::from_labels(&labels)?,
        growth_bytes,
    })
}

/// Applies a verified pass durably. `pins` is a directory of this pass alone, on the same file system and empty at the first
/// attempt. Delete it only once the pass will never be replayed again.
pub fn replay(top: BorrowedFd<'_>, pins: BorrowedFd<'_>, mut pass: impl Read + Seek + Send) -> Result<()> {
    let failed = Error::on("keep the renamed files of", b".");
    let mut pins = Pins {
        directory: descriptor::directory(pins).map_err(&failed)?,
        count: 0,
    };
    scan(&mut pass, |member, note| {
        if !matches!(note, Some(Note::Patch { .. })) || member.link.is_empty() {
            return Ok(());
        }
        let pin = pins.next_name();
        match descriptor::entry(&pins.directory, &pin) {
            Err(Errno::NOENT) => rename(top, &member.link, &pins.directory, &pin),
            found => found.map(drop).map_err(&failed),
        }
    })?;
    if std::mem::take(&mut pins.count) > 0 {
        fsync(&pins.directory).map_err(&failed)?;
    }
    pass.rewind().map_err(Error::Stream)?;
    receive(top, pass, Some(pins)).map(drop)
}

/// The files that a pass renames, numbered in its order.
pub(super) struct Pins {
    directory: OwnedFd,
    count: u64,
}

impl Pins {
    pub fn link_next(&mut self, parent: BorrowedFd<'_>, name: &[u8]) -> Result<(), Errno> {
        let pin = self.next_name();
        linkat(&self.directory, &pin[..], parent, name, AtFlags::empty())
    }

    fn next_name(&mut self) -> Vec<u8> {
        self.count += 1;
        self.count.to_string().into_bytes()
    }
}

fn scan(pass: impl Read, mut visit: impl FnMut(&Member, Option<Note>) -> Result<()>) -> Result<()> {
    let mut pass = checksum::Reader::new(pass);
    let mut tar = Tar::new(BufReader::with_capacity(COPY_BUFFER, &mut pass));
    while let Some(member) = tar.next_member().map_err(read_error)? {
        visit(&member, serde_json::from_slice(&member.comment).ok())?;
    }
    tar.drain().map_err(read_error)?;
    match pass.ends_with_checksum() {
        true => Ok(()),
        false => Err(Error::Refused(
            "the checksum of the pass is missing or wrong".into(),
        )),
    }
}
