//! The ids of the daemon's user namespace: 0 is the user, and the subordinate ranges follow from 1.

use crate::host::{Host, User};
use shoal_node_core_host::subids::{self, Extent, IdMap};

/// A map with a single extent has no subordinate ids.
pub fn of_user(user: &User, host: &dyn Host) -> IdMap {
    // Both files name users, not groups.
    let map = |file, own| {
        let ranges = subids::ranges(&host.text(file), &user.name, Some(&user.uid.to_string()));
        let mut map = vec![Extent {
            inside: 0,
            outside: own,
            size: 1,
        }];
        let mut inside = 1u32;
        for range in ranges {
            // The kernel refuses overlaps, as from a range that is listed by name and by number.
            let end = |extent: &Extent| extent.outside.saturating_add(extent.size);
            if map
                .iter()
                .all(|other| end(other) <= range.outside || end(&range) <= other.outside)
            {
                map.push(Extent { inside, ..range });
                inside = inside.saturating_add(range.size);
            }
        }
        map
    };
    IdMap {
        uids: map("/etc/subuid", user.uid),
        gids: map("/etc/subgid", user.gid),
    }
}

/// Parses the format of `/proc/PID/uid_map`.
pub fn parse(text: &str) -> Vec<Extent> {
    let extent = |line: &str| {
        let mut numbers = line.split_whitespace().map(|word| word.parse().ok());
        Some(Extent {
            inside: numbers.next()??,
            outside: numbers.next()??,
            size: numbers.next()??,
        })
    };
    text.lines().filter_map(extent).collect()
}

/// Whether files that were written under `old` have the same owners under `new`.
pub fn keeps_owners(old: &[Extent], new: &[Extent]) -> bool {
    let shift = |extent: &Extent| extent.outside.wrapping_sub(extent.inside);
    let end = |extent: &Extent| u64::from(extent.inside) + u64::from(extent.size);
    old.iter().all(|old| {
        let alike = new.iter().filter(|new| shift(new) == shift(old));
        let shared = alike.map(|new| {
            end(new)
                .min(end(old))
                .saturating_sub(new.inside.max(old.inside).into())
        });
        shared.sum::<u64>() >= old.size.into()
    })
}

/// The host's side, as `1000, 100000:65536`.
pub fn describe(map: &[Extent]) -> String {
    let ranges = map.iter().map(|extent| match extent.inside {
        0 => extent.outside.to_string(),
        _ => format!("{}:{}", extent.outside, extent.size),
    });
    ranges.collect::<Vec<_>>().join(", ")
}

/// Proposes 65,536 ids after all ranges of a file, in the notation of `usermod`.
pub(crate) fn free_range(text: &str) -> String {
    let ends = text.lines().filter_map(|line| {
        let mut numbers = line
            .trim()
            .split(':')
            .skip(1)
            .map(|word| word.parse::<u32>().ok());
        Some(u64::from(numbers.next()??) + u64::from(numbers.next()??))
    });
    let first = ends.fold(100_000, u64::max);
    format!("{first}-{}", first + 65_535)
}
