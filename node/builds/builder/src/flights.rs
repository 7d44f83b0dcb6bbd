//! The same step of several builds runs once. It ends early when no build wants it any more.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use shoal_node_drivers_images::Sealed;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::error::{Error, Result};
use crate::transcript::Transcript;

/// What came of a step.
#[derive(Debug, Clone)]
pub(crate) struct Made {
    pub layer: Sealed,
    /// RFC 3339: when it was run.
    pub created: String,
}

#[derive(Default)]
pub(crate) struct Flights(Mutex<HashMap<String, Weak<Flight>>>);

/// A step that is running. It is cancelled when the last one who waits for it lets go.
pub(crate) struct Flight {
    pub transcript: Arc<Transcript>,
    outcome: watch::Receiver<Option<Result<Made>>>,
    _wanted: DropGuard,
}

impl Flights {
    /// The step with this key: the running one, or a new one.
    pub fn join<F>(
        &self,
        key: &str,
        start: impl FnOnce(Arc<Transcript>, CancellationToken) -> F,
    ) -> Arc<Flight>
    where
        F: Future<Output = Result<Made>> + Send + 'static,
    {
        let mut running = self.0.lock();
        running.retain(|_, flight| flight.strong_count() > 0);
        if let Some(flight) = running.get(key).and_then(Weak::upgrade)
            && flight.outcome.borrow().is_none()
        {
            return flight;
        }
        let (sender, outcome) = watch::channel(None);
        let (transcript, cancel) = (Arc::new(Transcript::default()), CancellationToken::new());
        let work = start(transcript.clone(), cancel.clone());
        let flight = Arc::new(Flight {
            transcript: transcript.clone(),
            outcome,
            _wanted: cancel.drop_guard(),
        });
        running.insert(key.to_owned(), Arc::downgrade(&flight));
        shoal_node_spawn::spawn(async move {
            let made = crate::catch_panic(work).await;
            // Nobody joins a step that is over.
            let _ = sender.send(Some(made));
            transcript.end();
        });
        flight
    }
}

impl Flight {
    pub async fn outcome(&self) -> Result<Made> {
        let mut outcome = self.outcome.clone();
        match outcome.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(made)) => made.clone(),
            _ => Err(Error::system("a step ended without a result")),
        }
    }
}
