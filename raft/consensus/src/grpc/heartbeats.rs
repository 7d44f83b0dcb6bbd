//! The leader's heartbeats to one manager, on a stream that stays open.

use futures_util::StreamExt;
use futures_util::future::Either;
use futures_util::stream::FuturesUnordered;
use shoal_api_wire::raft::Message;
use shoal_api_wire::raft::raft_client::RaftClient;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};

#[derive(Default)]
pub(super) enum Heartbeats {
    #[default]
    Closed,
    /// Every request on it has been answered. A late response must never pass for that of a newer heartbeat: reads rely on it.
    Open(mpsc::Sender<Message>, Streaming<Message>),
    /// The manager runs an earlier build. A stream is tried again after the next failure, which may be its upgrade.
    Unsupported,
}

impl Heartbeats {
    /// Repeats `message` after each `interval` until one copy is answered: the follower's election timer must not depend on how
    /// long a response takes.
    pub async fn send(
        &mut self,
        client: RaftClient<Channel>,
        message: Message,
        interval: Duration,
    ) -> Result<Message, Status> {
        let mut copies = FuturesUnordered::new();
        copies.push(Either::Left(self.exchange(client.clone(), message.clone())));
        loop {
            if let Ok(Some(response)) = tokio::time::timeout(interval, copies.next()).await {
                return response;
            }
            copies.push(Either::Right(unary(client.clone(), message.clone())));
        }
    }

    /// A failed or cancelled exchange closes the stream.
    async fn exchange(
        &mut self,
        mut client: RaftClient<Channel>,
        message: Message,
    ) -> Result<Message, Status> {
        match std::mem::take(self) {
            Self::Unsupported => return self.without_stream(client, message).await,
            // The connection may have been reset since the last heartbeat. That must not cost this one.
            Self::Open(requests, mut responses) => {
                if requests.try_send(message.clone()).is_ok()
                    && let Ok(Some(response)) = responses.message().await
                {
                    *self = Self::Open(requests, responses);
                    return Ok(response);
                }
            }
            Self::Closed => {}
        }
        let ended = || Status::unavailable("the stream of heartbeats has ended");
        let (requests, queue) = mpsc::channel(1);
        requests.try_send(message.clone()).map_err(|_| ended())?;
        let mut responses = match client.heartbeats(ReceiverStream::new(queue)).await {
            Err(status) if status.code() == Code::Unimplemented => {
                return self.without_stream(client, message).await;
            }
            opened => opened?.into_inner(),
        };
        let response = responses.message().await?.ok_or_else(ended)?;
        *self = Self::Open(requests, responses);
        Ok(response)
    }

    async fn without_stream(
        &mut self,
        client: RaftClient<Channel>,
        message: Message,
    ) -> Result<Message, Status> {
        // Set first: over a slow link a repeated copy is answered sooner, which cancels this call.
        *self = Self::Unsupported;
        unary(client, message).await.inspect_err(|_| *self = Self::Closed)
    }
}

async fn unary(mut client: RaftClient<Channel>, message: Message) -> Result<Message, Status> {
    client.heartbeat(message).await.map(Response::into_inner)
}

#[cfg(test)]
mod tests;
