//! `shoal notify`.

use crate::format::{Column, Listing, ago};
use crate::leaf::{Leaf, Session};
use crate::parse::{each, list, name, names, one, positional, required, text};
use anyhow::{Context, Error, Result};
use clap::ArgMatches;
use serde_json::json;
use shoal_api_types::problems::{AddWebhook, WebhookSummary, WebhookUrl, check_webhook_name};

const PATH: &str = "/shoal/webhooks";

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["notify", "add"],
            also: &[&["notify", "create"]],
            about: "Send new and resolved problems to a webhook",
            args: |c| {
                let format = one(
                    "format",
                    "string",
                    "Format of the messages (default: by the URL's host, else json)",
                );
                name(c, "NAME")
                    .arg(positional("url", "URL").help("Stored as a secret; - reads it from standard input"))
                    .arg(format.value_parser(["json", "slack", "discord", "ntfy"]))
            },
            run: |s, m| Box::pin(add(s, m)),
        },
        Leaf {
            path: &["notify", "ls"],
            also: &[&["notify", "list"]],
            about: "List webhooks and the outcome of their last message",
            args: |c| {
                Listing::untruncated(Listing::unfiltered_args(c))
                    .mut_arg("quiet", |arg| arg.help("Print names only"))
            },
            run: |s, m| Box::pin(ls(s, m)),
        },
        Leaf {
            path: &["notify", "test"],
            also: &[],
            about: "Send a test message to webhooks",
            args: |c| names(c, "NAME"),
            run: |s, m| Box::pin(test(s, m)),
        },
        Leaf {
            path: &["notify", "rm"],
            also: &[&["notify", "remove"]],
            about: "Remove webhooks",
            args: |c| names(c, "NAME"),
            run: |s, m| Box::pin(rm(s, m)),
        },
    ]
}

async fn add(s: &Session, m: &ArgMatches) -> Result<u8> {
    let url = match required(m, "url")? {
        "-" => {
            let line = std::io::stdin().lines().next().transpose();
            line.context("could not read the URL from standard input")?
                .unwrap_or_default()
        }
        url => url.to_owned(),
    };
    let request = AddWebhook {
        name: required(m, "name")?.into(),
        url: WebhookUrl(url.trim().into()),
        format: serde_json::from_value(json!(text(m, "format")))?,
    };
    let WebhookSummary { name, format, .. } = s.client.submit(PATH, &request).await.map_err(explain)?;
    println!("{name}");
    eprintln!(
        "Added webhook {name}. Messages have the format {}. To send one now, run: shoal notify test {name}",
        json!(format)
    );
    Ok(0)
}

async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let columns = &[
        Column("NAME", "Name"),
        Column("FORMAT", "Format"),
        Column("CREATED", "CreatedAt"),
        Column("LAST SENT", "LastSentAt"),
        Column("OPEN PROBLEMS", "Open"),
        Column("ERROR", "Error"),
    ];
    let webhooks: Vec<WebhookSummary> = s.client.get(PATH).await.map_err(explain)?;
    let rows = webhooks.into_iter().map(|webhook| {
        json!({
            "Name": webhook.name, "Format": webhook.format, "CreatedAt": ago(webhook.created_at.seconds),
            "LastSentAt": webhook.last_sent_at.map_or("never".into(), |at| ago(at.seconds)),
            "Open": webhook.open, "Error": webhook.error,
        })
    });
    Listing::show(m, columns, "Name", rows.collect())
}

async fn test(s: &Session, m: &ArgMatches) -> Result<u8> {
    let test = async |name: &str| {
        let sent = s.client.post(&format!("{PATH}/{name}/test")).await;
        sent.inspect(|()| eprintln!("Sent a test message to webhook {name}, and its server accepted it."))
    };
    each(&valid_names(m)?, test).await
}

async fn rm(s: &Session, m: &ArgMatches) -> Result<u8> {
    let remove = async |name: &str| {
        let removed = s.client.delete(&format!("{PATH}/{name}")).await;
        removed.inspect(|()| eprintln!("Removed webhook {name}."))
    };
    each(&valid_names(m)?, remove).await
}

/// For requests that name no webhook, where 404 means that the route is missing.
fn explain(error: shoal_api_client::Error) -> Error {
    match error.status() {
        Some(404) => Error::msg(
            "could not manage webhooks: the daemon or its leader is not Shoal, or is an older version",
        ),
        _ => error.into(),
    }
}

/// A URL that is given in place of a name must not reach the audit log.
fn valid_names(m: &ArgMatches) -> Result<Vec<String>> {
    let names = list(m, "names");
    names
        .iter()
        .try_for_each(|name| check_webhook_name(name))
        .map_err(Error::msg)?;
    Ok(names)
}
