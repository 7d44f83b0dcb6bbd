//! `shoal checkpoint …`: what the daemon answers, which has no checkpoints unless it says otherwise.

use crate::commands::shared_args::checkpoint_dir;
use crate::format::{Column, Listing};
use crate::leaf::Leaf;
use crate::parse::*;
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_client::query;

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["checkpoint", "ls"],
            also: &[&["checkpoint", "list"]],
            about: "List a container's checkpoints",
            args: |c| {
                name(Listing::untruncated(Listing::unfiltered_args(c)), "CONTAINER").arg(checkpoint_dir())
            },
            run: |s, m| {
                Box::pin(async move {
                    let path = format!("/containers/{}/checkpoints", object(m, "name")?);
                    let found: Option<Vec<Json>> = s.client.get(&in_dir(m, &path)).await?;
                    let columns = &[Column("CHECKPOINT NAME", "Name")];
                    Listing::show(m, columns, "Name", found.unwrap_or_default())
                })
            },
        },
        Leaf {
            path: &["checkpoint", "create"],
            also: &[],
            about: "Save the state of a container's processes",
            args: |c| {
                name(c, "CONTAINER")
                    .arg(checkpoint_dir())
                    .arg(positional("checkpoint", "CHECKPOINT"))
                    .arg(switch("leave-running", "Do not stop the container afterwards"))
            },
            run: |s, m| {
                Box::pin(async move {
                    let checkpoint = required(m, "checkpoint")?;
                    let body = json!({"CheckpointID": checkpoint, "CheckpointDir": text(m, "checkpoint-dir"), "Exit": !on(m, "leave-running")});
                    let path = format!("/containers/{}/checkpoints", object(m, "name")?);
                    s.client.post_json(&path, &body).await?;
                    println!("{checkpoint}");
                    Ok(0)
                })
            },
        },
        Leaf {
            path: &["checkpoint", "rm"],
            also: &[&["checkpoint", "remove"]],
            about: "Delete a checkpoint",
            args: |c| {
                name(c, "CONTAINER")
                    .arg(checkpoint_dir())
                    .arg(positional("checkpoint", "CHECKPOINT"))
            },
            run: |s, m| {
                Box::pin(async move {
                    let (container, checkpoint) = (required(m, "name")?, required(m, "checkpoint")?);
                    let path = format!("/containers/{container}/checkpoints/{checkpoint}");
                    s.client.delete(&in_dir(m, &path)).await?;
                    Ok(0)
                })
            },
        },
    ]
}

fn in_dir(m: &ArgMatches, path: &str) -> String {
    query(path, &[("dir", text(m, "checkpoint-dir").unwrap_or_default())])
}
