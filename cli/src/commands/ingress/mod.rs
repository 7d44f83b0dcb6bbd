//! `shoal ingress`: the built-in HTTPS proxy.

mod enable;
pub mod routes;
mod status;

use crate::commands::shared_args;
use crate::format::Listing;
use crate::leaf::{Leaf, Session};
use crate::parse::{flag, number, on, one, switch, text};
use crate::terminal::confirm_if_interactive;
use anyhow::Result;
use clap::{Arg, ArgMatches};
use futures_util::TryStreamExt;
use shoal_api_client::query;
use shoal_api_types::ingress::InternalRoot;
use std::io::Write;

const RETRY_HELP: &str = "\
A failed order is repeated at growing intervals. After you have corrected the DNS record or the firewall,
this command ends the wait. CAs limit the number of failed attempts, so do not run it in a loop.

Examples:
  shoal ingress retry shop.example.com";

const CA_HELP: &str = "\
Private names, such as shop.internal, get their certificates from a CA in the cluster. Clients must trust its root.

Examples:
  shoal ingress ca > root.pem
  curl --cacert root.pem https://shop.internal";

pub fn leaves() -> Vec<Leaf> {
    vec![
        enable::leaf(),
        Leaf {
            path: &["ingress", "disable"],
            also: &[],
            about: "Stop the proxies on all nodes; settings and certificates are kept",
            args: |c| c.arg(shared_args::yes()),
            run: |s, m| Box::pin(disable(s, m)),
        },
        Leaf {
            path: &["ingress", "status"],
            also: &[],
            about: "Show the settings, each node's proxy, and each URL with its certificate",
            args: |c| c.arg(Listing::format_arg().help("Output format: 'json' or a Go template")),
            run: |s, m| Box::pin(status::run(s, m)),
        },
        Leaf {
            path: &["ingress", "resume"],
            also: &[],
            about: "Order and renew certificates again after the cluster was restored from a backup",
            args: |c| c,
            run: |s, _| Box::pin(resume(s)),
        },
        Leaf {
            path: &["ingress", "retry"],
            also: &[],
            about: "Repeat the failed certificate orders now, for one host name or for all",
            args: |c| c.arg(Arg::new("host").value_name("HOST")).after_help(RETRY_HELP),
            run: |s, m| Box::pin(retry(s, m)),
        },
        Leaf {
            path: &["ingress", "ca"],
            also: &[],
            about: "Print the root certificate of the internal CA",
            args: |c| c.after_help(CA_HELP),
            run: |s, _| Box::pin(ca(s)),
        },
        Leaf {
            path: &["ingress", "logs"],
            also: &[],
            about: "Print the access log and the errors of one node's proxy",
            args: |c| {
                c.arg(one(
                    "node",
                    "string",
                    "Read this node's log (default: the connected node's)",
                ))
                .arg(switch("follow", "Keep printing new lines").short('f'))
                .arg(one("tail", "int", "Print only so many of the last lines").short('n'))
            },
            run: |s, m| Box::pin(logs(s, m)),
        },
    ]
}

async fn disable(s: &Session, m: &ArgMatches) -> Result<u8> {
    let status = routes::fetch(s).await?;
    if status.enabled && !status.routes.is_empty() && !on(m, "yes") {
        confirm_if_interactive("Every URL in `shoal ingress status` will stop responding.\nContinue?")?;
    }
    s.client.post("/shoal/ingress/disable").await?;
    println!("The ingress is off.");
    Ok(0)
}

async fn resume(s: &Session) -> Result<u8> {
    s.client.post("/shoal/ingress/resume").await?;
    println!("This cluster orders and renews its certificates.");
    Ok(0)
}

async fn retry(s: &Session, m: &ArgMatches) -> Result<u8> {
    let host = text(m, "host").unwrap_or_default();
    s.client
        .post(&query("/shoal/ingress/retry", &[("host", host)]))
        .await?;
    println!("Failed orders will be repeated. `shoal ingress status` shows the result.");
    Ok(0)
}

async fn ca(s: &Session) -> Result<u8> {
    let root: InternalRoot = s.client.get("/shoal/ingress/ca").await?;
    println!("{}", root.certificate.trim_end());
    Ok(0)
}

async fn logs(s: &Session, m: &ArgMatches) -> Result<u8> {
    let tail = match text(m, "tail") {
        Some("all") => None,
        _ => number::<u32>(m, "tail")?.map(|lines| lines.to_string()),
    };
    let pairs = [
        ("node", text(m, "node").unwrap_or_default()),
        ("tail", tail.as_deref().unwrap_or_default()),
        ("follow", flag(m, "follow")),
    ];
    let (_, mut log) = s.client.download(&query("/shoal/ingress/logs", &pairs)).await?;
    while let Some(chunk) = log.try_next().await? {
        std::io::stdout().write_all(&chunk)?;
    }
    Ok(0)
}
