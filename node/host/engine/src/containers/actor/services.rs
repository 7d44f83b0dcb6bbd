//! What containers' actors work with.

use crate::containers::Directories;
use crate::containers::volume_writes::VolumeWrites;
use crate::control_groups::ControlGroups;
use crate::events::Events;
use crate::execs::Execs;
use crate::launch::Starter;
use crate::logging::Maintenance;
use crate::state::Registry;
use crate::volumes::VolumeTable;
use shoal_node_drivers_images::Images;
use shoal_node_networks::NetworkTable;

pub struct Services {
    pub starter: Starter,
    pub groups: ControlGroups,
    pub execs: Execs,
    pub volume_writes: VolumeWrites,
    /// Where a container's own layer is.
    pub images: Images,
    pub logs: Maintenance,
    pub events: Events,
    pub directories: Directories,
}

impl Services {
    pub fn registry(&self) -> &Registry {
        &self.starter.preparer.registry
    }

    pub fn networks(&self) -> &NetworkTable {
        &self.starter.networks
    }

    pub fn volumes(&self) -> &VolumeTable {
        &self.starter.volumes
    }
}
