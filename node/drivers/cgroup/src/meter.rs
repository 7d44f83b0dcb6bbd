//! Reads the usage of many cgroups quickly, for metrics and history.
//!
//! Opening a file costs more than reading it. So a [`Meter`] holds the parent's directories, opens only the files that are
//! wanted, and reads each with one call. It keeps no descriptor of a container.

use rustix::fs::{Mode, OFlags};

use crate::dir::Dir;
use crate::error::Result;
use crate::hierarchy::{Controller, Hierarchy, Layout, below};

/// The unit of `cpuacct.stat`.
const TICK_NS: u64 = 10_000_000;
const READ_BYTES: usize = 4096;

/// What to read besides the CPU time and the memory. Other fields of [`Usage`] may stay zero.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted {
    /// User and system time, swap, threads and block I/O.
    pub details: bool,
    pub throttling: bool,
    /// Hits of the memory limit and OOM kills.
    pub memory_events: bool,
}

/// What a cgroup has used since it was created. Memory is in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub cpu_ns: u64,
    pub user_ns: u64,
    pub system_ns: u64,
    pub periods: u64,
    pub throttled_periods: u64,
    pub throttled_ns: u64,
    /// With the page cache.
    pub memory: u64,
    pub inactive_file: u64,
    pub anonymous: u64,
    pub cache: u64,
    pub page_faults: u64,
    pub major_page_faults: u64,
    /// `None` if the kernel does not count it.
    pub swap: Option<u64>,
    /// As [`crate::Memory::failures`].
    pub memory_failures: u64,
    pub oom_kills: u64,
    pub threads: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub reads: u64,
    pub writes: u64,
}

impl Usage {
    /// The memory that the kernel cannot simply reclaim: what `docker stats` shows.
    pub fn working_set(&self) -> u64 {
        self.memory.saturating_sub(self.inactive_file)
    }
}

/// The cgroups below one parent.
pub struct Meter(Parent);

enum Parent {
    V1(Trees),
    V2(Dir),
}

/// The parent in each version 1 tree that the host has.
struct Trees {
    cpuacct: Option<Dir>,
    cpu: Option<Dir>,
    memory: Option<Dir>,
    pids: Option<Dir>,
    blkio: Option<Dir>,
    has_bfq: bool,
}

impl Meter {
    pub fn open(hierarchy: &Hierarchy, parent: &str) -> Result<Meter> {
        let mounts = match &hierarchy.layout {
            Layout::V1(mounts) => mounts,
            Layout::V2 { mount, .. } => return Ok(Meter(Parent::V2(Dir::open(below(mount, parent)?)?))),
        };
        let open = |controller| {
            let mount = mounts.iter().find(|m| m.controllers.contains(&controller));
            mount.map(|m| Dir::open(below(&m.path, parent)?)).transpose()
        };
        let blkio = open(Controller::BlockIo)?;
        Ok(Meter(Parent::V1(Trees {
            cpuacct: open(Controller::Cpuacct)?,
            cpu: open(Controller::Cpu)?,
            memory: open(Controller::Memory)?,
            pids: open(Controller::Pids)?,
            has_bfq: blkio
                .as_ref()
                .is_some_and(|dir| dir.has("blkio.bfq.io_serviced_recursive")),
            blkio,
        })))
    }

    /// Returns `None` if the cgroup does not exist, or is removed meanwhile. A missing controller leaves its part at zero.
    pub fn read(&self, name: &str, wanted: Wanted) -> Option<Usage> {
        let mut files = Files {
            group: name,
            text: Vec::with_capacity(READ_BYTES),
        };
        match &self.0 {
            Parent::V1(trees) => read_v1(&mut files, trees, wanted),
            Parent::V2(dir) => read_v2(&mut files, dir, wanted),
        }
    }
}

