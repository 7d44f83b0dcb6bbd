//! One series of files, `NAME-NUMBER.log`. Lines go to the newest, and the oldest is removed when another is begun.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const FILES_MAX: u64 = 8;

pub(crate) struct Segments {
    dir: PathBuf,
    name: &'static str,
    file_bytes_max: u64,
    /// None before the first line, and after a failure, which may have left half a line.
    newest: Option<Newest>,
}

struct Newest {
    file: File,
    path: PathBuf,
    number: u64,
    bytes: u64,
}

impl Segments {
    pub fn new(dir: &Path, name: &'static str, bytes_max: u64) -> Self {
        Self {
            dir: dir.to_owned(),
            name,
            file_bytes_max: bytes_max / FILES_MAX,
            newest: None,
        }
    }

    pub fn append(&mut self, line: &[u8]) -> io::Result<()> {
        let mut newest = match self.newest.take() {
            Some(newest) => newest,
            None => self.open(list(&self.dir, self.name)?.last().map_or(1, |last| last.0))?,
        };
        let length = line.len() as u64;
        // No reader would find the lines of a file that was removed or moved away.
        if newest.bytes + length > self.file_bytes_max || !newest.path.exists() {
            self.remove_oldest()?;
            newest = self.open(newest.number.saturating_add(1))?;
        }
        newest.file.write_all(line)?;
        newest.bytes += length;
        self.newest = Some(newest);
        Ok(())
    }

    /// Ends a torn last line, so that it does not spoil the next one.
    fn open(&self, number: u64) -> io::Result<Newest> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let path = self.dir.join(format!("{}-{number:06}.log", self.name));
        let mut options = OpenOptions::new();
        let mut file = options
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)?;
        let mut bytes = file.metadata()?.len();
        let mut last = *b"\n";
        if let Some(offset) = bytes.checked_sub(1) {
            file.read_exact_at(&mut last, offset)?;
        }
        if last != *b"\n" {
            file.write_all(b"\n")?;
            bytes += 1;
        }
        Ok(Newest {
            file,
            path,
            number,
            bytes,
        })
    }

    /// Makes room for one more file. It counts bytes, not files, since those of an earlier run may have another size.
    fn remove_oldest(&self) -> io::Result<()> {
        let mut bytes = 0;
        for (_, path) in list(&self.dir, self.name)?.into_iter().rev() {
            bytes += path.metadata()?.len();
            if bytes > self.file_bytes_max * (FILES_MAX - 1) {
                std::fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// The numbers and paths of a series' files, oldest first.
pub(crate) fn list(dir: &Path, name: &str) -> io::Result<Vec<(u64, PathBuf)>> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let number = |path: &Path| -> Option<u64> {
        let rest = path.file_name()?.to_str()?.strip_prefix(name)?;
        rest.strip_prefix('-')?.strip_suffix(".log")?.parse().ok()
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry?.path();
        files.extend(number(&path).map(|number| (number, path)));
    }
    files.sort();
    Ok(files)
}
