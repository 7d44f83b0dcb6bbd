//! The loop that converges sockets and processes to the table. A start, a crash and an upgrade all take the same steps.

use crate::ports::Ports;
use crate::process::{self, Config, Run};
use crate::proxy::Proxy;
use crate::table;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use shoal_api_types::ingress::ProxyState;
use shoal_api_types::problems::ProxyFindings;
use shoal_node_agent::{IngressLink, IngressTable};
use shoal_node_core_plugin::restart;
use shoal_raft_objects::ProxyReport;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For taken ports and hung processes.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// While a draining task has requests.
const DRAIN_INTERVAL: Duration = Duration::from_millis(50);
/// A WebSocket can keep a retired process for ever. Beyond this number the oldest is killed.
const PROCESSES_MAX: usize = 8;

/// The process that accepts connections, as of the last check.
pub struct Serving {
    pub run: Run,
    pub findings: ProxyFindings,
    /// `None` while no further check is due.
    pub checked_at: Option<Instant>,
}

pub struct Supervisor {
    config: Arc<Config>,
    ports: Ports,
    /// The oldest first. The last one gets the sockets, unless it has retired.
    proxies: Vec<Proxy>,
    last_number: u64,
    /// The ports that are open in the host's firewall.
    opened: Option<Vec<u16>>,
    /// Why the last process failed, until another one runs.
    failure: Option<String>,
    start_delay: Duration,
    start_at: Instant,
    /// No manager keeps the table current, or this node is at fault for a broken data path.
    detached: bool,
}

impl Supervisor {
    /// Adopts the processes of an earlier daemon.
    pub async fn recover(config: Arc<Config>) -> Self {
        let (mut ports, mut proxies, mut last_number) = (Ports::default(), Vec::new(), 0);
        for run in Run::all(&config.exec_root) {
            last_number = run.number;
            match Proxy::adopt(&run, &config, &mut ports).await {
                Ok(proxy) => proxies.push(proxy),
                Err(error) => {
                    tracing::info!(%error, "removing an earlier ingress proxy");
                    run.remove(&config).await;
                }
            }
        }
        Self {
            config,
            ports,
            proxies,
            last_number,
            opened: None,
            failure: None,
            start_delay: Duration::ZERO,
            start_at: Instant::now(),
            detached: true,
        }
    }

    /// Returns when the agent stops, and leaves the processes running. `saved` applies until a manager sends a table.
    pub async fn run(mut self, link: &IngressLink, saved: IngressTable, serving: &Mutex<Option<Serving>>) {
        let (mut tables, mut table, mut logged) = (link.table.clone(), saved, String::new());
        let mut ranking = self.config.engine.overlays.ranking_changes();
        let mut connected = link.connected.clone();
        let broken_path = self.config.engine.overlays.condition();
        loop {
            ranking.mark_unchanged();
            let (received, receipt) = link.receive(&mut tables);
            let is_current = received.is_some();
            let has_session = *connected.borrow_and_update() && is_current;
            self.detached = !has_session || broken_path.borrow().is_some();
            table = received.unwrap_or(table);
            let report = self.converge(&table, is_current).await;
            link.confirm(receipt);
            *serving.lock() = self.serving().map(|proxy| Serving {
                run: proxy.run.clone(),
                findings: ProxyFindings {
                    hung: false,
                    failing: proxy.status.failing.clone(),
                    proven: proxy.status.proven.clone(),
                    unserved: proxy.status.unserved.clone(),
                },
                checked_at: report.is_some().then(Instant::now),
            });
            let error = report
                .as_ref()
                .map(|report| report.error.clone())
                .unwrap_or_default();
            if !error.is_empty() && error != logged {
                tracing::error!(error, "the ingress has failed on this node; retrying");
            }
            logged = error;
            let pause = report.as_ref().map(|report| self.pause(&table, report));
            link.report(report.filter(|_| is_current));
            self.open_firewall().await;
            let has_proxy = !self.proxies.is_empty();
            let mut ends: FuturesUnordered<_> = self.proxies.iter_mut().map(Proxy::ended).collect();
            tokio::select! {
                biased;
                () = link.stop.cancelled() => return,
                Ok(()) = tables.changed() => {}
                Ok(()) = ranking.changed(), if has_proxy => {}
                Ok(()) = connected.changed(), if has_proxy => {}
                Some(()) = ends.next() => {}
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            }
        }
    }

