//! The thresholds of a node's conditions: a full disk, a hung disk, memory pressure.
//!
//! Each detector takes one sample per [`SAMPLE_INTERVAL`]. Durations are counted in samples, so time in which the daemon did not
//! run counts for nothing.

use shoal_raft_objects::{Condition, ConditionKind};
use std::time::Duration;

pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A file system is full below 1/32 of its bytes or inodes, but never above these amounts.
const FULL_BYTES_MAX: u64 = 256 << 20;
const FULL_INODES_MAX: u64 = 2048;
const FULL_DIVISOR: u64 = 32;
/// Samples between two test writes on a healthy disk.
const SYNC_EVERY: u32 = 4;
/// Samples after which a sync is hung, not counting those in which the device was busy; and counting all.
const HUNG_AFTER: u32 = 10;
const HUNG_AFTER_BUSY: u32 = 60;
/// Good samples in a row that end a disk's condition.
const DISK_RECOVERY: u32 = 5;
/// Memory is exhausted below 1/50 of the total, but never above this amount.
const EXHAUSTED_BYTES_MAX: u64 = 256 << 20;
const STALLED_PERCENT: f32 = 10.0;
const MEMORY_ONSET: u32 = 3;
const MEMORY_RECOVERY: u32 = 30;

/// Hysteresis: a fault begins and ends only after several samples in a row, and keeps its first message.
#[derive(Default)]
struct Latch {
    message: Option<String>,
    /// Samples in a row that contradict `message`.
    streak: u32,
}

impl Latch {
    fn sample(&mut self, fault: Option<String>, onset: u32, recovery: u32) {
        let contradicts = fault.is_some() != self.message.is_some();
        self.streak = if contradicts { self.streak + 1 } else { 0 };
        if self.streak >= if fault.is_some() { onset } else { recovery } {
            (self.message, self.streak) = (fault, 0);
        }
    }

    /// A fault ends only at twice the headroom at which it begins.
    fn margin(&self) -> u8 {
        1 + u8::from(self.message.is_some())
    }
}

/// The file system of a directory. A total of 0 means that it has no such limit.
#[derive(Clone, Default, Debug)]
pub struct Space {
    pub path: String,
    pub bytes: u64,
    pub free_bytes: u64,
    pub inodes: u64,
    pub free_inodes: u64,
    pub read_only: bool,
}

/// The free bytes with which a file system of this size stops counting as full.
pub fn bytes_to_recover(total: u64) -> u64 {
    (total / FULL_DIVISOR).min(FULL_BYTES_MAX) * 2
}

impl Space {
    fn fault(&self, margin: u64) -> Option<String> {
        let is_short = |free: u64, total: u64, max: u64| free < (total / FULL_DIVISOR).min(max) * margin;
        let problem = if self.read_only {
            "is read-only: check the kernel's log, then repair and remount it"
        } else if is_short(self.free_bytes, self.bytes, FULL_BYTES_MAX) {
            "is full: free some space, for example with `docker system prune`"
        } else if is_short(self.free_inodes, self.inodes, FULL_INODES_MAX) {
            "is out of inodes: delete files, for example with `docker system prune`"
        } else {
            return None;
        };
        Some(format!("the file system of {} {problem}", self.path))
    }
}

/// The state of the test write in the data root.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TestWrite {
    /// `busy`: since the last sample the device was saturated and completed other requests.
    Pending {
        busy: bool,
    },
    Synced,
    /// Lack of space or quota, or a read-only file system, with the kernel's message.
    Refused(String),
    IoError,
}

#[derive(Clone, Copy, Default, Debug)]
pub struct Memory {
    pub bytes: u64,
    pub available_bytes: u64,
    /// The share of the last 10 s in which some process waited for memory; 0 on a kernel without PSI.
    pub stalled_percent: f32,
}

#[derive(Default)]
pub struct Detector {
    full: Latch,
    refused: Latch,
    hung: Latch,
    memory: Latch,
    /// Samples for which the test write has been pending: all, and those with a device that was not busy.
    pending: (u32, u32),
}

impl Detector {
    pub fn sample_space(&mut self, spaces: &[Space]) {
        let margin = self.full.margin().into();
        let fault = spaces.iter().find_map(|space| space.fault(margin));
        self.full.sample(fault, 1, DISK_RECOVERY);
    }

    /// Whether the sample with this number includes the test write.
    pub fn is_write_due(&self, sample: u32) -> bool {
        let is_faulty = self.hung.message.is_some() || self.refused.message.is_some();
        is_faulty || self.pending.0 > 0 || sample.is_multiple_of(SYNC_EVERY)
    }