fn read_v1(files: &mut Files<'_>, trees: &Trees, wanted: Wanted) -> Option<Usage> {
    let mut usage = Usage::default();
    if let Some(dir) = &trees.cpuacct {
        usage.cpu_ns = files.number(dir, "cpuacct.usage")?;
        if wanted.details {
            let [user, system] = files.values(dir, "cpuacct.stat", ["user", "system"])?;
            (usage.user_ns, usage.system_ns) = (user? * TICK_NS, system? * TICK_NS);
        }
    }
    if let Some(dir) = trees.cpu.as_ref().filter(|_| wanted.throttling) {
        let values = files.values(dir, "cpu.stat", ["nr_periods", "nr_throttled", "throttled_time"]);
        [usage.periods, usage.throttled_periods, usage.throttled_ns] = or_zero(values);
    }
    if let Some(dir) = &trees.memory {
        usage.memory = files.number(dir, "memory.usage_in_bytes")?;
        let keys = [
            "total_inactive_file",
            "total_rss",
            "total_cache",
            "total_swap",
            "total_pgfault",
            "total_pgmajfault",
        ];
        let values = files.values(dir, "memory.stat", keys)?;
        [
            usage.inactive_file,
            usage.anonymous,
            usage.cache,
            _,
            usage.page_faults,
            usage.major_page_faults,
        ] = or_zero(Some(values));
        usage.swap = values[3];
        if wanted.memory_events {
            usage.memory_failures = files.number(dir, "memory.failcnt")?;
            [usage.oom_kills] = or_zero(files.values(dir, "memory.oom_control", ["oom_kill"]));
        }
    }
    if let Some(dir) = trees.pids.as_ref().filter(|_| wanted.details) {
        usage.threads = files.number(dir, "pids.current")?;
    }
    if let Some(dir) = trees.blkio.as_ref().filter(|_| wanted.details) {
        // BFQ counts for the devices that it schedules, the throttling layer for the others.
        for counter in trees.has_bfq.then_some("bfq").into_iter().chain(["throttle"]) {
            let mut sums = |what: &str| {
                let text = files.read(dir, &format!("blkio.{counter}.{what}_recursive"));
                [" Read ", " Write "].map(|key| sum_after(text.unwrap_or_default(), key))
            };
            [usage.reads, usage.writes] = sums("io_serviced");
            if usage.reads + usage.writes > 0 {
                [usage.read_bytes, usage.written_bytes] = sums("io_service_bytes");
                break;
            }
        }
    }
    Some(usage)
}

fn read_v2(files: &mut Files<'_>, dir: &Dir, wanted: Wanted) -> Option<Usage> {
    let mut usage = Usage::default();
    if let Some(memory) = files.number(dir, "memory.current") {
        usage.memory = memory;
        let values = files.values(
            dir,
            "memory.stat",
            ["inactive_file", "anon", "file", "pgfault", "pgmajfault"],
        );
        [
            usage.inactive_file,
            usage.anonymous,
            usage.cache,
            usage.page_faults,
            usage.major_page_faults,
        ] = or_zero(values);
    }
    if wanted.memory_events {
        let values = files.values(dir, "memory.events", ["oom", "oom_kill"]);
        [usage.memory_failures, usage.oom_kills] = or_zero(values);
    }
    if wanted.details {
        usage.swap = files.number(dir, "memory.swap.current");
        usage.threads = files.number(dir, "pids.current").unwrap_or(0);
        let io = files.read(dir, "io.stat").unwrap_or_default();
        [usage.read_bytes, usage.written_bytes, usage.reads, usage.writes] =
            [" rbytes=", " wbytes=", " rios=", " wios="].map(|key| sum_after(io, key));
    }
    // Every cgroup has this file. It is read last, to prove that the others were not missing because of a removal.
    let keys = [
        "usage_usec",
        "user_usec",
        "system_usec",
        "throttled_usec",
        "nr_periods",
        "nr_throttled",
    ];
    let [total, user, system, throttled, periods, throttled_periods] =
        or_zero(Some(files.values(dir, "cpu.stat", keys)?));
    [usage.cpu_ns, usage.user_ns, usage.system_ns, usage.throttled_ns] =
        [total, user, system, throttled].map(|microseconds| microseconds * 1000);
    (usage.periods, usage.throttled_periods) = (periods, throttled_periods);
    Some(usage)
}

/// The files of one cgroup, read through one buffer.
struct Files<'a> {
    group: &'a str,
    text: Vec<u8>,
}

impl Files<'_> {
    fn read(&mut self, parent: &Dir, name: &str) -> Option<&str> {
        let path = [self.group, name].join("/");
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        let file = rustix::fs::openat(parent.fd(), path, flags, Mode::empty()).ok()?;
        self.text.clear();
        // The kernel generates these files whole, so a read that does not fill the buffer has reached the end.
        loop {
            self.text.reserve(READ_BYTES);
            rustix::io::read(&file, rustix::buffer::spare_capacity(&mut self.text)).ok()?;
            if self.text.len() < self.text.capacity() {
                return std::str::from_utf8(&self.text).ok();
            }
        }
    }

    fn number(&mut self, parent: &Dir, name: &str) -> Option<u64> {
        self.read(parent, name)?.trim().parse().ok()
    }

    /// The values of some keys in a file of `key value` lines.
    fn values<const N: usize>(
        &mut self,
        parent: &Dir,
        name: &str,
        keys: [&str; N],
    ) -> Option<[Option<u64>; N]> {
        let mut values: [Option<u64>; N] = [None; N];
        // `memory.stat` has dozens of lines, so only the wanted ones are parsed.
        for line in self.read(parent, name)?.split('\n') {
            let is_key = |key: &&str| line.as_bytes().get(key.len()) == Some(&b' ') && line.starts_with(*key);
            if let Some(at) = keys.iter().position(is_key) {
                values[at] = line[keys[at].len()..].trim().parse().ok();
                if values.iter().all(Option::is_some) {
                    break;
                }
            }
        }
        Some(values)
    }
}

