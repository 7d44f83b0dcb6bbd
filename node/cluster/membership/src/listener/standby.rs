//! The service Standby: identifies the caller and delegates to this node's [`StandbyHost`].

use shoal_api_wire::standby::standby_server::Standby;
use shoal_api_wire::standby::{CopyId, Frame, LeaseRenewed};
use shoal_node_agent::{StandbyFrames, StandbyHost};
use shoal_node_manager::serve::ServerState;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

pub struct Service {
    pub state: Arc<ServerState>,
    pub host: Arc<dyn StandbyHost>,
}

#[tonic::async_trait]
impl Standby for Service {
    type SendPointStream = StandbyFrames;

    async fn send_point(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<StandbyFrames>, Status> {
        let caller = self.state.caller(request.extensions())?.node;
        self.host
            .receive_point(caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn renew_lease(&self, request: Request<CopyId>) -> Result<Response<LeaseRenewed>, Status> {
        let caller = self.state.caller(request.extensions())?.node;
        self.host.renew_lease(caller, request.into_inner())?;
        Ok(Response::new(LeaseRenewed {}))
    }
}
