//! The stream to a manager: finds one, sends heartbeats and notices silence, as `core/session` decides. It touches neither the
//! disk nor the engine. The agents of `tests/scale` use it too.

use crate::orders::uptime;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use shoal_api_wire::channel::{MESSAGE_BYTES_MAX, with_silence_limit};
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_api_wire::dispatcher::{
    FromAgent, FromManager, Heartbeat, Hello, Welcome, from_agent, from_manager,
};
use shoal_node_core_session::{Beat, Next, Pulse, Search, Timing};
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::codec;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// Messages to the manager under way.
const QUEUE: usize = 32;
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    #[error("invalid address: {0}")]
    Channel(#[from] tonic::transport::Error),
    #[error("{}", .0.message())]
    Refused(#[from] tonic::Status),
    #[error("the manager did not respond to Hello in time")]
    HelloTimeout,
    #[error("the manager ended the session")]
    Ended,
    #[error("the manager did not respond to heartbeats in time")]
    Silent,
    #[error("could not decode an assignment: {0}")]
    Decode(#[from] codec::Error),
    #[error("too many assignments are waiting for the engine to list its containers")]
    Backlog,
}

/// A manager's address, and the session with it.
pub type Attempt = (String, Result<(Link, Welcome), SessionError>);

/// The attempts to open a session. Dropping it ends them.
pub struct Dialer {
    search: Search<String>,
    attempts: FuturesUnordered<BoxFuture<'static, Attempt>>,
}

impl Dialer {
    pub fn new(search: Search<String>) -> Self {
        Self {
            search,
            attempts: FuturesUnordered::new(),
        }
    }

    pub(crate) fn isolated_after(&self) -> Duration {
        self.search.timing().isolated_after()
    }

    /// Ends the attempts under way, and forgets the failures.
    pub(crate) fn reset(&mut self) {
        *self = Self::new(Search::new(self.search.timing()));
    }

    /// Returns the next attempt that ends. `managers` are in the order of preference. Cancel safe.
    pub async fn next_attempt(
        &mut self,
        managers: &[String],
        credentials: &Credentials,
        description: &Bytes,
    ) -> Attempt {
        loop {
            match self.search.poll(managers, uptime()) {
                Next::Try(addr) => {
                    let limit = self.search.timing().hello_timeout();
                    let opening = Link::open(addr.clone(), credentials.clone(), description.clone(), limit);
                    let opening = timeout(limit, opening);
                    self.attempts.push(Box::pin(async move {
                        (addr, opening.await.unwrap_or(Err(SessionError::HelloTimeout)))
                    }));
                }
                Next::Wait(pause) => tokio::select! {
                    biased;
                    Some((addr, opened)) = self.attempts.next() => {
                        if opened.is_err() {
                            self.search.record_failure(&addr, rand::random());
                        }
                        return (addr, opened);
                    }
                    () = sleep(pause) => {}
                },
            }
        }
    }
}

/// A session that a manager has accepted.
pub struct Link {
    pub addr: String,
    pub(crate) channel: Channel,
    pub(crate) out: mpsc::Sender<FromAgent>,
    incoming: tonic::Streaming<FromManager>,
    pulse: Pulse,
    silence_limit: watch::Sender<Duration>,
}

impl Link {
    /// Connects, sends Hello and waits for Welcome.
    async fn open(
        addr: String,
        credentials: Credentials,
        description: Bytes,
        opening_timeout: Duration,
    ) -> Result<(Self, Welcome), SessionError> {
        // Until the Welcome, the caller's timeout applies.
        let (silence_limit, limit) = watch::channel(opening_timeout);
        let limit = move || *limit.borrow();
        let channel = with_silence_limit(&addr, limit, move |addr| {
            let credentials = credentials.clone();
            async move { credentials.connect(&addr).await }
        })?;
        let (out, messages) = mpsc::channel(QUEUE);
        // The queue is empty, so this cannot fail.
        let _ = out.try_send(wrap(from_agent::Message::Hello(Hello { description })));
        let mut client = DispatcherClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut incoming = client.session(ReceiverStream::new(messages)).await?.into_inner();
        let Some(from_manager::Message::Welcome(welcome)) = incoming.message().await?.and_then(|m| m.message)
        else {
            return Err(SessionError::Ended);
        };
        let pulse = Pulse::new(timing(&welcome), uptime(), rand::random());
        silence_limit.send_replace(pulse.timing().connection_timeout());
        Ok((
            Self {
                addr,
                channel,
                out,
                incoming,
                pulse,
                silence_limit,
            },
            welcome,
        ))
    }

    pub fn timing(&self) -> Timing {
        self.pulse.timing()
    }

    /// Waits for the next message, and sends heartbeats meanwhile. Cancel safe.
    pub async fn receive(&mut self) -> Result<FromManager, SessionError> {
        let message = loop {
            match self.pulse.poll(uptime()) {
                // If the queue is full, the messages in it count as heartbeats.
                Beat::Send => drop(
                    self.out
                        .try_send(wrap(from_agent::Message::Heartbeat(Heartbeat {}))),
                ),
                Beat::Leave => return Err(SessionError::Silent),
                Beat::Wait(pause) => {
                    if let Ok(message) = timeout(pause, self.incoming.message()).await {
                        break message?.ok_or(SessionError::Ended)?;
                    }
                }
            }
        };
        use from_manager::Message::{Acked, Alive, Assignments, Welcome};
        match &message.message {
            Some(Alive(_) | Acked(_)) => self.pulse.record_response(uptime()),
            // On a slow network, responses wait behind a large set.
            Some(Assignments(part)) if part.complete || !part.last => self.pulse.record_response(uptime()),
            Some(Welcome(welcome)) => {
                self.pulse.set_timing(timing(welcome), uptime(), rand::random());
                self.silence_limit
                    .send_replace(self.timing().connection_timeout());
            }
            _ => self.pulse.record_activity(),
        }
        Ok(message)
    }

    pub async fn send(&mut self, message: from_agent::Message) -> Result<(), SessionError> {
        let sent = self
            .out
            .send_timeout(wrap(message), self.pulse.timing().grace / 2);
        sent.await.map_err(|_| SessionError::Ended)
    }

    /// Ends the session and begins the search for the next one. A manager that has `failed` is tried last.
    pub fn redial(self, failed: bool) -> Dialer {
        Dialer::new(Search::after(
            &self.pulse,
            failed.then_some(self.addr),
            uptime(),
            rand::random(),
        ))
    }

    /// Sends a last message. The manager ends the stream once it has handled that.
    pub(crate) async fn close(self, last: from_agent::Message) {
        let Self {
            out, mut incoming, ..
        } = self;
        let closing = async move {
            let _ = out.send(wrap(last)).await;
            drop(out);
            while let Ok(Some(_)) = incoming.message().await {}
        };
        let _ = timeout(CLOSE_TIMEOUT, closing).await;
    }
}

fn timing(welcome: &Welcome) -> Timing {
    let millis = Duration::from_millis;
    Timing::new(
        millis(welcome.heartbeat_ms),
        millis(welcome.grace_ms),
        welcome.nodes,
    )
}

pub(crate) fn wrap(message: from_agent::Message) -> FromAgent {
    FromAgent {
        message: Some(message),
    }
}
