//! The file of `--cidfile`. Scripts use it as a lock, so it is created before the container and never replaced.

use anyhow::{Context, Result, bail};
use std::fs::File;
use std::io::{ErrorKind, Write};

/// Deleted when dropped without an ID.
pub struct IdFile<'a> {
    path: &'a str,
    file: File,
    is_written: bool,
}

impl<'a> IdFile<'a> {
    pub fn create(path: &'a str) -> Result<Self> {
        let file = match File::create_new(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                bail!("the container ID file {path} exists: delete it if its container no longer runs")
            }
            file => file.with_context(|| format!("could not create the container ID file {path}"))?,
        };
        Ok(IdFile {
            path,
            file,
            is_written: false,
        })
    }

    pub fn write(mut self, id: &str) -> Result<()> {
        let written = self.file.write_all(id.as_bytes());
        self.is_written = written.is_ok();
        written.with_context(|| format!("could not write the container's ID {id} to {}", self.path))
    }
}

impl Drop for IdFile<'_> {
    fn drop(&mut self) {
        if !self.is_written {
            let _ = std::fs::remove_file(self.path);
        }
    }
}
