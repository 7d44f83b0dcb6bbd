//! A container as it is written to its directory.

use super::Owner;
use crate::files::{self, Durability};
use serde::{Deserialize, Serialize};
use shoal_api_types::container::{Config, HealthcheckResult, HostConfig};
use shoal_api_types::image::Descriptor;
use shoal_api_types::mount::MountPoint;
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_host::health::Health;
use shoal_node_core_host::lifecycle::{Policy, Rules, State, Time};
use shoal_node_core_host::selinux::Labels;
use shoal_node_networks::{Endpoint, EndpointRequest, is_shown};
use shoal_node_os::file::Draft;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

/// Changes only by a user's create, rename or update. On disk before any of these answers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub id: String,
    /// Without a slash.
    pub name: String,
    pub created: Time,
    /// Entrypoint and command of image and container, merged.
    pub path: String,
    pub args: Vec<String>,
    /// `sha256:…`
    pub image_id: String,
    /// The manifest that it was made from, with its platform. None in records of before.
    pub image_manifest: Option<Descriptor>,
    /// The container's configuration with what the image adds.
    pub config: Config,
    pub host: HostConfig,
    /// As asked for, by the network's name.
    pub networks: BTreeMap<String, EndpointSettings>,
    pub mounts: Vec<MountRecord>,
    /// A number from the image's `StopSignal` or the container's.
    pub stop_signal: i32,
    /// Read it through [`Record::owner`].
    pub(crate) of_task: bool,
    /// Its task runs at most once.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_lease: bool,
    /// The settings that only the CRI has. For the rest see [`Record::owner`] and [`Record::sandbox`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<Box<shoal_node_core_pod::Member>>,
    /// Its layer holds whole files and directories only. That of a container of an earlier daemon was written to as the
    /// kernel's defaults are, and may need the image's layers to be read.
    pub whole_layer: bool,
    pub inherited: super::inherited::Inherited,
    /// `config` before the image's defaults were added. Only a user's container has it, and none of an earlier release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested: Option<Box<Config>>,
    /// The paths in its own layer that a client wrote before its first start.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub copied: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recreate: Option<Box<Recreate>>,
    /// Chosen at the creation, if the daemon labelled containers then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selinux: Option<Labels>,
}

/// The journal of a recreate. Each container that takes part has it; that of the old one decides the outcome.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Recreate {
    /// Container ids.
    pub old: String,
    pub new: String,
    pub name: String,
    pub was_running: bool,
    /// The running containers that share a namespace of the old one, in start order.
    pub sharers: Vec<String>,
    /// The new container has proved itself.
    pub committed: bool,
}

/// A resolved mount.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MountRecord {
    pub point: MountPoint,
    /// Removed with the container (`rm -v`, `--rm`): a volume that has no name of a user's.
    pub anonymous: bool,
    /// Nobody asked for the bind's propagation: it gives way where the host's mounts do not allow it.
    pub propagation_preferred: bool,
    pub non_recursive: bool,
    /// A read-only bind leaves what is mounted below it as it is.
    pub read_only_top: bool,
    /// All of it read-only, or no start.
    pub read_only_all: bool,
    /// The image of an image mount, by id, and the name of the layer that lies on top of it for this container.
    pub image: String,
    pub layer: String,
    /// A directory below the volume's root.
    pub subpath: String,
    /// Options of a tmpfs.
    pub tmpfs: Vec<String>,
}

impl MountRecord {
    /// Points a bind of Docker's data root at a path in ours.
    pub(crate) fn redirect(&mut self, ours: &Path) {
        self.point.source = ours.display().to_string();
        // A private copy would keep volumes mounted that the host has unmounted.
        if self.point.propagation.ends_with("private") {
            (self.point.propagation, self.propagation_preferred) = ("rslave".into(), true);
        }
    }
}

/// Changes as the container lives. Survives the daemon; the exit itself is durable in the shim's own file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    pub state: State,
    /// What this run holds of the networks; given back when it ends.
    pub endpoints: Vec<Endpoint>,
    pub health: Option<HealthRun>,
    /// It is being removed together with its anonymous volumes.
    pub volumes_go: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HealthRun {
    pub health: Health,
    /// The last five.
    pub log: VecDeque<HealthcheckResult>,
}

const CONFIG: &str = "config.json";
const STATE: &str = "state.json";
pub const EXIT: &str = "exit.json";

impl Record {
    pub fn task_id(&self) -> Option<&str> {
        let label = self.config.labels.get(shoal_node_core_host::task::TASK_ID);
        label
            .filter(|_| self.owner() == Owner::Cluster)
            .map(String::as_str)
    }