fn or_zero<const N: usize>(values: Option<[Option<u64>; N]>) -> [u64; N] {
    values.unwrap_or([None; N]).map(|value| value.unwrap_or(0))
}

/// Adds up the numbers that follow `key`: one for each device.
fn sum_after(text: &str, key: &str) -> u64 {
    let numbers = text.split(key).skip(1);
    numbers
        .filter_map(|rest| rest.split_ascii_whitespace().next()?.parse::<u64>().ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Wanted = Wanted {
        details: true,
        throttling: true,
        memory_events: true,
    };

    const EXPECTED: Usage = Usage {
        cpu_ns: 50_000_000,
        user_ns: 30_000_000,
        system_ns: 20_000_000,
        periods: 9,
        throttled_periods: 4,
        throttled_ns: 7000,
        memory: 1000,
        inactive_file: 100,
        anonymous: 600,
        cache: 300,
        page_faults: 0,
        major_page_faults: 0,
        swap: Some(50),
        memory_failures: 2,
        oom_kills: 1,
        threads: 3,
        read_bytes: 4097,
        written_bytes: 8192,
        reads: 2,
        writes: 5,
    };

    fn parent_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let parent = tempfile::tempdir().unwrap();
        std::fs::create_dir(parent.path().join("c")).unwrap();
        for (name, text) in files {
            std::fs::write(parent.path().join("c").join(name), text).unwrap();
        }
        parent
    }

    #[test]
    fn reads_version_1() {
        let parent = parent_with(&[
            ("cpuacct.usage", "50000000\n"),
            ("cpuacct.stat", "user 3\nsystem 2\n"),
            ("cpu.stat", "nr_periods 9\nnr_throttled 4\nthrottled_time 7000\n"),
            ("memory.usage_in_bytes", "1000\n"),
            (
                "memory.stat",
                "rss 1\ntotal_cache 300\ntotal_rss 600\ntotal_swap 50\ntotal_inactive_file 100\n",
            ),
            ("memory.failcnt", "2\n"),
            (
                "memory.oom_control",
                "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n",
            ),
            ("pids.current", "3\n"),
            ("blkio.bfq.io_serviced_recursive", "Total 0\n"),
            (
                "blkio.throttle.io_serviced_recursive",
                "8:0 Read 2\n8:0 Write 5\n8:0 Total 7\nTotal 7\n",
            ),
            (
                "blkio.throttle.io_service_bytes_recursive",
                "8:0 Read 4096\n8:0 Write 8192\n8:16 Read 1\n",
            ),
        ]);
        let dir = || Dir::open(parent.path().into()).ok();
        let meter = Meter(Parent::V1(Trees {
            cpuacct: dir(),
            cpu: dir(),
            memory: dir(),
            pids: dir(),
            blkio: dir(),
            has_bfq: true,
        }));
        assert_eq!(meter.read("c", ALL), Some(EXPECTED));
        assert_eq!(meter.read("gone", ALL), None);
    }

    #[test]
    fn reads_version_2() {
        let idle_devices = "7:0 rbytes=0 wbytes=0 rios=0 wios=0 dbytes=0 dios=0\n".repeat(200);
        let io = idle_devices
            + "8:0 rbytes=4096 wbytes=8192 rios=1 wios=5\n8:16 rbytes=1 wbytes=0 rios=1 wios=0\n";
        let cpu = "usage_usec 50000\nuser_usec 30000\nsystem_usec 20000\nnr_periods 9\nnr_throttled 4\nthrottled_usec 7\n";
        let parent = parent_with(&[
            ("cpu.stat", cpu),
            ("memory.current", "1000\n"),
            (
                "memory.stat",
                "anon 600\nfile 300\nfile_mapped 1\ninactive_file 100\n",
            ),
            ("memory.swap.current", "50\n"),
            ("memory.events", "max 8\noom 2\noom_kill 1\n"),
            ("pids.current", "3\n"),
            ("io.stat", &io),
        ]);
        let meter = Meter(Parent::V2(Dir::open(parent.path().into()).unwrap()));
        assert_eq!(meter.read("c", ALL), Some(EXPECTED));
        let basic = meter.read("c", Wanted::default()).unwrap();
        assert_eq!(
            (basic.cpu_ns, basic.working_set(), basic.threads),
            (50_000_000, 900, 0)
        );
        assert_eq!(meter.read("gone", ALL), None);
    }
}
