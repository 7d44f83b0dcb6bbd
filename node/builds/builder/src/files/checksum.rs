//! One digest of what an instruction reads. Times do not count, nor do a client's extended attributes or its group write
//! bits, in which checkouts differ with their umask.

use std::collections::HashMap;
use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use rustix::fs::{FileType, Stat, fstat};
use rustix::io::Errno;
use shoal_node_core_build::{Input, Patterns, Source};
use shoal_node_drivers_images::Sha256;
use shoal_node_os::copy::Wanted;
use shoal_node_os::descriptor::{entry, kind, link_target, regular_file};
use shoal_node_os::xattrs;

use super::select::{Object, resolve, select, split};
use super::{Files, Filter, walk};
use crate::error::{Error, Result};

const ENTRIES_MAX: usize = 1 << 18;
/// A file that was changed so recently may change again without another time.
const SETTLED: Duration = Duration::from_millis(50);
const GROUP_WRITE: u32 = 0o020;

/// Digests of files that were read before, by their inode and everything that changes with the content.
#[derive(Default)]
pub(crate) struct Hashes(Mutex<HashMap<(u64, u64), ([i64; 5], [u8; 32])>>);

/// `exclude` is relative to each thing that is selected.
pub(crate) fn checksum(files: &Files, input: &Input, exclude: &Patterns, hashes: &Hashes) -> Result<String> {
    let mut sum = Sum {
        hash: Sha256::default(),
        source: &input.from,
        hashes,
    };
    for selected in select(files.root(), input, exclude)? {
        let shown = || String::from_utf8_lossy(&selected.path).into_owned();
        let failed = |errno: Errno| Error::step(format!("read /{}", shown()), errno);
        sum.text(split(&selected.path).1);
        match resolve(files.root(), &selected.path) {
            Ok(Object::Directory(fd)) => {
                let filter = Filter::new(&fd, &selected.include, exclude)?;
                sum.tree(&fd, &filter).map_err(failed)?;
                if input.is_pattern() {
                    // Separates its entries from the next match.
                    sum.text(b"/");
                }
            }
            Ok(Object::Other { directory, name, .. }) => {
                let fd = entry(&directory, &name).map_err(failed)?;
                let stat = fstat(&fd).map_err(failed)?;
                sum.one(&fd, &stat).map_err(failed)?;
            }
            Err(Errno::NOENT) => return Err(Error::missing(&format!("/{}", shown()))),
            Err(errno) => return Err(failed(errno)),
        }
    }
    Ok(format!("sha256:{}", hex::encode(sum.hash.finish())))
}

struct Sum<'a> {
    hash: Sha256,
    source: &'a Source,
    hashes: &'a Hashes,
}

impl Sum<'_> {
    fn text(&mut self, text: &[u8]) {
        self.hash.update(&(text.len() as u64).to_le_bytes());
        self.hash.update(text);
    }

    fn tree(&mut self, top: &OwnedFd, filter: &Filter<'_>) -> Result<(), Errno> {
        walk(top, |path, fd, stat| {
            if filter.wanted(path) == Wanted::No {
                return Ok(false);
            }
            self.text(path);
            self.one(fd, stat).map(|()| true)
        })
    }

    fn one(&mut self, fd: &OwnedFd, stat: &Stat) -> Result<(), Errno> {
        let kind = kind(stat);
        let mut mode = stat.st_mode;
        if kind != FileType::Symlink && !self.source.is_layers() {
            mode &= !GROUP_WRITE;
        }
        for number in [mode, stat.st_uid, stat.st_gid] {
            self.hash.update(&number.to_le_bytes());
        }
        match kind {
            FileType::Symlink => self.text(&link_target(fd)?),
            FileType::RegularFile => {
                let content = self.hashes.of(fd, stat)?;
                self.hash.update(&content);
            }
            FileType::Directory => {}
            _ => self.hash.update(&stat.st_rdev.to_le_bytes()),
        }
        if self.source.is_layers() && matches!(kind, FileType::RegularFile | FileType::Directory) {
            for (name, value) in xattrs::archived(fd)? {
                self.text(&name);
                self.text(&value);
            }
        }
        Ok(())
    }
}

impl Hashes {
    pub fn of(&self, fd: &OwnedFd, stat: &Stat) -> Result<[u8; 32], Errno> {
        let inode = (stat.st_dev, stat.st_ino);
        let state = [
            stat.st_size,
            stat.st_mtime,
            stat.st_mtime_nsec as i64,
            stat.st_ctime,
            stat.st_ctime_nsec as i64,
        ];
        if let Some((known, hash)) = self.0.lock().get(&inode)
            && *known == state
        {
            return Ok(*hash);
        }
        let mut file = regular_file(fd.as_fd())?;
        let (mut hash, mut buffer) = (
            Sha256::default(),
            vec![0; stat.st_size.clamp(512, 128 << 10) as usize],
        );
        loop {
            match file.read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => hash.update(&buffer[..count]),
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => return Err(Errno::from_io_error(&error).unwrap_or(Errno::IO)),
            }
        }
        let hash: [u8; 32] = hash.finish();
        let changed = Duration::new(
            u64::try_from(stat.st_ctime).unwrap_or_default(),
            u32::try_from(stat.st_ctime_nsec).unwrap_or_default(),
        );
        let age = SystemTime::now()
            .duration_since(UNIX_EPOCH + changed)
            .unwrap_or_default();
        if age > SETTLED {
            let mut known = self.0.lock();
            if known.len() >= ENTRIES_MAX {
                known.clear();
            }
            known.insert(inode, (state, hash));
        }
        Ok(hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn content_counts_and_times_do_not() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("d")).unwrap();
        fs::write(at("d/f"), "1").unwrap();
        fs::set_permissions(at("d/f"), Permissions::from_mode(0o644)).unwrap();
        let input = Input {
            from: Source::Context,
            path: "/d".into(),
            kept: None,
            unpack: false,
        };
        let (none, hashes) = (Patterns::default(), Hashes::default());
        let sum = || checksum(&Files::directory(dir.path(), ()).unwrap(), &input, &none, &hashes).unwrap();
        let first = sum();
        let old = UNIX_EPOCH + Duration::from_secs(1);
        fs::File::open(at("d/f")).unwrap().set_modified(old).unwrap();
        fs::set_permissions(at("d/f"), Permissions::from_mode(0o664)).unwrap();
        fs::write(at("beside"), "").unwrap();
        xattrs::set(
            fs::File::open(at("d/f")).unwrap(),
            &[(b"user.origin".into(), b"x".into())],
        )
        .unwrap();
        assert_eq!(sum(), first);
        fs::set_permissions(at("d/f"), Permissions::from_mode(0o666)).unwrap();
        assert_ne!(sum(), first);
        fs::set_permissions(at("d/f"), Permissions::from_mode(0o755)).unwrap();
        let executable = sum();
        assert_ne!(executable, first);
        fs::write(at("d/f"), "2").unwrap();
        assert_ne!(sum(), executable);
        fs::rename(at("d/f"), at("d/g")).unwrap();
        let renamed = sum();
        fs::rename(at("d/g"), at("d/f")).unwrap();
        assert_ne!(sum(), renamed);
    }
}
