//! The commands on services and nodes that Docker lacks.

use super::World;
use shoal_api_types::swarm::{DrainPlan, ServiceCommand};
use shoal_node_core_cluster::moves;
use shoal_node_core_cluster::orchestrator::{rebalance, runs, stopping};
use shoal_raft_objects::{Service, Write};

impl World {
    pub fn run_job(&mut self, name: &str) -> Result<(), runs::Refusal> {
        let job = self.service(name).expect("a service");
        self.store(runs::request(&self.state, &job, false, self.clocks())?);
        Ok(())
    }

    /// Returns the number of planned moves, or the obstacle.
    pub fn rebalance(&mut self, name: &str) -> Result<usize, String> {
        let service = self.service(name).expect("a service");
        let plan = rebalance::plan(&self.state, &service, &[]);
        if !plan.moves.is_empty() {
            self.store(rebalance::begin(&service, false, self.now));
        }
        plan.obstacle
            .is_empty()
            .then_some(plan.moves.len())
            .ok_or(plan.obstacle)
    }

    pub fn command(&mut self, name: &str, command: ServiceCommand) -> Result<(), stopping::Refusal> {
        let service = self.service(name).expect("a service");
        self.store(stopping::request(&self.state, &service, command, self.clocks())?);
        Ok(())
    }

    pub fn plan_drain(&mut self, name: &str, move_volumes: bool) -> DrainPlan {
        let node = self.state.node(&name.into()).expect("a node");
        moves::plan_drain(
            &self.state,
            node,
            move_volumes,
            false,
            self.clocks(),
            &mut self.dice,
        )
    }

    fn store(&mut self, service: Service) {
        self.must(vec![Write::Update {
            touched: service.meta.touched,
            object: service.into(),
        }]);
    }
}