    /// Returns `None` while this node has no ingress, or does not know.
    async fn converge(&mut self, table: &IngressTable, is_current: bool) -> Option<ProxyReport> {
        let settings = table::settings(table);
        if settings.is_none() && is_current {
            self.stop().await;
            return None;
        }
        let overlays = &self.config.engine.overlays;
        let fallbacks = settings.and_then(|_| overlays.outranked_tasks());
        // An adopted process may have a newer table than the saved one, so it is neither updated nor replaced by that.
        for index in (0..self.proxies.len()).rev() {
            let updated = self.proxies[index]
                .update(is_current.then_some(table), fallbacks.as_ref(), self.detached)
                .await;
            self.check(index, updated).await;
        }
        if self.serving().is_some_and(|proxy| proxy.table.is_none()) {
            return None;
        }
        let Some(settings) = settings else {
            self.ports.close();
            return None;
        };
        let mut errors = Vec::new();
        if self.serving().is_some() || self.start_at <= Instant::now() {
            errors = self.ports.bind(settings, &self.config.engine.containers).await;
            self.start().await;
            self.hand_over(table, fallbacks.as_ref()).await;
        }
        if self.serving().is_none() && self.start_delay > CHECK_INTERVAL {
            // In a crash loop, clients should be refused and try another node.
            self.ports.close();
        }
        let serves = errors.is_empty() && self.serving().is_some();
        errors.extend(self.failure.clone());
        let is_busy = |task: &str| self.proxies.iter().any(|proxy| proxy.status.busy.contains(task));
        let is_at_fault = |task: &str| {
            self.serving()
                .is_some_and(|proxy| proxy.status.at_fault.contains(task))
        };
        Some(ProxyReport {
            revision: settings.revision,
            state: if serves {
                ProxyState::Serving
            } else {
                ProxyState::Failed
            },
            error: errors.join("; "),
            drained: table::draining(table)
                .map(|backend| &backend.task)
                .filter(|task| !is_busy(task.as_str()))
                .cloned()
                .collect(),
            challenges: table::challenges(table).filter(|_| serves).cloned().collect(),
            failing: table::backends(table)
                .filter(|backend| is_at_fault(backend.task.as_str()))
                .map(|backend| (backend.task.clone(), backend.service.clone()))
                .collect(),
        })
    }

    fn serving(&self) -> Option<&Proxy> {
        self.proxies.iter().rfind(|proxy| proxy.accepts())
    }

    fn pause(&self, table: &IngressTable, report: &ProxyReport) -> Duration {
        let is_draining = table::draining(table).count() > report.drained.len();
        let interval = if is_draining {
            DRAIN_INTERVAL
        } else {
            CHECK_INTERVAL
        };
        let until_start = self.start_at.checked_duration_since(Instant::now());
        until_start.map_or(interval, |left| left.min(interval))
    }

    /// Starts a process if one is needed and due.
    async fn start(&mut self) {
        let is_usable = |proxy: &Proxy| !proxy.is_outdated && !proxy.status.retiring;
        if self.proxies.last().is_some_and(is_usable)
            || self.ports.list().is_empty()
            || Instant::now() < self.start_at
        {
            return;
        }
        self.last_number += 1;
        let run = Run::new(&self.config.exec_root, self.last_number);
        match Proxy::start(&run, &self.config).await {
            Ok(proxy) => self.proxies.push(proxy),
            Err(error) => {
                run.remove(&self.config).await;
                self.record_failure(format!("could not start the proxy: {error}"), Duration::ZERO);
            }
        }
    }

    /// Gives the newest process the table and the sockets. Only then do the others stop accepting.
    async fn hand_over(&mut self, table: &IngressTable, fallbacks: Option<&BTreeSet<String>>) {
        let Some(newest) = self.proxies.iter().rposition(|proxy| !proxy.status.retiring) else {
            return;
        };
        let proxy = &mut self.proxies[newest];
        if !proxy.is_outdated {
            self.failure = None;
        }
        let handed = async {
            if proxy.table.is_none() {
                proxy.update(Some(table), fallbacks, self.detached).await?;
            }
            proxy.listen(&self.ports).await
        };
        let handed = handed.await;
        if !self.check(newest, handed).await {
            return;
        }
        for index in (0..newest).rev() {
            if self.proxies[index].retire().await.is_err() || newest - index >= PROCESSES_MAX {
                self.proxies.remove(index).run.remove(&self.config).await;
            }
        }
    }

    /// Removes a process whose call has failed. Returns whether it is still there.
    async fn check(&mut self, index: usize, result: io::Result<()>) -> bool {
        let Err(error) = result else { return true };
        let proxy = self.proxies.remove(index);
        proxy.run.remove(&self.config).await;
        if !proxy.status.retiring {
            self.record_failure(format!("the proxy failed: {error}"), proxy.since.elapsed());
        }
        false
    }

    fn record_failure(&mut self, error: String, ran: Duration) {
        self.failure = Some(error);
        self.start_delay = restart::delay(self.start_delay, ran);
        self.start_at = Instant::now() + self.start_delay;
    }

    /// Opens only the ports that the proxy has: a taken one would expose another program.
    async fn open_firewall(&mut self) {
        let ports: Vec<u16> = self.ports.list().into_iter().map(|(port, _)| port).collect();
        if self.last_number > 0 && self.opened.as_ref() != Some(&ports) {
            self.config.engine.networks.open_in_firewall(ports.clone()).await;
            self.opened = Some(ports);
        }
    }

    async fn stop(&mut self) {
        self.ports = Ports::default();
        self.proxies.clear();
        (self.failure, self.start_delay, self.start_at) = (None, Duration::ZERO, Instant::now());
        process::stop_all(&self.config).await;
    }
}
