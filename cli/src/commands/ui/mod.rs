//! `shoal ui`: serves the daemon's dashboard on a loopback port, over the client's own connection to the daemon.

mod follow;
mod tunnel;

use crate::leaf::{Leaf, Session};
use crate::parse::{bare, number, one};
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use follow::{Follower, Upstream};
use shoal_api_client::Client;
use shoal_api_types::dashboard::{Link, LinkRequest};
use shoal_cli_platform::program::open_browser;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::sleep;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["ui"],
        also: &[],
        about: "Open the dashboard in a browser",
        args: |c| {
            c.arg(
                one(
                    "port",
                    "number",
                    "Listen on this port of 127.0.0.1 (default: a free port)",
                )
                .short('p'),
            )
            .arg(bare(
                "no-open",
                "Print the one-time link without starting a browser",
            ))
            .arg(
                bare(
                    "link",
                    "Print a one-time link to the daemon's --dashboard-addr, and exit",
                )
                .conflicts_with("port"),
            )
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(Session { client, context, .. }: &Session, m: &ArgMatches) -> Result<u8> {
    if m.get_flag("link") {
        return print_public_link(client).await;
    }
    let port: u16 = number(m, "port")?.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.with_context(|| format!("could not listen on 127.0.0.1:{port}"))?;
    let origin = format!("http://{}", listener.local_addr()?);
    let link = create_first_link(client, &origin).await?;
    let (follower, upstream) = Follower::new(client, context);
    eprintln!(
        "Serving the dashboard of {}. This link works once, within 60 seconds:",
        client.target()
    );
    println!("{link}");
    // The daemon must not choose what the desktop opens.
    if !m.get_flag("no-open") && link.starts_with(&format!("{origin}/#")) {
        open_browser(&link);
    }
    let refusal = async {
        let error = follower.run().await;
        sleep(tunnel::LINGER).await;
        error
    };
    tokio::select! {
        error = tunnel::accept(listener, &upstream) => Err(error),
        error = refusal => Err(error),
        never = print_links_on_enter(&upstream, &origin) => match never {},
    }
}

async fn print_public_link(client: &Client) -> Result<u8> {
    let link = create_first_link(client, "").await?;
    if link.is_empty() {
        bail!(
            "the daemon serves no dashboard address: set its --dashboard-addr, or run `shoal ui` without --link"
        );
    }
    println!("{link}");
    Ok(0)
}

async fn create_link(client: &Client, origin: &str) -> shoal_api_client::Result<String> {
    let origin = origin.to_owned();
    let link: Link = client.submit("/shoal/ui/links", &LinkRequest { origin }).await?;
    Ok(link.url)
}

async fn create_first_link(client: &Client, origin: &str) -> Result<String> {
    match create_link(client, origin).await {
        Err(error) if error.status() == Some(404) => {
            bail!(
                "the daemon at {} has no dashboard: it is not Shoal, or is an older release",
                client.target()
            )
        }
        link => Ok(link?),
    }
}

async fn print_links_on_enter(upstream: &watch::Receiver<Upstream>, origin: &str) -> Infallible {
    // Only in a terminal's foreground: reading would stop a background job.
    if shoal_cli_platform::terminal::is_foreground() {
        eprintln!("Press Enter for a new link, or Ctrl-C to stop.");
        let mut lines = BufReader::new(tokio::io::stdin()).lines();
        while let Ok(Some(_)) = lines.next_line().await {
            let Upstream::Connected(client, _) = upstream.borrow().clone() else {
                eprintln!("could not create a link: no daemon is connected; try again in a moment");
                continue;
            };
            match create_link(&client, origin).await {
                Ok(link) => println!("{link}"),
                Err(error) => eprintln!("could not create a link: {error}"),
            }
        }
    }
    std::future::pending().await
}
