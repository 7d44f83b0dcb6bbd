//! The project's folders and files on their way to the cluster. `core/compose::project_files` decides what becomes of each.

mod compose_use;
mod pack;
mod paths;
mod send;

pub use paths::relative;
pub use send::{Outbox, note_size, print_warnings, send};

use super::api;
use super::git;
use super::project::Project;
use crate::leaf::Session;
use crate::parse::list;
use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use compose_use::ComposeUse;
use pack::Packer;
use paths::normalized;
use shoal_api_types::swarm::VolumeRecord;
use shoal_cli_platform::path::{canonical, from_linux, to_linux};
use shoal_node_core_compose::project_files::{self, Files, OnNode, PackRequest, Packed, PathKind};
use shoal_node_core_compose::{Cluster, Findings, Sources, Stack};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

struct Client {
    /// The project path of each source that has one.
    paths: BTreeMap<String, String>,
    packer: Arc<Packer>,
    used: ComposeUse,
    /// The project paths of `--in-place`.
    in_place: Vec<String>,
    packed: RefCell<BTreeMap<PackRequest, Result<Packed, String>>>,
}

/// Rewrites the binds of project paths in `stack`. Sends nothing.
pub async fn attach(
    s: &Session,
    m: &ArgMatches,
    project: &Project,
    stack: &mut Stack,
    cluster: &mut Cluster,
) -> Result<(Outbox, Findings)> {
    let sources = project_files::sources(stack).into_iter();
    let sources = sources.filter(|source| project.is_in_project(source));
    let paths: BTreeMap<_, _> = sources
        .map(|source| (source.clone(), project_path(project, &source)))
        .collect();
    let mut in_place = Vec::new();
    for given in list(m, "in-place") {
        let wanted = project_path(
            project,
            &normalized(&project.directory.join(&given)).to_string_lossy(),
        );
        ensure!(
            paths.values().any(|path| *path == wanted),
            "invalid --in-place: no service binds the project's {given}"
        );
        in_place.push(wanted);
    }
    let (mut used, mut records) = (ComposeUse::default(), Vec::new());
    if !paths.is_empty() {
        used = api::retry(async || ComposeUse::find(s, project).await).await?;
        records = api::retry(async || volume_records(s).await).await?;
    }
    let packer = Arc::new(Packer::new(&project.directory, project.secret_files())?);
    let client = Client {
        paths,
        packer: packer.clone(),
        used,
        in_place,
        packed: RefCell::default(),
    };
    // Hashing takes long, and the stack's lock is renewed meanwhile.
    let mut moved = (std::mem::take(stack), std::mem::take(cluster));
    let work = move || {
        (
            project_files::attach(&mut moved.0, &client, &moved.1, &records),
            moved,
        )
    };
    let ((archives, findings), moved) = shoal_node_spawn::spawn_blocking(work).await?;
    (*stack, *cluster) = moved;
    Ok((Outbox { packer, archives }, findings))
}

fn project_path(project: &Project, source: &str) -> String {
    let directory = &project.directory;
    let written = normalized(&directory.join(from_linux(source)));
    // Links on the way may lead into the project, as `/tmp` does on macOS. One that leads out keeps its name.
    let real = written.ancestors().find_map(|above| {
        let real = canonical(above).ok().filter(|real| real.starts_with(directory))?;
        Some(real.join(written.strip_prefix(above).ok()?))
    });
    let is_in_home = || project.written(source).is_some_and(|text| text.starts_with('~'));
    let path = match (real, shoal_cli_platform::home()) {
        (Some(real), _) => relative(&real, directory),
        (None, Some(home)) if is_in_home() => Path::new("~").join(relative(&written, &home)),
        // Compose names the project's directory as the shell does, perhaps through a link.
        (None, _) => match project
            .written(source)
            .map(|text| normalized(&directory.join(text)))
        {
            Some(path) if canonical(&path).ok() == canonical(&written).ok() => relative(&path, directory),
            _ => relative(&written, directory),
        },
    };
    let names: Vec<_> = path
        .components()
        .map(|name| name.as_os_str().to_string_lossy())
        .collect();
    if names.is_empty() {
        ".".into()
    } else {
        names.join("/")
    }
}

async fn volume_records(s: &Session) -> Result<Vec<VolumeRecord>> {
    match s.client.get("/shoal/volume-records").await {
        // An earlier release.
        Err(error) if super::api::is_unavailable(&error) => Ok(Vec::new()),
        records => records.context("could not list the cluster's volumes"),
    }
}

impl Files for Client {
    fn project_path(&self, source: &str) -> Option<String> {
        self.paths.get(source).cloned()
    }

    fn kind(&self, source: &str) -> PathKind {
        self.packer.kind(source)
    }

    fn is_excluded(&self, source: &str) -> bool {
        self.packer.excludes(source)
    }

    fn pack(&self, request: &PackRequest) -> Result<Packed, String> {
        let mut packed = self.packed.borrow_mut();
        let digest = || self.packer.digest(request).map_err(|error| pack::explain(&error));
        packed.entry(request.clone()).or_insert_with(digest).clone()
    }

    fn ignored(&self, source: &str) -> Result<BTreeSet<String>, String> {
        let project = &self.packer.directory;
        match canonical(project.join(from_linux(source))) {
            Ok(folder) if folder.is_dir() => {
                git::ignored(project, &folder).map_err(|error| format!("{error:#}"))
            }
            _ => Ok(BTreeSet::new()),
        }
    }

    fn other_checkout(&self) -> Option<&str> {
        self.used.other_checkout.as_deref()
    }

    fn on_node(&self, source: &str, volume: Option<&str>) -> Option<OnNode> {
        let requested = self
            .project_path(source)
            .is_some_and(|path| self.in_place.contains(&path));
        let own = (requested || self.used.has_data(source, self.kind(source)))
            .then(|| to_linux(normalized(&self.packer.directory.join(from_linux(source)))));
        Some(OnNode {
            node_id: self.used.node_id.clone(),
            path: volume
                .and_then(|name| self.used.devices.get(name).cloned())
                .or(own)?,
            requested,
        })
    }
}
