//! The steps during which a running replica must keep writing on its node: an update that cannot start, and lost managers.

use super::Failure;
use super::observe::{items, poll};
use super::operator::{Operator, Outcome};
use super::project::{Role, Tool};
use super::steps::{Impossible, Place};
use crate::across_nodes::ok;
use shoal_tests_harness::run_ok;
use std::time::Duration;

impl Operator<'_> {
    pub fn update_impossibly(&mut self, change: Impossible) -> Outcome {
        let Some((home, container)) = self.find_db()? else {
            return Ok(false);
        };
        let (service, before) = (self.project.service(Role::Db), self.pid(home, &container));
        let option = match change {
            Impossible::Constraint => "--constraint-add node.labels.typo==1",
            Impossible::Reservation => "--reserve-cpu 9999",
            Impossible::BindSource => "--mount-add type=bind,src=/dev/missing,dst=/missing,readonly",
        };
        if !self.run(
            Tool::Docker,
            &format!("service update --detach {option} {service}"),
        )? {
            return Ok(false);
        }
        poll("an impossible update does not say why it fails", |_| {
            let explanation = self.get(&format!("/services/{service}/explain"))?;
            let is_blocked = items(&explanation["Replicas"]).any(|replica| replica["Code"] == "pending");
            (is_blocked || explanation["Rollout"]["State"] == "paused")
                .then_some(())
                .ok_or(explanation["Replicas"].to_string())
        })?;
        self.run(Tool::Docker, &format!("service rollback --detach {service}"))?;
        self.settle(true)?;
        if self.pid(home, &container) != before {
            return Err(Failure {
                kind: "an impossible update has stopped the working task",
                detail: option.into(),
            });
        }
        // A later rollback must not lead to the impossible version.
        self.run(Tool::Docker, &format!("service update --detach {service}"))
    }

    /// Kills the other two daemons, and then the database's process.
    pub fn lose_managers(&mut self) -> Outcome {
        let Some((home, container)) = self.find_db()? else {
            return Ok(false);
        };
        let others = [1, 2].map(|offset| (home + offset) % 3);
        others.iter().for_each(|node| self.cluster.hosts[*node].kill());
        // The leader could still record a failure for a moment.
        std::thread::sleep(Duration::from_secs(2));
        let crashed = self.pid(home, &container);
        run_ok(self.cluster.hosts[home].command("kill").args(["-9", &crashed]));
        poll("a node without managers does not restart its replica", |_| {
            let pid = self.pid(home, &container);
            (pid != crashed && pid != "0").then_some(()).ok_or(pid)
        })?;
        for node in others {
            self.cluster.hosts[node].start();
            self.laptop.ensure_sshd(&self.cluster.hosts[node]);
        }
        self.watch.record_action();
        others.iter().try_for_each(|node| self.await_node(*node, true))?;
        Ok(true)
    }

    /// The database's node and container, if it runs with its present spec and all nodes are up.
    fn find_db(&self) -> Result<Option<(usize, String)>, Failure> {
        let (home, service) = (self.host(Place(Role::Db, 0)), self.project.service(Role::Db));
        let explanation = self.get(&format!("/services/{service}/explain"));
        let is_steady = explanation.is_ok_and(|explanation| explanation["Rollout"]["State"] == "converged");
        if !is_steady || !self.unavailable_nodes()?.is_empty() {
            return Ok(None);
        }
        let filter = format!("ps -q -f label=com.docker.swarm.service.name={service}");
        let containers = ok(&self.cluster.hosts[home], &filter);
        Ok(containers.lines().next().map(|id| (home, id.to_owned())))
    }

    fn pid(&self, node: usize, container: &str) -> String {
        ok(
            &self.cluster.hosts[node],
            &format!("inspect -f {{{{.State.Pid}}}} {container}"),
        )
    }
}
