//! Where the layers of each container's root file system are.

use crate::config::Config;
use crate::error::{Result, failed};
use crate::shared_folders::SharedFolders;
use crate::state::Record;
use shoal_node_core_host::docker_paths::Source;
use shoal_node_drivers_images::{self as images, Images};
use shoal_node_drivers_runtime::skeleton;
use shoal_node_drivers_shim::Rootfs;
use std::path::{Path, PathBuf};

#[derive(Clone)]
pub struct Roots {
    images: Images,
    pub data_root: PathBuf,
    pub shared_folders: SharedFolders,
    /// The paths that give control of the daemon.
    pub own_paths: Vec<PathBuf>,
    /// The layer with the mount points that every container needs.
    skeleton: PathBuf,
    /// For temporary mount points.
    tmp: PathBuf,
    docker_socket: Option<PathBuf>,
}

impl Roots {
    pub fn new(images: Images, config: &Config) -> Self {
        let data_root = &config.data_root;
        let own_paths = [data_root, &config.exec_root, &config.shim_bin].into_iter();
        Roots {
            own_paths: own_paths.chain(&config.api_sockets).cloned().collect(),
            images,
            data_root: data_root.into(),
            shared_folders: config.shared_folders.clone(),
            skeleton: data_root.join("skeleton"),
            tmp: data_root.join("tmp"),
            docker_socket: config.docker_socket.clone(),
        }
    }

    /// Decides what a bind gets if its clean `source` is one of Docker's own paths.
    pub fn bind_source(&self, source: &str, read_only: bool) -> Source {
        match (source, &self.docker_socket) {
            ("/var/run/docker.sock" | "/run/docker.sock", Some(ours)) => Source::Redirected(ours.clone()),
            _ => shoal_node_volumes::bind_source(source, read_only, &self.data_root),
        }
    }

    /// A container's, for its shim.
    pub fn of(&self, record: &Record) -> Result<Rootfs> {
        self.images
            .check_snapshot(&record.id)
            .map_err(crate::images::error)?;
        let rootfs = self.snapshot(&record.id)?;
        Ok(Rootfs::Overlay {
            lower: rootfs.lower,
            upper: rootfs.upper,
            work: rootfs.work,
            partial: !record.whole_layer,
            volatile: false,
        })
    }

    /// The image's layers below a writable one of this name.
    pub fn snapshot(&self, name: &str) -> Result<images::Rootfs> {
        self.images.rootfs(name).map_err(crate::images::error)
    }

    /// Calls `work` with the read-only files of the image below the writable layer of this name.
    pub fn with_image_of<T>(&self, name: &str, work: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        crate::volumes::with_layers(&self.snapshot(name)?.lower, &self.tmp, work)
    }

    /// What the image lacks of the places that something is mounted on comes from a layer below it, shared by all containers,
    /// so that a container's own layer holds only what the container wrote.
    pub fn with_mount_points(&self, mut rootfs: Rootfs) -> Result<Rootfs> {
        if let Rootfs::Overlay { lower, .. } = &mut rootfs {
            let layer = &self.skeleton;
            skeleton::ensure(layer).map_err(|e| failed(format!("make {}", layer.display()), e))?;
            lower.push(layer.clone());
        }
        Ok(rootfs)
    }
}
