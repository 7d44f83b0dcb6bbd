//! Uploads the archives that no node has, and reports what the nodes did not apply.

use super::pack::Packer;
use crate::commands::stack::api;
use crate::commands::upload::{Upload, chunk_list, new_bytes};
use crate::leaf::Session;
use crate::parse::on;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::ArgMatches;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;
use shoal_api_client::{Body, Error, query};
use shoal_api_types::sizes::binary_size;
use shoal_api_types::swarm::ProjectFileCopies;
use shoal_node_core_compose::project_files::{ASK_BYTES, Archive};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, stderr, stdin};
use std::sync::Arc;

const PARALLEL: usize = 4;

/// What a deploy must send before it writes services.
pub struct Outbox {
    pub(super) packer: Arc<Packer>,
    pub(super) archives: Vec<Archive>,
}

/// It precedes all writes, so a failure leaves the running stack as it is.
pub async fn send(s: &Session, m: &ArgMatches, stack: &str, outbox: &Outbox) -> Result<()> {
    let failed = |archive: &Archive| {
        format!(
            "{}: could not send {}, and nothing was deployed",
            archive.key, archive.path
        )
    };
    let asked = stream::iter(distinct(outbox)).map(async |archive| {
        let found = api::retry(async || replicate(s, stack, archive).await).await;
        anyhow::Ok(found.with_context(|| failed(archive))?.then_some(archive))
    });
    let missing: Vec<Option<&Archive>> = asked.buffered(PARALLEL).try_collect().await?;
    let missing: Vec<&Archive> = missing.into_iter().flatten().collect();
    if !on(m, "allow-large-files") && excess(&whole_sizes(&missing)).is_some() {
        let mut sizes = Vec::new();
        for &archive in &missing {
            let size = size_to_send(s, stack, outbox, archive).await;
            sizes.push((archive, size.with_context(|| failed(archive))?));
        }
        confirm(&sizes).await?;
    }
    let uploads = stream::iter(missing).map(async |archive| {
        let sent = upload(s, stack, outbox, archive)
            .await
            .with_context(|| failed(archive))?;
        if !on(m, "quiet") {
            println!("Sent {} ({})", archive.path, size(sent));
        }
        Ok(())
    });
    uploads.buffer_unordered(PARALLEL).try_collect().await
}

fn distinct(outbox: &Outbox) -> Vec<&Archive> {
    let all = outbox
        .archives
        .iter()
        .map(|archive| (&archive.packed.digest, archive));
    all.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns whether no node has it.
async fn replicate(s: &Session, stack: &str, archive: &Archive) -> Result<bool> {
    let pairs = [("stack", stack), ("digest", &archive.packed.digest)];
    let path = query("/shoal/project-files/replicate", &pairs);
    match s.client.json(Method::POST, &path, Body::Empty).await {
        Ok(copies) => warn(archive, &copies),
        Err(Error::Daemon { status: 404, message }) if message.contains("page not found") => {
            bail!("project folders need a newer version of Shoal on every node")
        }
        Err(error) if error.status() == Some(404) => return Ok(true),
        Err(error) => return Err(error.into()),
    }
    Ok(false)
}

async fn chunks_of_base(s: &Session, stack: &str, archive: &Archive) -> Option<Vec<u8>> {
    let base = archive.earlier.as_deref().unwrap_or_default();
    let pairs = [("stack", stack), ("digest", base)];
    chunk_list(s, &query("/shoal/project-files/chunks", &pairs)).await
}

/// The bytes that the deployed version lacks, before compression. That reads the files once more.
async fn size_to_send(s: &Session, stack: &str, outbox: &Outbox, archive: &Archive) -> Result<u64> {
    let Some(list) = chunks_of_base(s, stack, archive)
        .await
        .filter(|list| !list.is_empty())
    else {
        return Ok(archive.packed.bytes);
    };
    let (packer, request) = (outbox.packer.clone(), archive.request.clone());
    let new = shoal_node_spawn::spawn_blocking(move || new_bytes(&list, |tar| packer.write(&request, tar)));
    Ok(new.await??.min(archive.packed.bytes))
}

/// Returns the bytes that were sent.
async fn upload(s: &Session, stack: &str, outbox: &Outbox, archive: &Archive) -> Result<u64> {
    let base = archive.earlier.as_deref().unwrap_or_default();
    let mut list = chunks_of_base(s, stack, archive).await;
    loop {
        let (packer, request) = (outbox.packer.clone(), archive.request.clone());
        let mut pairs = vec![("stack", stack), ("digest", &archive.packed.digest)];
        // The base may be pruned meanwhile, or the leader may change.
        let needs_base = list.as_ref().is_some_and(|list| !list.is_empty());
        let (body, upload) = match list.take() {
            Some(list) => {
                pairs.extend([("delta", "1"), ("base", base)]);
                Upload::start_delta(list, move |tar| packer.write(&request, tar))
            }
            None => Upload::start(move |tar| packer.write(&request, tar)),
        };
        let path = query("/shoal/project-files", &pairs);
        let stored = s.client.json(Method::POST, &path, body).await;
        // A failure to read a file is the cause of the request's.
        let sent = upload.finish().await?;
        match stored {
            Err(error) if needs_base => eprintln!("note: sending all of {}, because: {error}", archive.path),
            stored => {
                warn(archive, &stored?);
                return Ok(sent);
            }
        }
    }
}

fn warn(archive: &Archive, copies: &ProjectFileCopies) {
    for warning in &copies.warnings {
        eprintln!("warning: {}: {}: {warning}", archive.key, archive.path);
    }
}

fn size(bytes: u64) -> String {
    binary_size(bytes as f64)
}

fn whole_sizes<'a>(archives: &[&'a Archive]) -> Vec<(&'a Archive, u64)> {
    archives
        .iter()
        .map(|&archive| (archive, archive.packed.bytes))
        .collect()
}

