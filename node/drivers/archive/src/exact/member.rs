//! One member of an exact archive, and its encoding.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use rustix::fs::{Stat, major, minor};
use shoal_node_os::xattrs::Xattr;

use super::Note;
use crate::error::{Error, Result};
use crate::write::{Entry, Type, Writer};

const NANOS: u128 = 1_000_000_000;

pub(super) struct Member<'a> {
    pub kind: Type,
    pub name: &'a [u8],
    pub link: Vec<u8>,
    pub stat: Stat,
    pub xattrs: Vec<Xattr>,
    pub note: Option<Note>,
}

impl<'a> Member<'a> {
    pub fn new(name: &'a [u8], stat: Stat) -> Self {
        Self {
            kind: Type::Directory,
            name,
            link: Vec::new(),
            stat,
            xattrs: Vec::new(),
            note: None,
        }
    }

    pub fn inode(&self) -> (u64, u64) {
        (self.stat.st_dev, self.stat.st_ino)
    }

    /// Bytes of a regular file, with holes.
    pub fn size(&self) -> u64 {
        match self.kind {
            Type::File => u64::try_from(self.stat.st_size).unwrap_or(0),
            _ => 0,
        }
    }

    /// Of access, modification and status change, in nanoseconds.
    pub fn times(&self) -> [i128; 3] {
        let s = &self.stat;
        [
            (s.st_atime, s.st_atime_nsec),
            (s.st_mtime, s.st_mtime_nsec),
            (s.st_ctime, s.st_ctime_nsec),
        ]
        .map(|(seconds, nanos)| i128::from(seconds) * NANOS as i128 + i128::from(nanos))
    }

    pub fn ctime(&self) -> i128 {
        self.times()[2]
    }

    /// Writes the header, and the `data` of `extents`.
    pub fn write<W: Write>(
        &self,
        out: &mut Writer<W>,
        extents: &[(u64, u64)],
        data: impl Read,
    ) -> Result<()> {
        let mut records = BTreeMap::new();
        let mut record = |key: &str, value: &[u8]| records.insert(key.as_bytes().to_vec(), value.to_vec());
        let [atime, mtime, _] = self.times();
        record("atime", decimal(atime).as_bytes());
        record("mtime", decimal(mtime).as_bytes());
        if let Some(note) = &self.note {
            record(
                "comment",
                &serde_json::to_vec(note).map_err(|e| Error::Stream(e.into()))?,
            );
        }
        let bytes: u64 = extents.iter().map(|(_, length)| length).sum();
        let (mut name, mut map) = (self.name.to_vec(), String::new());
        if self.kind == Type::Directory {
            name.push(b'/');
        } else if bytes < self.size() {
            record("GNU.sparse.major", b"1");
            record("GNU.sparse.minor", b"0");
            record("GNU.sparse.name", self.name);
            record("GNU.sparse.realsize", self.size().to_string().as_bytes());
            // A reader that lacks the format must not take the map for the file's data.
            name = format!("GNUSparseFile.0/{}", self.stat.st_ino).into_bytes();
            map = format!("{}\n", extents.len() + 1);
            for (offset, length) in extents.iter().chain([&(self.size(), 0)]) {
                map += &format!("{offset}\n{length}\n");
            }
        }
        let entry = Entry {
            kind: self.kind,
            name: &name,
            link: &self.link,
            mode: self.stat.st_mode & 0o7777,
            uid: self.stat.st_uid,
            gid: self.stat.st_gid,
            mtime: self.stat.st_mtime,
            device: (major(self.stat.st_rdev), minor(self.stat.st_rdev)),
            size: map.len().next_multiple_of(512) as u64 + bytes,
            xattrs: &self.xattrs,
        };
        out.header_with(&entry, records).map_err(Error::Stream)?;
        out.data(map.as_bytes(), map.len() as u64)
            .map_err(Error::Stream)?;
        out.data(data, bytes).map_err(|source| self.unreadable(source))
    }

    pub fn unreadable(&self, source: io::Error) -> Error {
        match source.kind() {
            io::ErrorKind::BrokenPipe => Error::Stream(source),
            _ => Error::Io {
                what: format!("read {}", String::from_utf8_lossy(self.name)),
                source,
            },
        }
    }
}

fn decimal(nanos: i128) -> String {
    let (sign, nanos) = (if nanos < 0 { "-" } else { "" }, nanos.unsigned_abs());
    format!("{sign}{}.{:09}", nanos / NANOS, nanos % NANOS)
}
