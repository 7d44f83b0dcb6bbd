//! The gRPC services that the daemon calls during a build. It reaches only what the flags have put into the [`Offer`], and
//! the registry logins.

mod agent;
mod call;
mod files;
mod layout;
mod offer;
mod output;

pub use agent::Agent;
pub use files::Directory;
pub use layout::Layout;
pub use offer::Offer;
pub use output::Sink;

use anyhow::Result;
use http::{HeaderMap, HeaderValue};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use layout::hex;
use sha2::{Digest, Sha256};
use shoal_api_buildkit::content::content_server::ContentServer;
use shoal_api_buildkit::filesync::{
    auth_server::AuthServer, file_send_server::FileSendServer, file_sync_server::FileSyncServer,
};
use shoal_api_buildkit::secrets::secrets_server::SecretsServer;
use shoal_api_buildkit::ssh::ssh_server::SshServer;
use shoal_api_buildkit::upload::upload_server::UploadServer;
use shoal_api_client::Client;
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;

pub type Served = AbortOnDropHandle<hyper::Result<()>>;

const METHODS: [&str; 6] = [
    "/moby.filesync.v1.FileSync/DiffCopy",
    "/moby.filesync.v1.FileSend/DiffCopy",
    "/moby.filesync.v1.Auth/Credentials",
    "/moby.buildkit.secrets.v1.Secrets/GetSecret",
    "/moby.sshforward.v1.SSH/CheckAgent",
    "/moby.sshforward.v1.SSH/ForwardAgent",
];

/// Serves until the result is dropped. A broken session fails the build, which reports it.
pub async fn open(client: &Client, id: &str, offer: Offer) -> Result<Served> {
    // The daemon keeps a copy of the directories under this key, and next time requests only changed files.
    let mut key = Sha256::new_with_prefix(
        std::fs::read("/etc/machine-id").unwrap_or_else(|_| shoal_cli_platform::host_name().into()),
    );
    for directory in offer.directories.values() {
        if let Directory::Disk(path, _) = directory {
            key.update(path.as_os_str().as_encoded_bytes());
        }
    }
    let mut headers = HeaderMap::new();
    headers.insert("x-docker-expose-session-uuid", id.parse()?);
    headers.insert("x-docker-expose-session-sharedkey", hex(key).parse()?);
    for method in METHODS {
        headers.append(
            "x-docker-expose-session-grpc-method",
            HeaderValue::from_static(method),
        );
    }
    let connection = TokioIo::new(client.http2("/session", headers).await?);
    let offer = Arc::new(offer);
    let routes = Routes::new(FileSyncServer::from_arc(offer.clone()))
        .add_service(UploadServer::from_arc(offer.clone()))
        .add_service(FileSendServer::from_arc(offer.clone()))
        .add_service(ContentServer::from_arc(offer.clone()))
        .add_service(AuthServer::from_arc(offer.clone()))
        .add_service(SecretsServer::from_arc(offer.clone()))
        .add_service(SshServer::from_arc(offer));
    let mut http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    // The patterns of `.dockerignore` arrive as headers.
    http.max_header_list_size(4 << 20);
    let served = http.serve_connection(connection, TowerToHyperService::new(routes.prepare()));
    Ok(AbortOnDropHandle::new(shoal_node_spawn::spawn(served)))
}
