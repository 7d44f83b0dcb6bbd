//! Requests that wait for their client, each under a secret token that works once.

use crate::{Error, Stdio};
use std::collections::HashMap;
use std::time::{Duration, Instant};

const LIFETIME: Duration = Duration::from_secs(60);
const PENDING_MAX: usize = 1000;

pub(crate) enum Request {
    Command(Command),
    /// Only WebSocket uses `ports`; an SPDY client names the port with each connection.
    PortForward {
        sandbox_id: String,
        ports: Vec<u16>,
    },
}

pub(crate) struct Command {
    pub container_id: String,
    /// `None` attaches to the container's main process.
    pub arguments: Option<Vec<String>>,
    pub stdio: Stdio,
}

/// The key is the URL's path.
#[derive(Default)]
pub(crate) struct Requests(HashMap<String, (Instant, Request)>);

impl Requests {
    /// Returns the request's path.
    pub fn insert(&mut self, request: Request, now: Instant) -> Result<String, Error> {
        self.0.retain(|_, (expiry, _)| now < *expiry);
        if self.0.len() >= PENDING_MAX {
            return Err(Error::TooManyRequests);
        }
        let kind = match &request {
            Request::Command(command) if command.arguments.is_some() => "exec",
            Request::Command(_) => "attach",
            Request::PortForward { .. } => "portforward",
        };
        let path = format!("/{kind}/{}", hex::encode(rand::random::<[u8; 16]>()));
        self.0.insert(path.clone(), (now + LIFETIME, request));
        Ok(path)
    }

    pub fn take(&mut self, path: &str, now: Instant) -> Option<Request> {
        let (expiry, request) = self.0.remove(path)?;
        (now < expiry).then_some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_bounded_work_once_and_expire() {
        let request = || Request::PortForward {
            sandbox_id: "pod".into(),
            ports: Vec::new(),
        };
        let (mut requests, now) = (Requests::default(), Instant::now());
        let paths: Vec<_> = (0..PENDING_MAX)
            .map(|_| requests.insert(request(), now).unwrap())
            .collect();
        assert_eq!(requests.insert(request(), now), Err(Error::TooManyRequests));
        assert!(requests.take(&paths[0], now).is_some());
        assert!(requests.take(&paths[0], now).is_none());
        assert!(requests.take(&paths[1], now + LIFETIME).is_none());
        requests.insert(request(), now + LIFETIME).unwrap();
        assert_eq!(requests.0.len(), 1);
    }
}
