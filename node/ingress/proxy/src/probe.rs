//! Sends a request of the proxy's own to a task whose health is in doubt.

use crate::backend::{Backend, Class};
use crate::body::Upload;
use crate::health::{Fault, Health};
use futures_util::FutureExt;
use http::header::{HOST, USER_AGENT};
use http::{Request, Version};
use hyper::body::Body;
use shoal_node_ingress_protocol::Limits;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(15);
/// Fills a packet, to reveal a path that drops large ones.
const PADDING_BYTES: usize = 1500;
const BODY_BYTES_MAX: usize = 256 << 10;

static RUNNING: Semaphore = Semaphore::const_new(256);

/// A route of the task's service.
#[derive(Clone)]
pub struct Target {
    pub host: String,
    pub path: String,
    pub https: bool,
}

/// Follows the health of one task.
#[derive(Default)]
pub struct Monitor {
    pub health: Health,
    /// The last requests used HTTP/2, as those of gRPC do without any setting.
    http2: bool,
    probe: Option<JoinHandle<Result<(), Fault>>>,
}

impl Monitor {
    pub fn tick(&mut self, backend: &Backend, target: &Target) {
        // Unconstrained, because one tick may collect more results than a task's budget allows.
        if let Some(probe) = self.probe.take_if(|probe| probe.is_finished()) {
            let result = tokio::task::unconstrained(probe).now_or_never();
            self.health
                .record_probe(result.and_then(Result::ok).unwrap_or(Ok(())));
        }
        let seen = backend.take_seen();
        self.health.observe(seen);
        if seen.requested {
            self.http2 = seen.http2;
        }
        if let Some(needless) = self.probe.take_if(|_| !self.health.is_probing()) {
            needless.abort();
        }
        backend.set_failing(self.health.fault().filter(|_| self.health.is_at_fault()));
        if self.health.needs_probe()
            && let Ok(permit) = RUNNING.try_acquire()
        {
            self.health.begin_probe();
            // A copy, because a reference to the backend would delay its drain.
            let mut copy = Backend::new(backend.address, backend.h2c || self.http2);
            copy.tls = backend.tls;
            let probe = send(copy, target.clone());
            self.probe = Some(tokio::spawn(async move {
                let _permit = permit;
                tokio::time::timeout(TIMEOUT, probe)
                    .await
                    .unwrap_or(Err(Fault::Silent))
            }));
        }
    }
}

async fn send(backend: Backend, Target { host, path, https }: Target) -> Result<(), Fault> {
    let (class, request) = match backend.h2c {
        true => (
            Class::Http2,
            Request::get(format!("http://{host}{path}")).version(Version::HTTP_2),
        ),
        false => (Class::Repeatable, Request::get(path).header(HOST, host)),
    };
    let request = request
        .header(USER_AGENT, "shoal-proxy")
        .header("x-forwarded-proto", if https { "https" } else { "http" })
        .header("x-shoal-padding", "X".repeat(PADDING_BYTES))
        .body(Upload::default())
        .map_err(|_| Fault::Broken)?;
    let connection = backend.connect(class, &Limits::default()).await;
    let mut connection = connection.map_err(|error| Fault::of_connect(&error))?;
    let response = connection
        .send(request)
        .await
        .map_err(|failure| Fault::of_transfer(failure.error()))?;
    if let Some(fault) = Fault::of_status(response.status().as_u16()) {
        return Err(fault);
    }
    let (mut body, mut received) = (response.into_body(), 0);
    // A body without a length may be a stream that is quiet on purpose.
    while body.size_hint().exact().is_some()
        && received < BODY_BYTES_MAX
        && let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await
    {
        let frame = frame.map_err(|error| Fault::of_transfer(&error))?;
        received += frame.data_ref().map_or(0, |data| data.len());
    }
    Ok(())
}
