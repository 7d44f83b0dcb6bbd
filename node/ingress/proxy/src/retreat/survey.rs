//! While this node or another is out of touch, gathers the facts for the verdict on each service that has visitors.

use super::gate::Side;
use super::verdict::{self, Failure, Peer, Reach, Stance};
use super::{checkup, reach};
use crate::service::Service;
use crate::shared::{Shared, now_ms};
use futures_util::StreamExt;
use futures_util::future::{join_all, maybe_done};
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// A task can fail for so long because of a cut before this proxy knows of the cut.
const CUT_NOTICED_MS: u64 = 10_000;
/// For each step of a round. If there are more, the rest count as served.
const SITES_MAX: usize = 64;

/// One of a service's routes, which stands for all that need the same tasks and ports.
struct Site {
    service: Arc<Service>,
    /// A host name and a path.
    route: String,
    tasks: reach::Tasks,
}

impl Site {
    /// Failing requests may end too soon to be seen in progress.
    fn has_visitors(&self) -> bool {
        self.service.has_visitors() || reach::has_failing(&self.tasks)
    }

    /// `None` if this proxy serves it.
    async fn examine(&self, peers: &[SocketAddr], side: Side) -> Option<Failure> {
        let mut asked = pin!(maybe_done(join_all(
            peers.iter().map(|peer| checkup::ask(*peer, &self.route))
        )));
        let mut reach = pin!(reach::of(&self.tasks));
        // After a cut both take their whole timeout, so they overlap if a failure is likely.
        let reach = tokio::select! {
            reach = &mut reach => reach,
            () = &mut asked, if reach::has_failing(&self.tasks) => reach.await,
        };
        if reach == Reach::Accepted {
            return None;
        }
        asked.as_mut().await;
        let mut peers = asked.take_output()?;
        // A node that the cluster has lost is most likely dead, and its replica may only seem to work for want of visitors.
        peers.retain(|peer| side == Side::Detached || *peer == Peer::Visited);
        Some(Failure { reach, peers })
    }
}

struct Survey {
    shared: &'static Shared,
    /// An earlier failure of a task has another cause than the loss of contact, and is not specific to this node.
    since_ms: u64,
    stranded: Vec<Arc<Service>>,
    /// The route that last showed that this proxy is of use. Trying it first spares the others a connection in each round.
    witness: String,
}

pub async fn run(shared: &'static Shared) {
    let mut survey = Survey {
        shared,
        since_ms: 0,
        stranded: Vec::new(),
        witness: String::new(),
    };
    let until_changed = async |side| {
        while shared.gate.side() == side {
            sleep(CHECK_INTERVAL).await;
        }
    };
    loop {
        until_changed(None).await;
        let Some(side) = shared.gate.side() else { continue };
        survey.since_ms = now_ms().saturating_sub(CUT_NOTICED_MS);
        tokio::select! {
            () = until_changed(Some(side)) => {}
            () = survey.repeat(side) => {}
        }
        survey.conclude(Stance::Serving, Vec::new());
    }
}

impl Survey {
    async fn repeat(&mut self, side: Side) {
        loop {
            self.round(side).await;
            sleep(ROUND_PAUSE).await;
        }
    }

    async fn round(&mut self, side: Side) {
        let peers = self.shared.gate.peers(side);
        if peers.is_empty() {
            return self.conclude(Stance::Serving, Vec::new());
        }
        let mut visited = self.sites();
        // A node may be down for weeks, during which working sites get no extra connections.
        if side == Side::Current && !visited.iter().any(|site| reach::has_failing(&site.tasks)) {
            return self.conclude(Stance::Serving, Vec::new());
        }
        // Those that are stranded have no visitors while the ports are closed.
        visited.sort_by_cached_key(|site| (!site.service.is_stranded(), !site.has_visitors()));
        let wanted = |site: &&Site| site.service.is_stranded() || site.has_visitors();
        let others = visited.split_off(visited.iter().take_while(wanted).take(SITES_MAX).count());

        let examined = join_all(visited.iter().map(|site| site.examine(&peers, side))).await;
        let examined = visited.iter().zip(examined);
        let failed = Vec::from_iter(examined.filter_map(|(site, failure)| Some((site, failure?))));
        if failed.is_empty() {
            return self.conclude(Stance::Serving, Vec::new());
        }
        let serves_others = failed.len() < visited.len() || self.serves_any(&others).await;
        let stranded = failed
            .iter()
            .filter(|(_, failure)| failure.is_stranded(serves_others))
            .map(|(site, _)| site.service.clone());
        let stance = verdict::stance(failed.iter().map(|(_, failure)| failure), serves_others);
        self.conclude(stance, stranded.collect());
    }

    fn sites(&self) -> Vec<Site> {
        let (table, mut sites) = (self.shared.table.load(), BTreeMap::new());
        for (name, route) in table.routes() {
            if route.rules.as_ref().is_none_or(|rules| rules.is_forwarded()) {
                let key = (&route.service.name, reach::tasks(route, self.since_ms));
                sites.entry(key).or_insert_with_key(|(_, tasks)| Site {
                    service: route.service.clone(),
                    route: format!("{name}{}/", route.prefix),
                    tasks: tasks.clone(),
                });
            }
        }
        sites.into_values().collect()
    }

    async fn serves_any(&mut self, sites: &[Site]) -> bool {
        let witness = sites.iter().find(|site| site.route == self.witness);
        if let Some(site) = witness
            && reach::of(&site.tasks).await == Reach::Accepted
        {
            return true;
        }
        if sites.len() > SITES_MAX {
            return true;
        }
        self.witness.clear();
        let reaches = sites
            .iter()
            .map(async |site| (site, reach::of(&site.tasks).await));
        let mut reaches = FuturesUnordered::from_iter(reaches);
        while let Some((site, reach)) = reaches.next().await {
            if reach == Reach::Accepted {
                self.witness.clone_from(&site.route);
                return true;
            }
        }
        false
    }

    fn conclude(&mut self, stance: Stance, stranded: Vec<Arc<Service>>) {
        let earlier = std::mem::replace(&mut self.stranded, stranded);
        for service in earlier.iter().chain(&self.stranded) {
            service.set_stranded(self.stranded.iter().any(|other| Arc::ptr_eq(service, other)));
        }
        if self.shared.gate.set_stance(stance) != stance {
            let names = BTreeSet::from_iter(self.stranded.iter().map(|service| &*service.name));
            let names = Vec::from_iter(names).join(", ");
            let cause = format!(
                "nodes are out of touch with each other, and no task of {names}, or of a login service for it, serves this node's requests"
            );
            self.shared.log.notice(&match stance {
                Stance::Serving => "no longer sending visitors to other nodes".into(),
                Stance::Partial { .. } => format!("{cause}: sending their visitors to other nodes"),
                Stance::Withdrawn => format!("{cause}: closing the ports"),
            });
        }
    }
}
