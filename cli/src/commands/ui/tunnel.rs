//! Carries the browser's connections to the daemon, and responds to them while there is none.

use super::follow::Upstream;
use shoal_api_client::Body;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

const CONNECTIONS_MAX: usize = 64;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for the browser to read a refusal.
pub const LINGER: Duration = Duration::from_secs(5);

// The texts are fixed, since these responses pass no check of the host or the origin.
const ERROR: &str = r#"{"message":"`shoal ui` could not reach the daemon: see its terminal"}"#;
/// A `Refresh` header would not reload an address that has a fragment.
const WAITING_PAGE: &str = r#"<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="color-scheme" content="light dark"><title>Reconnecting · Shoal</title>
<link rel="icon" href="data:,">
<main style="font: 1rem/1.5 system-ui, sans-serif; max-width: 30rem; margin: 20vh auto">
<h1>Reconnecting</h1>
<p><code>shoal ui</code> cannot reach the daemon, and its terminal shows why. This page reloads by itself.</p>
</main>
<script>setTimeout(() => location.reload(), 2000)</script>
"#;

pub async fn accept(listener: TcpListener, upstream: &watch::Receiver<Upstream>) -> anyhow::Error {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let browser = match listener.accept().await {
            Ok((browser, _)) => browser,
            Err(error) => {
                return anyhow::Error::new(error).context("could not accept a browser's connection");
            }
        };
        if let Ok(permit) = permits.clone().try_acquire_owned() {
            let upstream = upstream.clone();
            shoal_node_spawn::spawn(async move {
                // The page reports a connection that has failed, and opens a new one.
                let _ = splice(browser, upstream).await;
                drop(permit);
            });
        }
    }
}

/// Copies bytes without reading them: the daemon checks the host, the origin and the token.
async fn splice(mut browser: TcpStream, mut upstream: watch::Receiver<Upstream>) -> io::Result<()> {
    browser.set_nodelay(true)?;
    let current = upstream.borrow().clone();
    let Upstream::Connected(client, replaced) = current else {
        return report_failure(browser, matches!(current, Upstream::Unauthorized)).await;
    };
    let is_lost =
        |upstream: &Upstream| !matches!(upstream, Upstream::Connected(..)) || replaced.is_cancelled();
    let opened = tokio::select! {
        opened = timeout(CONNECT_TIMEOUT, client.hijack("/shoal/ui/tunnel", Body::Empty)) => opened.ok(),
        _ = upstream.wait_for(is_lost) => None,
    };
    match opened {
        Some(Ok((_, mut daemon))) => {
            let copy = tokio::io::copy_bidirectional(&mut browser, &mut daemon);
            replaced.run_until_cancelled(copy).await.transpose().map(drop)
        }
        Some(Err(error)) => report_failure(browser, error.status() == Some(401)).await,
        None => report_failure(browser, false).await,
    }
}

/// With `is_unauthorized`, the page signs out.
async fn report_failure(mut browser: TcpStream, is_unauthorized: bool) -> io::Result<()> {
    let mut start = [0; "GET / ".len()];
    timeout(LINGER, browser.read_exact(&mut start)).await??;
    let (content_type, body) = match &start {
        b"GET / " | b"GET /?" => ("text/html", WAITING_PAGE),
        _ => ("application/json", ERROR),
    };
    let status = match is_unauthorized {
        true => "401 Unauthorized",
        false => "502 Bad Gateway",
    };
    let response =
        format!("HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nConnection: close\r\n\r\n{body}");
    browser.write_all(response.as_bytes()).await?;
    browser.shutdown().await?;
    // Closing with the request unread would reset the connection, and the browser would miss the response.
    let mut sink = tokio::io::sink();
    timeout(LINGER, tokio::io::copy(&mut browser, &mut sink))
        .await?
        .map(drop)
}
