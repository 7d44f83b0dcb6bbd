//! `export`, `diff` and `commit`: a container's files as an archive, as a list, as an image.

use crate::commands::image::archive::download;
use crate::commands::shared_args;
use crate::leaf::Leaf;
use crate::parse::*;
use clap::Arg;
use http::Method;
use shoal_api_client::{Body, query};
use shoal_api_types::container::{ChangeKind, FilesystemChange};
use shoal_api_types::message::IdResponse;
use shoal_cli_platform::file::Access;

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
                .arg(positional("container", "CONTAINER"))
        },
        run: |s, m| {
            Box::pin(async move {
                let path = format!("/containers/{}/export", object(m, "container")?);
                download(s, &path, text(m, "output"), Access::Default).await
            })
        },
    }
}

fn diff() -> Leaf {
    Leaf {
        path: &["container", "diff"],
        also: &[&["diff"]],
        about: "List the files that a container has added, changed or deleted",
        args: |c| c.arg(positional("container", "CONTAINER")),
        run: |s, m| {
            Box::pin(async move {
                let path = format!("/containers/{}/changes", object(m, "container")?);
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
                .arg(shared_args::change())
                .arg(one("message", "string", "Comment to record in the image's history").short('m'))
                .arg(
                    switch(
                        "pause",
                        "Pause the container while its files are read (default true)",
                    )
                    .short('p')
                    .default_value("true"),
                )
                .arg(switch(
                    "no-pause",
                    "Let the container run while its files are read",
                ))
                .arg(positional("container", "CONTAINER"))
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
                            if on(m, "no-pause") || !on(m, "pause") {
                                "0"
                            } else {
                                "1"
                            },
                        ),
                    ],
                );
                for change in list(m, "change") {
                    path = query(&path, &[("changes", &change)]);
                }
                let made: IdResponse = s.client.json(Method::POST, &path, Body::Empty).await?;
                println!("{}", made.id);
                Ok(0)
            })
        },
    }
}
