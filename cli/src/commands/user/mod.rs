//! `shoal user` and `shoal whoami`.

mod add;
mod output;

use crate::format::{Column, Listing, ago, render, unix_now};
use crate::leaf::{Leaf, Session};
use crate::parse::{each, list, names, on, switch};
use anyhow::Result;
use clap::ArgMatches;
use output::{describe, warn};
use serde_json::json;
use shoal_api_client::Error;
use shoal_api_types::access::{Grant, Via};
use shoal_api_types::users::UpdateUser;
use shoal_api_types::{Timestamp, durations};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["user", "add"],
            also: &[&["user", "create"]],
            about: "Add a user and print their Docker context, to load with 'docker context import NAME -'",
            args: add::args,
            run: |s, m| Box::pin(add::run(s, m)),
        },
        Leaf {
            path: &["user", "ls"],
            also: &[&["user", "list"]],
            about: "List users",
            args: |c| Listing::unfiltered_args(c).mut_arg("quiet", |arg| arg.help("Print names only")),
            run: |s, m| Box::pin(ls(s, m)),
        },
        Leaf {
            path: &["user", "update"],
            also: &[],
            about: "Allow or forbid builds for deployers, and end their connections",
            args: |c| {
                let build = switch(
                    "allow-build",
                    "Allow builds of the user's stacks; =false forbids them",
                );
                names(c, "USER").arg(build.default_value(None).required(true))
            },
            run: |s, m| Box::pin(update(s, m)),
        },
        Leaf {
            path: &["user", "rm"],
            also: &[&["user", "remove"]],
            about: "Remove users from all nodes, and end their connections",
            args: |c| names(c, "USER"),
            run: |s, m| Box::pin(rm(s, m)),
        },
        Leaf {
            path: &["whoami"],
            also: &[],
            about: "Print your user and role on this daemon",
            args: |c| c.arg(Listing::format_arg().help("Output format: 'json' or a Go template")),
            run: |s, m| Box::pin(whoami(s, m)),
        },
    ]
}

async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let columns = &[
        Column("NAME", "Name"),
        Column("ROLE", "Role"),
        Column("STACKS", "Stacks"),
        Column("EXEC", "Exec"),
        Column("BUILD", "Build"),
        Column("CREATED", "CreatedAt"),
        Column("EXPIRES", "ExpiresAt"),
    ];
    let rows = s.client.users().await?.into_iter().map(|user| {
        let Grant {
            role,
            stacks,
            exec,
            build,
            ..
        } = user.grant;
        json!({
            "Name": user.name, "Role": role, "Stacks": stacks.join(","),
            "Exec": if exec { "yes" } else { "" }, "Build": if build { "yes" } else { "" },
            "CreatedAt": ago(user.created_at.seconds), "ExpiresAt": expiry(user.expires_at),
        })
    });
    Listing::show(m, columns, "Name", rows.collect())
}

fn expiry(at: Option<Timestamp>) -> String {
    match at.map(|at| at.seconds - unix_now()) {
        None => "never".into(),
        Some(..=0) => "expired".into(),
        Some(left) => format!("in {}", durations::human(left).to_lowercase()),
    }
}

async fn update(s: &Session, m: &ArgMatches) -> Result<u8> {
    let request = UpdateUser {
        build: Some(on(m, "allow-build")),
        domains: None,
    };
    let update = async |name: &str| {
        let updated = s.client.update_user(name, &request).await;
        updated.map(|updated| warn(&updated.warnings))
    };
    each(&list(m, "names"), update).await
}

async fn rm(s: &Session, m: &ArgMatches) -> Result<u8> {
    let me = s.client.whoami().await?;
    let remove = async |name: &str| match s.client.remove_user(name).await {
        Ok(removed) => {
            warn(&removed.warnings);
            Ok(())
        }
        // Removing oneself ends the connection before the response. The next one shows whether that was the reason.
        Err(error @ Error::Http(_)) if me.via == Via::User && me.user == name => {
            match s.client.whoami().await {
                Ok(_) => Err(error),
                Err(_) => Ok(()),
            }
        }
        Err(error) => Err(error),
    };
    each(&list(m, "names"), remove).await
}

async fn whoami(s: &Session, m: &ArgMatches) -> Result<u8> {
    let me = s.client.whoami().await?;
    match m.get_one::<String>("format") {
        Some(format) => println!("{}", render(format, &json!(me))?),
        None => println!("{} ({})", me.user, describe(&me.grant)),
    }
    Ok(0)
}
