//! The disk usage of directories, by which kubelet evicts pods. A large tree takes long to measure, so that happens in the
//! background, and a call that cannot wait gets the previous figures.

use crate::runtime::now;
use parking_lot::{Condvar, Mutex};
use rustix::fs::{AtFlags, FileType, statat};
use shoal_api_cri::{FilesystemIdentifier, FilesystemUsage, UInt64Value};
use shoal_node_os::descriptor::{kind, subdirectory};
use shoal_node_os::listing::Listing;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Bounds the open descriptors. Deeper directories are not counted.
const DEPTH_MAX: usize = 512;
const WAIT: Duration = Duration::from_millis(250);
/// After a long walk, a directory is left alone for this multiple of the time that it took.
const REST_FACTOR: u32 = 20;
static WALKS: Semaphore = Semaphore::const_new(2);

/// The time until which one call waits for all its measurements.
pub(crate) fn deadline() -> Instant {
    Instant::now() + WAIT
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Measurement {
    at: Option<i64>,
    pub bytes: u64,
    inodes: u64,
}

impl Measurement {
    pub(crate) fn on(self, file_system: &Path) -> FilesystemUsage {
        FilesystemUsage {
            timestamp: self.at.unwrap_or_else(now),
            fs_id: Some(FilesystemIdentifier {
                mountpoint: file_system.display().to_string(),
            }),
            used_bytes: Some(UInt64Value { value: self.bytes }),
            inodes_used: Some(UInt64Value { value: self.inodes }),
        }
    }
}

#[derive(Default)]
pub(crate) struct DiskUsage(Arc<(Mutex<Cache>, Condvar)>);

#[derive(Default)]
struct Cache {
    last: Measurement,
    version: Option<u64>,
    is_measuring: bool,
    rests_until: Option<Instant>,
}

impl DiskUsage {
    /// Measures again if `version` has changed. Blocks until `deadline` at most.
    pub(crate) fn get(&self, dir: PathBuf, version: u64, deadline: Instant) -> Measurement {
        let (cache, measured) = &*self.0;
        let mut cache = cache.lock();
        if !cache.is_measuring
            && cache.rests_until.is_none_or(|until| until <= Instant::now())
            && cache.version.replace(version) != Some(version)
        {
            cache.is_measuring = true;
            shoal_node_spawn::spawn(DiskUsage(self.0.clone()).refresh(dir));
        }
        measured.wait_while_until(&mut cache, |cache| cache.is_measuring, deadline);
        cache.last
    }

    async fn refresh(self, dir: PathBuf) {
        let _permit = WALKS.acquire().await;
        let began = Instant::now();
        let result = shoal_node_spawn::spawn_blocking(move || measure(&dir)).await;
        let (cache, measured) = &*self.0;
        let mut cache = cache.lock();
        match result {
            Ok(Ok(measurement)) => cache.last = measurement,
            _ => cache.version = None,
        }
        cache.is_measuring = false;
        cache.rests_until = Some(began.elapsed())
            .filter(|took| *took > WAIT)
            .map(|took| began + took * REST_FACTOR);
        measured.notify_all();
    }
}

/// Counts allocated blocks, as `du` does. Follows no link, and skips what disappears meanwhile.
fn measure(dir: &Path) -> std::io::Result<Measurement> {
    let mut levels = vec![Listing::open(std::fs::File::open(dir)?.into())?];
    let (mut sum, mut linked) = (
        Measurement {
            at: Some(now()),
            ..Measurement::default()
        },
        HashSet::new(),
    );
    let mut count = |stat: &rustix::fs::Stat| {
        if stat.st_nlink == 1 || kind(stat) == FileType::Directory || linked.insert(stat.st_ino) {
            sum.bytes += u64::try_from(stat.st_blocks).unwrap_or(0) * 512;
            sum.inodes += 1;
        }
    };
    count(&rustix::fs::stat(dir)?);
    while let Some(level) = levels.last_mut() {
        let Ok(Some(name)) = level.next() else {
            levels.pop();
            continue;
        };
        let Ok(stat) = statat(&level.fd, &*name, AtFlags::SYMLINK_NOFOLLOW) else {
            continue;
        };
        count(&stat);
        if kind(&stat) == FileType::Directory {
            let below = subdirectory(&level.fd, name.to_bytes()).and_then(Listing::open);
            levels.extend(below);
            levels.truncate(DEPTH_MAX);
        }
    }
    Ok(sum)
}
