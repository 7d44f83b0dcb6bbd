//! Finds out what has taken a TCP port.

use crate::process::blocking;
use shoal_api_backend::{Containers, ListContainers};
use shoal_api_types::container::ContainerSummary;
use std::fs::{read_dir, read_to_string};
use std::path::PathBuf;

const LISTENING: &str = "0A";

struct Process {
    pid: u32,
    name: String,
    cgroups: String,
}

pub async fn of(port: u16, containers: &dyn Containers) -> String {
    let listed = containers
        .list(ListContainers::default())
        .await
        .unwrap_or_default();
    let running = || listed.iter().map(|listed| &***listed);
    // The daemon holds the socket of a published port.
    if let Some(container) =
        running().find(|c| c.ports.iter().any(|p| p.public_port == port && p.kind == "tcp"))
    {
        return describe(container);
    }
    let Ok(Some(process)) = blocking(move || Ok(listener(port))).await else {
        return "another program".into();
    };
    match running().find(|container| process.cgroups.contains(&container.id)) {
        Some(container) => describe(container),
        None => format!("process {} (pid {})", process.name, process.pid),
    }
}

fn describe(container: &ContainerSummary) -> String {
    let name = container.names.first().unwrap_or(&container.id);
    match container.labels.get("com.docker.swarm.service.name") {
        Some(service) => format!("service {service}"),
        None => format!("container {}", name.trim_start_matches('/')),
    }
}

fn listener(port: u16) -> Option<Process> {
    let read = |path: &str| read_to_string(path).unwrap_or_default();
    let (table, suffix) = (
        read("/proc/net/tcp") + &read("/proc/net/tcp6"),
        format!(":{port:04X}"),
    );
    let socket = table
        .lines()
        .find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, local, _, LISTENING, _, _, _, _, _, inode, ..] if local.ends_with(&suffix) => {
                Some(PathBuf::from(format!("socket:[{inode}]")))
            }
            _ => None,
        })?;
    read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let mut fds = read_dir(entry.path().join("fd")).ok()?.flatten();
        fds.find(|fd| fd.path().read_link().is_ok_and(|target| target == socket))?;
        Some(Process {
            pid,
            // Any user chooses the names of their processes.
            name: read(&format!("/proc/{pid}/comm")).replace(char::is_control, ""),
            cgroups: read(&format!("/proc/{pid}/cgroup")),
        })
    })
}
