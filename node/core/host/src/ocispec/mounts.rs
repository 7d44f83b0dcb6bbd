//! What every container has mounted, and what was asked for, in the order in which it is to be mounted.
//!
//! The kernel's file systems come first: whoever mounts the host's /sys or /dev gets what lies in it too. What was asked for
//! and the engine's own files follow, a directory before what lies in it: /etc/hosts is there over a volume at /etc as well.

use super::{Error, Input, Mount, ReadOnly, Shm};
use crate::subids::Extent;
use oci_spec::runtime::{LinuxIdMapping, LinuxIdMappingBuilder, Mount as OciMount, MountBuilder};

fn mount(destination: &str, kind: &str, source: &str, options: &[&str]) -> Result<OciMount, Error> {
    let options: Vec<String> = options.iter().map(|o| o.to_string()).collect();
    Ok(MountBuilder::default()
        .destination(destination)
        .typ(kind)
        .source(source)
        .options(options)
        .build()?)
}

pub(super) fn all(input: &Input) -> Result<Vec<OciMount>, Error> {
    let taken = |destination: &str| {
        let mut wanted = input.mounts.iter().map(|m| m.destination());
        wanted.any(|wanted| parts(wanted).eq(parts(destination)))
    };
    let writable = |option: &'static str| if input.privileged { "rw" } else { option };
    let shm_options;
    let mut out = Vec::with_capacity(16);
    let mut add = |destination: &str, kind: &str, source: &str, options: &[&str]| -> Result<(), Error> {
        if !taken(destination) {
            out.push(mount(destination, kind, source, options)?);
        }
        Ok(())
    };
    add("/proc", "proc", "proc", &["nosuid", "noexec", "nodev"])?;
    add(
        "/dev",
        "tmpfs",
        "tmpfs",
        &["nosuid", "strictatime", "mode=755", "size=65536k"],
    )?;
    add(
        "/dev/pts",
        "devpts",
        "devpts",
        &[
            "nosuid",
            "noexec",
            "newinstance",
            "ptmxmode=0666",
            "mode=0620",
            "gid=5",
        ],
    )?;
    add(
        "/sys",
        "sysfs",
        "sysfs",
        &["nosuid", "noexec", "nodev", writable("ro")],
    )?;
    let access = match input.writable_cgroups.unwrap_or(input.privileged) {
        true => "rw",
        false => "ro",
    };
    let options = [access, "nosuid", "noexec", "nodev", "bind"];
    match input.cgroup_v2 && input.namespaces.cgroup == super::Ns::Host {
        // A new mount in the host's cgroup namespace would reset the host's mount options, such as `nsdelegate`.
        true => add("/sys/fs/cgroup", "bind", "/sys/fs/cgroup", &options)?,
        false => add("/sys/fs/cgroup", "cgroup", "cgroup", &options[..4])?,
    }
    // Of whichever IPC namespace the container is in, the host's too; from a user namespace that one cannot be mounted.
    let mqueue = ["nosuid", "noexec", "nodev"];
    match (&input.namespaces.ipc, &input.ids) {
        (super::Ns::Host, Some(_)) => {
            let bind = ["rbind", "rprivate", mqueue[0], mqueue[1], mqueue[2]];
            add("/dev/mqueue", "bind", "/dev/mqueue", &bind)?;
        }
        _ => add("/dev/mqueue", "mqueue", "mqueue", &mqueue)?,
    }
    match &input.shm {
        Shm::Own { bytes } => {
            shm_options = format!("size={}", if *bytes > 0 { *bytes } else { super::SHM_BYTES });
            add(
                "/dev/shm",
                "tmpfs",
                "shm",
                &["nosuid", "noexec", "nodev", "mode=1777", &shm_options],
            )?;
        }
        Shm::Bind(path) => {
            let source = path.to_string_lossy();
            add(
                "/dev/shm",
                "bind",
                &source,
                &["rbind", "rprivate", "nosuid", "noexec", "nodev"],
            )?;
        }
        Shm::None => {}
    }
    if input.init.is_some() {
        let init = input
            .init
            .as_ref()
            .map(|p| p.to_string_lossy().into_owned())
            .unwrap_or_default();
        add(super::build::INIT, "bind", &init, &["bind", "ro"])?;
    }
    let mut later = Vec::with_capacity(input.files.len() + input.mounts.len());
    for (source, destination) in &input.files {
        if !taken(destination) {
            let source = source.to_string_lossy();
            let options = ["rbind", "rprivate", "ro"];
            let count = if input.readonly_rootfs { 3 } else { 2 };
            let file = mount(destination, "bind", &source, &options[..count])?;
            later.push(mapped(file, input)?);
        }
    }
    for m in &input.mounts {
        let asked = asked(m)?;
        let ours = matches!(m, Mount::Bind { mapped: true, .. } | Mount::Image { .. });
        later.push(if ours { mapped(asked, input)? } else { asked });
    }
    later.sort_by_key(|m| parts(&m.destination().to_string_lossy()).count());
    out.extend(later);
    Ok(out)
}

/// The names in a path, however many slashes there are.
fn parts(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|part| !part.is_empty())
}

/// Shown by the ids of the container's user namespace, if it has one.
fn mapped(mut mount: OciMount, input: &Input) -> Result<OciMount, Error> {
    if let Some(ids) = &input.ids {
        mount.set_uid_mappings(Some(mappings(&ids.uids)?));
        mount.set_gid_mappings(Some(mappings(&ids.gids)?));
    }
    Ok(mount)
}

pub(super) fn mappings(extents: &[Extent]) -> Result<Vec<LinuxIdMapping>, Error> {
    let one = |e: &Extent| {
        let builder = LinuxIdMappingBuilder::default().container_id(e.inside);
        Ok(builder.host_id(e.outside).size(e.size).build()?)
    };
    extents.iter().map(one).collect()
}

fn asked(m: &Mount) -> Result<OciMount, Error> {
    match m {
        Mount::Bind {
            source,
            destination,
            read_only,
            recursive,
            propagation,
            mapped: _,
        } => {
            let mut options = vec![if *recursive { "rbind" } else { "bind" }];
            match read_only {
                ReadOnly::No => {}
                ReadOnly::Top => options.push("ro"),
                ReadOnly::Recursive => options.push("rro"),
            }
            options.push(if propagation.is_empty() {
                "rprivate"
            } else {
                propagation
            });
            mount(destination, "bind", &source.to_string_lossy(), &options)
        }
        Mount::Image {
            lower,
            upper,
            work,
            subpath,
            destination,
            read_only,
        } => {
            let mut options: Vec<String> = Vec::with_capacity(lower.len() + 4);
            if *read_only {
                options.push("ro".into());
            }
            options.extend(lower.iter().map(|l| format!("lowerdir+={}", l.display())));
            options.push(format!("upperdir={}", upper.display()));
            options.push(format!("workdir={}", work.display()));
            if !subpath.is_empty() {
                options.push(format!("subpath={subpath}"));
            }
            let options: Vec<&str> = options.iter().map(String::as_str).collect();
            mount(destination, "overlay", "overlay", &options)
        }
        Mount::Given {
            source,
            kind,
            destination,
            options,
        } => {
            let options: Vec<&str> = options.iter().map(String::as_str).collect();
            mount(destination, kind, &source.to_string_lossy(), &options)
        }
        Mount::Tmpfs { destination, options } => {
            let options: Vec<&str> = options.iter().map(String::as_str).collect();
            mount(destination, "tmpfs", "tmpfs", &options)
        }
    }
}
