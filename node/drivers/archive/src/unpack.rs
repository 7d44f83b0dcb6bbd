//! A tar stream into a directory of a view, with what `docker cp` expects of existing files.

mod exact;
mod replay;
mod storable;
mod times;

pub use exact::{advance, restore, update, update_unsynced};
pub use replay::{Verified, replay, verify};

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, StatxAttributes, StatxFlags, Uid, chmod, chownat, fchmod, fchown,
    fstat, futimens, linkat, makedev, mkdirat, mknodat, openat, statat, statx, symlinkat, utimensat,
};
use rustix::io::Errno;

use shoal_node_core_host::tarball::{Kind, Member, Tar};
use shoal_node_os::beneath::{self, DEPTH_MAX};
use shoal_node_os::decompress::decompress;
use shoal_node_os::{descriptor, root, tree, userns, xattrs};

use crate::error::{Error, Result};
use crate::exact::Note;
use crate::layer::{clear, whiteout};
use crate::path::ClientPath;
use crate::shift::{Shift, Shifted};
use crate::stat::followed;
use times::Later;

const COPY_BUFFER: usize = 256 * 1024;

#[derive(Debug, Clone, Default)]
pub struct Options {
    /// A directory is not replaced by something else, nor something else by a directory.
    pub no_overwrite_dir_non_dir: bool,
    /// Who owns everything, instead of whom the archive names.
    pub owner: Option<(u32, u32)>,
    /// What the archive's owners are to us.
    pub shift: Shift,
    pub content: Content,
    /// Also restores access times and all attributes, or fails. Only for the archives of an administrator or another node.
    pub exact: bool,
}

/// What an archive stands for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Content {
    /// Files to be added.
    #[default]
    Files,
    /// What [`crate::layer()`] wrote: its whiteouts delete.
    Layer,
    /// What [`crate::volume`] wrote: it replaces the directory's content, owner and mode.
    Volume,
}

/// Unpacks `source`, plain or compressed, into the directory at `path` in `root`.
pub fn unpack(
    root: BorrowedFd<'_>,
    path: &ClientPath,
    source: impl Read + Send,
    options: Options,
) -> Result<()> {
    let mut unpacker = Unpacker::new(root, path, options)?;
    let mut tar = Tar::new(decompress(source).map_err(read_error)?);
    while let Some(member) = tar.next_member().map_err(read_error)? {
        unpacker.member(&mut tar, &member)?;
    }
    unpacker.set_directory_times();
    Ok(())
}

/// Where an archive for `path` would go, all links followed. Nothing but a directory will do.
pub fn directory(root: BorrowedFd<'_>, path: &ClientPath) -> Result<String> {
    opened(root, path)?;
    followed(root, path.clean().as_bytes())
}

fn opened(root: BorrowedFd<'_>, path: &ClientPath) -> Result<OwnedFd> {
    let failed = Error::on("lstat", path.as_str().as_bytes());
    let fd = root::open(root, path.as_str().as_bytes(), OFlags::PATH).map_err(&failed)?;
    match descriptor::kind(&fstat(&fd).map_err(&failed)?) {
        FileType::Directory => Ok(fd),
        _ => Err(Error::NotADirectory),
    }
}

fn read_error(error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::UnexpectedEof => Error::Refused("unexpected EOF".into()),
        ErrorKind::InvalidData | ErrorKind::InvalidInput | ErrorKind::OutOfMemory => {
            Error::Refused(error.to_string())
        }
        _ => Error::Stream(error),
    }
}

struct Unpacker {
    top: OwnedFd,
    /// For messages.
    destination: String,
    options: Options,
    shift: Shifted,
    /// The directory that the last entry was in: most entries follow their siblings.
    parent: Option<(Vec<u8>, OwnedFd)>,
    later: Later,
    buffer: Vec<u8>,
    /// The first files and directories of an exact archive, by inode, to be synced.
    written: BTreeMap<u64, OwnedFd>,
    /// Set while a stored pass is replayed.
    pins: Option<replay::Pins>,
}

