//! The times of unpacked files and directories.

use std::collections::VecDeque;
use std::os::fd::AsFd;

use rustix::fs::{Timestamps, futimens};
use shoal_node_core_host::tarball::Member;
use shoal_node_os::{beneath, descriptor};

use super::Unpacker;
use crate::exact::NAMES_BYTES_MAX;
use crate::times::both;

/// Bytes of names kept to set directories' times at the end.
const LATER_MAX: usize = 16 << 20;

/// Times of directories, which change again while they are filled.
#[derive(Default)]
pub(super) struct Later {
    directories: VecDeque<(Vec<u8>, Timestamps)>,
    bytes: usize,
}

impl Unpacker {
    pub(super) fn times(&self, member: &Member) -> Timestamps {
        let atime = member
            .atime
            .filter(|_| self.options.exact)
            .unwrap_or(member.mtime);
        Timestamps {
            last_access: both(atime).last_access,
            ..both(member.mtime)
        }
    }

    pub(super) fn remember(&mut self, parts: &[&[u8]], times: Timestamps) {
        let path = parts.join(&b'/');
        self.later.bytes += path.len() + size_of::<(Vec<u8>, Timestamps)>();
        self.later.directories.push_back((path, times));
        let max = if self.options.exact {
            NAMES_BYTES_MAX
        } else {
            LATER_MAX
        };
        if self.later.bytes > max {
            // So many directories that remembering them all is an attack: some keep the time of their filling.
            self.set_directory_times();
        }
    }

    pub(super) fn set_directory_times(&mut self) {
        self.later.bytes = 0;
        while let Some((path, times)) = self.later.directories.pop_front() {
            let parts: Vec<&[u8]> = path.split(|&b| b == b'/').collect();
            let Some((&name, above)) = parts.split_last() else {
                continue;
            };
            // It may have been replaced since by something else, which has its own time.
            let directory = beneath::open(self.top.as_fd(), above)
                .and_then(|parent| Ok(descriptor::subdirectory(parent.as_fd(), name)?));
            if let Ok(directory) = directory {
                let _ = futimens(&directory, &times);
            }
        }
    }
}
