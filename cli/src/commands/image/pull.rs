//! `pull`.

use super::args::{auth, printed_name, with_tag};
use crate::commands::progress;
use crate::leaf::Leaf;
use crate::parse::*;
use crate::settings;
use crate::stand_in::is_docker;
use shoal_api_client::{Body, query};

pub fn leaf() -> Leaf {
    Leaf {
        path: &["image", "pull"],
        also: &[&["pull"]],
        about: "Fetch an image from its registry",
        args: |c| {
            name(c, "NAME[:TAG|@DIGEST]")
                .arg(one(
                    "platform",
                    "string",
                    "Platform of the image, such as linux/arm64",
                ))
                .arg(switch("all-tags", "Fetch every tag of the repository").short('a'))
                .arg(switch("quiet", "Print only the image's name").short('q'))
        },
        run: |s, m| {
            Box::pin(async move {
                let image = required(m, "name")?;
                shoal_node_core_image::Reference::parse(image)?;
                let mut full = with_tag(image);
                if on(m, "all-tags") {
                    anyhow::ensure!(full != image, "tag can't be used with --all-tags/-a");
                    full = image.to_owned();
                } else if full != image && !(on(m, "quiet") && is_docker()) {
                    println!("Using default tag: latest");
                }
                let path = query(
                    "/images/create",
                    &[
                        ("fromImage", &full),
                        ("platform", &settings::platform(text(m, "platform"))),
                    ],
                );
                progress::follow(&s.client, &path, Body::Empty, auth(image), on(m, "quiet")).await?;
                println!("{}", printed_name(&full));
                Ok(0)
            })
        },
    }
}
