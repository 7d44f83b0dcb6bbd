//! Fails the inspect of an exec whose stream went through a daemon that has restarted since.
//!
//! That daemon has forgotten the stream, and output may have been lost in its buffers although the process succeeded. Its
//! client would take the exit code for proof that all has arrived.

use http::Request;
use shoal_api_backend::Error;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

/// The header of a forwarded request, with the sender's [`RUN`]. It grants nothing: only the connection does.
pub(crate) const FORWARDED: &str = "x-shoal-forwarded";
/// Differs after each start of the daemon. Releases before 0.5.0 always send 1.
pub(crate) static RUN: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(std::process::id()));

/// Starts between two removals of the execs that the engine has forgotten.
const SWEEP_EVERY: usize = 64;

struct Relay {
    node: String,
    run: u64,
}

/// This node's execs whose stream went through another node.
#[derive(Clone, Default)]
pub(crate) struct RelayedExecs(Arc<Mutex<HashMap<String, Relay>>>);

/// Another node's request about an exec.
pub(crate) struct Call {
    exec: String,
    relay: Relay,
}

impl Call {
    pub fn of<B>(node: &str, request: &Request<B>) -> Option<Call> {
        let (exec, _) = request.uri().path().strip_prefix("/exec/")?.split_once('/')?;
        let run = request.headers().get(FORWARDED)?.to_str().ok()?.parse().ok()?;
        let (exec, node) = (exec.to_owned(), node.to_owned());
        Some(Call {
            exec,
            relay: Relay { node, run },
        })
    }
}

impl RelayedExecs {
    /// Records the call that has opened a stream.
    pub fn insert(&self, call: Call, exists: impl Fn(&str) -> bool) {
        let mut relays = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if relays.len().is_multiple_of(SWEEP_EVERY) {
            relays.retain(|id, _| exists(id));
        }
        relays.entry(call.exec).or_insert(call.relay);
    }

    pub fn check(&self, Call { exec, relay }: &Call) -> Result<(), Error> {
        let relays = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match relays.get(exec) {
            Some(Relay { node, run }) if *node == relay.node && *run != relay.run => {
                Err(Error::unavailable(format!(
                    "the daemon of node {node} has restarted since it relayed exec {exec}: the output may be incomplete"
                )))
            }
            _ => Ok(()),
        }
    }
}
