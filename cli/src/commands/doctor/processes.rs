//! Processes and their sockets, from `/proc`.

use shoal_node_core_doctor::{Listener, Observed};
use std::path::{Path, PathBuf};

/// Empty if the file cannot be read.
pub fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

pub fn entries(directory: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// A process of root's that runs on this host itself, not in a container.
pub fn find(program: &str) -> Option<u32> {
    let network = std::fs::read_link("/proc/self/ns/net").ok();
    entries("/proc")
        .filter(|process| read(process.join("comm")).trim() == program)
        .find_map(|process| {
            let status = read(process.join("status"));
            let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
            // Only root can read the link.
            let is_elsewhere = process
                .join("ns/net")
                .read_link()
                .is_ok_and(|other| Some(other) != network);
            // In a container, the process has several ids.
            let pid = field("NSpid:")?.trim().parse().ok()?;
            (!is_elsewhere && field("Uid:")?.starts_with("\t0\t")).then_some(pid)
        })
}

pub fn listener((port, protocol): (u16, &'static str)) -> Option<Listener> {
    let table = read(format!("/proc/net/{protocol}")) + &read(format!("/proc/net/{protocol}6"));
    let (suffix, listening) = (
        format!(":{port:04X}"),
        if protocol == "tcp" { "0A" } else { "07" },
    );
    let socket = table
        .lines()
        .find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, local, _, state, _, _, _, _, _, inode, ..]
                if local.ends_with(&suffix) && state == listening =>
            {
                Some(PathBuf::from(format!("socket:[{inode}]")))
            }
            _ => None,
        })?;
    let has_socket = |process: &PathBuf| {
        entries(process.join("fd")).any(|fd| fd.read_link().is_ok_and(|target| target == socket))
    };
    let program = match entries("/proc").find(has_socket) {
        // Any user chooses the names of their processes.
        Some(process) => Observed::Known(read(process.join("comm")).replace(char::is_control, "")),
        None if is_root() => Observed::Absent,
        None => Observed::NeedsRoot,
    };
    Some(Listener {
        port,
        protocol,
        program,
    })
}