/// Says how much would be sent, if a deploy asks before it sends that.
fn excess(sizes: &[(&Archive, u64)]) -> Option<String> {
    let total: u64 = sizes.iter().map(|(_, bytes)| bytes).sum();
    let (largest, _) = sizes.iter().max_by_key(|(_, bytes)| bytes)?;
    (total > ASK_BYTES).then(|| {
        format!(
            "{}: {} has {}, and the deploy would send {} in all",
            largest.key,
            largest.path,
            size(largest.packed.bytes),
            size(total)
        )
    })
}

/// For `diff`, which cannot ask the nodes what they have: that would make them copy it.
pub fn note_size(outbox: &Outbox) {
    let mut new = distinct(outbox);
    new.retain(|archive| !archive.is_deployed);
    if let Some(fact) = excess(&whole_sizes(&new)) {
        eprintln!(
            "note: {fact}: unless a node has most of the files, it asks first or needs --allow-large-files"
        );
    }
}

async fn confirm(sizes: &[(&Archive, u64)]) -> Result<()> {
    let Some(fact) = excess(sizes) else {
        return Ok(());
    };
    let refusal = anyhow!(
        "{fact}, which is more than {}; nothing was deployed: pass --allow-large-files, or list what tasks do not need in .shoalignore",
        size(ASK_BYTES)
    );
    if !stdin().is_terminal() || !stderr().is_terminal() {
        return Err(refusal);
    }
    eprint!("{fact}. Continue? [y/N] ");
    let answer = shoal_node_spawn::spawn_blocking(|| stdin().lines().next()).await?;
    let answer = answer.transpose()?.unwrap_or_default();
    ensure!(answer.trim().to_lowercase().starts_with('y'), refusal);
    Ok(())
}

/// Only the node knows what a task has changed in a volume.
pub async fn print_warnings(s: &Session, stack: &str) {
    let tasks = api::up_to_date_tasks(&s.client, stack).await.unwrap_or_default();
    let mut newest = BTreeMap::new();
    for task in tasks.iter().filter(|task| task.status.container_status.is_some()) {
        let known = newest
            .entry((&task.service_id, task.slot, &task.node_id))
            .or_insert(task);
        if known.meta.created_at < task.meta.created_at {
            *known = task;
        }
    }
    let warned = newest
        .into_values()
        .filter_map(|task| Some((&task.service_id, &task.status.container_status.as_ref()?.warnings)));
    let warned: BTreeSet<_> = warned.filter(|(_, warnings)| !warnings.is_empty()).collect();
    if warned.is_empty() {
        return;
    }
    let services = api::services(s, stack).await.unwrap_or_default();
    for (id, warnings) in warned {
        let name = services
            .iter()
            .find(|service| service.id == *id)
            .map_or(id, |service| &service.spec.name);
        warnings
            .iter()
            .for_each(|warning| eprintln!("warning: {name}: {warning}"));
    }
}
