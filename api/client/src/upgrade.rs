//! Calls that take their connection over.

use crate::connect::Duplex;
use crate::error::Result;
use crate::request::{Body, Client};
use http::header::{CONNECTION, UPGRADE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use hyper_util::rt::TokioIo;

const END_FRAME: &str = "x-shoal-end-frame";

/// The streams of a container or an exec.
pub struct Attachment {
    pub stream: Box<dyn Duplex>,
    /// The output is in frames, also with a terminal, and is complete only after a frame of stream 4. False with
    /// dockerd and releases before 0.5.0.
    pub has_end_frame: bool,
}

impl Client {
    /// Attaches to a container, or starts an exec.
    pub async fn attach(&self, path: &str, body: Body) -> Result<Attachment> {
        let mut headers = HeaderMap::new();
        headers.insert(END_FRAME, HeaderValue::from_static("1"));
        let (headers, stream) = self.upgrade("tcp", path, body, headers).await?;
        Ok(Attachment {
            stream,
            has_end_frame: headers.contains_key(END_FRAME),
        })
    }

    /// Takes the connection over, and returns it with the response's headers.
    pub async fn hijack(&self, path: &str, body: Body) -> Result<(HeaderMap, Box<dyn Duplex>)> {
        self.upgrade("tcp", path, body, HeaderMap::new()).await
    }

    /// Takes the connection over for HTTP/2, as BuildKit's routes need.
    pub async fn http2(&self, path: &str, headers: HeaderMap) -> Result<Box<dyn Duplex>> {
        Ok(self.upgrade("h2c", path, Body::Empty, headers).await?.1)
    }

    async fn upgrade(
        &self,
        protocol: &'static str,
        path: &str,
        body: Body,
        mut headers: HeaderMap,
    ) -> Result<(HeaderMap, Box<dyn Duplex>)> {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static(protocol));
        let response = self
            .send(Method::POST, &self.versioned(path), body, headers, None)
            .await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(Self::refused(response).await);
        }
        let headers = response.headers().clone();
        let upgraded = hyper::upgrade::on(response).await?;
        Ok((headers, Box::new(TokioIo::new(upgraded))))
    }
}
