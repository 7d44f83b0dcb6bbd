//! Creates a manager and starts its loops.

use crate::autolock::Autolock;
use crate::dispatch::{Heartbeats, Sessions, Witnesses, notifier};
use crate::host::{Events, Http, LeaderTask};
use crate::images::Resolver;
use crate::leader;
use crate::ledger::Ledger;
use crate::logbroker::Broker;
use crate::manager::Manager;
use crate::metrics::ELECTIONS_WON;
use shoal_node_drivers_plugins::Plugins;
use std::sync::{Arc, LazyLock, OnceLock};

impl Manager {
    pub fn start(
        ledger: Ledger,
        autolock: Autolock,
        http: Arc<OnceLock<Arc<dyn Http>>>,
        events: Arc<dyn Events>,
        plugins: Plugins,
        certificates: Option<Arc<dyn LeaderTask>>,
    ) -> Arc<Self> {
        LazyLock::force(&ELECTIONS_WON);
        crate::metrics::health::register();
        let sessions = Arc::<Sessions>::default();
        let manager = Arc::new(Self {
            broker: Broker::new(ledger.clone()),
            examiner: Default::default(),
            witnesses: Witnesses::new(ledger.clone(), sessions.clone()),
            images: Arc::new(Resolver::new(ledger.clone(), sessions.clone())),
            moves: Default::default(),
            stack_locks: Default::default(),
            stack_outputs: Default::default(),
            stack_submissions: Default::default(),
            stack_submitted: Default::default(),
            tickets: Default::default(),
            tally: Default::default(),
            plugins,
            ledger,
            autolock,
            sessions,
            heartbeats: Heartbeats::default(),
            calls: Default::default(),
            reports: Default::default(),
            stop: Default::default(),
            http,
            loops: Default::default(),
        });
        let (_, watcher) = manager.ledger.consensus().watch();
        let loops = &manager.loops;
        loops.spawn(notifier::run(
            watcher,
            manager.sessions.clone(),
            events,
            manager.tally.clone(),
            manager.autolock.cluster_changed.clone(),
            manager.stop.clone(),
        ));
        loops.spawn(leader::run(manager.clone(), certificates));
        let m = manager.clone();
        loops.spawn(async move { m.autolock.run(&m.ledger, &m.stop).await });
        let m = manager.clone();
        loops.spawn(async move { m.reports.run(m.ledger.clone(), m.stop.clone()).await });
        let m = manager.clone();
        loops.spawn(async move {
            m.heartbeats
                .run(m.ledger.clone(), &m.sessions, m.stop.clone())
                .await
        });
        manager
    }
}
