//! `service run` and `service rebalance`.

use super::World;
use shoal_node_core_cluster::orchestrator::{rebalance, runs};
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

    fn store(&mut self, service: Service) {
        self.must(vec![Write::Update {
            touched: service.meta.touched,
            object: service.into(),
        }]);
    }
}
