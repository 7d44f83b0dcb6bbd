//! Replaces the binds of a project's folders and files with mounts that work on any node.
//!
//! A read-only bind becomes the mount of an archive, a writable one a volume that the archive seeds, and data that is on a node
//! already stays a bind. `places` decides which; `leaving` follows renamed folders; `mounts` writes the result; `takeover` spares an earlier release's tasks.

mod ignored;
mod leaving;
mod mounts;
mod paths;
mod places;
mod recorded;
mod single;
pub(crate) mod takeover;

use crate::{Cluster, Finding, Findings, Stack};
use shoal_api_types::labels::SELINUX_RELABEL;
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{ContainerSpec, VolumeRecord};
use shoal_node_core_cluster::data::protection;
use shoal_node_core_cluster::validate;
use shoal_node_core_host::project_files::of_mount;
use std::collections::{BTreeMap, BTreeSet};

pub use shoal_node_core_host::project_files::{BYTES_MAX, ENTRIES_MAX, TOP, WHITEOUT};
pub(crate) use single::keep_owners;

/// Ends the note on a writable folder whose ignored files stay here.
pub(crate) const NOT_SENT: &str =
    "has files that git ignores; only --send-ignored sends them to its existing volume";

/// A deploy asks before it sends more.
pub const ASK_BYTES: u64 = 100 << 20;

/// The client's side. A `source` is a path on the client.
pub trait Files {
    /// The name that a source has in every checkout, such as `data`, `.`, `../shared` or `~/x`. None for a node's path.
    fn project_path(&self, source: &str) -> Option<String>;
    fn kind(&self, source: &str) -> PathKind;
    /// Whether it counts as missing because `.shoalignore` lists it.
    fn is_excluded(&self, _source: &str) -> bool {
        false
    }
    fn pack(&self, request: &PackRequest) -> Result<Packed, String>;
    /// The outermost paths in a folder that git ignores. The empty path is the folder itself.
    fn ignored(&self, source: &str) -> Result<BTreeSet<String>, String>;
    /// Whether the connected node has data in this path. `volume` is the name of a volume that binds it.
    fn on_node(&self, source: &str, volume: Option<&str>) -> Option<OnNode>;
    /// Another directory from which Compose ran a project of this name on the connected node.
    fn other_checkout(&self) -> Option<&str>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathKind {
    Missing,
    /// Nothing but placeholders such as `.gitkeep`.
    EmptyFolder,
    Folder,
    File,
}

pub struct OnNode {
    pub node_id: String,
    /// The source, or the device that the volume has on the node.
    pub path: String,
    /// The user said so.
    pub requested: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PackRequest {
    pub source: String,
    /// Paths in it that other volumes hold, or that git ignores.
    pub left_out: BTreeSet<String>,
    /// Paths in it that other mounts cover, and whether each is a file. They are packed empty.
    pub mount_points: BTreeMap<String, bool>,
    /// Entries whose [owner is irrelevant](is_owner_irrelevant) go to root, so that the digest is the same for each user.
    pub drops_owners: bool,
}

/// Whether the owner and the group of a read-only file or folder with this mode may do no more than anyone else.
pub fn is_owner_irrelevant(mode: u32, is_folder: bool) -> bool {
    let sets_id = !is_folder && mode & 0o6000 != 0;
    (mode >> 6 | mode >> 3) & !mode & 0o5 == 0 && !sets_id
}

#[derive(Debug, Clone, Default)]
pub struct Packed {
    pub digest: String,
    pub bytes: u64,
    /// Links whose absolute target is outside the project: path and target.
    pub absolute_links: Vec<(String, String)>,
    pub notes: Vec<String>,
}

/// An archive that the specs name.
#[derive(Debug)]
pub struct Archive {
    /// Its first user, such as `services.web.volumes`.
    pub key: String,
    /// Such as `./conf`.
    pub path: String,
    pub request: PackRequest,
    pub packed: Packed,
    /// A deployed service has it, so a node has too.
    pub is_deployed: bool,
    /// The digest of the archive that it replaces.
    pub earlier: Option<String>,
}

/// The paths that the services bind, directly or through a volume's `driver_opts`.
pub fn sources(stack: &Stack) -> BTreeSet<String> {
    let mounts = stack
        .services
        .iter()
        .flat_map(|service| service.spec.task_template.mounts());
    let singles = stack.contents.iter().filter_map(|content| content.bind.as_ref());
    mounts.chain(singles).filter_map(places::bound_path).collect()
}

/// Whether a volume starts with files of the project.
pub fn seeds(stack: &Stack, volume: &str) -> bool {
    let mut mounts = stack
        .services
        .iter()
        .flat_map(|service| service.spec.task_template.mounts());
    mounts.any(|mount| mount.source == volume && of_mount(mount).is_some())
}

/// Rewrites the mounts of `stack`, and returns the archives that the cluster must have before its services are written.
pub fn attach(
    stack: &mut Stack,
    files: &dyn Files,
    cluster: &Cluster,
    records: &[VolumeRecord],
) -> (Vec<Archive>, Findings) {
    let name = stack.name.clone();
    let recorded = recorded::Recorded {
        stack: &name,
        records,
    };
    let places = places::Places::find(stack, files, cluster, recorded);
    let sends_ignored = stack.target.sends_ignored || !ignored::is_supported(cluster);
    let mut writer = mounts::Writer::new(recorded, files, &places, sends_ignored);
    writer.findings = single::settle(stack, files, &places, cluster);
    for service in &mut stack.services {
        let deployed = cluster.service(&service.spec.name).map(|service| &service.spec);
        let before = service.spec.task_template.mounts().cloned().collect::<Vec<_>>();
        writer.rewrite(service, deployed);
        service
            .spec
            .task_template
            .container_spec
            .iter_mut()
            .for_each(relabel_only_binds);
        if let Err(why) = validate::protection(&protection::as_stored(None, &service.spec), None) {
            let key = format!("services.{}.volumes", service.key);
            writer.findings.refusals.insert(Finding::new(&key, why.0));
        }
        let Some(deployed) = deployed else {
            continue;
        };
        writer
            .findings
            .notes
            .extend(takeover::mark(service, &before, deployed));
    }
    let (mut archives, mut findings) = writer.finish();
    if !stack.target.only.is_empty() {
        let mounts = stack
            .selected()
            .flat_map(|service| service.spec.task_template.mounts());
        let needed: BTreeSet<String> = mounts.filter_map(|mount| Some(of_mount(mount)?.digest)).collect();
        archives.retain(|archive| needed.contains(&archive.packed.digest));
        crate::selection::drop_other_notes(stack, &mut findings);
    }
    (archives, findings)
}

/// Drops `:z` and `:Z` of the binds that were replaced. Only an admin may set their label.
fn relabel_only_binds(container: &mut ContainerSpec) {
    let Some(list) = container.labels.remove(SELINUX_RELABEL) else {
        return;
    };
    let is_bind = |item: &str| {
        let target = item.rsplit_once(':').map_or(item, |(target, _)| target);
        container
            .mounts
            .iter()
            .any(|mount| mount.target == target && mount.kind == MountType::Bind)
    };
    let kept = Vec::from_iter(list.split(',').filter(|item| is_bind(item))).join(",");
    if !kept.is_empty() {
        container.labels.insert(SELINUX_RELABEL.into(), kept);
    }
}
