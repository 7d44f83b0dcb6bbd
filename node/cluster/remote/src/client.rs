//! Calls to one node's engine, each on a connection of its own.

use futures_util::{StreamExt, TryStreamExt};
use http::{Method, Request, header};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_api_backend::{BoxStream, Bytes, Class, ClusterNode, Duplex, Engines, Error, Result};
use shoal_api_http::{Body, escaped, whole};
use shoal_api_types::{Filters, Timestamp};
use std::sync::Arc;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;

/// One object of a stream of JSON lines.
const LINE_BYTES_MAX: usize = 4 << 20;

#[derive(Clone)]
pub(crate) struct Client {
    engines: Arc<dyn Engines>,
    pub node: ClusterNode,
}

impl Client {
    pub fn is_restricted(&self) -> bool {
        self.engines.is_restricted(&self.node.id)
    }

    pub fn new(engines: &Arc<dyn Engines>, node: ClusterNode) -> Self {
        Self {
            engines: engines.clone(),
            node,
        }
    }

    pub async fn named(engines: &Arc<dyn Engines>, name: &str) -> Result<Self> {
        let node = engines.nodes(&[name]).await?.pop();
        let node = node.ok_or_else(|| Error::not_found(format!("node {name} not found")))?;
        Ok(Self::new(engines, node))
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        json(self.call(Method::GET, path).await?).await
    }

    /// None where the engine answers 404.
    pub async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>> {
        match self.get(path).await {
            Err(error) if error.class == Class::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    pub async fn call(&self, method: Method, path: &str) -> Result<Body> {
        self.send(request(method, path, Body::empty())?).await
    }

    pub async fn post(&self, path: &str, value: &impl Serialize) -> Result<Body> {
        let text = serde_json::to_vec(value).map_err(Error::internal)?;
        let mut request = request(Method::POST, path, text.into())?;
        request.headers_mut().insert(
            header::CONTENT_TYPE,
            header::HeaderValue::from_static("application/json"),
        );
        self.send(request).await
    }

    pub async fn upload(&self, method: Method, path: &str, tar: Body) -> Result<Body> {
        self.send(request(method, path, tar)?).await
    }

    async fn send(&self, request: Request<Body>) -> Result<Body> {
        let connection = self.engines.connect(&self.node).await?;
        match shoal_api_http::call(connection, request, broken).await {
            Ok(response) => {
                // The body may become an upload to another node, which is not to blame.
                let node = self.node.name.clone();
                let ended = move |e| format!("node {node} stopped sending: {e}");
                Ok(Body::from_stream(
                    response.into_body().into_data_stream().map_err(ended),
                ))
            }
            // Clients match on the beginning of Docker's texts.
            Err(e) => Err(Error::new(e.class, format!("{e} (on node {})", self.node.name)).with_source(e)),
        }
    }
}

/// Sends a stream to the engine at the other end of `connection`, and returns the response as a stream.
pub async fn post(
    connection: Box<dyn Duplex>,
    path: &str,
    query: &[(&str, &str)],
    body: BoxStream<Result<Bytes>>,
) -> Result<BoxStream<Result<Bytes>>> {
    let pairs: Vec<_> = query
        .iter()
        .map(|(key, value)| format!("{key}={}", escaped(value)))
        .collect();
    let request = request(
        Method::POST,
        &format!("{path}?{}", pairs.join("&")),
        Body::from_stream(body),
    )?;
    let response = shoal_api_http::call(connection, request, broken).await?;
    Ok(Box::pin(
        response.into_body().into_data_stream().map_err(unreadable),
    ))
}

fn broken(why: std::io::Error) -> Error {
    Error::from_source(Class::Unavailable, why).context("the connection was lost")
}

pub(crate) fn request(method: Method, path: &str, body: Body) -> Result<Request<Body>> {
    let request = Request::builder().method(method).uri(path).body(body);
    request.map_err(|e| Error::invalid(format!("invalid request for {path}: {e}")).with_source(e))
}

pub(crate) async fn json<T: DeserializeOwned>(body: Body) -> Result<T> {
    shoal_api_types::decode(&whole(body).await?).map_err(unreadable)
}

pub(crate) fn json_lines<T: DeserializeOwned>(body: Body) -> BoxStream<Result<T>> {
    let bytes = StreamReader::new(body.into_data_stream().map_err(std::io::Error::other));
    let lines = FramedRead::new(bytes, LinesCodec::new_with_max_length(LINE_BYTES_MAX));
    Box::pin(
        lines.map(|line| shoal_api_types::decode(line.map_err(unreadable)?.as_bytes()).map_err(unreadable)),
    )
}

pub(crate) fn unreadable(source: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::from_source(Class::Unavailable, source).context("could not read a node's response")
}

/// As a value in a query.
pub(crate) fn filters_value(filters: &Filters) -> String {
    escaped(&serde_json::json!(filters).to_string())
}

/// As a value in a query; empty for none.
pub(crate) fn time_value(time: Option<Timestamp>) -> String {
    let nanos = time.map(|time| time.unix_nanos().max(0));
    nanos.map_or_else(String::new, |n| {
        format!("{}.{:09}", n / 1_000_000_000, n % 1_000_000_000)
    })
}
