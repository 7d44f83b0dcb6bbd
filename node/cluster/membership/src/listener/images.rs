//! The service Images: identifies the caller and delegates to this node's [`ImageSource`].

use shoal_api_wire::images::images_server::{Images, ImagesServer};
use shoal_api_wire::images::{
    CacheMountRequest, FindCacheMountResponse, FindStepRequest, FindStepResponse, MeetRequest, MeetResponse,
    ReadDeltaRequest, ReadRequest, ResolveRequest, ResolveResponse,
};
use shoal_api_wire::pieces;
use shoal_node_agent::{BlobPieces, BuildCache, ImageAccess, ImageCaller, ImageSource};
use shoal_node_drivers_certs::Peer;
use shoal_node_manager::Manager;
use shoal_node_manager::serve::ServerState;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Extensions, Request, Response, Status};

/// The service as it is mounted: blobs bypass the codec of the other calls.
#[derive(Clone)]
pub struct ImagesEndpoint {
    service: Service,
    others: ImagesServer<Service>,
}

impl ImagesEndpoint {
    pub fn new(state: Arc<ServerState>, images: Arc<dyn ImageSource>) -> Self {
        let service = Service { state, images };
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
            let mut blob_request = Request::new(body);
            if let Some(peer) = head.extensions.get::<Peer>() {
                blob_request.extensions_mut().insert(peer.clone());
            }
            Ok(match service.blob(blob_request).await {
                Ok(blob) => pieces::answer(blob),
                Err(status) => status.into_http(),
            })
        })
    }
}

#[derive(Clone)]
pub struct Service {
    state: Arc<ServerState>,
    images: Arc<dyn ImageSource>,
}

impl Service {
    fn caller(&self, extensions: &Extensions) -> Result<ImageCaller, Status> {
        let identity = self.state.caller(extensions)?;
        let is_listed = |manager: Arc<Manager>| manager.ledger.state().node(&identity.node).is_some();
        Ok(ImageCaller {
            is_member: self.images.knows(&identity.node) || self.state.manager().is_ok_and(is_listed),
            node: identity.node,
            role: identity.role,
        })
    }

    async fn authorize(
        &self,
        extensions: &Extensions,
        access: ImageAccess<'_>,
    ) -> Result<ImageCaller, Status> {
        let caller = self.caller(extensions)?;
        self.images.authorize(&caller, access).await?;
        Ok(caller)
    }

    async fn build_cache(&self, extensions: &Extensions) -> Result<Arc<dyn BuildCache>, Status> {
        self.authorize(extensions, ImageAccess::Any).await?;
        let cache = self.images.build_cache();
        cache.ok_or_else(|| Status::unimplemented("this node does not share its build cache"))
    }

    async fn blob(&self, request: Request<Body>) -> Result<BlobPieces, Status> {
        let caller = self.caller(request.extensions())?;
        let request = pieces::request(request.into_inner()).await?;
        self.images
            .authorize(&caller, ImageAccess::Blob(&request.digest))
            .await?;
        self.images.read(request).await
    }
}

#[tonic::async_trait]
impl Images for Service {
    type ReadStream = BlobPieces;
    type ReadDeltaStream = BlobPieces;
    type ReadCacheMountStream = BlobPieces;

    async fn resolve(&self, request: Request<ResolveRequest>) -> Result<Response<ResolveResponse>, Status> {
        let access = ImageAccess::Image(&request.get_ref().name);
        let caller = self.authorize(request.extensions(), access).await?;
        let response = self.images.resolve(request.into_inner()).await?;
        if let Some(offer) = &response.offer {
            self.images.offered(&caller, offer);
        }
        Ok(Response::new(response))
    }

    async fn meet(&self, request: Request<MeetRequest>) -> Result<Response<MeetResponse>, Status> {
        let caller = self.authorize(request.extensions(), ImageAccess::Any).await?;
        self.images
            .meet(caller.node.as_str(), request.into_inner())
            .await
            .map(Response::new)
    }

    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let access = ImageAccess::Blob(&request.get_ref().digest);
        self.authorize(request.extensions(), access).await?;
        self.images.read(request.into_inner()).await.map(Response::new)
    }

    async fn read_delta(&self, request: Request<ReadDeltaRequest>) -> Result<Response<BlobPieces>, Status> {
        // A delta also reveals parts of its base.
        let base = Some(&request.get_ref().base).filter(|base| !base.is_empty());
        for blob in base.into_iter().chain([&request.get_ref().digest]) {
            self.authorize(request.extensions(), ImageAccess::Blob(blob))
                .await?;
        }
        self.images
            .read_delta(request.into_inner())
            .await
            .map(Response::new)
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
