//! Kills everything below an exec's reaper, in whatever session or process group it is.

use std::collections::{BTreeMap, BTreeSet};

use rustix::process::{Pid, Signal, kill_process_group};

/// A further round is needed only for a process that founded a group during the last one.
const ROUNDS_MAX: u32 = 16;

/// Signals whole groups, which no fork escapes. The command leads a session, so these groups contain no other process.
/// All are stopped first: a reader must not see the end of its pipe, and take half of its input for the whole.
pub fn kill_below(reaper: u32) {
    let mut stopped = BTreeSet::new();
    for _ in 0..ROUNDS_MAX {
        let new = &groups_below(reaper, processes()) - &stopped;
        if new.is_empty() {
            break;
        }
        signal(&new, Signal::STOP);
        stopped.extend(new);
    }
    signal(&stopped, Signal::KILL);
}

fn signal(groups: &BTreeSet<u32>, signal: Signal) {
    for group in groups
        .iter()
        .filter_map(|group| Pid::from_raw(group.cast_signed()))
    {
        // Fails for a group that has ended.
        let _ = kill_process_group(group, signal);
    }
}

struct Process {
    pid: u32,
    parent: u32,
    group: u32,
}

fn processes() -> impl Iterator<Item = Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        parse(pid, &std::fs::read(entry.path().join("stat")).ok()?)
    })
}

/// By proc_pid_stat(5). The name may contain any byte.
fn parse(pid: u32, stat: &[u8]) -> Option<Process> {
    let stat = String::from_utf8_lossy(stat);
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(1);
    let (parent, group) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    Some(Process { pid, parent, group })
}

fn groups_below(reaper: u32, processes: impl Iterator<Item = Process>) -> BTreeSet<u32> {
    let mut children: BTreeMap<u32, Vec<Process>> = BTreeMap::new();
    for process in processes {
        children.entry(process.parent).or_default().push(process);
    }
    let (mut groups, mut parents) = (BTreeSet::new(), vec![reaper]);
    while let Some(parent) = parents.pop() {
        for child in children.remove(&parent).unwrap_or_default() {
            groups.insert(child.group);
            parents.push(child.pid);
        }
    }
    // A command that has not reached its `setsid` is still in the reaper's group.
    groups.remove(&reaper);
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_groups_of_descendants_are_found() {
        let stats: [(u32, &[u8]); 6] = [
            (5, b"5 (postgres) S 2 5 5"),
            (7, b"7 (shoal-exec) S 2 7 7"),
            (8, b"8 (sh) S 7 8 8"),
            (9, b"9 (s) \xff u) S 8 9 9"),
            (10, b"10 (orphan) S 7 4 8"),
            (11, b"11 (starting) R 7 7 7"),
        ];
        let processes = stats.into_iter().map(|(pid, stat)| parse(pid, stat).unwrap());
        assert_eq!(groups_below(7, processes), [4, 8, 9].into());
    }
}
