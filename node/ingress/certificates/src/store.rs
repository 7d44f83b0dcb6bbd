//! Reads, writes and watches the cluster's state.

use crate::error::Result;
use shoal_node_core_ingress::{certificates, settings};
use shoal_node_manager::Ledger;
use shoal_raft_consensus::{Change, State};
use shoal_raft_objects::{Certificate, Ingress, Kind, Time, Write};

#[derive(Clone)]
pub(crate) struct Store(pub Ledger);

impl Store {
    pub fn state(&self) -> State {
        self.0.state()
    }

    pub fn now(&self) -> Time {
        self.0.now().wall
    }

    pub async fn change_record(&self, host: &str, edit: impl Fn(&mut Certificate)) -> Result<()> {
        self.write(|state| Vec::from_iter(certificates::change(state, host, &edit)))
            .await
    }

    pub async fn change_ingress(&self, edit: impl Fn(&mut Ingress)) -> Result<()> {
        self.write(|state| Vec::from_iter(settings::change(state, &edit)))
            .await
    }

    pub async fn write(&self, decide: impl Fn(&State) -> Vec<Write>) -> Result<()> {
        // The ledger would forward a deposed leader's write, over the order of its successor.
        let change = self.0.change(|state| match self.0.leads() {
            true => Ok((decide(state), ())),
            false => Err(shoal_api_backend::Error::unavailable(
                "this manager no longer leads",
            )),
        });
        Ok(change.await?)
    }

    /// The state, and a future that is ready once an object of these kinds has changed since.
    pub fn watch(&self, kinds: &'static [Kind]) -> (State, impl Future<Output = ()>) {
        let (state, mut watcher) = self.0.consensus().watch();
        let changed = async move {
            while let Some(change) = watcher.next().await {
                let Change::Events { events, .. } = change else {
                    return;
                };
                if events.iter().any(|event| kinds.contains(&event.object().kind())) {
                    return;
                }
            }
            std::future::pending().await
        };
        (state, changed)
    }

    pub async fn wait_for<T>(&self, kinds: &'static [Kind], find: impl Fn(State) -> Option<T>) -> T {
        loop {
            let (state, changed) = self.watch(kinds);
            if let Some(found) = find(state) {
                return found;
            }
            changed.await;
        }
    }
}
