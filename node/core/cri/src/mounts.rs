//! A container's bind mounts and image volumes.

use crate::sandbox::ranges;
use crate::{Result, known, refuse};
use shoal_api_cri::{self as cri, MountPropagation};
use shoal_api_types::mount::{BindOptions, ImageOptions, Mount, MountType};
use shoal_node_core_host::binds;
use shoal_node_core_pod::Sandbox;
use std::collections::{BTreeMap, BTreeSet};

/// The mounts, and the destinations of those with an ID mapping. The last mount at a destination wins.
pub(crate) fn plan(given: &[cri::Mount], sandbox: &Sandbox) -> Result<(Vec<Mount>, BTreeSet<String>)> {
    let by_target: BTreeMap<_, _> = given.iter().map(|mount| (target(mount), mount)).collect();
    let (mut mounts, mut mapped) = (Vec::new(), BTreeSet::new());
    for (target, mount) in by_target {
        if !mount.uid_mappings.is_empty() || !mount.gid_mappings.is_empty() {
            if ranges(&mount.uid_mappings) != sandbox.uids || ranges(&mount.gid_mappings) != sandbox.gids {
                return refuse(format!("the ID mapping of mount {target} differs from the pod's"));
            }
            mapped.insert(target.clone());
        }
        mounts.push(match mount.image.as_ref().filter(|spec| !spec.image.is_empty()) {
            Some(_) if !mount.host_path.is_empty() => {
                return refuse(format!("mount {target} has both an image and a host path"));
            }
            Some(spec) => Mount {
                kind: MountType::Image,
                source: spec.image.clone(),
                target,
                read_only: true,
                image_options: Some(ImageOptions {
                    subpath: mount.image_sub_path.clone(),
                }),
                ..Mount::default()
            },
            None => bind(mount, target)?,
        });
    }
    Ok((mounts, mapped))
}

pub(crate) fn target(mount: &cri::Mount) -> String {
    binds::clean(&format!("/{}", mount.container_path))
}

fn bind(mount: &cri::Mount, target: String) -> Result<Mount> {
    let propagation = match known(mount.propagation, "mount propagation")? {
        // Private, unless that would keep mounts of the data root busy. The engine refuses `rprivate` there.
        MountPropagation::PropagationPrivate => "",
        MountPropagation::PropagationHostToContainer => "rslave",
        MountPropagation::PropagationBidirectional => "rshared",
    };
    if mount.recursive_read_only && !(mount.readonly && propagation.is_empty()) {
        return refuse(format!(
            "the recursively read-only mount {target} must be read-only and private"
        ));
    }
    let options = BindOptions {
        propagation: propagation.into(),
        non_recursive: false,
        create_mountpoint: true,
        read_only_non_recursive: mount.readonly && !mount.recursive_read_only,
        read_only_force_recursive: mount.recursive_read_only,
    };
    Ok(Mount {
        kind: MountType::Bind,
        source: mount.host_path.clone(),
        target,
        read_only: mount.readonly,
        bind_options: Some(options),
        ..Mount::default()
    })
}
