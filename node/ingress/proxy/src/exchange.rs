//! The record of one request. Dropping it counts and logs the request and releases its backend, however it ended.

use crate::backend::{Backend, Connection};
use crate::client::Client;
use crate::health::Fault;
use crate::log::Line;
use crate::rules::Visit;
use crate::service::Service;
use crate::table::Table;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, Uri, Version};
use shoal_node_ingress_protocol::{AccessLog, DURATION_BOUNDS_MS};
use std::error::Error;
use std::hash::Hash;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// By convention, the status of a request whose connection ended before the response.
const ABANDONED: u16 = 499;
/// A client that leaves sooner has not given up on the task.
const GAVE_UP_AFTER: Duration = Duration::from_secs(2);
const FIELD_BYTES_MAX: usize = 1024;

pub struct Exchange {
    pub client: Arc<Client>,
    pub admitted: bool,
    /// Differs from the connection's behind a trusted proxy.
    pub address: IpAddr,
    pub method: Method,
    pub uri: Uri,
    pub version: Version,
    pub authority: HeaderValue,
    pub started: Instant,
    pub service: Option<Arc<Service>>,
    /// `None` on a route without rules.
    pub visit: Option<Box<Visit>>,
    pub backend: Option<Arc<Backend>>,
    pub connection: Option<Connection>,
    /// The backend of the last attempt.
    pub tried: Option<SocketAddr>,
    pub retries: u64,
    pub sent_bytes: u64,
    pub error: Option<String>,
    pub cut_short: bool,
    response: Option<(StatusCode, Duration)>,
    access_log: AccessLog,
}

impl Exchange {
    pub fn begin(client: &Arc<Client>, head: &Parts, table: &Table) -> Box<Self> {
        Box::new(Self {
            client: client.clone(),
            admitted: client.begin_request(&table.limits),
            address: client.address,
            method: head.method.clone(),
            uri: head.uri.clone(),
            version: head.version,
            authority: HeaderValue::from_static(""),
            started: Instant::now(),
            service: None,
            visit: None,
            backend: None,
            connection: None,
            tried: None,
            retries: 0,
            sent_bytes: 0,
            error: None,
            cut_short: false,
            response: None,
            access_log: table.access_log,
        })
    }

    pub fn set_service(&mut self, service: &Arc<Service>) {
        service.counters.own().active += 1;
        if let Some(earlier) = self.service.replace(service.clone()) {
            earlier.counters.own().active -= 1;
        }
    }

    pub fn set_status(&mut self, status: StatusCode) {
        self.response = Some((status, self.started.elapsed()));
    }

    pub fn set_error(&mut self, error: &(dyn Error + 'static)) {
        let causes = std::iter::successors(Some(error), |&error| error.source());
        self.error = Some(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "));
    }

    /// The task's whole response has been read, so its connection can serve another request.
    pub fn complete(&mut self) {
        if let (Some(backend), Some(connection)) = (&self.backend, self.connection.take()) {
            backend.keep(connection);
            match self
                .response
                .and_then(|(status, _)| Fault::of_status(status.as_u16()))
            {
                Some(fault) => self.record_fault(fault),
                None => self.record_success(),
            }
        }
    }

    pub fn record_success(&self) {
        if let (Some(backend), Some(service)) = (&self.backend, &self.service) {
            service.urls.record_success(self.url());
            backend.seen.own().succeed();
        }
    }

    pub fn record_fault(&self, fault: Fault) {
        if let (Some(backend), Some(service)) = (&self.backend, &self.service) {
            let is_expected = service.urls.record_failure(self.url());
            backend.seen.own().fail(fault, is_expected);
        }
    }

    fn url(&self) -> impl Hash {
        let asks_login = self.visit.as_ref().is_some_and(|visit| visit.asks_login);
        let target = self.uri.path_and_query().map(|target| target.as_str());
        (&self.method, self.authority.as_bytes(), target, asks_login)
    }

    fn log(&self, status: u16) {
        let field = |bytes| String::from_utf8_lossy(<[u8]>::get(bytes, ..FIELD_BYTES_MAX).unwrap_or(bytes));
        self.client.shared.log.write(&Line {
            client: self.address,
            method: field(self.method.as_str().as_bytes()),
            host: field(self.authority.as_bytes()),
            path: field(self.uri.path().as_bytes()),
            protocol: format_args!("{:?}", self.version),
            tls: self.client.server_name.get().is_some(),
            status,
            bytes: self.sent_bytes,
            duration_ms: self.started.elapsed().as_micros() as f64 / 1000.0,
            service: self.service.as_ref().map(|service| &*service.name),
            backend: self.tried,
            retries: self.retries,
            error: self.error.as_deref(),
        });
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.client.end_request();
        let (status, wait) = match self.response {
            Some((status, wait)) => (status.as_u16(), wait),
            None => (ABANDONED, self.started.elapsed()),
        };
        if self.response.is_none()
            && wait >= GAVE_UP_AFTER
            && self.error.is_none()
            && !self.client.is_stalled()
        {
            self.record_fault(Fault::Silent);
        }
        if let Some(service) = &self.service {
            let wait_us = wait.as_micros() as u64;
            let mut counters = service.counters.own();
            counters.active -= 1;
            counters.responses[usize::from(status / 100).min(5) - 1] += 1;
            counters.durations[DURATION_BOUNDS_MS.partition_point(|bound| bound * 1000 < wait_us)] += 1;
            counters.duration_us += wait_us;
            counters.sent_bytes += self.sent_bytes;
            counters.retries += self.retries;
        } else {
            self.client.shared.unrouted.fetch_add(1, Relaxed);
        }
        let failed = status >= 500 || self.cut_short || (status == ABANDONED && self.error.is_some());
        if self.access_log == AccessLog::All || (self.access_log == AccessLog::Errors && failed) {
            self.log(status);
        }
    }
}
