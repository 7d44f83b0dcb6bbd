//! The FIFO from which a log plugin reads a container's records. A record counts as sent when the plugin has read it.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, fstat, mkfifoat, openat, unlinkat};
use shoal_node_os::{descriptor, root};

use super::{SEND_TIMEOUT, Sent, frame};
use crate::record::Entry;

/// As the plugin sees it.
pub const FIFO_DIRECTORY: &str = "/run/docker/logging";
/// Written at once, and so the most that a restart of the plugin or the daemon duplicates.
const BATCH_BYTES: usize = 256 << 10;

/// Dropping it deletes the file, and the plugin reads the end of the stream.
pub struct Fifo {
    directory: OwnedFd,
    name: String,
    /// Only for writing, so that the kernel reports a plugin that has exited.
    file: File,
    /// A plugin may open the FIFO after it has responded to `StartLogging`.
    had_reader: bool,
    /// Records that are being sent. A plugin that is only slow keeps its FIFO, and gets none of them twice.
    in_flight: usize,
    unwritten: Vec<u8>,
}

impl Fifo {
    /// `root` is the plugin's root directory. The plugin controls its contents, so nothing in it is resolved as a string.
    pub fn create(root: &Path, name: &str) -> io::Result<Fifo> {
        let directory = root::make_directory(File::open(root)?, FIFO_DIRECTORY, 0o700)?;
        mkfifoat(&directory, name, Mode::RUSR | Mode::WUSR)?;
        let open = || {
            let entry = openat(
                &directory,
                name,
                OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
            if descriptor::kind(&fstat(&entry)?) != FileType::Fifo {
                return Err(rustix::io::Errno::EXIST);
            }
            // Opening for writing needs a reader.
            let _reader = descriptor::reopen(&entry, OFlags::RDONLY | OFlags::NONBLOCK)?;
            descriptor::reopen(&entry, OFlags::WRONLY | OFlags::NONBLOCK)
        };
        let file = open().inspect_err(|_| unlink(&directory, name))?.into();
        Ok(Fifo {
            directory,
            name: name.to_owned(),
            file,
            had_reader: false,
            in_flight: 0,
            unwritten: Vec::new(),
        })
    }

    /// Deletes a FIFO that an earlier daemon created.
    pub fn remove(root: &Path, name: &str) {
        if let Ok(root) = File::open(root)
            && let Ok(directory) = root::open(root, FIFO_DIRECTORY, OFlags::PATH | OFlags::DIRECTORY)
        {
            unlink(&directory, name);
        }
    }

    /// As [`Sink::send`](super::Sink::send). After any error but `WouldBlock` the FIFO is unusable.
    pub fn send(&mut self, entries: &[Entry]) -> io::Result<Sent> {
        if self.in_flight == 0 {
            while self.in_flight < entries.len() && self.unwritten.len() < BATCH_BYTES {
                frame::encode(&entries[self.in_flight], &mut self.unwritten);
                self.in_flight += 1;
            }
        }
        let (started, mut pause) = (Instant::now(), Duration::from_micros(50));
        while !self.unwritten.is_empty() || rustix::io::ioctl_fionread(&self.file)? > 0 {
            let timed_out = started.elapsed() > SEND_TIMEOUT;
            let state = self.poll(Duration::ZERO)?;
            if !state.contains(PollFlags::ERR) {
                self.had_reader = true;
            } else if self.had_reader || timed_out {
                return Err(io::Error::new(
                    ErrorKind::BrokenPipe,
                    "the plugin does not have the FIFO open",
                ));
            }
            if timed_out {
                return Err(io::Error::new(ErrorKind::WouldBlock, "the plugin is not reading"));
            }
            if self.unwritten.is_empty() || !self.had_reader {
                // The kernel signals free space, but neither an empty pipe nor a new reader.
                std::thread::sleep(pause);
                pause = (pause * 2).min(Duration::from_millis(50));
            } else if state.contains(PollFlags::OUT) {
                match self.file.write(&self.unwritten) {
                    Ok(count) => drop(self.unwritten.drain(..count)),
                    Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                    Err(error) => return Err(error),
                }
            } else {
                self.poll(SEND_TIMEOUT)?;
            }
        }
        self.unwritten = Vec::new();
        Ok(Sent::accepted(std::mem::take(&mut self.in_flight)))
    }

    /// Waits for free space. `ERR` means that there is no reader.
    fn poll(&self, timeout: Duration) -> io::Result<PollFlags> {
        let mut fds = [PollFd::new(&self.file, PollFlags::OUT)];
        let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        rustix::io::retry_on_intr(|| poll(&mut fds, Some(&timeout)))?;
        Ok(fds[0].revents())
    }
}

impl Drop for Fifo {
    fn drop(&mut self) {
        unlink(&self.directory, &self.name);
    }
}

/// The plugin may have deleted it.
fn unlink(directory: &OwnedFd, name: &str) {
    let _ = unlinkat(directory, name, AtFlags::empty());
}

#[cfg(test)]
mod tests {
    use super::super::mock;
    use super::*;
    use std::io::Read;

    #[test]
    fn only_records_that_were_read_count_as_sent() {
        let root = tempfile::tempdir().expect("a directory");
        // Leads out of the root if it is resolved on the host.
        std::os::unix::fs::symlink("/inside", root.path().join("run")).expect("a link");
        let mut fifo = Fifo::create(root.path(), "f").expect("a FIFO");
        let path = root.path().join("inside/docker/logging/f");
        let entries = mock::entries(&["one"]);
        let mut expected = Vec::new();
        frame::encode(&entries[0], &mut expected);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                // The first record, and one byte of the second.
                let mut received = vec![0; expected.len() + 1];
                File::open(&path)
                    .expect("opened")
                    .read_exact(&mut received)
                    .expect("read");
                assert!(received.starts_with(&expected));
            });
            assert_eq!(mock::counts(fifo.send(&entries).expect("sent")), (1, 0));
            assert_eq!(
                fifo.send(&entries).expect_err("unread").kind(),
                ErrorKind::BrokenPipe
            );
        });
        drop(fifo);
        assert!(!path.exists());
    }
}
