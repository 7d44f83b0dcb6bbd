//! The resources that a build may use, and the gRPC services over them.

use super::agent::Agent;
use super::call::{CHUNK_BYTES, Call};
use super::files::Directory;
use super::layout::Layout;
use super::output::Sink;
use crate::credentials;
use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::TryStreamExt;
use http::{HeaderMap, HeaderValue};
use shoal_api_buildkit::content::content_server::Content;
use shoal_api_buildkit::content::{
    Info, InfoRequest, InfoResponse, ReadContentRequest, ReadContentResponse, WriteContentRequest,
    WriteContentResponse,
};
use shoal_api_buildkit::files::Packet;
use shoal_api_buildkit::filesync::auth_server::Auth;
use shoal_api_buildkit::filesync::file_send_server::FileSend;
use shoal_api_buildkit::filesync::file_sync_server::FileSync;
use shoal_api_buildkit::filesync::{CredentialsRequest, CredentialsResponse};
use shoal_api_buildkit::secrets::secrets_server::Secrets;
use shoal_api_buildkit::secrets::{GetSecretRequest, GetSecretResponse};
use shoal_api_buildkit::ssh::ssh_server::Ssh;
use shoal_api_buildkit::ssh::{CheckAgentRequest, CheckAgentResponse};
use shoal_api_buildkit::upload::upload_server::Upload;
use shoal_api_buildkit::{filesync, ssh, upload};
use shoal_node_core_build::Patterns;
use std::collections::BTreeMap;
use std::io::SeekFrom;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use tokio_util::io::ReaderStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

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

#[tonic::async_trait]
impl FileSync for Offer {
    async fn diff_copy(&self, request: Request<Streaming<Packet>>) -> Reply<BoxStream<Packet>> {
        let directory = offered(&self.directories, &metadata(&request, "dir-name").concat())?.clone();
        let wanted = metadata(&request, "followpaths");
        let ignored = Patterns::new(&metadata(&request, "exclude-patterns"))
            .map_err(|why| Status::invalid_argument(why.to_string()))?;
        Ok(Call::serve(request, move |call| {
            directory.send(&directory.list(&wanted, ignored)?, call)
        }))
    }
}

#[tonic::async_trait]
impl Upload for Offer {
    async fn pull(
        &self,
        _: Request<Streaming<upload::BytesMessage>>,
    ) -> Reply<BoxStream<upload::BytesMessage>> {
        let start = self
            .piped
            .clone()
            .ok_or_else(|| Status::not_found("the context is not on standard input"))?;
        let whole = AsyncReadExt::chain(std::io::Cursor::new(start), tokio::io::stdin());
        let chunks =
            ReaderStream::with_capacity(whole, CHUNK_BYTES).map_ok(|data| upload::BytesMessage { data });
        Ok(Response::new(Box::pin(chunks.map_err(Status::from))))
    }
}

#[tonic::async_trait]
impl FileSend for Offer {
    async fn diff_copy(
        &self,
        request: Request<Streaming<filesync::BytesMessage>>,
    ) -> Reply<BoxStream<filesync::BytesMessage>> {
        let sink = offered(
            &self.sinks,
            &metadata(&request, "buildkit-attachable-exporter-id").concat(),
        )?
        .clone();
        Ok(Call::serve(request, move |call| {
            sink.receive(call).with_context(|| match &sink {
                Sink::Stdout => "could not write to standard output".into(),
                Sink::File(path) | Sink::Directory(path) => format!("could not write {path}"),
            })
        }))
    }
}

impl Offer {
    fn layout<T>(&self, request: &Request<T>) -> Result<&Layout, Status> {
        offered(
            &self.layouts,
            &metadata(request, "buildkit-attachable-store-id").concat(),
        )
    }
}

#[tonic::async_trait]
impl Content for Offer {
    async fn info(&self, request: Request<InfoRequest>) -> Reply<InfoResponse> {
        let digest = request.get_ref().digest.clone();
        let size = self.layout(&request)?.blob(&digest)?.metadata()?.len() as i64;
        Ok(Response::new(InfoResponse {
            info: Some(Info {
                digest,
                size,
                ..Info::default()
            }),
        }))
    }

    async fn read(&self, request: Request<ReadContentRequest>) -> Reply<BoxStream<ReadContentResponse>> {
        let layout = self.layout(&request)?;
        let ReadContentRequest {
            digest,
            mut offset,
            size,
        } = request.into_inner();
        let mut blob = tokio::fs::File::open(layout.blob(&digest)?).await?;
        blob.seek(SeekFrom::Start(offset as u64)).await?;
        let blob = blob.take(if size > 0 { size as u64 } else { u64::MAX });
        let chunks = ReaderStream::with_capacity(blob, CHUNK_BYTES).map_ok(move |data| {
            let chunk = ReadContentResponse { offset, data };
            offset += chunk.data.len() as i64;
            chunk
        });
        Ok(Response::new(Box::pin(chunks.map_err(Status::from))))
    }

    async fn write(
        &self,
        request: Request<Streaming<WriteContentRequest>>,
    ) -> Reply<BoxStream<WriteContentResponse>> {
        let layout = self.layout(&request)?.clone();
        Ok(Call::serve(request, move |call| {
            layout
                .receive(call)
                .with_context(|| format!("could not write to {}", layout.path.display()))
        }))
    }
}

#[tonic::async_trait]
impl Ssh for Offer {
    async fn check_agent(&self, request: Request<CheckAgentRequest>) -> Reply<CheckAgentResponse> {
        offered(&self.agents, &request.get_ref().id)?;
        Ok(Response::new(CheckAgentResponse {}))
    }

    async fn forward_agent(
        &self,
        request: Request<Streaming<ssh::BytesMessage>>,
    ) -> Reply<BoxStream<ssh::BytesMessage>> {
        let agent = offered(&self.agents, &metadata(&request, "buildkit.ssh.id").concat())?;
        let (from_agent, mut to_agent) = tokio::io::split(agent.connect().await?);
        let mut messages = request.into_inner();
        shoal_node_spawn::spawn(async move {
            while let Ok(Some(message)) = messages.message().await
                && to_agent.write_all(&message.data).await.is_ok()
            {}
            let _ = to_agent.shutdown().await;
        });
        let responses = ReaderStream::new(from_agent).map_ok(|data| ssh::BytesMessage { data });
        Ok(Response::new(Box::pin(responses.map_err(Status::from))))
    }
}

#[tonic::async_trait]
impl Secrets for Offer {
    async fn get_secret(&self, request: Request<GetSecretRequest>) -> Reply<GetSecretResponse> {
        let data = offered(&self.secrets, &request.get_ref().id)?.clone();
        Ok(Response::new(GetSecretResponse { data }))
    }
}

#[tonic::async_trait]
impl Auth for Offer {
    async fn credentials(&self, request: Request<CredentialsRequest>) -> Reply<CredentialsResponse> {
        let registry = credentials::key(&request.get_ref().host);
        let login = shoal_node_spawn::spawn_blocking(move || credentials::find(&registry)).await;
        let login = login.ok().flatten().unwrap_or_default();
        let (username, secret) = match login.identity.is_empty() {
            true => (login.username, login.password),
            false => (String::new(), login.identity),
        };
        Ok(Response::new(CredentialsResponse { username, secret }))
    }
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
