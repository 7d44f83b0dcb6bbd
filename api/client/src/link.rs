//! Shares a connection that is expensive to open: an ssh login, or a named pipe with a `wsl.exe` behind it.
//!
//! If the daemon multiplexes, each request gets a stream of one connection. Otherwise requests take turns on idle
//! connections. A broken link is replaced for the next request; no request is sent twice.

use crate::connect::{Connector, Duplex, Payload, Sender, handshake};
use crate::error::{Error, Result};
use crate::loss::Loss;
use crate::target::Target;
use http::header::{CONNECTION, UPGRADE};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use shoal_api_multiplex::{Dialer, PROTOCOL};
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Mutex, mpsc};
use tokio_util::task::AbortOnDropHandle;

/// `ufw limit` rejects the sixth connection in 30 seconds. With this interval a command makes at most five.
const LOGIN_INTERVAL: Duration = Duration::from_secs(8);
/// ufw counts rejected connections too, so only a pause ends its block.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);
/// How long a request waits for the connection of a brief request, and for that of a stream, before it opens another.
const BRIEF_WAIT: Duration = Duration::from_secs(3);
const STREAM_WAIT: Duration = Duration::from_millis(100);
const IDLE_MAX: usize = 8;
const PING_BYTES_MAX: usize = 64 << 10;

const REFUSED: &str = "ssh could not connect or log in; if a cluster's node is down, name another with -H ssh://HOST; if the host limits logins, as `ufw limit ssh` does, wait 30 seconds";
const NO_DAEMON: &str = "ssh logged in, but the daemon did not respond: `docker version` must work on that host, and \"command not found\" means that Shoal is not installed there, as after a reinstallation; if a cluster's node is down, name another with -H ssh://HOST";
const NOISY: &str = "the response is not HTTP; the login must print nothing in a non-interactive shell";
const UNSTABLE: &str = "the link broke again within seconds: check the network and the host";

/// Links have their own thread, because one thread of a command may block while another sends requests.
fn runtime() -> io::Result<&'static Runtime> {
    static RUNTIME: LazyLock<io::Result<Runtime>> =
        LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build());
    RUNTIME.as_ref().map_err(io::Error::other)
}

/// Marks a request whose response is read at once, so that its connection is worth waiting for.
#[derive(Clone)]
pub(crate) struct Brief;

pub(crate) struct Link {
    pub loss: Loss,
    /// Locked during a login, so that concurrent requests share it.
    state: Mutex<State>,
    release: mpsc::Sender<Sender>,
    /// Each brief request holds a clone.
    brief: Arc<()>,
}

struct State {
    mode: Mode,
    idle: mpsc::Receiver<Sender>,
    /// No login before this time, for this reason.
    pause: Option<(Instant, &'static str)>,
}

enum Mode {
    Unknown,
    Multiplexed(Dialer),
    Pooled,
}

enum Login {
    Multiplexed(Dialer),
    Plain(Sender),
}

impl Link {
    pub fn new(target: Target) -> Link {
        let (release, idle) = mpsc::channel(IDLE_MAX);
        let (mode, pause) = (Mode::Unknown, None);
        Link {
            loss: Loss::new(target),
            state: Mutex::new(State { mode, idle, pause }),
            release,
            brief: Arc::default(),
        }
    }

    /// `headers` are those of every request.
    pub async fn send(
        &self,
        connector: &Connector,
        headers: &HeaderMap,
        request: Request<Payload>,
    ) -> Result<Response<Incoming>> {
        let mut state = self.state.lock().await;
        let mut sender = match self.reuse(&mut state).await {
            Some(sender) => sender,
            None => self.log_in(&mut state, connector, headers).await?,
        };
        let is_pooled = matches!(state.mode, Mode::Pooled);
        let brief = request.extensions().get::<Brief>().map(|_| self.brief.clone());
        drop(state);
        let response = sender.send_request(request).await.map_err(|error| {
            match error.is_incomplete_message() || error.is_canceled() || error.is_closed() {
                true => Error::Io(self.loss.report()),
                false => error.into(),
            }
        })?;
        if is_pooled {
            let release = self.release.clone();
            runtime()?.spawn(async move {
                if sender.ready().await.is_ok() {
                    let _ = release.try_send(sender);
                }
                drop(brief);
            });
        }
        Ok(response)
    }

