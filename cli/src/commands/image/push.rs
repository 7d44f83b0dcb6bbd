//! `push`.

use super::args::{auth, platform, printed_name, with_tag};
use crate::commands::progress;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::{Result, bail};
use shoal_api_client::{Body, query};

pub fn leaf() -> Leaf {
    Leaf {
        path: &["image", "push"],
        also: &[&["push"]],
        about: "Send an image to its registry",
        args: |c| {
            name(c, "NAME[:TAG]")
                .arg(switch("all-tags", "Push every local tag of the repository").short('a'))
                .arg(one(
                    "platform",
                    "string",
                    "Push only this platform, without the multi-platform index",
                ))
                .arg(switch("quiet", "Print only the image's name").short('q'))
        },
        run: |s, m| {
            Box::pin(async move {
                let image = required(m, "name")?;
                shoal_node_core_image::Reference::parse(image)?;
                let full = with_tag(image);
                let all = on(m, "all-tags");
                if all && full == image {
                    bail!("tag can't be used with --all-tags/-a");
                }
                if !all && full != image && !(on(m, "quiet") && is_docker()) {
                    println!("Using default tag: latest");
                }
                let platform = text(m, "platform").map(platform).transpose()?.unwrap_or_default();
                send(s, image, all, &platform, on(m, "quiet")).await?;
                if on(m, "quiet") {
                    println!("{}", printed_name(if all { image } else { &full }));
                }
                Ok(0)
            })
        },
    }
}

/// Pushes an image and shows how far it is. `platform` is empty for all that the image has.
pub async fn send(s: &Session, image: &str, all_tags: bool, platform: &str, quiet: bool) -> Result<()> {
    let full = with_tag(image);
    let (repository, tag) = full.rsplit_once(':').unwrap_or((&full, ""));
    let path = query(
        &format!("/images/{}/push", segment(repository)?),
        &[("tag", if all_tags { "" } else { tag }), ("platform", platform)],
    );
    progress::follow(&s.client, &path, Body::Empty, auth(image), quiet).await
}