impl Unpacker {
    fn new(root: BorrowedFd<'_>, path: &ClientPath, options: Options) -> Result<Self> {
        let failed = Error::on("lstat", path.as_str().as_bytes());
        Ok(Unpacker {
            top: descriptor::directory(opened(root, path)?).map_err(failed)?,
            destination: followed(root, path.clean().as_bytes())?,
            shift: Shifted::new(&options.shift, root),
            options,
            parent: None,
            later: Later::default(),
            buffer: vec![0; COPY_BUFFER],
            written: BTreeMap::new(),
            pins: None,
        })
    }

    fn member<R: BufRead>(&mut self, tar: &mut Tar<R>, member: &Member) -> Result<()> {
        let refused = || Error::Refused(format!("invalid entry name {}", quoted(&member.path)));
        let parts = clean(&member.path).ok_or_else(refused)?;
        if parts.len() > DEPTH_MAX {
            return Err(Error::on("openat", &member.path)(Errno::NAMETOOLONG));
        }
        let extract = if self.options.exact {
            storable::check_exact(member)?;
            Self::extract_exactly
        } else {
            Self::extract
        };
        let Some((&name, above)) = parts.split_last() else {
            return match member.kind {
                Kind::Directory if self.options.content == Content::Volume || self.options.exact => {
                    let top = self.enter(&[], &member.path)?;
                    if self.options.content == Content::Volume {
                        clear(top.as_fd()).map_err(Error::on("unlinkat", &member.path))?;
                    }
                    extract(self, tar, member, &[b"."], top.as_fd(), b".")
                }
                // The directory that we unpack into stays what it is.
                Kind::Directory => Ok(()),
                _ => Err(refused()),
            };
        };
        let parent = self.enter(above, &member.path)?;
        if self.options.content == Content::Layer
            && let Some(deleted) = whiteout(parent.as_fd(), name)
        {
            return deleted.map_err(Error::on("unlinkat", &member.path));
        }
        let extracted = extract(self, tar, member, &parts, parent.as_fd(), name);
        self.parent.get_or_insert((above.join(&b'/'), parent));
        extracted
    }

    /// The directory to work in, made (0755, always root's as in Docker) if the archive did not name it.
    fn enter(&mut self, above: &[&[u8]], path: &[u8]) -> Result<OwnedFd> {
        if let Some((last, fd)) = self.parent.take()
            && last == above.join(&b'/')
        {
            return Ok(fd);
        }
        let owned = |directory: &OwnedFd| {
            let stat = fstat(directory)?;
            let (uid, gid) = self.shift.outside(stat.st_dev, 0, 0);
            // A group that it inherited from a setgid parent stays.
            let gid = (stat.st_gid == 0).then_some(Gid::from_raw(gid));
            fchown(directory, Some(Uid::from_raw(uid)), gid)
        };
        beneath::make(self.top.as_fd(), above, owned).map_err(|e| unreached(e, above, path))
    }

