//! Descriptors that a shim keeps open for the daemon, so that they outlast its restart.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use tokio::io::Interest;

use super::connection::{self, End};
use super::{Error, Shim};
use crate::{Message, Request, fds, frame};

/// A shim may be stuck on the log's disk.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Shim {
    /// Replaces the descriptors that are stored as `name`. The shim closes them when the container exits.
    pub async fn store_fds(&self, name: &str, fds: &[OwnedFd]) -> Result<(), Error> {
        let request = Request::StoreFds { name: name.into() };
        self.exchange_fds(&request, fds).await.map(drop)
    }

    /// Returns duplicates of the descriptors that are stored as `name`, in their order.
    pub async fn stored_fds(&self, name: &str) -> Result<Vec<OwnedFd>, Error> {
        self.exchange_fds(&Request::GetFds { name: name.into() }, &[])
            .await
    }

    /// Uses a new connection, because a shim that does not know the request closes it. The result is then [`Error::Gone`].
    async fn exchange_fds(&self, request: &Request, sent: &[OwnedFd]) -> Result<Vec<OwnedFd>, Error> {
        let run_dir = &self.inner.run_dir;
        let failed = |error: io::Error| Error::io("exchange descriptors with the shim in", run_dir)(error);
        let request = frame::encode(request)?;
        let exchange = async {
            let stream = connection::connect(run_dir).await.map_err(|_| Error::Gone)?;
            // The socket may belong to the container's next run.
            if *self.inner.connection.exit().borrow() != End::NotYet {
                return Err(Error::Gone);
            }
            fds::send(&stream, &request, sent).map_err(|e| failed(e.into()))?;
            let (mut bytes, mut received, mut buffer) = (Vec::new(), Vec::new(), [0; 256]);
            loop {
                let read = || fds::receive(&stream, &mut buffer, &mut received).map_err(io::Error::from);
                let length = stream.async_io(Interest::READABLE, read).await.map_err(failed)?;
                if length == 0 {
                    return Err(Error::Gone);
                }
                bytes.extend_from_slice(&buffer[..length]);
                if let Some((Message::Reply(reply), _)) = frame::take(&bytes)? {
                    return connection::accept(reply).map(|_| received);
                }
            }
        };
        let result = tokio::time::timeout(TIMEOUT, exchange).await;
        result.map_err(|elapsed| failed(elapsed.into()))?
    }
}
