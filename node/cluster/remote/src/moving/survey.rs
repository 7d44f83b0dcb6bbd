//! What a move has to carry, and everything that speaks against it. Nothing is changed on either node.

use super::definition;
use crate::client::{Client, filters_value};
use crate::image;
use serde_json::Value;
use shoal_api_backend::{Error, Result};
use shoal_api_http::escaped;
use shoal_api_types::Filters;
use shoal_api_types::container::{ContainerInspect, ContainerSummary};
use shoal_api_types::mount::MountType;
use shoal_api_types::volume::Volume;
use std::collections::BTreeMap;

pub(super) struct Survey {
    pub container: ContainerInspect,
    /// Named volumes that the target lacks.
    pub volumes_to_create: Vec<Volume>,
    /// The volumes whose data is copied, each with its mount point, by name.
    pub volumes_to_copy: BTreeMap<String, (Volume, String)>,
}

impl Survey {
    pub async fn of(
        source: &Client,
        target: &Client,
        reference: &str,
        shared_mounts: bool,
    ) -> Result<Survey> {
        // The last version of the API that tells a MAC that was asked for from one that was assigned.
        let container = source
            .get(&format!("/v1.51/containers/{}/json", escaped(reference)))
            .await?;
        let mut survey = Survey {
            container,
            volumes_to_create: Vec::new(),
            volumes_to_copy: BTreeMap::new(),
        };
        if let Some(why) = definition::obstacle(&survey.container) {
            return Err(Error::conflict(why));
        }
        if source.node.id == target.node.id {
            return Err(Error::conflict("it is already on that node"));
        }
        if !image::same_architecture(source, target).await? {
            return Err(Error::conflict("the two nodes have different architectures"));
        }
        survey.check_target(target).await?;
        survey.add_volumes(source, target, shared_mounts).await?;
        if source.is_restricted() {
            survey.distrust_volume_options(&source.node.name)?;
        }
        Ok(survey)
    }

    /// A driver's options can mount any path of the target.
    fn distrust_volume_options(&mut self, source: &str) -> Result<()> {
        let mounts = self.container.host_config.mounts.iter_mut();
        for options in mounts.filter_map(|mount| mount.volume_options.as_mut()) {
            options.driver_config = None;
        }
        match self
            .volumes_to_create
            .iter()
            .find(|volume| !definition::holds_data(volume))
        {
            Some(volume) => Err(Error::conflict(format!(
                "volume {} has a driver or options, which are not taken from the restricted worker {source}: \
                 create it on the new node with `shoal volume create`, and repeat the move",
                volume.name
            ))),
            None => Ok(()),
        }
    }

    pub fn name(&self) -> &str {
        self.container.name.trim_start_matches('/')
    }

    async fn check_target(&self, target: &Client) -> Result<()> {
        let node = &target.node.name;
        if has_container(target, self.name()).await? {
            return Err(Error::conflict("a container on that node has the same name"));
        }
        let interim = interim_name(self.name());
        if has_container(target, &interim).await? {
            return Err(Error::conflict(format!(
                "another move is in progress or is being undone; its incomplete copy is {node}/{interim}"
            )));
        }
        for network in self.container.network_settings.networks.keys() {
            if target
                .find::<Value>(&format!("/networks/{}", escaped(network)))
                .await?
                .is_none()
            {
                return Err(Error::conflict(format!(
                    "network {network} does not exist on that node"
                )));
            }
        }
        Ok(())
    }

    async fn add_volumes(&mut self, source: &Client, target: &Client, shared_mounts: bool) -> Result<()> {
        for mount in self.container.mounts.iter() {
            let not_copied = || {
                Error::conflict(format!(
                    "the data mounted at {} is not managed by the engine and is not copied; \
                     use --shared-mounts if both nodes have the same data at that path",
                    mount.destination
                ))
            };
            match mount.kind {
                MountType::Bind if !shared_mounts => return Err(not_copied()),
                MountType::Volume => {}
                _ => continue,
            }
            let (name, path) = (&mount.name, format!("/volumes/{}", escaped(&mount.name)));
            let volume: Volume = source.get(&path).await?;
            let there: Option<Volume> = target.find(&path).await?;
            let named = definition::names_volume(&self.container, name);
            if definition::holds_data(&volume) {
                only_user(source, name, &self.container.id).await?;
                self.volumes_to_copy
                    .insert(name.clone(), (volume.clone(), mount.destination.clone()));
            } else if !named {
                return Err(Error::conflict(format!(
                    "its anonymous volume at {} has a driver or options",
                    mount.destination
                )));
            } else if !shared_mounts {
                return Err(not_copied());
            }
            match there {
                None if named && !self.volumes_to_create.contains(&volume) => {
                    self.volumes_to_create.push(volume)
                }
                Some(there)
                    if named && (definition::holds_data(&volume) || definition::holds_data(&there)) =>
                {
                    return Err(Error::conflict(format!(
                        "volume {name} already exists on that node"
                    )));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

pub(super) fn interim_name(name: &str) -> String {
    format!("{name}.moving")
}

async fn has_container(node: &Client, name: &str) -> Result<bool> {
    let found: Option<ContainerInspect> = node.find(&format!("/containers/{}/json", escaped(name))).await?;
    // `db` also finds a container whose id begins so.
    Ok(found.is_some_and(|found| found.name.trim_start_matches('/') == name))
}

async fn only_user(node: &Client, volume: &str, container: &str) -> Result<()> {
    let mut filters = Filters::new();
    filters.add("volume", volume);
    let users: Vec<ContainerSummary> = node
        .get(&format!(
            "/containers/json?all=1&filters={}",
            filters_value(&filters)
        ))
        .await?;
    match users.iter().find(|user| user.id != container) {
        Some(other) => Err(Error::conflict(format!(
            "volume {volume} is also used by container {:.12}",
            other.id
        ))),
        None => Ok(()),
    }
}
