//! What only the leader does: asks `core/cluster` what is to be decided, and writes it.

mod addresses;
mod calls;
mod decide;
mod decision_log;
mod one_offs;
mod peer_health;
mod probes;
mod reverted_logs;
mod roles;

use crate::host::LeaderTask;
use crate::manager::Manager;
use std::sync::Arc;

/// Runs the leader's loops whenever this manager leads, until it stops.
pub(crate) async fn run(manager: Arc<Manager>, certificates: Option<Arc<dyn LeaderTask>>) {
    let mut leadership = manager.ledger.leadership();
    loop {
        // A manager that stops while it leads must not begin once more.
        let leads = tokio::select! {
            biased;
            () = manager.stop.cancelled() => return,
            leads = leadership.wait_for(|l| l.is_self) => leads.map(|l| l.term),
        };
        let Ok(term) = leads else { return };
        tracing::info!(term, "this manager is now the leader");
        crate::metrics::ELECTIONS_WON.inc();
        let over = manager.stop.child_token();
        let probes = probes::Probes::default();
        let certificates = async {
            if let Some(task) = &certificates {
                task.run(manager.ledger.clone()).await;
            }
        };
        let loops = async {
            tokio::join!(
                // First, so that it watches before anything is decided.
                decision_log::run(&manager, over.clone()),
                decide::run(&manager, &probes, over.clone()),
                over.run_until_cancelled(probes.run(&manager)),
                over.run_until_cancelled(certificates),
                over.run_until_cancelled(calls::run(&manager)),
                addresses::run(&manager, over.clone()),
                crate::images::background::run(&manager.images, over.clone()),
                over.run_until_cancelled(crate::images::spares::run(&manager.images)),
                crate::moves::run(&manager),
                manager
                    .stop
                    .run_until_cancelled(crate::volumes::background::run(&manager)),
                over.run_until_cancelled(one_offs::run(&manager)),
                over.run_until_cancelled(crate::stacks::run(&manager)),
                reverted_logs::run(&manager, over.clone()),
                roles::run(&manager, over.clone()),
                peer_health::run(&manager, over.clone())
            );
        };
        let deposed = async {
            // A later term led by this manager again is a new beginning as well.
            let _ = leadership.wait_for(|l| !l.is_self || l.term != term).await;
        };
        tokio::select! {
            () = loops => {}
            () = deposed => {}
        }
        over.cancel();
    }
}