    pub fn sample_write(&mut self, path: &str, write: TestWrite) {
        let broken = |how: &str| format!("writes to {path} {how}: check the disk and the kernel's log");
        let (all, idle) = std::mem::take(&mut self.pending);
        let (hung, refused) = match write {
            TestWrite::Pending { busy } => {
                self.pending = (all.saturating_add(1), idle.saturating_add((!busy).into()));
                if idle < HUNG_AFTER && all < HUNG_AFTER_BUSY {
                    return;
                }
                (Some(broken("do not finish")), None)
            }
            TestWrite::IoError => (Some(broken("fail with an I/O error")), None),
            TestWrite::Refused(why) => {
                let remedy = "free some space, or repair the file system";
                (None, Some(format!("could not write to {path}: {why}; {remedy}")))
            }
            TestWrite::Synced => (None, None),
        };
        self.hung.sample(hung, 1, DISK_RECOVERY);
        self.refused.sample(refused, 1, DISK_RECOVERY);
    }

    pub fn sample_memory(&mut self, memory: Memory) {
        let margin = self.memory.margin();
        let is_below = |bytes: u64| memory.available_bytes < bytes * u64::from(margin);
        let is_exhausted = is_below((memory.bytes / 50).min(EXHAUSTED_BYTES_MAX));
        // A container that thrashes within its own limit stalls too, but leaves the host's memory available.
        let thrashes =
            memory.stalled_percent * f32::from(margin) >= STALLED_PERCENT && is_below(memory.bytes / 10);
        let message = "the host is short of memory: set memory limits on its containers, or move some away";
        let fault = (is_exhausted || thrashes).then(|| message.to_owned());
        self.memory.sample(fault, MEMORY_ONSET, MEMORY_RECOVERY);
    }

    /// Sorted by kind.
    pub fn conditions(&self) -> Vec<Condition> {
        let full = self.full.message.as_ref().or(self.refused.message.as_ref());
        let all = [
            (ConditionKind::DiskFull, full),
            (ConditionKind::DiskHung, self.hung.message.as_ref()),
            (ConditionKind::MemoryPressure, self.memory.message.as_ref()),
        ];
        all.into_iter()
            .filter_map(|(kind, message)| message.cloned().map(|message| Condition { kind, message }))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;
    const GB: u64 = 1 << 30;

    fn space(bytes: u64, free_bytes: u64) -> Space {
        Space {
            bytes,
            free_bytes,
            ..Space::default()
        }
    }

    /// The number of samples after which the conditions change, if they do.
    fn changes_after(detector: &mut Detector, sample: impl Fn(&mut Detector)) -> Option<u32> {
        let before = detector.conditions();
        (1..200).find(|_| {
            sample(detector);
            detector.conditions() != before
        })
    }

    #[test]
    fn thresholds_suit_small_and_large_disks() {
        let roomy = space(GB, GB);
        for (space, is_full) in [
            (space(64 * MB, 10 * MB), false),
            (space(64 * MB, MB), true),
            (space(250 * GB, 2 * GB), false),
            (space(4096 * GB, GB), false),
            (space(4096 * GB, 100 * MB), true),
            (space(0, 0), false),
            (
                Space {
                    inodes: 1000,
                    free_inodes: 3,
                    ..roomy.clone()
                },
                true,
            ),
            (
                Space {
                    read_only: true,
                    ..roomy
                },
                true,
            ),
        ] {
            assert_eq!(space.fault(1).is_some(), is_full, "{space:?}");
        }
    }

    #[test]
    fn a_full_disk_recovers_only_with_lasting_headroom() {
        let mut detector = Detector::default();
        let after = [0, 3 * MB, 5 * MB, 3 * MB]
            .map(|free| changes_after(&mut detector, |d| d.sample_space(&[space(64 * MB, free)])));
        assert_eq!(after, [Some(1), None, Some(5), None]);
    }

    #[test]
    fn a_slow_or_busy_disk_is_not_hung() {
        let mut detector = Detector::default();
        let slow = |d: &mut Detector| {
            (0..9).for_each(|_| d.sample_write("/", TestWrite::Pending { busy: false }));
            d.sample_write("/", TestWrite::Synced);
        };
        assert_eq!(changes_after(&mut detector, slow), None);
        let mut after =
            |write: TestWrite| changes_after(&mut detector, |d| d.sample_write("/", write.clone()));
        for (fault, samples) in [
            (TestWrite::Pending { busy: false }, 11),
            (TestWrite::Pending { busy: true }, 61),
            (TestWrite::IoError, 1),
            (TestWrite::Refused("quota".into()), 1),
        ] {
            assert_eq!([after(fault), after(TestWrite::Synced)], [Some(samples), Some(5)]);
        }
    }

    #[test]
    fn stalls_count_only_while_the_host_lacks_memory() {
        let mut detector = Detector::default();
        let samples = [
            (4 * GB, 90.0),
            (500 * MB, 0.0),
            (500 * MB, 20.0),
            (GB, 6.0),
            (GB, 1.0),
            (50 * MB, 0.0),
        ];
        let after = samples.map(|(available_bytes, stalled_percent)| {
            let memory = Memory {
                bytes: 8 * GB,
                available_bytes,
                stalled_percent,
            };
            changes_after(&mut detector, |d| d.sample_memory(memory))
        });
        assert_eq!(after, [None, None, Some(3), None, Some(30), Some(3)]);
    }
}
