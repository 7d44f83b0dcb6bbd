//! The gRPC services that the daemon calls during a build. It reaches only what the flags have put into the [`Offer`], and
//! the registry logins.

mod files;
mod layout;
mod output;
mod secrets;

pub use files::Directory;
pub use layout::Layout;
pub use output::Sink;
pub use secrets::Agent;

use anyhow::Result;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use sha2::{Digest, Sha256};
use shoal_api_buildkit::content::content_server::ContentServer;
use shoal_api_buildkit::filesync::{
    auth_server::AuthServer, file_send_server::FileSendServer, file_sync_server::FileSyncServer,
};
use shoal_api_buildkit::secrets::secrets_server::SecretsServer;
use shoal_api_buildkit::ssh::ssh_server::SshServer;
use shoal_api_buildkit::upload::upload_server::UploadServer;
use shoal_api_client::Client;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 16;
const METHODS: [&str; 6] = [
    "/moby.filesync.v1.FileSync/DiffCopy",
    "/moby.filesync.v1.FileSend/DiffCopy",
    "/moby.filesync.v1.Auth/Credentials",
    "/moby.buildkit.secrets.v1.Secrets/GetSecret",
    "/moby.sshforward.v1.SSH/CheckAgent",
    "/moby.sshforward.v1.SSH/ForwardAgent",
];

type Reply<T> = Result<Response<T>, Status>;

/// Each map's key is the name that the daemon uses.
#[derive(Default)]
pub struct Offer {
    pub directories: BTreeMap<String, Directory>,
    /// The bytes already read of an archive on standard input.
    pub piped: Option<Vec<u8>>,
    pub secrets: BTreeMap<String, Bytes>,
    pub agents: BTreeMap<String, Agent>,
    pub sinks: BTreeMap<String, Sink>,
    pub layouts: BTreeMap<String, Layout>,
}

/// Serves until the process ends. A broken session fails the build, which reports it.
pub async fn open(client: &Client, id: &str, offer: Offer) -> Result<()> {
    // The daemon keeps a copy of the directories under this key, and next time requests only changed files.
    let mut key = Sha256::new_with_prefix(std::fs::read("/etc/machine-id").unwrap_or_default());
    for directory in offer.directories.values() {
        if let Directory::Disk(path) = directory {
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
    tokio::spawn(http.serve_connection(connection, TowerToHyperService::new(routes.prepare())));
    Ok(())
}

fn hex(hash: Sha256) -> String {
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn metadata<T>(request: &Request<T>, key: &str) -> Vec<String> {
    let headers: &HeaderMap = request.metadata().as_ref();
    let is_encoded = headers.contains_key(format!("{key}-encoded"));
    let decode = |value: &HeaderValue| match String::from_utf8_lossy(value.as_bytes()) {
        text if is_encoded => percent_encoding::percent_decode_str(&text.replace('+', " "))
            .decode_utf8_lossy()
            .into_owned(),
        text => text.into_owned(),
    };
    headers.get_all(key).iter().map(decode).collect()
}

fn offered<'a, T>(all: &'a BTreeMap<String, T>, name: &str) -> Result<&'a T, Status> {
    all.get(name)
        .ok_or_else(|| Status::not_found(format!("the client does not offer {name:?}")))
}

/// Both directions of a streaming call, for a thread that may block.
struct Call<In, Out> {
    requests: Streaming<In>,
    responses: mpsc::Sender<Result<Out, Status>>,
}

impl<In: 'static, Out: Send + 'static> Call<In, Out> {
    fn serve(
        request: Request<Streaming<In>>,
        work: impl FnOnce(&mut Self) -> Result<()> + Send + 'static,
    ) -> Response<BoxStream<Out>> {
        let (responses, stream) = mpsc::channel(CHUNKS_MAX);
        let mut call = Call {
            requests: request.into_inner(),
            responses,
        };
        tokio::task::spawn_blocking(move || {
            if let Err(error) = work(&mut call) {
                // This fails only if the daemon has ended the call.
                let _ = call
                    .responses
                    .blocking_send(Err(Status::unknown(format!("{error:#}"))));
            }
        });
        Response::new(Box::pin(ReceiverStream::new(stream)))
    }

    fn receive(&mut self) -> Result<Option<In>> {
        Ok(tokio::runtime::Handle::current().block_on(self.requests.message())?)
    }

    fn send(&self, response: Out) -> Result<()> {
        self.responses
            .blocking_send(Ok(response))
            .map_err(|_| anyhow::anyhow!("the daemon ended the transfer"))
    }
}
