//! `export`, `diff` and `commit`: a container's files as an archive, as a list, as an image.

use crate::app::Leaf;
use crate::commands::image::archive::file_or_stdout;
use crate::commands::parse::*;
use anyhow::bail;
use clap::Arg;
use http::{HeaderMap, Method};
use shoal_api_client::{Body, query};
use shoal_api_types::container::{ChangeKind, FilesystemChange};
use shoal_api_types::message::IdResponse;
use std::io::IsTerminal;

pub fn leaves() -> Vec<Leaf> {
    vec![export(), diff(), commit()]
}

fn export() -> Leaf {
    Leaf {
        path: &["container", "export"],
        also: &[&["export"]],
        about: "Write a container's files to a tar archive",
        args: |c| {
            c.arg(one("output", "string", "Output file (default: standard output)").short('o'))
                .arg(Arg::new("container").value_name("CONTAINER").required(true))
        },
        run: |s, m| {
            Box::pin(async move {
                let output = text(m, "output");
                if output.is_none() && std::io::stdout().is_terminal() {
                    bail!("cowardly refusing to save to a terminal. Use the -o flag or redirect");
                }
                let path = format!("/containers/{}/export", required(m, "container")?);
                let (_, tar) = s
                    .client
                    .stream(Method::GET, &path, Body::Empty, HeaderMap::new())
                    .await?;
                file_or_stdout(output, tar).await?;
                Ok(0)
            })
        },
    }
}

fn diff() -> Leaf {
    Leaf {
        path: &["container", "diff"],
        also: &[&["diff"]],
        about: "List the files that a container has added, changed or deleted",
        args: |c| c.arg(Arg::new("container").value_name("CONTAINER").required(true)),
        run: |s, m| {
            Box::pin(async move {
                let path = format!("/containers/{}/changes", required(m, "container")?);
                let changes: Option<Vec<FilesystemChange>> = s.client.get(&path).await?;
                for change in changes.unwrap_or_default() {
                    let kind = match change.kind {
                        ChangeKind::Modified => 'C',
                        ChangeKind::Added => 'A',
                        ChangeKind::Deleted => 'D',
                    };
                    println!("{kind} {}", change.path);
                }
                Ok(0)
            })
        },
    }
}

fn commit() -> Leaf {
    Leaf {
        path: &["container", "commit"],
        also: &[&["commit"]],
        about: "Save a container's current files as an image",
        args: |c| {
            c.arg(one("author", "string", "Author to record in the image (NAME <EMAIL>)").short('a'))
                .arg(
                    many(
                        "change",
                        "Change the image's configuration with a Dockerfile line, such as 'ENV A=1'",
                    )
                    .short('c'),
                )
                .arg(one("message", "string", "Comment to record in the image's history").short('m'))
                .arg(
                    Arg::new("pause")
                        .long("pause")
                        .short('p')
                        .num_args(0..=1)
                        .require_equals(true)
                        .default_value("true")
                        .default_missing_value("true")
                        .help("Freeze the container while its files are read"),
                )
                .arg(Arg::new("container").value_name("CONTAINER").required(true))
                .arg(Arg::new("repository").value_name("REPOSITORY[:TAG]"))
        },
        run: |s, m| {
            Box::pin(async move {
                // The name and its tag in one: the daemon takes it apart.
                let mut path = query(
                    "/commit",
                    &[
                        ("container", required(m, "container")?),
                        ("repo", text(m, "repository").unwrap_or_default()),
                        ("comment", text(m, "message").unwrap_or_default()),
                        ("author", text(m, "author").unwrap_or_default()),
                        (
                            "pause",
                            if matches!(text(m, "pause"), Some("false" | "0")) {
                                "0"
                            } else {
                                "1"
                            },
                        ),
                    ],
                );
                for change in list(m, "change") {
                    path.push('&');
                    path.push_str(query("", &[("changes", &change)]).trim_start_matches('?'));
                }
                let made: IdResponse = s.client.json(Method::POST, &path, Body::Empty).await?;
                println!("{}", made.id);
                Ok(0)
            })
        },
    }
}
