//! `shoal user` and `shoal whoami`.

mod add;
mod output;

use crate::format::{Column, Listing, ago, render, unix_now};
use crate::leaf::{Leaf, Session};
use crate::parse::{each, given, list, many, names, on, switch};
use anyhow::Result;
use clap::{ArgGroup, ArgMatches};
use output::{describe, warn};
use serde_json::json;
use shoal_api_client::Error;
use shoal_api_types::access::{Grant, Via};
use shoal_api_types::users::{ListChange, UpdateUser};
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
            about: "Change what deployers may build, bind, publish and serve, and end their connections",
            args: |c| {
                let build = switch(
                    "allow-build",
                    "Allow builds of the user's stacks; =false forbids them",
                );
                let domain = many(
                    "domain",
                    "Replace the domains of the user's host names; '*' allows any",
                );
                let all = [
                    build.default_value(None),
                    domain,
                    many("folder-add", add::FOLDER_HELP),
                    many(
                        "folder-rm",
                        "Revoke a granted host path; running services keep it",
                    ),
                    many("port-add", add::PORT_HELP),
                    many("port-rm", "Revoke a granted port; running services keep it"),
                ];
                let changes = ArgGroup::new("changes").args(all.iter().map(|arg| arg.get_id().clone()));
                names(c, "USER")
                    .args(all)
                    .group(changes.multiple(true).required(true))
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
        Column("DOMAINS", "Domains"),
        Column("PORTS", "Ports"),
        Column("FOLDERS", "Folders"),
    ];
    let rows = s.client.users().await?.into_iter().map(|user| {
        let Grant {
            role,
            stacks,
            exec,
            build,
            domains,
            ports,
            folders,
        } = user.grant;
        json!({
            "Name": user.name, "Role": role, "Stacks": stacks.join(","), "Domains": domains.join(","),
            "Ports": ports.join(","), "Folders": folders.join(","),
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
    let domains = Some(list(m, "domain"))
        .filter(|given| *given != ["*"])
        .unwrap_or_default();
    let change = |add: &str, remove: &str| ListChange {
        add: list(m, add),
        remove: list(m, remove),
    };
    let request = UpdateUser {
        ports: change("port-add", "port-rm"),
        folders: change("folder-add", "folder-rm"),
        build: given(m, "allow-build").then(|| on(m, "allow-build")),
        domains: given(m, "domain").then(|| domains.clone()),
    };
    let update = async |name: &str| {
        let updated = s.client.update_user(name, &request).await;
        updated.map(|updated| warn(&updated.warnings))
    };
    let names = list(m, "names");
    let code = each(&names, update).await?;
    if let (0, Some(name)) = (code, names.first()) {
        add::confirm_domains(s, name, &domains).await?;
        add::confirm_grants(s, name, &request.ports.add, &request.folders.add).await?;
    }
    Ok(code)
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
