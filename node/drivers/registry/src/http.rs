//! The HTTP client: certificates checked, or not for registries that were named insecure; directly or through a proxy.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HeaderValue, PROXY_AUTHORIZATION, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::ClientConfig;
use shoal_api_tls::{authorities, provider};
use shoal_node_core_image::{Error, Result};

use super::Proxies;
use super::certs::{self, Certificates};
use super::config::RegistryConfig;
use super::connect::Connector;
use super::endpoints::KEPT;
use super::{errors, location};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Connections to one host that wait for more to do.
const IDLE_MAX: usize = 8;
/// Of one read, and so of a response's headers. Each download has several such buffers in flight.
const BUFFER_BYTES_MAX: usize = 128 << 10;
/// The longest wait that a busy server may ask for.
const PATIENCE_MAX: Duration = Duration::from_secs(30);
/// Some gateways turn those away who do not say what they are.
const OWN_NAME: &str = concat!("shoal/", env!("CARGO_PKG_VERSION"));

/// What a request carries.
pub(crate) type Outgoing = UnsyncBoxBody<Bytes, std::io::Error>;

/// A body that is there already.
pub(crate) fn full(bytes: impl Into<Bytes>) -> Outgoing {
    Full::new(bytes.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

type Through = Client<HttpsConnector<Connector>, Outgoing>;

/// Connections to one registry, and to where it sends us.
#[derive(Debug, Clone)]
pub(crate) struct Http {
    client: Through,
    /// For others than the registry itself, if it is shown who we are: redirects and token servers are not.
    elsewhere: Option<Through>,
    /// The registry.
    home: http::Uri,
    /// Without TLS will do, or with any certificate.
    pub insecure: bool,
    pub tries: Tries,
    proxies: Arc<Proxies>,
    answer_timeout: Duration,
    user_agent: HeaderValue,
}

/// How often something is asked for that fails in a way that may pass.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tries {
    pub max: u32,
    /// Before the second; grows with each.
    delay: Duration,
}

impl Tries {
    /// For a server that is not the only one to ask.
    pub fn few(self) -> Tries {
        Tries {
            max: self.max.min(2),
            ..self
        }
    }

    /// How long to wait before the next try; `None` if there is none, or the server wants more time than anybody has.
    /// Gateways fail for a moment; whether that counts (`any`) is for who asks: some have tries of their own.
    pub fn next(&self, done: u32, status: StatusCode, headers: &HeaderMap, any: bool) -> Option<Duration> {
        let busy = matches!(
            status,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
        );
        let failed = matches!(
            status,
            StatusCode::INTERNAL_SERVER_ERROR | StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT
        );
        if done >= self.max || !(busy || failed && any) {
            return None;
        }
        let otherwise = self.delay * done;
        let asked = headers
            .get(RETRY_AFTER)
            .and_then(|value| value.to_str().ok())
            .and_then(|text| text.trim().parse().ok())
            .map(Duration::from_secs);
        match asked {
            Some(asked) if asked > PATIENCE_MAX => None,
            Some(asked) => Some(asked.max(otherwise)),
            None => Some(otherwise),
        }
    }
}

impl Http {
    /// Towards a registry (`host[:port]`), as the operator has it.
    pub async fn open(config: &RegistryConfig, domain: &str) -> Result<Http> {
        let insecure = config.is_insecure(domain).await;
        let (config, domain) = (config.clone(), domain.to_owned());
        // Reading the system's certificates takes a while.
        let made = shoal_node_spawn::spawn_blocking(move || Http::new(&config, &domain, insecure)).await;
        made.map_err(|e| Error::Unreachable(e.to_string()))?
    }

    /// Reads the system's certificates unless they are not to be checked: blocks.
    fn new(config: &RegistryConfig, domain: &str, insecure: bool) -> Result<Http> {
        let Certificates { roots, identity } = certs::read(&config.certificates, domain)?;
        let provider = provider();
        let verifier = match insecure {
            true => shoal_api_tls::unverified(&provider),
            false => authorities(&roots, true, &provider).map_err(|e| no_tls(&e))?,
        };
        let tls = |verifier, identity| {
            let builder =
                ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
            let builder = builder.map_err(|e| no_tls(&e))?;
            let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
            match identity {
                Some((chain, key)) => builder.with_client_auth_cert(chain, key).map_err(|e| no_tls(&e)),
                None => Ok(builder.with_no_client_auth()),
            }
        };
        let known = identity.is_some();
        let proxies = Arc::new(config.proxies.clone());
        // A proxy is no registry: neither its operator's certificates nor his indulgence count for it.
        let to_proxy = match proxies.have_tls() {
            true => {
                let verifier = authorities(&[], true, &provider).map_err(|e| no_tls(&e))?;
                Some(Arc::new(tls(verifier, None)?))
            }
            false => None,
        };
        let client = |tls: ClientConfig| {
            let mut tcp = HttpConnector::new();
            tcp.enforce_http(false);
            tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
            tcp.set_nodelay(true);
            let connector = Connector {
                tcp,
                proxies: proxies.clone(),
                tls: to_proxy.clone(),
            };
            let builder = HttpsConnectorBuilder::new().with_tls_config(tls);
            let connector = builder.https_or_http().enable_http1().wrap_connector(connector);
            let mut builder = Client::builder(TokioExecutor::new());
            builder.pool_timer(TokioTimer::new());
            builder.pool_idle_timeout(KEPT);
            builder.pool_max_idle_per_host(IDLE_MAX);
            builder.http1_max_buf_size(BUFFER_BYTES_MAX);
            builder.build(connector)
        };
        let home = format!("https://{}/", host_of(domain));
        Ok(Http {
            client: client(tls(verifier.clone(), identity)?),
            elsewhere: if known {
                Some(client(tls(verifier, None)?))
            } else {
                None
            },
            home: home.parse().unwrap_or_default(),
            insecure,
            tries: Tries {
                max: config.attempts_max.max(1),
                delay: config.retry_delay,
            },
            answer_timeout: config.idle_timeout,
            user_agent: user_agent(config),
            proxies: proxies.clone(),
        })
    }

    /// The same connections, for the client that `config` names.
    pub fn for_client(&self, config: &RegistryConfig) -> Http {
        Http {
            user_agent: user_agent(config),
            ..self.clone()
        }
    }

    /// One request, up to the answer's head.
    pub async fn send(&self, request: Request<Outgoing>) -> Result<Response<Incoming>> {
        let uri = request.uri().clone();
        match tokio::time::timeout(self.answer_timeout, self.upload(request)).await {
            Ok(answer) => answer,
            Err(_) => Err(errors::timed_out(&uri)),
        }
    }

    /// The same, again while the answer is that the server is busy or broken for the moment.
    pub async fn persist(
        &self,
        request: impl Fn() -> Result<Request<Outgoing>>,
    ) -> Result<Response<Incoming>> {
        let mut done = 1;
        loop {
            let response = self.send(request()?).await?;
            match self.tries.next(done, response.status(), response.headers(), true) {
                Some(delay) => tokio::time::sleep(delay).await,
                None => return Ok(response),
            }
            done += 1;
        }
    }

    /// The same for a body that takes as long as it takes: who feeds it watches over it.
    pub async fn upload(&self, mut request: Request<Outgoing>) -> Result<Response<Incoming>> {
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let authorization = self
            .proxies
            .authorization(&uri)
            .and_then(|value| value.parse().ok());
        // Where a method is known to send something, nothing is to be said too: Google's front ends insist (RFC 9110, 8.6).
        let sends = matches!(method, Method::POST | Method::PUT | Method::PATCH);
        let empty = sends && request.body().size_hint().exact() == Some(0);
        let headers = request.headers_mut();
        if empty {
            headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        if let Some(value) = authorization {
            headers.insert(PROXY_AUTHORIZATION, value);
        }
        headers.entry(USER_AGENT).or_insert(self.user_agent.clone());
        let home = uri.host().is_some_and(|host| {
            let own = self.home.host().unwrap_or_default();
            host.eq_ignore_ascii_case(own) && location::port(&uri) == location::port(&self.home)
        });
        let client = match &self.elsewhere {
            Some(elsewhere) if !home => elsewhere,
            _ => &self.client,
        };
        let answer = client.request(request).await;
        answer.map_err(|error| errors::unreachable(&method, &uri, &error))
    }
}

/// `shoal/0.2.0 UpstreamClient(Docker-Client/28.2 \(linux\))`.
fn user_agent(config: &RegistryConfig) -> HeaderValue {
    let with_client = config.upstream_client.as_ref().and_then(|client| {
        let mut text = format!("{OWN_NAME} UpstreamClient(");
        for c in client.chars() {
            text.extend(matches!(c, '(' | ')' | ';' | '\\').then_some('\\'));
            text.push(c);
        }
        HeaderValue::try_from(text + ")").ok()
    });
    with_client.unwrap_or(HeaderValue::from_static(OWN_NAME))
}

/// Where the registry of a domain is.
pub(crate) fn host_of(domain: &str) -> &str {
    match domain {
        "docker.io" => "registry-1.docker.io",
        other => other,
    }
}

fn no_tls(why: &dyn std::fmt::Display) -> Error {
    Error::Unreachable(format!("cannot set up TLS: {why}"))
}
