//! This node's images for other nodes of its cluster: who calls is checked here, the rest is the engine's.

use super::ServerState;
use crate::host::{BlobPieces, BuildCache, ImageAccess, ImageCaller};
use crate::manager::Manager;
use shoal_api_wire::images::images_server::{Images, ImagesServer};
use shoal_api_wire::images::{
    CacheMountRequest, FindCacheMountResponse, FindStepRequest, FindStepResponse, MeetRequest, MeetResponse,
    ReadRequest, ResolveRequest, ResolveResponse,
};
use shoal_api_wire::pieces;
use shoal_node_drivers_certs::Peer;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Extensions, Request, Response, Status};

/// The service as it is mounted: blobs go past the codec of the other calls.
#[derive(Clone)]
pub struct ImagesEndpoint {
    service: Service,
    others: ImagesServer<Service>,
}

impl ImagesEndpoint {
    pub fn new(shared: Arc<ServerState>) -> Self {
        let service = Service(shared);
        Self {
            others: ImagesServer::new(service.clone()),
            service,
        }
    }
}

impl NamedService for ImagesEndpoint {
    const NAME: &'static str = <ImagesServer<Service> as NamedService>::NAME;
}

impl tower::Service<http::Request<Body>> for ImagesEndpoint {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != pieces::PATH {
            return Box::pin(self.others.call(request));
        }
        let service = self.service.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let mut asked = Request::new(body);
            if let Some(peer) = head.extensions.get::<Peer>() {
                asked.extensions_mut().insert(peer.clone());
            }
            Ok(match service.blob(asked).await {
                Ok(blob) => pieces::answer(blob),
                Err(status) => status.into_http(),
            })
        })
    }
}

#[derive(Clone)]
pub struct Service(Arc<ServerState>);

type HostImages = Arc<dyn crate::host::Images>;

impl Service {
    fn caller(&self, extensions: &Extensions) -> Result<(HostImages, ImageCaller), Status> {
        let identity = self.0.caller(extensions)?;
        let images = self
            .0
            .images
            .clone()
            .ok_or_else(|| Status::unimplemented("this node has no images to offer"))?;
        let is_listed = |manager: Arc<Manager>| manager.ledger.state().node(&identity.node).is_some();
        let caller = ImageCaller {
            is_member: images.knows(&identity.node) || self.0.manager().is_ok_and(is_listed),
            node: identity.node,
            role: identity.role,
        };
        Ok((images, caller))
    }

    async fn allowed(
        &self,
        extensions: &Extensions,
        access: ImageAccess<'_>,
    ) -> Result<(HostImages, ImageCaller), Status> {
        let (images, caller) = self.caller(extensions)?;
        images.authorize(&caller, access).await?;
        Ok((images, caller))
    }

    async fn build_cache(&self, extensions: &Extensions) -> Result<Arc<dyn BuildCache>, Status> {
        let (images, _) = self.allowed(extensions, ImageAccess::Any).await?;
        images
            .build_cache()
            .ok_or_else(|| Status::unimplemented("this node does not share its build cache"))
    }

    async fn blob(&self, request: Request<Body>) -> Result<BlobPieces, Status> {
        let (images, caller) = self.caller(request.extensions())?;
        let request = pieces::request(request.into_inner()).await?;
        images
            .authorize(&caller, ImageAccess::Blob(&request.digest))
            .await?;
        images.read(request).await
    }
}

#[tonic::async_trait]
impl Images for Service {
    type ReadStream = BlobPieces;
    type ReadCacheMountStream = BlobPieces;

    async fn resolve(&self, request: Request<ResolveRequest>) -> Result<Response<ResolveResponse>, Status> {
        let access = ImageAccess::Image(&request.get_ref().name);
        let (images, caller) = self.allowed(request.extensions(), access).await?;
        let response = images.resolve(request.into_inner()).await?;
        if let Some(offer) = &response.offer {
            images.offered(&caller, offer);
        }
        Ok(Response::new(response))
    }

    async fn meet(&self, request: Request<MeetRequest>) -> Result<Response<MeetResponse>, Status> {
        let (images, caller) = self.allowed(request.extensions(), ImageAccess::Any).await?;
        images
            .meet(caller.node.as_str(), request.into_inner())
            .await
            .map(Response::new)
    }

    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let access = ImageAccess::Blob(&request.get_ref().digest);
        let (images, _) = self.allowed(request.extensions(), access).await?;
        images.read(request.into_inner()).await.map(Response::new)
    }

    async fn find_step(
        &self,
        request: Request<FindStepRequest>,
    ) -> Result<Response<FindStepResponse>, Status> {
        let cache = self.build_cache(request.extensions()).await?;
        Ok(Response::new(cache.find_step(&request.get_ref().key)))
    }

    async fn find_cache_mount(
        &self,
        request: Request<CacheMountRequest>,
    ) -> Result<Response<FindCacheMountResponse>, Status> {
        let cache = self.build_cache(request.extensions()).await?;
        let found = cache.has_mount(&request.get_ref().name);
        Ok(Response::new(FindCacheMountResponse { found }))
    }

    async fn read_cache_mount(
        &self,
        request: Request<CacheMountRequest>,
    ) -> Result<Response<BlobPieces>, Status> {
        let cache = self.build_cache(request.extensions()).await?;
        cache.read_mount(&request.get_ref().name).map(Response::new)
    }
}
