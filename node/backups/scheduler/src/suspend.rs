//! Keeps services stopped for as long as a client reads the response, for `volume backup --stop`.
//!
//! It is a restore without steps. The leader ends one that no request owns, so the services also start after a change of leader.

use crate::Scheduler;
use crate::progress::Messages;
use futures_util::stream;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::RestorePlan;
use shoal_api_types::message::JsonMessage;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc;

/// Only a write reveals a client that has vanished.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

impl Scheduler {
    pub(crate) async fn suspend_services(&self, services: BTreeSet<String>) -> Result<Messages> {
        let (control, state) = (self.swarm.manager_control()?, self.state()?.unwrap_or_default());
        if let Some(name) = services.iter().find(|name| state.service_named(name).is_none()) {
            return Err(Error::not_found(format!("service {name:.128} not found")));
        }
        let running = self.restores.begin_plan();
        let plan = RestorePlan {
            id: running.id,
            ..RestorePlan::default()
        };
        control.hold_for_restore(&plan, &services).await?;
        let (sender, mut receiver) = mpsc::channel(1);
        shoal_node_spawn::spawn(async move {
            while sender.send(Ok(JsonMessage::status("suspended"))).await.is_ok() {
                let _ = tokio::time::timeout(HEARTBEAT_INTERVAL, sender.closed()).await;
            }
            if let Err(error) = control.release_restore(plan.id, true).await {
                tracing::warn!(%error, "could not start the suspended services yet");
            }
            drop(running);
        });
        Ok(Box::pin(stream::poll_fn(move |cx| receiver.poll_recv(cx))))
    }
}
