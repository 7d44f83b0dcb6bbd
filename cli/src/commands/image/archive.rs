//! `load`, `save` and `import`.

use super::args::{platform_arg, platforms, with_query};
use crate::commands::output_file;
use crate::commands::progress;
use crate::commands::shared_args;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::{Context, Result, bail};
use clap::Arg;
use futures_util::StreamExt;
use http::HeaderMap;
use shoal_api_client::{Body, ByteStream, query};
use shoal_cli_platform::file::Access;
use std::io::IsTerminal;
use tokio::io::AsyncWriteExt;

pub fn load() -> Leaf {
    Leaf {
        path: &["image", "load"],
        also: &[&["load"]],
        about: "Load images from an archive created by `save`",
        args: |c| {
            c.arg(one("input", "string", "Archive file (default: standard input)").short('i'))
                .arg(switch("quiet", "Do not show progress").short('q'))
                .arg(platform_arg("Load these platforms and skip the others"))
        },
        run: |s, m| {
            Box::pin(async move {
                let body = source(text(m, "input").unwrap_or("-")).await?;
                let quiet = if is_docker() && !std::io::stdout().is_terminal() {
                    "1"
                } else {
                    flag(m, "quiet")
                };
                let path = with_query(
                    &query("/images/load", &[("quiet", quiet)]),
                    &platforms(m, "platform")?,
                );
                progress::follow(&s.client, &path, body, HeaderMap::new(), false).await?;
                Ok(0)
            })
        },
    }
}

pub fn save() -> Leaf {
    Leaf {
        path: &["image", "save"],
        also: &[&["save"]],
        about: "Write images, with their names and layers, to a tar archive",
        args: |c| {
            names(c, "IMAGE")
                .arg(one("output", "string", "Output file (default: standard output)").short('o'))
                .arg(platform_arg("Save these platforms and skip the others"))
        },
        run: |s, m| {
            Box::pin(async move {
                let names = list(m, "names")
                    .into_iter()
                    .map(|name| ("names".to_owned(), name));
                let wanted: Vec<_> = names.chain(platforms(m, "platform")?).collect();
                let path = with_query("/images/get", &wanted);
                download(s, &path, text(m, "output"), Access::Default).await
            })
        },
    }
}

pub fn import() -> Leaf {
    Leaf {
        path: &["image", "import"],
        also: &[&["import"]],
        about: "Make a one-layer image from a tar archive of files",
        args: |c| {
            c.arg(shared_args::change())
                .arg(one("message", "string", "Comment to record in the image's history").short('m'))
                .arg(one(
                    "platform",
                    "string",
                    "Platform of the image, such as linux/arm64",
                ))
                .arg(positional("source", "file|URL|-"))
                .arg(Arg::new("repository").value_name("REPOSITORY[:TAG]"))
        },
        run: |s, m| {
            Box::pin(async move {
                let from = required(m, "source")?;
                let url = from.starts_with("http://") || from.starts_with("https://");
                let body = if url { Body::Empty } else { source(from).await? };
                let reference = text(m, "repository").unwrap_or_default();
                let mut path = query(
                    "/images/create",
                    &[
                        ("fromSrc", if url { from } else { "-" }),
                        ("repo", reference),
                        ("message", text(m, "message").unwrap_or_default()),
                        ("platform", &crate::settings::platform(text(m, "platform"))),
                    ],
                );
                for change in list(m, "change") {
                    path = query(&path, &[("changes", &change)]);
                }
                progress::follow(&s.client, &path, body, HeaderMap::new(), false).await?;
                Ok(0)
            })
        },
    }
}

/// Writes the archive at the API path to a file, or to standard output unless that is a terminal.
pub async fn download(s: &Session, path: &str, output: Option<&str>, access: Access) -> Result<u8> {
    if output.is_none() && std::io::stdout().is_terminal() {
        bail!("cowardly refusing to save to a terminal. Use the -o flag or redirect");
    }
    let (_, tar) = s.client.download(path).await?;
    file_or_stdout(output, access, tar).await.map(|()| 0)
}

pub async fn file_or_stdout(file: Option<&str>, access: Access, mut bytes: ByteStream) -> Result<()> {
    if let Some(file) = file {
        return output_file::save(file, access, bytes).await;
    }
    let mut out = tokio::io::stdout();
    while let Some(chunk) = bytes.next().await {
        out.write_all(&chunk?).await?;
    }
    Ok(out.flush().await?)
}

/// A file, or standard input for `-`.
pub async fn source(name: &str) -> Result<Body> {
    if name != "-" {
        let file = tokio::fs::File::open(name)
            .await
            .with_context(|| format!("open {name}"))?;
        return Ok(Body::Tar(Box::new(file)));
    }
    if std::io::stdin().is_terminal() {
        bail!("requested load from stdin, but stdin is empty");
    }
    Ok(Body::Tar(Box::new(tokio::io::stdin())))
}
