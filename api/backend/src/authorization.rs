//! Authorization of calls, before a handler sees a request and before a client sees its answer.

use crate::error::Result;
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::BTreeMap;

/// A request as it is asked about: what the handler will act on, byte for byte.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Call {
    pub method: String,
    /// As the client wrote it, with version and query.
    pub uri: String,
    /// Canonical names (`Content-Type`); without those that hold credentials.
    pub headers: BTreeMap<String, String>,
    /// None for a body that is a stream of bytes (archives, images, attached input), and where it holds credentials.
    pub body: Option<Bytes>,
    /// The client's certificates in DER, its own first; none without TLS.
    pub certificates: Vec<Vec<u8>>,
    /// The id of the node that has passed the call on.
    pub node: Option<String>,
}

/// An answer that is about to be given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CallAnswer {
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    /// None for a stream.
    pub body: Option<Bytes>,
}

/// An error is a refusal, which goes to the client instead of an answer.
#[async_trait]
pub trait Authorizer: Send + Sync + 'static {
    /// Bodies are held back only while this is true.
    fn is_enabled(&self) -> bool;
    async fn may_call(&self, call: &Call) -> Result<()>;
    async fn may_answer(&self, call: &Call, answer: &CallAnswer) -> Result<()>;
}
