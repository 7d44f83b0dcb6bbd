//! A service's counters and held requests.

use crate::shared::now_ms;
use crate::urls::Urls;
use crate::workers::PerWorker;
use shoal_node_ingress_protocol::{Limits, ServiceCounters};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tokio::sync::Notify;

const HOLD_STEP: Duration = Duration::from_millis(100);
/// Longer than the usual gap in a stop-first update.
const UNSERVED_AFTER_MS: u64 = 20_000;
/// For so long, a request that found no task counts as a visitor.
const VISIT_MS: u64 = 5_000;

#[derive(Default)]
pub struct Service {
    pub name: String,
    pub counters: PerWorker<ServiceCounters>,
    pub turn: PerWorker<usize>,
    pub urls: Urls,
    /// Each held request has a clone.
    held: Arc<()>,
    /// When requests first and last found no task; the first is 0 once one has.
    outage_began_ms: AtomicU64,
    outage_seen_ms: AtomicU64,
    /// When a request first found no task in the table; 0 once there is one.
    no_task_since_ms: AtomicU64,
    /// Its visitors are sent to other nodes.
    stranded: AtomicBool,
    stranding: Notify,
}

impl Service {
    pub fn new(name: &str) -> Arc<Self> {
        Arc::new(Self {
            name: name.into(),
            ..Self::default()
        })
    }

    /// Waits before a request's next attempt. Returns false at once if the service stays down, or holds too many already.
    pub async fn hold(&self, limits: &Limits) -> bool {
        let now = now_ms();
        // Without requests, a recovery between two outages goes unnoticed.
        let unobserved = now > self.outage_seen_ms.swap(now, Relaxed) + limits.hold_ms;
        let mut began = self.outage_began_ms.load(Relaxed);
        if began == 0 || unobserved {
            began = now;
            self.outage_began_ms.store(now, Relaxed);
        }
        let stays_down = now >= began + limits.hold_ms && !self.is_stranded();
        if stays_down || Arc::strong_count(&self.held) > limits.requests / 4 {
            return false;
        }
        let _held = self.held.clone();
        tokio::time::sleep(HOLD_STEP).await;
        true
    }

    pub fn end_outage(&self) {
        if self.outage_began_ms.load(Relaxed) != 0 {
            self.outage_began_ms.store(0, Relaxed);
        }
    }

    pub fn record_no_task(&self) {
        let _ = self
            .no_task_since_ms
            .compare_exchange(0, now_ms(), Relaxed, Relaxed);
    }

    pub fn record_task(&self) {
        self.no_task_since_ms.store(0, Relaxed);
    }

    pub fn is_unserved(&self) -> bool {
        let since = self.no_task_since_ms.load(Relaxed);
        since != 0 && now_ms() >= since + UNSERVED_AFTER_MS
    }

    pub fn has_visitors(&self) -> bool {
        let missed = self.outage_seen_ms.load(Relaxed);
        self.counters.all().any(|part| part.active > 0) || (missed != 0 && now_ms() < missed + VISIT_MS)
    }

    pub fn is_stranded(&self) -> bool {
        self.stranded.load(Relaxed)
    }

    pub fn set_stranded(&self, stranded: bool) {
        self.stranded.store(stranded, Relaxed);
        if stranded {
            self.stranding.notify_waiters();
        }
    }

    pub async fn until_stranded(&self) {
        let stranding = self.stranding.notified();
        if !self.is_stranded() {
            stranding.await;
        }
    }

    pub fn total(&self) -> ServiceCounters {
        let add =
            |sums: &mut [u64], parts: &[u64]| sums.iter_mut().zip(parts).for_each(|(sum, part)| *sum += part);
        let mut total = ServiceCounters::default();
        for part in self.counters.all() {
            add(&mut total.responses, &part.responses);
            add(&mut total.durations, &part.durations);
            total.duration_us += part.duration_us;
            total.received_bytes += part.received_bytes;
            total.sent_bytes += part.sent_bytes;
            total.retries += part.retries;
            total.active += part.active;
        }
        total
    }
}
