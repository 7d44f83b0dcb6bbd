//! Chooses the leader's next work. Only routes cause orders: a name from a client's handshake never gets here.

use super::record::{DAY, change, due};
use crate::{hosts, settings};
use shoal_node_core_cluster::http;
use shoal_raft_objects::labels::HttpTls;
use shoal_raft_objects::{Certificate, Kind, Time, Write};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::time::Duration;

const ORDERS_MAX: usize = 8;
/// Records in one proposal.
const BATCH_MAX: usize = 64;
/// A stack that is removed and deployed again within this time needs no order.
const UNUSED_RETENTION: Duration = DAY.saturating_mul(30);
/// The wall clock may jump during a wait.
const WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Default, Debug)]
pub struct Plan {
    /// The hosts whose ACME order begins or continues now.
    pub orders: Vec<String>,
    /// The hosts that need a certificate from the internal CA.
    pub internal: Vec<String>,
    /// Marks, unmarks and deletes unused records.
    pub cleanup: Vec<Write>,
    /// Until the next plan, unless the state changes or an order ends.
    pub wait: Duration,
}

/// `running` has the hosts whose orders this leader is working on.
pub fn plan(state: &State, running: &BTreeSet<&str>, now: Time) -> Plan {
    let mut plan = Plan {
        wait: WAIT_MAX,
        ..Plan::default()
    };
    let Some(ingress) = http::enabled(state) else {
        return plan;
    };
    let (mut used, mut orders, empty) = (BTreeSet::new(), Vec::new(), Certificate::default());
    for (host, tls) in hosts::all(state) {
        let directory = match tls {
            HttpTls::Acme => &*ingress.settings.acme_directory,
            HttpTls::Internal => "",
            HttpTls::Off | HttpTls::Secret(_) => continue,
        };
        used.insert(host);
        let record = state.certificate(&host.into()).map_or(&empty, |record| &**record);
        let due = due(record, directory, now);
        if due > now {
            plan.wait = plan.wait.min(due.since(now));
        } else if tls == HttpTls::Internal {
            plan.internal.push(host.to_owned());
        } else if !ingress.paused && !running.contains(host) {
            // Many new or failing names must not delay the renewal of a site that works.
            orders.push((
                (
                    record.issued.is_none(),
                    record.failure.is_some(),
                    record.order.is_none(),
                    due,
                ),
                host,
            ));
        }
    }
    orders.sort_unstable();
    orders.truncate(ORDERS_MAX.saturating_sub(running.len()));
    plan.orders
        .extend(orders.into_iter().map(|(_, host)| host.to_owned()));
    plan.internal.truncate(BATCH_MAX);
    let records = state.certificates().iter();
    let cleanup = records.filter_map(|record| clean_up(state, record, used.contains(&*record.name), now));
    plan.cleanup.extend(cleanup.take(BATCH_MAX));
    plan
}

/// Whether a route has this host, with a certificate by ACME.
pub fn is_ordered(state: &State, host: &str) -> bool {
    state.services_of_host(host).next().is_some() && hosts::tls(state, host) == HttpTls::Acme
}

/// Stops the orders of a restored cluster: DNS may still point to the original, and both share the CA's limits.
pub fn pause(state: &State) -> Option<Write> {
    settings::change(state, |ingress| ingress.paused = true)
}

fn clean_up(state: &State, record: &Certificate, is_used: bool, now: Time) -> Option<Write> {
    match (is_used, record.unused_since) {
        (true, None) => None,
        (true, Some(_)) => change(state, &record.name, |record| record.unused_since = None),
        // The proxies have dropped the order's challenge with the route.
        (false, None) => change(state, &record.name, |record| {
            (record.unused_since, record.order) = (Some(now), None)
        }),
        (false, Some(since)) => {
            let ordered = record
                .issued
                .as_ref()
                .filter(|issued| !issued.directory.is_empty());
            let useful_until = ordered.map(|issued| issued.not_after).max(record.retry_at);
            (useful_until <= Some(now) || now.since(since) >= UNUSED_RETENTION).then(|| Write::Delete {
                kind: Kind::Certificate,
                id: record.id.to_string(),
                touched: Some(record.meta.touched),
            })
        }
    }
}