    pub fn rules(&self) -> Rules {
        // Only the recreate starts or removes its containers.
        if self.recreate.is_some() {
            return Rules {
                stop_signal: self.stop_signal,
                ..Rules::default()
            };
        }
        let policy = &self.host.restart_policy;
        Rules {
            policy: Policy::parse(&policy.name, policy.maximum_retry_count).unwrap_or_default(),
            auto_remove: self.host.auto_remove,
            stop_signal: self.stop_signal,
            restart_unhealthy: self.asks_for(shoal_node_core_host::labels::RESTART_UNHEALTHY),
        }
    }

    pub(crate) fn refuse_during_recreate(&self, verb: &str) -> crate::error::Result<()> {
        match &self.recreate {
            None => Ok(()),
            Some(recreate) => Err(crate::error::conflict(format!(
                "cannot {verb} container {}: {} is being recreated; try again when that has ended",
                self.name, recreate.name
            ))),
        }
    }

    /// Refuses an operation that would bypass kubelet.
    pub(crate) fn refuse_in_pod(&self, verb: &str) -> crate::error::Result<()> {
        match self.owner() {
            Owner::User | Owner::Cluster => Ok(()),
            Owner::Kubelet => Err(crate::error::conflict(format!(
                "cannot {verb} container {}: it belongs to a Kubernetes pod; use kubectl",
                self.name
            ))),
        }
    }

    /// Whether a label or an annotation of this name says so.
    fn asks_for(&self, key: &str) -> bool {
        let said = self
            .host
            .annotations
            .get(key)
            .or_else(|| self.config.labels.get(key));
        said.is_some_and(|value| matches!(value.as_str(), "true" | "1"))
    }

    pub fn log_path(&self, dir: &Path) -> PathBuf {
        dir.join(format!("{}-json.log", self.id))
    }

    pub fn endpoint_request(&self) -> EndpointRequest<'_> {
        EndpointRequest {
            id: &self.id,
            name: &self.name,
            networks: &self.networks,
            config: &self.config,
            host: &self.host,
            of_task: self.owner() == Owner::Cluster,
        }
    }

    /// Whether users see the container on this network.
    pub fn is_shown_on(&self, network: &str) -> bool {
        is_shown(self.endpoint_request(), network)
    }

    /// Whether its links are those of the default bridge, which use variables and `/etc/hosts`.
    pub fn has_legacy_links(&self) -> bool {
        let on_bridge = self.host.network_mode == "bridge" && self.networks.contains_key("bridge");
        on_bridge && !self.host.links.is_empty()
    }

    pub fn save(&self, dir: &Path) -> io::Result<()> {
        self.draft(dir)?.commit()
    }

    /// To be put in its place when what it says has come about.
    pub fn draft(&self, dir: &Path) -> io::Result<Draft> {
        files::draft(dir, CONFIG, &serde_json::to_vec(self)?)
    }

    /// The first time, into a directory that was just made for it.
    pub fn create(&self, dir: &Path) -> io::Result<()> {
        files::create(dir, CONFIG, &serde_json::to_vec(self)?)
    }

    /// `None` when there is none, or one whose contents never reached the disk: nobody was told of it.
    pub fn load(dir: &Path) -> io::Result<Option<Record>> {
        match files::read(&dir.join(CONFIG))? {
            Some(bytes) if bytes.iter().any(|b| *b != 0) => Ok(Some(serde_json::from_slice(&bytes)?)),
            _ => Ok(None),
        }
    }
}

impl Run {
    pub fn save(&self, dir: &Path) -> io::Result<()> {
        files::replace_json(dir, STATE, self, Durability::Written)
    }

    /// Survives a power cut. On a full disk it uses the space that the file has, and drops the health log to fit.
    pub fn save_durably(&self, dir: &Path) -> io::Result<()> {
        let full = match files::replace_json(dir, STATE, self, Durability::Synced) {
            Err(e)
                if matches!(
                    e.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) =>
            {
                e
            }
            saved => return saved,
        };
        let mut short = self.clone();
        if let Some(health) = &mut short.health {
            health.log.clear();
        }
        files::rewrite_json_in_place(&dir.join(STATE), &short).map_err(|_| full)
    }

    pub fn load(dir: &Path) -> io::Result<Option<Run>> {
        files::read_json(&dir.join(STATE))
    }
}

/// The attributes of a container event: its image, name and labels.
pub(crate) fn attributes(record: &Record) -> BTreeMap<String, String> {
    let mut out: BTreeMap<String, String> = record.config.labels.clone().into_map();
    out.insert("image".into(), record.config.image.clone());
    out.insert("name".into(), record.name.clone());
    out
}
