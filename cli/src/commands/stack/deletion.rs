//! The volumes of `stack rm --volumes`.

use super::api;
use super::console::painted;
use crate::commands::cluster_list;
use crate::commands::volume::records;
use crate::leaf::Session;
use crate::parse::{filtered, on, segment};
use crate::terminal::{confirm, is_interactive};
use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use serde_json::Value as Json;
use shoal_api_types::swarm::{CopyState, Node, Service, StandbyStatus};
use shoal_api_types::volume::Volume;
use shoal_node_core_compose::removal::{Fate, fate};
use shoal_node_stacks::changes;
use std::time::{Duration, Instant};

/// A node removes a task's container a little after the task has stopped.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct Chosen {
    pub volumes: Vec<Volume>,
    /// Those of these volumes. A new stack of this name would take one for its own data, and copy nothing.
    standbys: Vec<StandbyStatus>,
}

/// Lists the volumes, and returns those whose deletion the user has confirmed.
pub async fn choose(s: &Session, m: &ArgMatches, stack: &str) -> Result<Chosen> {
    let read = async || -> Result<(Vec<Volume>, Vec<Service>)> {
        refuse_absent_nodes(s, stack).await?;
        let mut found: Json = cluster_list::get(s, &filtered("/volumes", &["node=all".into()])?).await?;
        let volumes: Option<Vec<Volume>> = serde_json::from_value(found["Volumes"].take())?;
        Ok((volumes.unwrap_or_default(), s.client.get("/services").await?))
    };
    let found = api::retry(read).await;
    let (mut volumes, services) = found
        .with_context(|| format!("could not list the volumes of stack {stack}, and nothing was removed"))?;
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    volumes.retain(|volume| {
        let fate = fate(stack, volume, &services);
        match &fate {
            Some(Fate::Delete) => println!("volume {}: will be deleted", volume.name),
            Some(Fate::Keep(why)) => println!("volume {}: stays, because {why}", volume.name),
            None => {}
        }
        fate == Some(Fate::Delete)
    });
    let mut standbys: Vec<StandbyStatus> = match s.client.get("/shoal/standbys").await {
        Err(error) if api::is_unavailable(&error) => Vec::new(),
        found => found.context("could not list the standby copies, and nothing was removed")?,
    };
    standbys.retain(|copy| is_copy_of(copy, &volumes));
    for copy in &standbys {
        println!("standby copy of {}: will be deleted", copy.replica);
    }
    if !volumes.is_empty() && !on(m, "yes") {
        ensure!(
            is_interactive(),
            "nothing was removed: pass --yes to delete these volumes without a terminal"
        );
        let question = format!("Remove stack {stack}, and delete the data in these volumes for good?");
        let answer = shoal_node_spawn::spawn_blocking(move || confirm(&question)).await??;
        ensure!(answer, "cancelled: nothing was removed");
    }
    Ok(Chosen { volumes, standbys })
}

fn is_copy_of(copy: &StandbyStatus, volumes: &[Volume]) -> bool {
    let is_among = |name: &String| {
        // Another node's is NODE/NAME.
        volumes
            .iter()
            .any(|volume| volume.name.rsplit('/').next() == Some(name))
    };
    !copy.volumes.is_empty() && copy.volumes.iter().all(is_among)
}

/// Data that is left there would return with the node, and a new stack of this name would wait for it.
async fn refuse_absent_nodes(s: &Session, stack: &str) -> Result<()> {
    let nodes: Vec<Node> = s.client.get("/nodes").await?;
    let copies = match records::list(s, "").await {
        Err(error) if api::is_unavailable(&error) => Vec::new(),
        copies => copies?,
    };
    for copy in copies
        .iter()
        .filter(|copy| copy.stack == stack && copy.state == CopyState::Current)
    {
        let (name, node) = (&copy.name, &copy.node);
        let is_down = |node: &Node| node.id == copy.node_id && node.status.state == "down";
        ensure!(
            name.starts_with('/') || !nodes.iter().any(is_down),
            "{name} is on {node}, which is down: bring it back, or give that copy up with `shoal volume release {node}/{name}`"
        );
    }
    Ok(())
}

/// Continues after a failure, and returns the exit status.
pub async fn delete(s: &Session, stack: &str, chosen: &Chosen) -> Result<u8> {
    let (mut status, mut deleted, began) = (0, Vec::new(), Instant::now());
    for volume in &chosen.volumes {
        let name = &volume.name;
        // Another stack may have begun to use it since the question.
        let services: Vec<Service> = api::retry(async || Ok(s.client.get("/services").await?)).await?;
        if let Some(Fate::Keep(why)) = fate(stack, volume, &services) {
            println!("volume {name}: stays, because {why}");
            continue;
        }
        let path = format!("/volumes/{}", segment(name)?);
        loop {
            match s.client.delete(&path).await {
                Err(error) if error.status() == Some(409) && began.elapsed() < RELEASE_TIMEOUT => {
                    tokio::time::sleep(api::POLL_INTERVAL).await;
                    continue;
                }
                Err(error) if error.status() != Some(404) => {
                    eprintln!("could not delete the volume {name}: {error}");
                    status = 1;
                }
                _ => {
                    println!("{}", painted(&changes::removed("volume", name)));
                    deleted.push(volume.clone());
                }
            }
            break;
        }
    }
    for copy in chosen.standbys.iter().filter(|copy| is_copy_of(copy, &deleted)) {
        let (service, name) = (segment(&copy.service)?, &copy.replica);
        let path = format!("/shoal/services/{service}/reset-standby?slot={}", copy.slot);
        match s.client.post(&path).await {
            Ok(_) => println!("{}", painted(&changes::removed("standby copy of", name))),
            Err(error) => {
                eprintln!(
                    "could not delete the standby copy of {name}: {error}; an admin can run `shoal service standby --reset {name}`"
                );
                status = 1;
            }
        }
    }
    Ok(status)
}
