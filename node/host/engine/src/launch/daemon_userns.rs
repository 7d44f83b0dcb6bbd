//! Replaces the parts of a specification that the kernel refuses while the daemon is in a user namespace.

use rustix::mount::{FsOpenFlags, fsconfig_create, fsopen};
use shoal_node_core_host::binds;
use shoal_node_core_host::ocispec::{Input, Mount, Ns};
use shoal_node_os::{netns, userns};
use std::fs::read_link;
use std::path::Path;

pub fn adapt(input: &mut Input) {
    if !input.daemon_in_userns {
        return;
    }
    if is_daemons(&input.namespaces.pid, "pid") && !may_mount("proc") {
        input.namespaces.pid = Ns::Host;
        bind_from_host(input, "/proc");
    }
    if is_daemons(&input.namespaces.ipc, "ipc") && !may_mount("mqueue") {
        input.namespaces.ipc = Ns::Host;
        bind_from_host(input, "/dev/mqueue");
    }
    if input.namespaces.network == Ns::Own && input.ids.is_none() {
        let [_, gid_max] = userns::highest_ids();
        let range = format!("0 {}", gid_max.min(i32::MAX.unsigned_abs()));
        input
            .sysctls
            .entry("net.ipv4.ping_group_range".into())
            .or_insert(range);
    }
    // These files belong to the machine's root, but the system calls are allowed.
    if input.namespaces.uts == Ns::Own {
        for (sysctl, name) in [
            ("kernel.hostname", &mut input.hostname),
            ("kernel.domainname", &mut input.domainname),
        ] {
            if let Some(value) = input.sysctls.remove(sysctl) {
                *name = value;
            }
        }
    }
}

/// runc looks for cgroups of v1 at the host's paths, which a rootless daemon has covered with its own subtrees.
pub fn adapt_for_other_runtime(input: &mut Input) {
    const CGROUPS: &str = "/sys/fs/cgroup";
    if netns::is_detached() && !input.cgroup_v2 && !is_mounted(input, CGROUPS) {
        input.mounts.push(empty_directory(CGROUPS));
    }
}

fn is_daemons(namespace: &Ns, kind: &str) -> bool {
    match namespace {
        Ns::Own => false,
        Ns::Host => true,
        Ns::Of(path) => {
            read_link(path).is_ok_and(|link| read_link(format!("/proc/self/ns/{kind}")).ok() == Some(link))
        }
    }
}

/// Only the owner of a namespace may enter it or mount its file system. A daemon in LXC owns its namespaces, and a rootless one does not.
fn may_mount(kind: &str) -> bool {
    fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)
        .and_then(fsconfig_create)
        .is_ok()
}

/// An empty directory replaces one that the host lacks.
fn bind_from_host(input: &mut Input, path: &str) {
    if is_mounted(input, path) {
        return;
    }
    input.mounts.push(match Path::new(path).exists() {
        true => Mount::Given {
            source: path.into(),
            kind: "bind".into(),
            destination: path.into(),
            options: ["rbind", "rprivate", "nosuid", "noexec", "nodev"]
                .map(Into::into)
                .into(),
        },
        false => empty_directory(path),
    });
}

fn is_mounted(input: &Input, path: &str) -> bool {
    input
        .mounts
        .iter()
        .any(|mount| binds::clean(mount.destination()) == path)
}

fn empty_directory(path: &str) -> Mount {
    Mount::Tmpfs {
        destination: path.into(),
        options: vec!["ro".into()],
    }
}
