//! Files whose data is stored elsewhere already. A copy has a stand-in for each: a hole with the file's size and attributes.

use std::collections::HashMap;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::SystemTime;

use rustix::fs::{FileType, Stat};
use shoal_node_os::descriptor;

use super::walk::{Visitor, walk};
use super::{Mirror, check_memory, quiet};
use crate::error::Result;
use crate::exact::member::Member;
use crate::exact::open_file;

/// By path, which begins with `./`. As long as one has this inode and ctime, it has the content that any read has seen since.
pub type QuietFiles = HashMap<Vec<u8>, QuietFile>;

#[derive(Clone, Copy)]
pub struct QuietFile {
    /// With the device first.
    pub inode: (u64, u64),
    pub ctime: i128,
    /// This name's share of the disk space.
    pub bytes: u64,
}

/// Lists the files of which any later write changes the ctime. `top` may be a single file, whose path is then `.`.
pub fn quiet_files(top: BorrowedFd<'_>, now: SystemTime) -> Result<QuietFiles> {
    let mut finder = Finder {
        files: QuietFiles::new(),
        now,
        memory: 0,
    };
    walk(top, &mut finder).map(|()| finder.files)
}

impl Mirror {
    /// Passes send stand-ins for these files while they are unchanged, and have these paths.
    pub fn with_stored(self, files: QuietFiles) -> Self {
        Self {
            stored: Arc::new(files),
            ..self
        }
    }

    /// The first name of each stand-in.
    pub fn stand_ins(&self) -> impl Iterator<Item = &[u8]> {
        self.paths
            .iter()
            .filter(|(_, file)| file.as_ref().is_some_and(|file| file.is_stand_in))
            .map(|(path, _)| &path[..])
    }

    pub(super) fn is_stored(&self, file: &Member<'_>) -> bool {
        let stored = self.stored.get(file.name);
        stored.is_some_and(|stored| (stored.inode, stored.ctime) == (file.inode(), file.ctime()))
    }
}

struct Finder {
    files: QuietFiles,
    now: SystemTime,
    memory: usize,
}

impl Visitor for Finder {
    fn add_known(&mut self, _: Member<'_>) -> Result<bool> {
        Ok(false)
    }

    fn add(&mut self, fd: BorrowedFd<'_>, stat: Stat, name: &[u8]) -> Result<()> {
        let member = Member::new(name, stat);
        if descriptor::kind(&stat) == FileType::RegularFile
            && quiet::is_old(member.ctime(), self.now)
            && quiet::write_back(&open_file(fd, name)?)
        {
            let file = QuietFile {
                inode: member.inode(),
                ctime: member.ctime(),
                bytes: (i128::from(stat.st_blocks) * 512 / i128::from(stat.st_nlink).max(1)) as u64,
            };
            self.memory += size_of::<(Vec<u8>, QuietFile)>() + name.len();
            self.files.insert(name.to_vec(), file);
        }
        check_memory(self.memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};
    use std::os::fd::AsFd;

    #[test]
    fn a_stand_in_gets_its_data_once_its_path_or_ctime_differs() {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::create_dir(from.path().join("old")).unwrap();
        let stored = [("./quiet", 0), ("./changed", 1), ("./old/file", 0)].map(|(name, age)| {
            fs::write(from.path().join(name), "data").unwrap();
            let member = Member::new(b"", rustix::fs::stat(from.path().join(name)).unwrap());
            (
                name.as_bytes().to_vec(),
                QuietFile {
                    inode: member.inode(),
                    ctime: member.ctime() - age,
                    bytes: 4,
                },
            )
        });
        let pass = |mirror: Mirror| {
            let mut tar = Vec::new();
            let mirror = mirror
                .send(File::open(&from).unwrap().as_fd(), None, &mut tar)
                .unwrap();
            crate::update_unsynced(File::open(&to).unwrap().as_fd(), &tar[..]).unwrap();
            mirror
        };
        let mirror = pass(Mirror::new(0).with_stored(stored.into()));
        assert_eq!(mirror.stand_ins().count(), 2);
        // This leaves the file's ctime as it was.
        fs::rename(from.path().join("old"), from.path().join("new")).unwrap();
        assert!(pass(mirror).stand_ins().eq([&b"./quiet"[..]]));
        let copies =
            ["quiet", "changed", "new/file"].map(|name| fs::read_to_string(to.path().join(name)).unwrap());
        assert_eq!(copies, ["\0\0\0\0", "data", "data"]);
    }
}