    fn extract<R: BufRead>(
        &mut self,
        tar: &mut Tar<R>,
        member: &Member,
        parts: &[&[u8]],
        parent: BorrowedFd<'_>,
        name: &[u8],
    ) -> Result<()> {
        let (uid, gid) = self.options.owner.unwrap_or((member.uid, member.gid));
        storable::check_owner(member, (uid, gid))?;
        let merge = self.make_room(member, parts, parent, name)?;
        let failed = Error::on("openat", &member.path);
        let device = fstat(parent).map_err(&failed)?.st_dev;
        let (uid, gid) = self.shift.outside(device, uid, gid);
        let (uid, gid) = (Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)));
        let mode = Mode::from_raw_mode(member.mode);
        let times = self.times(member);
        match member.kind {
            Kind::Directory => {
                if !merge {
                    mkdirat(parent, name, Mode::from_raw_mode(0o700)).map_err(&failed)?;
                }
                let directory = descriptor::subdirectory(parent, name).map_err(&failed)?;
                fchown(&directory, uid, gid).map_err(&failed)?;
                fchmod(&directory, mode).map_err(&failed)?;
                xattrs::set(&directory, xattrs_of(member)).map_err(&failed)?;
                self.remember(parts, times);
                Ok(())
            }
            Kind::File => {
                // It is ours alone: nothing was there, and no link is followed.
                let flags =
                    OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let file = openat(parent, name, flags, Mode::from_raw_mode(0o600)).map_err(&failed)?;
                let file = File::from(file);
                self.fill(tar, member, &file)?;
                // Owner before mode, and both before capabilities: chown clears setuid and capabilities.
                fchown(&file, uid, gid).map_err(&failed)?;
                fchmod(&file, mode).map_err(&failed)?;
                xattrs::set(&file, xattrs_of(member)).map_err(&failed)?;
                futimens(&file, &times).map_err(&failed)
            }
            Kind::HardLink => self.hard_link(member, parent, name),
            Kind::Symlink => {
                if member.link.is_empty() || member.link.contains(&0) {
                    return Err(Error::Refused(format!(
                        "invalid symlink target {}",
                        quoted(&member.link)
                    )));
                }
                symlinkat(&member.link[..], parent, name).map_err(&failed)?;
                chownat(parent, name, uid, gid, AtFlags::SYMLINK_NOFOLLOW).map_err(&failed)?;
                utimensat(parent, name, &times, AtFlags::SYMLINK_NOFOLLOW).map_err(&failed)
            }
            Kind::Fifo | Kind::CharDevice | Kind::BlockDevice => {
                let kind = match member.kind {
                    Kind::Fifo if self.note(member) == Some(Note::Socket) => FileType::Socket,
                    Kind::Fifo => FileType::Fifo,
                    Kind::CharDevice => FileType::CharacterDevice,
                    _ => FileType::BlockDevice,
                };
                let device = match kind {
                    FileType::Fifo => 0,
                    _ => makedev(member.device.0, member.device.1),
                };
                match mknodat(parent, name, kind, Mode::from_raw_mode(0o600), device) {
                    Err(error) if userns::forbids_device(error) => return Ok(()),
                    made => made.map_err(&failed)?,
                }
                // The container may have put something else there since; a link must not lead us away.
                let made = descriptor::entry(parent, name).map_err(&failed)?;
                if descriptor::kind(&fstat(&made).map_err(&failed)?) != kind {
                    return Ok(());
                }
                chownat(&made, "", uid, gid, AtFlags::EMPTY_PATH).map_err(&failed)?;
                chmod(descriptor::proc_path(made.as_fd()), mode).map_err(&failed)?;
                utimensat(parent, name, &times, AtFlags::SYMLINK_NOFOLLOW).map_err(&failed)
            }
        }
    }

    /// Removes what is in the way; says whether a directory is there to be filled.
    fn make_room(
        &self,
        member: &Member,
        parts: &[&[u8]],
        parent: BorrowedFd<'_>,
        name: &[u8],
    ) -> Result<bool> {
        let present = match statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => descriptor::kind(&stat) == FileType::Directory,
            Err(Errno::NOENT) => return Ok(false),
            Err(error) => return Err(Error::on("statat", &member.path)(error)),
        };
        let wanted = member.kind == Kind::Directory;
        let path = || quoted(&parts.join(&b'/'));
        match (present, wanted) {
            (true, true) => return Ok(true),
            (true, false) if self.options.no_overwrite_dir_non_dir => {
                return Err(Error::Refused(format!(
                    "cannot overwrite directory {} with non-directory {}",
                    path(),
                    quoted(self.destination.as_bytes())
                )));
            }
            (false, true) if self.options.no_overwrite_dir_non_dir => {
                return Err(Error::Refused(format!(
                    "cannot overwrite non-directory {} with directory {}",
                    path(),
                    quoted(self.destination.as_bytes())
                )));
            }
            _ => {}
        }
        let failed = Error::on("unlinkat", &member.path);
        // The kernel refuses this only inside the view's mount namespace. From here it would unmount it in the container too.
        let found = statx(parent, name, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()).map_err(&failed)?;
        if found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT) {
            return Err(failed(Errno::BUSY));
        }
        tree::remove(parent, name).map_err(failed)?;
        Ok(false)
    }

    fn hard_link(&self, member: &Member, parent: BorrowedFd<'_>, name: &[u8]) -> Result<()> {
        let refused = || Error::Refused(format!("invalid hardlink target {}", quoted(&member.link)));
        let target = clean(&member.link).ok_or_else(refused)?;
        let (&file, above) = target.split_last().ok_or_else(refused)?;
        let directory =
            beneath::open(self.top.as_fd(), above).map_err(|e| unreached(e, above, &member.link))?;
        // The link itself if the target is a symbolic one: nothing is followed.
        linkat(&directory, file, parent, name, AtFlags::empty()).map_err(Error::on("linkat", &member.path))
    }

    fn fill<R: BufRead>(&mut self, tar: &mut Tar<R>, member: &Member, mut file: &File) -> Result<()> {
        let written = |source| Error::Io {
            what: format!("write {}", String::from_utf8_lossy(&member.path)),
            source,
        };
        let whole = [(0, member.size)];
        let pieces = match &member.sparse {
            Some(pieces) => {
                resize(file, member.size).map_err(|e| written(e.into()))?;
                &pieces[..]
            }
            None => &whole,
        };
        for &(offset, mut length) in pieces {
            if offset > 0 {
                file.seek(SeekFrom::Start(offset)).map_err(written)?;
            }
            while length > 0 {
                let want = usize::try_from(length)
                    .unwrap_or(usize::MAX)
                    .min(self.buffer.len());
                let count = tar.read(&mut self.buffer[..want]).map_err(read_error)?;
                if count == 0 {
                    return Err(read_error(ErrorKind::UnexpectedEof.into()));
                }
                file.write_all(&self.buffer[..count]).map_err(written)?;
                length -= count as u64;
            }
        }
        Ok(())
    }
}

