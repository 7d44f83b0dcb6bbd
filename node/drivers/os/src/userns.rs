//! Whether this process runs in a user namespace, as in an unprivileged LXC container.
//!
//! Root cannot create device nodes there, restrict devices by cgroup or set `trusted.*` attributes.

use std::io;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use rustix::io::Errno;

/// The kernel gives the initial user namespace this fixed inode number.
const INITIAL_NAMESPACE_INODE: u64 = 0xEFFF_FFFD;

static INSIDE: LazyLock<bool> = LazyLock::new(|| {
    rustix::fs::stat("/proc/self/ns/user").is_ok_and(|stat| stat.st_ino != INITIAL_NAMESPACE_INODE)
});

/// The user ids and the group ids that exist in the namespace.
static MAPPED: LazyLock<[Vec<RangeInclusive<u32>>; 2]> = LazyLock::new(|| {
    ["/proc/self/uid_map", "/proc/self/gid_map"].map(|path| {
        std::fs::read_to_string(path).map_or(Vec::from_iter(Some(0..=u32::MAX)), |map| ranges(&map))
    })
});

/// Whether the user namespace is another than the machine's initial one.
pub fn is_inside() -> bool {
    *INSIDE
}

/// Whether `mknod` failed only because of the user namespace. Unpacking and copying skip such a device, as Docker does.
pub fn forbids_device(error: Errno) -> bool {
    error == Errno::PERM && is_inside()
}

/// The last user id and the last group id of the unbroken ranges that begin at 0.
pub fn highest_ids() -> [u32; 2] {
    MAPPED
        .each_ref()
        .map(|ranges| ranges.first().map_or(0, |range| *range.end()))
}

/// Fails with the remedy if an id does not exist in the namespace, where the kernel would only report `EINVAL`.
pub fn check_ids(uid: u32, gid: u32) -> io::Result<()> {
    if !is_inside() {
        return Ok(());
    }
    for (index, (kind, id)) in [("uid", uid), ("gid", gid)].into_iter().enumerate() {
        if !MAPPED[index].iter().any(|range| range.contains(&id)) {
            return Err(io::Error::other(format!(
                "{kind} {id} is outside the range 0 to {} of the daemon's user namespace: use a lower id, or give the \
                 daemon's user more subordinate ids in /etc/sub{kind}",
                highest_ids()[index]
            )));
        }
    }
    Ok(())
}

/// The inner ids of a map, sorted, with adjacent ranges joined.
fn ranges(map: &str) -> Vec<RangeInclusive<u32>> {
    let parse = |line: &str| {
        let mut numbers = line.split_whitespace().flat_map(str::parse::<u32>);
        let (first, count) = (numbers.next()?, numbers.nth(1)?);
        Some((first, first.checked_add(count.checked_sub(1)?)?))
    };
    let mut lines: Vec<(u32, u32)> = map.lines().filter_map(parse).collect();
    lines.sort_unstable();
    let runs = lines.chunk_by(|a, b| a.1.checked_add(1) == Some(b.0));
    runs.map(|run| run[0].0..=run[run.len() - 1].1).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn adjacent_ranges_are_joined() {
        let map = "  1 100000 65536\n  0 1000 1\n70000 5 2\n9 9 0\n";
        assert_eq!(super::ranges(map), [0..=65536, 70000..=70001]);
    }
}
