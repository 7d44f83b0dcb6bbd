//! A node in no swarm.

use super::*;

fn no_swarm() -> Error {
    Error::unavailable(
        "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.",
    )
}

#[async_trait]
impl Swarm for Fake {
    async fn info(&self) -> swarm::Info {
        swarm::Info {
            local_node_state: "inactive".into(),
            ..Default::default()
        }
    }
    async fn init(&self, _: swarm::InitRequest) -> Result<String> {
        Ok("node-id".into())
    }
    async fn backup(&self, _: &str, _: bool) -> Result<BoxStream<Result<bytes::Bytes>>> {
        Ok(Box::pin(futures_util::stream::empty()))
    }
    async fn restore(&self, _: RestoreSwarm) -> Result<Restored> {
        Ok(Restored::default())
    }
    async fn join(&self, _: swarm::JoinRequest) -> Result<()> {
        Ok(())
    }
    async fn leave(&self, _: bool) -> Result<()> {
        Err(no_swarm())
    }
    async fn unlock(&self, _: swarm::UnlockRequest) -> Result<()> {
        Err(no_swarm())
    }
    fn control(&self) -> Result<Arc<dyn ControlPlane>> {
        Ok(Arc::new(self.clone()))
    }
}

impl ControlPlane for Fake {}

#[async_trait]
impl shoal_api_backend::Trust for Fake {
    fn policies(&self) -> shoal_api_types::trust::Policies {
        Default::default()
    }
    fn validate(&self, _: &str) -> Result<()> {
        Ok(())
    }
    async fn verify(
        &self,
        _: shoal_api_types::trust::VerifyRequest,
        _: Option<shoal_api_types::auth::AuthConfig>,
    ) -> Result<shoal_api_types::trust::Verdict> {
        Ok(Default::default())
    }
}

#[async_trait]
impl ClusterSettings for Fake {
    async fn inspect(&self) -> Result<swarm::Cluster> {
        Err(no_swarm())
    }
    async fn update(&self, _: UpdateSwarm, _: swarm::Spec) -> Result<()> {
        Ok(())
    }
    async fn join_token(&self, _: swarm::JoinTokenRequest) -> Result<String> {
        Err(no_swarm())
    }
    async fn set_trust_policy(&self, _: String) -> Result<()> {
        Err(no_swarm())
    }
    async fn unlock_key(&self) -> Result<swarm::UnlockKeyResponse> {
        Err(no_swarm())
    }
}

#[async_trait]
impl Nodes for Fake {
    async fn nodes(&self, _: Filters) -> Result<Vec<swarm::Node>> {
        Ok(decode_value(golden("node_list")).unwrap())
    }
    async fn node(&self, id: &str) -> Result<swarm::Node> {
        Err(Error::not_found(format!("node {id} not found")))
    }
    async fn update_node(&self, _: &str, _: u64, _: swarm::NodeSpec) -> Result<()> {
        Ok(())
    }
    async fn remove_node(&self, _: &str, _: bool) -> Result<()> {
        Ok(())
    }
}

#[async_trait]
impl Services for Fake {
    async fn services(&self, _: Filters, _: bool) -> Result<Vec<swarm::Service>> {
        Ok(Vec::new())
    }
    async fn service(&self, id: &str, _: bool) -> Result<swarm::Service> {
        Err(Error::not_found(format!("service {id} not found")))
    }
    async fn create_service(
        &self,
        spec: swarm::ServiceSpec,
        registry_auth: String,
        _: bool,
    ) -> Result<swarm::ServiceCreateResponse> {
        // Says what arrived.
        Ok(swarm::ServiceCreateResponse {
            id: spec.name,
            warnings: vec![registry_auth, format!("{:?}", spec.mode.replicated_job.is_some())].into(),
        })
    }
    async fn update_service(
        &self,
        _: &str,
        _: UpdateService,
        _: swarm::ServiceSpec,
    ) -> Result<swarm::ServiceUpdateResponse> {
        Err(Error::system(
            "rpc error: code = Unknown desc = update out of sequence",
        ))
    }
    async fn explain_service(&self, _: &str) -> Result<swarm::ServiceExplanation> {
        Ok(Default::default())
    }
    async fn remove_service(&self, _: &str) -> Result<()> {
        Ok(())
    }
}

#[async_trait]
impl ServiceActions for Fake {
    async fn run_job(&self, _: &str, _: bool) -> Result<swarm::JobRun> {
        Ok(Default::default())
    }
    async fn rebalance_service(&self, _: &str, _: swarm::RebalanceRequest) -> Result<swarm::RebalancePlan> {
        Ok(Default::default())
    }
}

#[async_trait]
impl Tasks for Fake {
    async fn tasks(&self, _: Filters) -> Result<Vec<swarm::Task>> {
        Ok(Vec::new())
    }
    async fn task(&self, id: &str) -> Result<swarm::Task> {
        Err(Error::not_found(format!("task {id} not found")))
    }
}

#[async_trait]
impl TaskLogs for Fake {
    async fn service_logs(&self, _: &str, options: Logs) -> Result<LogStream> {
        Containers::logs(self, "echo", options).await
    }
    async fn task_logs(&self, _: &str, options: Logs) -> Result<LogStream> {
        Containers::logs(self, "echo", options).await
    }
}

#[async_trait]
impl ClusterNetworks for Fake {
    async fn networks(&self, _: Filters) -> Result<Vec<Network>> {
        Err(no_swarm())
    }
    async fn network(&self, _: &str, _: bool) -> Result<Network> {
        Err(no_swarm())
    }
    async fn create_network(&self, _: NetworkCreateRequest) -> Result<NetworkCreateResponse> {
        Err(no_swarm())
    }
    async fn update_network(
        &self,
        _: &str,
        _: shoal_api_types::network::NetworkUpdateRequest,
    ) -> Result<shoal_api_types::network::NetworkUpdateResponse> {
        Err(no_swarm())
    }
    async fn remove_network(&self, _: &str) -> Result<()> {
        Err(no_swarm())
    }
}

#[async_trait]
impl NetworkDoctor for Fake {
    async fn examine_networks(&self) -> Result<Vec<Examined>> {
        Err(no_swarm())
    }
}

#[async_trait]
impl Secrets for Fake {
    async fn secrets(&self, _: Filters) -> Result<Vec<swarm::Secret>> {
        Err(no_swarm())
    }
    async fn secret(&self, _: &str) -> Result<swarm::Secret> {
        Err(no_swarm())
    }
    async fn create_secret(&self, _: swarm::SecretSpec) -> Result<String> {
        Err(no_swarm())
    }
    async fn update_secret(&self, _: &str, _: u64, _: swarm::SecretSpec) -> Result<()> {
        Err(no_swarm())
    }
    async fn remove_secret(&self, _: &str) -> Result<()> {
        Err(no_swarm())
    }
}

#[async_trait]
impl Configs for Fake {
    async fn configs(&self, _: Filters) -> Result<Vec<swarm::Config>> {
        Err(no_swarm())
    }
    async fn config(&self, _: &str) -> Result<swarm::Config> {
        Err(no_swarm())
    }
    async fn create_config(&self, _: swarm::ConfigSpec) -> Result<String> {
        Err(no_swarm())
    }
    async fn update_config(&self, _: &str, _: u64, _: swarm::ConfigSpec) -> Result<()> {
        Err(no_swarm())
    }
    async fn remove_config(&self, _: &str) -> Result<()> {
        Err(no_swarm())
    }
}