/// Even a truncation to the same size makes XFS copy the last block of a clone.
fn resize(file: &File, size: u64) -> Result<(), Errno> {
    match u64::try_from(fstat(file)?.st_size) == Ok(size) {
        true => Ok(()),
        false => rustix::fs::ftruncate(file, size),
    }
}

/// What an archive may set: `trusted` ones are the host's own.
fn xattrs_of(member: &Member) -> impl Iterator<Item = &xattrs::Xattr> {
    let given = member.xattrs.iter();
    given.filter(|(name, _)| !name.starts_with(b"trusted."))
}

/// The names on the way to an entry, cleaned as Go does; `None` if it leads above where it starts.
fn clean(name: &[u8]) -> Option<Vec<&[u8]>> {
    let mut parts: Vec<&[u8]> = Vec::new();
    for part in name.split(|&b| b == b'/') {
        match part {
            b"" | b"." => {}
            // Above the root of an absolute name there is only the root.
            b".." if parts.is_empty() && name.starts_with(b"/") => {}
            b".." => drop(parts.pop()?),
            part if part.contains(&0) => return None,
            part => parts.push(part),
        }
    }
    Some(parts)
}

fn quoted(name: &[u8]) -> String {
    format!("{:?}", String::from_utf8_lossy(&name[..name.len().min(4096)]))
}

fn unreached(error: beneath::Error, above: &[&[u8]], path: &[u8]) -> Error {
    match error {
        beneath::Error::Os(errno) => Error::on("openat", path)(errno),
        beneath::Error::Escapes => {
            let above = above.join(&b'/');
            let above = String::from_utf8_lossy(&above[..above.len().min(4096)]);
            Error::Refused(format!("statat {above}: path escapes from parent"))
        }
    }
}
