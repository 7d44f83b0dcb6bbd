//! Keeps `shoal ui` connected: notices that its daemon is lost, and takes the sessions to the context's next manager, or to
//! the same daemon once that is back.

use crate::failover;
use anyhow::{Result, anyhow};
use shoal_api_client::{Body, Client, Duplex, Error};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The daemon sends a line each second. A server without power closes no connection.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// It includes an ssh login.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: u64 = 16 << 10;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A search may log in to a server twice, and `ufw limit` rejects the sixth connection in 30 seconds.
const SEARCH_PAUSE: Duration = Duration::from_secs(15);

/// Where the browser's connections go.
#[derive(Clone)]
pub enum Upstream {
    /// The token ends the connections to this daemon once another has taken its place.
    Connected(Box<Client>, CancellationToken),
    /// No browser may reach a daemon before that has its session, or the page would sign out.
    Lost,
    /// The user was removed.
    Unauthorized,
}

type Feed = BufReader<Box<dyn Duplex>>;

pub struct Follower<'a> {
    client: Client,
    context: &'a str,
    replaced: CancellationToken,
    upstream: watch::Sender<Upstream>,
    /// The daemon's last list of the user's sessions: a line that only daemons read.
    sessions: String,
}

impl<'a> Follower<'a> {
    pub fn new(client: &Client, context: &'a str) -> (Self, watch::Receiver<Upstream>) {
        let replaced = CancellationToken::new();
        let (upstream, receiver) =
            watch::channel(Upstream::Connected(Box::new(client.clone()), replaced.clone()));
        let follower = Follower {
            client: client.clone(),
            context,
            replaced,
            upstream,
            sessions: "[]\n".into(),
        };
        (follower, receiver)
    }

    /// Returns when a daemon refuses the user.
    pub async fn run(mut self) -> anyhow::Error {
        let (mut pause, mut is_lost) = (RETRY_PAUSE, false);
        loop {
            match self.open_feed().await {
                Ok(feed) => {
                    if std::mem::take(&mut is_lost) {
                        eprintln!("Connected to {}. Open pages continue.", self.client.target());
                    }
                    pause = RETRY_PAUSE;
                    if let Some(other) = self.serve(feed).await {
                        self.upstream.send_replace(Upstream::Lost);
                        self.switch_to(other);
                        is_lost = true;
                        continue;
                    }
                }
                Err(error) => {
                    if let Some(status @ 400..500) = error.downcast_ref().and_then(Error::status) {
                        return self.refused(status, error);
                    }
                }
            }
            self.upstream.send_replace(Upstream::Lost);
            let is_repeated = std::mem::replace(&mut is_lost, true);
            if !is_repeated {
                eprintln!("Lost the connection to {}; retrying.", self.client.target());
            }
            if !failover::has_alternatives(self.context) {
                sleep(pause).await;
                pause = (pause * 2).min(RETRY_PAUSE_MAX);
                continue;
            }
            sleep(if is_repeated { SEARCH_PAUSE } else { RETRY_PAUSE }).await;
            loop {
                match failover::reconnect(&self.client, self.context).await {
                    Ok(client) => break self.switch_to(client),
                    Err(error) => eprintln!("could not reconnect: {error}"),
                }
                sleep(SEARCH_PAUSE).await;
            }
        }
    }

    /// Returns once the daemon has resumed the sessions.
    async fn open_feed(&mut self) -> Result<Feed> {
        let open = async {
            let (_, mut stream) = self.client.hijack("/shoal/ui/sessions", Body::Empty).await?;
            stream.write_all(self.sessions.as_bytes()).await?;
            stream.flush().await?;
            let mut feed = BufReader::new(stream);
            receive(&mut feed, &mut self.sessions).await?;
            Ok(feed)
        };
        timeout(CONNECT_TIMEOUT, open).await?
    }

    /// Admits browsers until the daemon is lost, or reaches no leader while the returned manager does.
    async fn serve(&mut self, mut feed: Feed) -> Option<Client> {
        let upstream = Upstream::Connected(Box::new(self.client.clone()), self.replaced.clone());
        self.upstream.send_replace(upstream);
        let heartbeats = async {
            while let Ok(Ok(())) = timeout(SILENCE_TIMEOUT, receive(&mut feed, &mut self.sessions)).await {}
        };
        let better = async {
            loop {
                sleep(SEARCH_PAUSE).await;
                if failover::has_alternatives(self.context)
                    && !failover::reaches_leader(&self.client).await
                    && let Ok(other) = failover::reconnect(&self.client, self.context).await
                    && !is_same_server(&other, &self.client)
                {
                    return other;
                }
            }
        };
        tokio::select! {
            () = heartbeats => None,
            other = better => Some(other),
        }
    }

    /// Connections to the same server are kept, so that a terminal survives a short interruption.
    fn switch_to(&mut self, client: Client) {
        if !is_same_server(&client, &self.client) {
            std::mem::take(&mut self.replaced).cancel();
        }
        self.client = client;
    }

    fn refused(&self, status: u16, error: anyhow::Error) -> anyhow::Error {
        self.upstream.send_replace(match status {
            401 => Upstream::Unauthorized,
            _ => Upstream::Lost,
        });
        match status {
            404 => anyhow!(
                "could not serve the dashboard of {}: its daemon is an older release\n    fix: upgrade it, with `shoal swarm upgrade` in a cluster",
                self.client.target()
            ),
            _ => error,
        }
    }
}

fn is_same_server(a: &Client, b: &Client) -> bool {
    a.target().to_string() == b.target().to_string()
}

/// Reads a new list of sessions, or the empty line of a heartbeat.
async fn receive(feed: &mut Feed, sessions: &mut String) -> std::io::Result<()> {
    let mut line = String::new();
    feed.take(LINE_BYTES_MAX).read_line(&mut line).await?;
    match line.strip_suffix('\n') {
        None => return Err(std::io::ErrorKind::UnexpectedEof.into()),
        Some("") => {}
        Some(_) => *sessions = line,
    }
    Ok(())
}
