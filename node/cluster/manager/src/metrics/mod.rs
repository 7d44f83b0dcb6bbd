//! A manager's metrics: its own place in Raft, and on the leader the cluster's figures.

mod cluster;
pub(crate) mod health;
mod ingress;
mod orchestration;
mod standbys;

use crate::manager::Manager;
use shoal_api_types::monitor::RaftStatus;
use shoal_node_metrics::{Counter, Labels, Scrape, counter};
use std::sync::LazyLock;

pub(crate) static ELECTIONS_WON: LazyLock<Counter> = LazyLock::new(|| {
    counter(
        "shoal_raft_leader_changes",
        "Times that this node became the leader",
    )
});

impl Manager {
    pub fn raft_status(&self) -> RaftStatus {
        let (consensus, leader) = (self.ledger.consensus(), self.ledger.leads());
        let members = consensus.members();
        let voters = members.iter().filter(|member| member.votes);
        RaftStatus {
            leader,
            has_quorum: if leader {
                consensus.has_quorum()
            } else {
                self.has_leader()
            },
            lag_entries: self
                .heartbeats
                .leader_index()
                .saturating_sub(self.ledger.state().applied()),
            managers: voters.clone().count(),
            reachable: leader.then(|| voters.filter(|member| member.reachable == Some(true)).count()),
        }
    }

    /// On the leader this visits every task, so call it where blocking is allowed.
    pub fn add_metrics(&self, out: &mut Scrape) {
        let (raft, state) = (self.raft_status(), self.ledger.state());
        // A leader that is cut off may have a successor. If both reported, sums would double.
        let leads = raft.leader && raft.has_quorum;
        out.gauge(
            "swarm_manager_leader",
            "Whether this manager is the leader",
            f64::from(leads),
        );
        out.gauge(
            "shoal_raft_has_quorum",
            "Whether this manager leads a majority or is in contact with the leader",
            f64::from(raft.has_quorum),
        );
        out.gauge(
            "shoal_raft_lag_entries",
            "Log entries that the leader had applied at the last contact and this manager has not",
            raft.lag_entries as f64,
        );
        out.gauge(
            "shoal_raft_applied_index",
            "Last applied entry of the log",
            state.applied() as f64,
        );
        if !leads {
            return;
        }
        out.gauge("shoal_raft_managers", "Managers that vote", raft.managers as f64);
        let members = self.ledger.consensus().members();
        let reachable = members.iter().filter(|member| member.votes).map(|member| {
            let id = &member.peer.node;
            let name = state.node(id).map_or("", |node| node.display_name());
            let labels = Labels::new([("id", id.as_str()), ("name", name)]);
            (labels, f64::from(member.reachable == Some(true)))
        });
        out.gauges(
            "shoal_raft_manager_reachable",
            "Whether a manager responds to the leader",
            reachable,
        );
        self.moves.add_metrics(out, &state, self.ledger.now().clock);
        health::add(out, &state);
        standbys::add(out, &state, self.ledger.now());
        ingress::add(out, &state, self.ledger.now().wall);
        cluster::add(out, &state, &self.tally);
    }
}
