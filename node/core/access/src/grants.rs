//! The host folders and ports that a deployer has by an admin's grant, and the command that grants the missing ones.

use crate::admit::{Denied, USER, Verdict, refuse_if};
use crate::deploy::Deployer;
use crate::ports;
use shoal_api_types::access::Grant;
use shoal_api_types::grants::{CLOCK_FILES, Folder};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_host::granted_folders;
use std::collections::BTreeSet;
use std::path::Path;

pub(crate) fn allows_folder(grant: &Grant, source: &str, read_only: bool) -> bool {
    let mut folders = grant.folders.iter().filter_map(|text| Folder::parse(text).ok());
    folders.any(|folder| folder.allows(source, read_only))
}

fn binds(spec: &ServiceSpec) -> impl Iterator<Item = &Mount> {
    spec.task_template
        .mounts()
        .filter(|mount| mount.kind == MountType::Bind)
}

fn ungranted_folders(grant: &Grant, spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let ungranted = binds(spec).filter(move |bind| !allows_folder(grant, &bind.source, bind.read_only));
    ungranted.filter_map(|bind| Folder::needed(&bind.source, bind.read_only))
}

/// `grant` with every folder of `spec` that an admin could add to it.
pub(crate) fn widened(grant: &Grant, spec: &ServiceSpec) -> Grant {
    let mut wide = grant.clone();
    wide.folders.extend(ungranted_folders(grant, spec));
    wide
}

/// Refuses specs, each with the stored one, that need a further grant. One command grants all that they need.
pub fn check<'a>(
    grant: &Grant,
    specs: impl IntoIterator<Item = (&'a ServiceSpec, Option<&'a ServiceSpec>)>,
) -> Verdict {
    let (mut folders, mut ports) = (BTreeSet::new(), BTreeSet::new());
    for (spec, stored) in specs {
        folders.extend(ungranted_folders(grant, spec));
        ports.extend(ports::ungranted(grant, spec, stored));
    }
    let is_implied = |folder: &&String| {
        folder
            .strip_suffix(":ro")
            .is_some_and(|path| folders.contains(path))
    };
    let flags = folders.iter().filter(|folder| !is_implied(folder));
    let mut flags = Vec::from_iter(flags.map(|folder| format!("--folder-add {folder}")));
    flags.extend(ports.iter().map(|port| match port.contains('[') {
        true => format!("--port-add '{port}'"),
        false => format!("--port-add {port}"),
    }));
    let what = match (folders.is_empty(), ports.is_empty()) {
        (true, true) => return Ok(()),
        (false, true) => "host paths",
        (true, false) => "published ports",
        (false, false) => "host paths and published ports",
    };
    Err(Denied(format!(
        "an admin must grant its {what}, with `shoal user update {} {USER}`",
        flags.join(" ")
    )))
}

/// Judges the binds that `spec` adds, and lists them for the nodes. An admin's stay unlisted, or their tasks would be replaced.
pub(crate) fn claim_folders(
    deployer: Deployer<'_>,
    spec: &mut ServiceSpec,
    stored: Option<&ServiceSpec>,
) -> Verdict {
    let is_new = |bind: &Mount| {
        let mut old = stored.into_iter().flat_map(binds);
        !old.any(|old| old.source == bind.source && (bind.read_only || !old.read_only))
    };
    for bind in binds(spec).filter(|bind| !bind.read_only && is_new(bind)) {
        let folder = Path::new(&bind.source);
        let is_inside = |other: &Mount| {
            Path::new(&other.source)
                .ancestors()
                .skip(1)
                .any(|it| it == folder)
        };
        let mut others = deployer.services.iter().flat_map(|service| binds(&service.spec));
        // The user could replace that path with a link.
        refuse_if(
            others.any(is_inside),
            format_args!(
                "a service binds a path inside {}, so writing to that folder",
                bind.source
            ),
        )?;
    }
    let old = stored.and_then(|stored| stored.task_template.container_spec.as_ref());
    if let Some(container) = &mut spec.task_template.container_spec {
        // The host's time zone is a link.
        granted_folders::list(container, old, |bind| {
            is_new(bind) && !CLOCK_FILES.contains(&bind.source.trim_end_matches('/'))
        });
    }
    Ok(())
}
