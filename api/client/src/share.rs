//! Lets a child program, such as Compose, use this client's login.

use crate::link::runtime;
use crate::request::Client;
use shoal_cli_platform::companion;
use std::hash::{BuildHasher, RandomState};
use std::io;
use tokio_util::task::AbortOnDropHandle;

/// An address of the daemon, valid until this is dropped.
pub struct Shared {
    pub host: String,
    _server: Option<AbortOnDropHandle<()>>,
}

impl Client {
    /// If the link is multiplexed, serves it on a socket or pipe that only this user can open. The caller may then block.
    pub async fn share(&self) -> io::Result<Shared> {
        if !self.is_multiplexed().await {
            let host = self.target().to_string();
            return Ok(Shared { host, _server: None });
        }
        let _entered = runtime()?.enter();
        let name = format!("shoal-{:016x}", RandomState::new().hash_one(std::process::id()));
        let (mut listener, host) = companion::listen(&name)?;
        let client = self.clone();
        // The child reports a connection that fails.
        let server = tokio::spawn(async move {
            while let Ok(mut child) = listener.accept().await {
                let Ok(mut daemon) = client.dial().await else {
                    continue;
                };
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut child, &mut daemon).await });
            }
        });
        Ok(Shared {
            host,
            _server: Some(AbortOnDropHandle::new(server)),
        })
    }
}
