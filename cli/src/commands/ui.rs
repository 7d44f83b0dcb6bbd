//! `shoal ui`: serves the daemon's dashboard on a loopback port, over the client's own connection to the daemon.

use crate::leaf::{Leaf, Session};
use crate::parse::{bare, number, one};
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use futures_util::StreamExt;
use shoal_api_client::{Body, Client, query};
use shoal_api_types::dashboard::{Link, LinkRequest};
use shoal_cli_platform::program::open_browser;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// With an older daemon over `ssh://`, each connection is a process.
const CONNECTIONS_MAX: usize = 64;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Time for the browser to read a refusal.
const LINGER: Duration = Duration::from_secs(5);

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

async fn run(Session { client, .. }: &Session, m: &ArgMatches) -> Result<u8> {
    if m.get_flag("link") {
        return print_public_link(client).await;
    }
    let port: u16 = number(m, "port")?.unwrap_or(0);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.with_context(|| format!("could not listen on 127.0.0.1:{port}"))?;
    let origin = format!("http://{}", listener.local_addr()?);
    let link = create_first_link(client, &origin).await?;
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
        let error = watch_daemon(client, &origin).await;
        sleep(LINGER).await;
        error
    };
    tokio::select! {
        error = accept(client, listener) => Err(error),
        error = refusal => Err(error),
        never = print_links_on_enter(client, &origin) => match never {},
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

async fn print_links_on_enter(client: &Client, origin: &str) -> Infallible {
    // Only in a terminal's foreground: reading would stop a background job.
    if shoal_cli_platform::terminal::is_foreground() {
        eprintln!("Press Enter for a new link, or Ctrl-C to stop.");
        let mut lines = BufReader::new(tokio::io::stdin()).lines();
        while let Ok(Some(_)) = lines.next_line().await {
            match create_link(client, origin).await {
                Ok(link) => println!("{link}"),
                Err(error) => eprintln!("could not create a link: {error}"),
            }
        }
    }
    std::future::pending().await
}

/// Prints a new link after each interruption, since a restarted daemon knows no sessions. Returns when the daemon
/// refuses the user.
async fn watch_daemon(client: &Client, origin: &str) -> anyhow::Error {
    let events = query("/events", &[("filters", r#"{"type":["daemon"]}"#)]);
    loop {
        match client.download(&events).await {
            Ok((_, mut stream)) => while let Some(Ok(_)) = stream.next().await {},
            Err(error) if is_refusal(&error) => return error.into(),
            Err(_) => {}
        }
        eprintln!("Lost the connection to {}; retrying.", client.target());
        let mut pause = RETRY_PAUSE;
        let link = loop {
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
            match create_link(client, origin).await {
                Ok(link) => break link,
                Err(error) if is_refusal(&error) => return error.into(),
                Err(_) => {}
            }
        };
        eprintln!("Connected again. If the daemon was restarted, your session has ended; use this link:");
        println!("{link}");
    }
}

fn is_refusal(error: &shoal_api_client::Error) -> bool {
    matches!(error.status(), Some(400..500))
}

async fn accept(client: &Client, listener: TcpListener) -> anyhow::Error {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let browser = match listener.accept().await {
            Ok((browser, _)) => browser,
            Err(error) => {
                return anyhow::Error::new(error).context("could not accept a browser's connection");
            }
        };
        if let Ok(permit) = permits.clone().try_acquire_owned() {
            let client = client.clone();
            shoal_node_spawn::spawn(async move {
                // The page reports a connection that has failed, and opens a new one.
                let _ = splice(&client, browser).await;
                drop(permit);
            });
        }
    }
}

/// Copies bytes without reading them: the daemon checks the host, the origin and the token.
async fn splice(client: &Client, mut browser: TcpStream) -> std::io::Result<()> {
    browser.set_nodelay(true)?;
    match timeout(CONNECT_TIMEOUT, client.hijack("/shoal/ui/tunnel", Body::Empty)).await? {
        Ok((_, mut daemon)) => tokio::io::copy_bidirectional(&mut browser, &mut daemon)
            .await
            .map(drop),
        Err(error) => report_failure(browser, &error).await,
    }
}

/// The text is fixed, since this response passes no check of the host or the origin.
async fn report_failure(mut browser: TcpStream, error: &shoal_api_client::Error) -> std::io::Result<()> {
    let status = match error.status() {
        // The user was removed. The page then signs out.
        Some(401) => "401 Unauthorized",
        _ => "502 Bad Gateway",
    };
    let body = r#"{"message":"`shoal ui` could not reach the daemon: see its terminal"}"#;
    let response =
        format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n{body}");
    browser.write_all(response.as_bytes()).await?;
    browser.shutdown().await?;
    // Closing with the request unread would reset the connection, and the browser would miss the response.
    let mut sink = tokio::io::sink();
    timeout(LINGER, tokio::io::copy(&mut browser, &mut sink))
        .await?
        .map(drop)
}
