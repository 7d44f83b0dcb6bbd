//! Evidence that `docker compose up` left data in a project path of the connected node.
//!
//! Without it the path is copied, which loses nothing either.

use crate::commands::stack::project::Project;
use crate::commands::upload::walk;
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::filters_of;
use anyhow::Result;
use futures_util::TryStreamExt;
use http::Method;
use serde_json::Value as Json;
use shoal_api_client::{Body, Target, query};
use shoal_api_types::Timestamp;
use shoal_api_types::event::EventMessage;
use shoal_cli_platform::file::attributes;
use shoal_cli_platform::path::{canonical, from_linux};
use shoal_node_core_compose::project_files::{ENTRIES_MAX, PathKind};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

const PROJECT: &str = "com.docker.compose.project";
const WORKING_DIR: &str = "com.docker.compose.project.working_dir";

#[derive(Default)]
pub struct ComposeUse {
    pub node_id: String,
    /// This client runs on the node, or shares its folders with the node's virtual machine.
    is_local: bool,
    /// The writable binds of Compose's containers.
    bound: BTreeSet<PathBuf>,
    /// The path that each volume binds, perhaps in another checkout.
    pub devices: BTreeMap<String, String>,
    /// When the project's containers existed, in nanoseconds, as far as the node's events reach back.
    ran: Option<RangeInclusive<i64>>,
    /// Where a project of this name ran last, if it never ran in this directory.
    pub other_checkout: Option<String>,
}

impl ComposeUse {
    pub async fn find(s: &Session, project: &Project) -> Result<ComposeUse> {
        let info: Json = s.client.get("/info").await?;
        let mut found = ComposeUse {
            node_id: info["Swarm"]["NodeID"].text().into(),
            is_local: matches!(s.client.target(), Target::Unix(_) | Target::Pipe(_)),
            ..ComposeUse::default()
        };
        // Events are streamed until then, so it must not be in the node's future.
        let now: Timestamp = serde_json::from_value(info["SystemTime"].clone())?;
        match found
            .query(s, project, &format!("{}.{:09}", now.seconds, now.nanoseconds))
            .await
        {
            // The user's role cannot bind a node's path either.
            Err(error)
                if error
                    .downcast_ref::<shoal_api_client::Error>()
                    .and_then(|error| error.status())
                    == Some(403) =>
            {
                Ok(found)
            }
            done => done.map(|()| found),
        }
    }

    async fn query(&mut self, s: &Session, project: &Project, now: &str) -> Result<()> {
        let directory = project.directory.as_path();
        let label = format!("label={WORKING_DIR}");
        let filters = filters_of(std::slice::from_ref(&label))?;
        let containers: Vec<Json> = s
            .client
            .get(&query("/containers/json", &[("all", "1"), ("filters", &filters)]))
            .await?;
        let mounts = containers
            .iter()
            .filter_map(|container| container["Mounts"].as_array())
            .flatten();
        let binds = mounts.filter(|mount| mount["Type"] == "bind" && mount["RW"] == true);
        self.bound = binds.map(|mount| mount["Source"].text().into()).collect();
        let volumes: Json = s.client.get("/volumes").await?;
        let volumes = volumes["Volumes"].as_array().into_iter().flatten();
        let devices = volumes.filter(|volume| {
            volume["Options"]["o"].text().contains("bind")
                && volume["Options"]["device"].text().starts_with('/')
        });
        self.devices = devices
            .map(|volume| {
                (
                    volume["Name"].text().into(),
                    volume["Options"]["device"].text().into(),
                )
            })
            .collect();
        let filters = filters_of(&[label, "type=container".into()])?;
        let path = query(
            "/events",
            &[("since", "1"), ("until", now), ("filters", &filters)],
        );
        let events = s
            .client
            .lines::<EventMessage>(Method::GET, &path, Body::Empty, Default::default())
            .await?;
        let events: Vec<EventMessage> = events.try_collect().await?;
        let is_own = |event: &&EventMessage| {
            let folder = event.actor.attributes.get(WORKING_DIR).map(Path::new);
            folder.is_some_and(|folder| {
                folder == directory || canonical(folder).is_ok_and(|real| real == directory)
            })
        };
        let times = events.iter().filter(is_own).map(|event| event.time_nano);
        self.ran = times
            .clone()
            .min()
            .zip(times.max())
            .map(|(first, last)| first..=last);
        let name = project.name.to_lowercase();
        let mut labels = events.iter().map(|event| &event.actor.attributes);
        let last = labels.rfind(|labels| self.ran.is_none() && labels.get(PROJECT) == Some(&name));
        self.other_checkout = last.and_then(|labels| labels.get(WORKING_DIR).cloned());
        Ok(())
    }

    pub fn has_data(&self, source: &str, kind: PathKind) -> bool {
        if self.bound.contains(Path::new(source)) {
            return true;
        }
        match self.is_local {
            true => self.was_written(&from_linux(source)),
            // Compose ran from here against that node, and bound the node's path.
            false => self.ran.is_some() && matches!(kind, PathKind::Missing | PathKind::EmptyFolder),
        }
    }

    /// Something in it changed while the containers existed, or a folder was closed to this user as databases do it.
    fn was_written(&self, source: &Path) -> bool {
        let Ok(top) = source.canonicalize() else {
            return false;
        };
        let (mut written, mut seen, me) = (false, 0, shoal_cli_platform::user_id());
        // The packing reports what cannot be read.
        let _ = walk(&top, |path, _, found| {
            let (seconds, nanoseconds) = attributes(found).changed;
            let changed = seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds);
            let is_closed =
                || std::fs::read_dir(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
            written |= self.ran.as_ref().is_some_and(|ran| ran.contains(&changed));
            written |= found.is_dir() && Some(attributes(found).owner.0) != me && is_closed();
            seen += 1;
            Ok(!written && seen < ENTRIES_MAX)
        });
        written
    }
}
