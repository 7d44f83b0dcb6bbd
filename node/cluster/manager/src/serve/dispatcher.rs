//! Agents' sessions, and what nodes ask for beside them.

use super::{ServerState, to_status};
use crate::control::Control;
use crate::{secret_provider, session};
use shoal_api_wire::dispatcher::dispatcher_server::Dispatcher;
use shoal_api_wire::dispatcher::{
    AttachRequest, AttachResponse, CrossCheckRequest, CrossCheckResponse, DetachRequest, DetachResponse,
    FindRequest, FindResponse, FromAgent, FromManager, GetSecretRequest, GetSecretResponse,
    NeededImagesRequest, NeededImagesResponse, RenewLeasesRequest, RenewLeasesResponse, ReportProxyRequest,
    ReportProxyResponse, ServerCertificateRequest, ServerCertificateResponse, StandbyReports,
    StandbysReported, VolumeNames,
};
use shoal_node_core_cluster::lease;
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_host::task::volumes;
use shoal_raft_objects::{AttachedContainer, StandbyReport, codec};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Messages to one agent under way.
const QUEUE: usize = 16;

pub struct Service(pub Arc<ServerState>);

#[tonic::async_trait]
impl Dispatcher for Service {
    type SessionStream = ReceiverStream<Result<FromManager, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<FromAgent>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        // A session is always that of the node that the certificate names.
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let addr = ServerState::addr(request.extensions())
            .map(|a| a.ip().to_string())
            .unwrap_or_default();
        let (out, messages) = mpsc::channel(QUEUE);
        shoal_node_spawn::spawn(session::run(manager, caller, addr, request.into_inner(), out));
        Ok(Response::new(ReceiverStream::new(messages)))
    }

    async fn cross_check(
        &self,
        request: Request<CrossCheckRequest>,
    ) -> Result<Response<CrossCheckResponse>, Status> {
        let (_, manager) = self.0.known_caller(request.extensions()).await?;
        let nodes: Vec<_> = request.into_inner().nodes.into_iter().map(Into::into).collect();
        let connected = manager.witnesses.cross_check(&nodes).await;
        Ok(Response::new(CrossCheckResponse { connected }))
    }

    async fn needed_images(
        &self,
        request: Request<NeededImagesRequest>,
    ) -> Result<Response<NeededImagesResponse>, Status> {
        let (_, manager) = self.0.known_caller(request.extensions()).await?;
        let response = crate::images::needed::respond(&manager.ledger, request.get_ref()).await;
        Ok(Response::new(response.map_err(to_status)?))
    }

    async fn needed_volumes(&self, request: Request<VolumeNames>) -> Result<Response<VolumeNames>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        // "Not needed" is only true of the current state.
        let state = manager.ledger.current().await.map_err(to_status)?;
        let node = state.node(&caller.node);
        let node = node.ok_or_else(|| Status::failed_precondition("the managers do not know this node"))?;
        let bound = shoal_node_core_cluster::volumes::bound_by_path(&state);
        let asked = request.into_inner().names.into_iter();
        let (mut names, others): (Vec<_>, Vec<_>) =
            asked.partition(|name| bound.contains(name) || records::is_displaced(&state, name, &node.id));
        names.extend(volumes::needed(
            state.services().iter().map(|service| &**service),
            node,
            others,
        ));
        Ok(Response::new(VolumeNames { names }))
    }

    async fn renew_leases(
        &self,
        request: Request<RenewLeasesRequest>,
    ) -> Result<Response<RenewLeasesResponse>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        // A stale replica could grant a lease after the leader has begun to wait for its end.
        let state = manager.ledger.current().await.map_err(to_status)?;
        let RenewLeasesRequest { mut task_ids, boot } = request.into_inner();
        session::check_boot(&state, &caller.node, &boot)?;
        task_ids.retain(|task| lease::may_renew(&state, &caller.node, &task.as_str().into()));
        Ok(Response::new(RenewLeasesResponse { task_ids }))
    }

    async fn report_standbys(
        &self,
        request: Request<StandbyReports>,
    ) -> Result<Response<StandbysReported>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let reports: Vec<StandbyReport> =
            codec::decode(&request.get_ref().reports).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let control = Control { manager };
        for report in &reports {
            control
                .store_standby_report(&caller.node, report)
                .await
                .map_err(to_status)?;
        }
        Ok(Response::new(StandbysReported {}))
    }

    async fn report_proxy(
        &self,
        request: Request<ReportProxyRequest>,
    ) -> Result<Response<ReportProxyResponse>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let report =
            codec::decode(&request.get_ref().report).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let control = Control { manager };
        control
            .store_proxy_report(&caller.node, &report)
            .await
            .map_err(to_status)?;
        Ok(Response::new(ReportProxyResponse {}))
    }

    async fn get_secret(
        &self,
        request: Request<GetSecretRequest>,
    ) -> Result<Response<GetSecretResponse>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let GetSecretRequest { task_id, secret_id } = request.into_inner();
        let state = manager.ledger.current().await.map_err(to_status)?;
        let value = secret_provider::get(
            &manager.plugins,
            &state,
            &caller.node,
            &task_id.into(),
            &secret_id.into(),
        )
        .await?;
        Ok(Response::new(GetSecretResponse { value: value.into() }))
    }

    async fn issue_server_certificate(
        &self,
        request: Request<ServerCertificateRequest>,
    ) -> Result<Response<ServerCertificateResponse>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let ServerCertificateRequest { csr_pem, names } = request.into_inner();
        let issued = Control { manager }.issue_server_certificate(&caller.node, &csr_pem, &names);
        let certificate_pem = issued.map_err(to_status)?;
        Ok(Response::new(ServerCertificateResponse { certificate_pem }))
    }

    async fn find(&self, request: Request<FindRequest>) -> Result<Response<FindResponse>, Status> {
        let (_, manager) = self.0.known_caller(request.extensions()).await?;
        let asked = request.into_inner().network;
        let network = Control { manager }.find(&asked).await.map_err(to_status)?;
        Ok(Response::new(FindResponse {
            network: encoded(network.as_ref())?,
        }))
    }

    async fn attach(&self, request: Request<AttachRequest>) -> Result<Response<AttachResponse>, Status> {
        // A node attaches its own containers only: it is the one that the certificate names.
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let request = request.into_inner();
        let asked = AttachedContainer {
            network: request.network.into(),
            container: request.container,
            name: request.name,
            aliases: request.aliases,
            address: address(4, &request.address)?,
            address6: address(6, &request.address6)?,
        };
        let attachment = Control { manager }
            .attach(&caller.node, asked)
            .await
            .map_err(to_status)?;
        Ok(Response::new(AttachResponse {
            attachment: encoded(&attachment)?,
        }))
    }

    async fn detach(&self, request: Request<DetachRequest>) -> Result<Response<DetachResponse>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let request = request.into_inner();
        // A clone knows the original's containers, and finds them stopped.
        session::check_boot(&manager.ledger.state(), &caller.node, &request.boot)?;
        let control = Control { manager };
        control
            .detach(&caller.node, &request.network.into(), &request.container)
            .await
            .map_err(to_status)?;
        Ok(Response::new(DetachResponse {}))
    }
}

/// Empty is none.
fn address<A: std::str::FromStr>(family: u8, text: &str) -> Result<Option<A>, Status> {
    match text {
        "" => Ok(None),
        text => text
            .parse()
            .map(Some)
            .map_err(|_| Status::invalid_argument(format!("invalid IPv{family} address: {text}"))),
    }
}

fn encoded<T: serde::Serialize>(value: &T) -> Result<bytes::Bytes, Status> {
    codec::encode(value)
        .map(Into::into)
        .map_err(|e| Status::internal(e.to_string()))
}
