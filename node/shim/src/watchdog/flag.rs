//! A flag that the shim and its watchdog share. Neither can block the other through it.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{MemfdFlags, fstat, ftruncate, memfd_create};

/// The value is the length of a file in memory, so setting it allocates nothing.
pub struct Flag(OwnedFd);

impl Flag {
    pub fn new(value: bool) -> io::Result<Self> {
        let flag = Self(memfd_create("shoal-flag", MemfdFlags::CLOEXEC)?);
        flag.set(value);
        Ok(flag)
    }

    pub fn set(&self, value: bool) {
        let _ = ftruncate(&self.0, value.into());
    }

    pub fn get(&self) -> bool {
        fstat(&self.0).is_ok_and(|stat| stat.st_size > 0)
    }
}

impl AsFd for Flag {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