    /// A bare stream. None unless an earlier request has found that the daemon multiplexes.
    pub async fn dial(&self) -> Result<Option<Box<dyn Duplex>>> {
        match &self.state.lock().await.mode {
            Mode::Multiplexed(dialer) => self.stream(dialer).await.map(Some),
            _ => Ok(None),
        }
    }

    async fn stream(&self, dialer: &Dialer) -> Result<Box<dyn Duplex>> {
        Ok(self
            .loss
            .watch(dialer.dial().await.map_err(|_| self.loss.report())?))
    }

    async fn reuse(&self, state: &mut State) -> Option<Sender> {
        match &state.mode {
            Mode::Unknown => None,
            Mode::Multiplexed(dialer) => handshake(self.stream(dialer).await.ok()?).await.ok(),
            Mode::Pooled => loop {
                let wait = match Arc::strong_count(&self.brief) {
                    1 => STREAM_WAIT,
                    _ => BRIEF_WAIT,
                };
                let sender = tokio::time::timeout(wait, state.idle.recv()).await.ok()??;
                if !sender.is_closed() {
                    return Some(sender);
                }
            },
        }
    }

    async fn log_in(&self, state: &mut State, connector: &Connector, headers: &HeaderMap) -> Result<Sender> {
        let failed = |reason| connector.failed(io::Error::other(reason));
        if let Some((_, reason)) = state.pause.filter(|(end, _)| Instant::now() < *end) {
            return Err(failed(reason));
        }
        let is_ssh = matches!(connector.target, Target::Ssh { .. });
        if self.loss.take() && is_ssh {
            state.pause = Some((Instant::now() + LOGIN_INTERVAL, UNSTABLE));
        }
        let task = runtime()?.spawn(offer(connector.clone(), headers.clone(), self.loss.clone()));
        let login = AbortOnDropHandle::new(task).await.map_err(io::Error::other)?;
        let (pause, reason) = match login {
            Ok(Login::Plain(sender)) => {
                state.mode = Mode::Pooled;
                return Ok(sender);
            }
            Ok(Login::Multiplexed(dialer)) => {
                let stream = self.stream(&dialer).await?;
                state.mode = Mode::Multiplexed(dialer);
                return handshake(stream).await;
            }
            Err(error) if !is_ssh || matches!(error, Error::Connect { .. }) => return Err(error),
            Err(Error::Http(error)) if error.is_parse() => (REFUSAL_PAUSE, NOISY),
            Err(_) if self.loss.take() => (REFUSAL_PAUSE, REFUSED),
            Err(_) => (LOGIN_INTERVAL, NO_DAEMON),
        };
        state.pause = Some((Instant::now() + pause, reason));
        Err(failed(reason))
    }
}

/// Opens a connection and offers to multiplex it. To a daemon that cannot, the offer is a ping.
async fn offer(connector: Connector, headers: HeaderMap, loss: Loss) -> Result<Login> {
    let mut sender = handshake(loss.watch(connector.open().await?)).await?;
    let mut request = Request::get("/_ping")
        .header(CONNECTION, "Upgrade")
        .header(UPGRADE, PROTOCOL)
        .body(Payload::default())?;
    request.headers_mut().extend(headers);
    let response = sender.send_request(request).await?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let link = TokioIo::new(hyper::upgrade::on(response).await?);
        return Ok(Login::Multiplexed(Dialer::start(link).await?));
    }
    let is_read = Limited::new(response.into_body(), PING_BYTES_MAX)
        .collect()
        .await
        .is_ok();
    if !is_read || sender.ready().await.is_err() {
        // A proxy may close the connection after each response.
        sender = handshake(loss.watch(connector.open().await?)).await?;
    }
    Ok(Login::Plain(sender))
}
