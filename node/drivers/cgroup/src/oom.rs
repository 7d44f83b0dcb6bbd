//! Notice and count of processes that the kernel killed because a group's memory ran out.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::epoll::EventFlags;
use rustix::event::{EventfdFlags, eventfd};
use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::dir::{Dir, keyed};
use crate::error::{Error, Result};

pub(crate) fn kills_v1(dir: &Dir) -> Result<u64> {
    Ok(keyed(&dir.read("memory.oom_control")?)
        .find(|(k, _)| *k == "oom_kill")
        .map_or(0, |(_, v)| v))
}

pub(crate) fn has_hit_limit_v1(dir: &Dir) -> bool {
    ["memory", "memory.memsw"].into_iter().any(|counter| {
        let read = |file: &str| dir.number(&format!("{counter}.{file}")).ok().flatten();
        // Linux 6.18 counts no failure at the limit of memory and swap together.
        let peak = read("max_usage_in_bytes").zip(read("limit_in_bytes"));
        matches!(read("failcnt"), Some(1..)) || peak.is_some_and(|(peak, limit)| peak >= limit)
    })
}

pub(crate) fn kills_v2(dir: &Dir) -> Result<u64> {
    let text = dir.read_if_there("memory.events")?.unwrap_or_default();
    Ok(keyed(&text).find(|(k, _)| *k == "oom_kill").map_or(0, |(_, v)| v))
}

/// Wakes who polls it for [`OomWatch::interest`] when something happened; then [`OomWatch::drain`] it and ask the group
/// for its count. It also wakes for smaller reasons, and when the group is removed, so the count decides.
#[derive(Debug)]
pub struct OomWatch {
    fd: OwnedFd,
    interest: EventFlags,
}

impl OomWatch {
    pub(crate) fn v1(dir: &Dir) -> Result<OomWatch> {
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)
            .map_err(|e| Error::io("create an eventfd for", dir.path(), e))?;
        let control = dir.open_file("memory.oom_control", OFlags::RDONLY)?;
        use std::os::fd::AsRawFd;
        // The kernel keeps the event for as long as the group lives; the control file may be closed after.
        dir.write(
            "cgroup.event_control",
            &format!("{} {}", event.as_raw_fd(), control.as_raw_fd()),
        )?;
        Ok(OomWatch {
            fd: event,
            interest: EventFlags::IN,
        })
    }

    pub(crate) fn v2(dir: &Dir) -> Result<OomWatch> {
        Self::of_file(dir, "memory.events")
    }

    /// The file tells itself that it changed. An inotify instance could too, but a user has only 128 of them, and root's
    /// other programs need some.
    fn of_file(dir: &Dir, name: &str) -> Result<OomWatch> {
        let watch = OomWatch {
            fd: dir.open_file(name, OFlags::RDONLY)?,
            interest: EventFlags::PRI,
        };
        // A change is one since the last read.
        watch.drain();
        Ok(watch)
    }

    /// What to poll the descriptor for.
    pub fn interest(&self) -> EventFlags {
        self.interest
    }

    /// Takes what is waiting, so that the descriptor is quiet until the next event. False when the group is gone: the
    /// descriptor is never quiet again then, and has to be polled no more.
    pub fn drain(&self) -> bool {
        let mut buffer = [0u8; 1024];
        loop {
            let read = if self.interest == EventFlags::PRI {
                rustix::io::pread(&self.fd, &mut buffer, 0)
            } else {
                rustix::io::read(&self.fd, &mut buffer)
            };
            match read {
                Err(Errno::INTR) => {}
                Err(Errno::NODEV) => return false,
                _ => return true,
            }
        }
    }
}

impl AsFd for OomWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    use std::path::Path;

    fn wakes(watch: &OomWatch, wait_ms: i64) -> bool {
        let limit = Timespec {
            tv_sec: 0,
            tv_nsec: wait_ms * 1_000_000,
        };
        let mut fds = [PollFd::new(watch, PollFlags::PRI)];
        poll(&mut fds, Some(&limit)).unwrap() > 0
    }

    /// On a file that version 2 has without any controller, in the tree that hosts with version 1 have beside theirs.
    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_file_of_version_2_tells_of_its_changes() {
        let tops = ["/sys/fs/cgroup/unified", "/sys/fs/cgroup"].map(Path::new);
        let top = tops.into_iter().find(|top| top.join("cgroup.procs").exists());
        let top = top.expect("this test needs a cgroup v2 mount");
        let path = top.join(format!("shoal-test-events-{}", std::process::id()));
        std::fs::create_dir(&path).unwrap();
        let dir = Dir::open(path.clone()).unwrap();
        let watch = OomWatch::of_file(&dir, "cgroup.events").unwrap();
        let quiet = !wakes(&watch, 0);
        let mut child = std::process::Command::new("sleep").arg("100").spawn().unwrap();
        let joined = dir.write("cgroup.procs", &child.id().to_string());
        let told = wakes(&watch, 900);
        let there = watch.drain();
        child.kill().unwrap();
        child.wait().unwrap();
        let told_again = wakes(&watch, 900);
        crate::remove::tree(&path).unwrap();
        assert!(quiet && joined.is_ok() && told && there && told_again);
        assert!(wakes(&watch, 900) && !watch.drain(), "the group is gone");
    }
}
