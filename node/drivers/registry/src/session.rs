//! One repository of one registry, for one operation.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Response, StatusCode, Uri, header};
use hyper::body::Incoming;
use parking_lot::Mutex;
use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::manifest::{
    DOCKER_INDEX, DOCKER_MANIFEST, Descriptor, MANIFEST_MAX, OCI_INDEX, OCI_MANIFEST,
};
use shoal_node_core_image::{Digest, Error, Reference, Result};

use super::auth::Authorizer;
use super::body;
use super::challenge::challenges;
use super::config::RegistryConfig;
use super::endpoints::{Endpoints, Found};
use super::exchange::{Ask, request};
use super::http::{Http, full, host_of};
use super::location::{resolved, same_server};
use super::refusal::{Purpose, Refusal};

/// Pages of tags; a page has a hundred or more.
const TAG_PAGES_MAX: usize = 200;
const REFERRER_PAGES_MAX: usize = 8;
/// Of an answer that is an error.
const ERROR_MAX: u64 = 64 * 1024;

/// What is to be done with the repository: a token is asked for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Pull,
    /// To see what is there.
    Inspect,
    Push,
    /// Plugins have a token scope of their own.
    PullPlugin,
    PushPlugin,
}

/// A connection to a repository.
#[derive(Debug)]
pub struct Session {
    pub(crate) http: Http,
    pub(crate) authorizer: Arc<Authorizer>,
    /// Who we are to servers that the registry sent us to and that asked.
    pub(crate) guests: Mutex<Vec<(Uri, Arc<Authorizer>)>>,
    /// `https://registry-1.docker.io`.
    base: String,
    pub(crate) name: Reference,
    pub(crate) idle: Duration,
    purpose: Purpose,
    is_mirror: bool,
    /// It has refused a blob that came in one request, and taken it in parts.
    pub parts_only: AtomicBool,
}

/// A blob that is coming in.
#[derive(Debug)]
pub struct Part {
    body: Incoming,
    idle: Duration,
    /// Where it begins: the registry may have begun anew although asked to go on.
    pub from: u64,
}

impl Part {
    pub async fn chunk(&mut self) -> Result<Option<Bytes>> {
        body::chunk(&mut self.body, self.idle).await
    }
}

impl Session {
    /// Finds out how the registry is reached. The first request only asks whether it is one.
    pub async fn open(
        name: &Reference,
        access: Access,
        auth: Option<AuthConfig>,
        config: &RegistryConfig,
        endpoints: &Arc<Endpoints>,
    ) -> Result<Session> {
        let (domain, host) = (name.domain(), host_of(name.domain()));
        let mut session = Session::new(name, access, auth, config, endpoints).await?;
        let schemes: &[&str] = if session.http.insecure {
            &["https", "http"]
        } else {
            &["https"]
        };
        let mut failed = Error::Unreachable(format!("could not connect to {host}"));
        for scheme in schemes {
            session.base = format!("{scheme}://{host}");
            match session.ping().await {
                Ok(challenges) => {
                    let base = session.base.clone();
                    endpoints.set_found(domain, Found { base, challenges });
                    return Ok(session);
                }
                Err(error @ Error::Unreachable(_)) => failed = error,
                Err(error) => return Err(error),
            }
        }
        Err(failed)
    }

    /// The same without a question, if the registry was asked moments ago. It may have become another since.
    pub async fn reopen(
        name: &Reference,
        access: Access,
        auth: Option<AuthConfig>,
        config: &RegistryConfig,
        endpoints: &Arc<Endpoints>,
    ) -> Result<Option<Session>> {
        let Some(Found { base, challenges }) = endpoints.found(name.domain()) else {
            return Ok(None);
        };
        let mut session = Session::new(name, access, auth, config, endpoints).await?;
        session.base = base;
        if challenges.is_empty() {
            return Ok(Some(session));
        }
        let uri = session.uri("/v2/")?;
        let answered = session
            .authorizer
            .answer(&session.http, &uri, &challenges, session.idle);
        match answered.await {
            Ok(_) => Ok(Some(session)),
            Err(error @ (Error::Unauthorized(_) | Error::Refused(_) | Error::NotFound(_))) => Err(error),
            Err(_) => Ok(None),
        }
    }

    async fn new(
        name: &Reference,
        access: Access,
        auth: Option<AuthConfig>,
        config: &RegistryConfig,
        endpoints: &Arc<Endpoints>,
    ) -> Result<Session> {
        let http = endpoints.client(config, name.domain()).await?;
        Ok(Session::with(http, String::new(), name, access, auth, config))
    }

    /// The same repository of the Hub at one of its mirrors. Credentials are not a mirror's business.
    pub async fn mirror(
        name: &Reference,
        base: &str,
        config: &RegistryConfig,
        endpoints: &Arc<Endpoints>,
    ) -> Result<Session> {
        let base = base.trim_end_matches('/').to_owned();
        let uri: Uri = base
            .parse()
            .map_err(|_| Error::Unreachable(format!("invalid mirror {base:?}")))?;
        let at = uri.authority().map_or("", |authority| authority.as_str());
        let mut http = endpoints.client(config, at).await?;
        http.tries = http.tries.few();
        let mut session = Session::with(http, base, name, Access::Pull, None, config);
        session.is_mirror = true;
        session.ping().await?;
        Ok(session)
    }

    fn with(
        http: Http,
        base: String,
        name: &Reference,
        access: Access,
        auth: Option<AuthConfig>,
        config: &RegistryConfig,
    ) -> Session {
        let (verbs, purpose) = match access {
            Access::Pull | Access::PullPlugin => ("pull", Purpose::Pull(name.clone())),
            Access::Inspect => ("pull", Purpose::Inspect(name.clone())),
            Access::Push | Access::PushPlugin => ("pull,push", Purpose::Push),
        };
        let class = match access {
            Access::PullPlugin | Access::PushPlugin => "repository(plugin)",
            _ => "repository",
        };
        let scope = format!("{class}:{}:{verbs}", name.path());
        let authorizer = Authorizer::new(name.domain(), scope, auth, purpose.clone());
        Session {
            http,
            authorizer: Arc::new(authorizer),
            guests: Mutex::default(),
            base,
            name: name.clone(),
            idle: config.idle_timeout,
            purpose,
            is_mirror: false,
            parts_only: AtomicBool::new(false),
        }
    }

    pub fn is_mirror(&self) -> bool {
        self.is_mirror
    }

    /// Asks whether it is a registry, and answers what it asks back; returns that.
    async fn ping(&self) -> Result<Vec<String>> {
        let uri = self.uri("/v2/")?;
        let ask = || request(&Method::GET, &uri, &HeaderMap::new(), full(Bytes::new()), None);
        let response = self.http.persist(ask).await?;
        match response.status() {
            StatusCode::UNAUTHORIZED => {
                let challenges = challenges(response.headers());
                self.authorizer
                    .answer(&self.http, &uri, &challenges, self.idle)
                    .await?;
                Ok(challenges)
            }
            status if status.is_server_error() => Err(Error::Unreachable(format!(
                "Get \"{uri}\": received unexpected HTTP status: {status}"
            ))),
            // Some answer 404 here and serve repositories all the same.
            _ => Ok(Vec::new()),
        }
    }

    /// The digest of the manifest or index that a tag or digest stands for, if the registry says so much without sending
    /// it: this counts as no pull where pulls are counted.
    pub async fn digest_of(&self, which: &str) -> Option<Digest> {
        let ask = Ask {
            headers: manifests(),
            ..Ask::new(Method::HEAD, self.manifest_uri(which).ok()?)
        };
        let response = self.exchange(ask).await.ok()?;
        let digest = response.headers().get("docker-content-digest")?.to_str().ok()?;
        let digest = Digest::parse(digest).ok();
        digest.filter(|_| response.status().is_success())
    }

    /// A manifest or index by tag or digest: its text and what it was served as.
    pub async fn manifest(&self, which: &str) -> Result<(Vec<u8>, String)> {
        let response = self.get(self.manifest_uri(which)?, manifests()).await?;
        let kind = response
            .headers()
            .get(header::CONTENT_TYPE)
            .and_then(|v| v.to_str().ok());
        let kind = kind.unwrap_or_default().to_owned();
        Ok((
            body::small(response.into_body(), MANIFEST_MAX, self.idle).await?,
            kind,
        ))
    }

    /// Every tag, however many pages they fill, up to a bound.
    pub async fn tags(&self) -> Result<Vec<String>> {
        #[derive(serde::Deserialize)]
        struct Page {
            tags: Option<Vec<String>>,
        }
        let uri = self.uri(&format!("/v2/{}/tags/list", self.name.path()))?;
        let (first, mut all) = (self.get(uri.clone(), HeaderMap::new()).await?, Vec::new());
        self.read_pages(uri, first, TAG_PAGES_MAX, |text| {
            let page: Page = shoal_api_types::decode(&text)
                .map_err(|e| Error::Corrupt(format!("the registry's list of tags cannot be read: {e}")))?;
            all.extend(page.tags.unwrap_or_default());
            Ok(())
        })
        .await?;
        Ok(all)
    }

    /// The pages of the index of manifests whose subject is `digest`; `None` if the registry has no referrers API.
    pub async fn referrers(&self, digest: &Digest) -> Result<Option<Vec<Vec<u8>>>> {
        let uri = self.uri(&format!("/v2/{}/referrers/{digest}", self.name.path()))?;
        let response = self.exchange(Ask::new(Method::GET, uri.clone())).await?;
        // The specification says 404, but registries also answer an unknown route with 400, 401, 405 or a web page.
        let kind = response.headers().get(header::CONTENT_TYPE);
        let is_html = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
        match response.status() {
            status if status.is_success() && !is_html => {}
            status if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => {
                return Err(self.refused(response).await);
            }
            _ => return Ok(None),
        }
        let mut pages = Vec::new();
        self.read_pages(uri, response, REFERRER_PAGES_MAX, |text| {
            pages.push(text);
            Ok(())
        })
        .await?;
        Ok(Some(pages))
    }

    /// Reads a response and those that its `Link` headers lead to.
    async fn read_pages(
        &self,
        mut uri: Uri,
        mut response: Response<Incoming>,
        pages_max: usize,
        mut each: impl FnMut(Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        for _ in 0..pages_max {
            let next = response
                .headers()
                .get(header::LINK)
                .and_then(|v| v.to_str().ok())
                .filter(|link| link.contains("rel=\"next\"") || link.contains("rel=next"))
                .and_then(|link| link.split_once('<')?.1.split_once('>'))
                .map(|(next, _)| next.to_owned());
            each(body::small(response.into_body(), MANIFEST_MAX, self.idle).await?)?;
            let Some(next) = next else {
                return Ok(());
            };
            let following = resolved(&uri, &next)?;
            if !same_server(&following, &uri) {
                break;
            }
            uri = following;
            response = self.get(uri.clone(), HeaderMap::new()).await?;
        }
        Err(Error::Corrupt(format!(
            "the list at {} has too many pages, or continues on another server",
            uri.path()
        )))
    }

    /// A small blob, checked against what was promised.
    pub async fn small_blob(&self, blob: &Descriptor, limit: u64) -> Result<Vec<u8>> {
        if blob.size > limit {
            return Err(Error::Corrupt(format!(
                "blob {} of {} bytes is too large",
                blob.digest, blob.size
            )));
        }
        let response = self.get(self.blob_uri(&blob.digest)?, HeaderMap::new()).await?;
        let text = body::small(response.into_body(), limit, self.idle).await?;
        match text.len() as u64 == blob.size && Digest::of(&text) == blob.digest {
            true => Ok(text),
            false => Err(Error::Corrupt(format!(
                "blob {} does not match its digest or size",
                blob.digest
            ))),
        }
    }

    /// A blob from an offset on.
    pub async fn blob(&self, digest: &Digest, from: u64) -> Result<Part> {
        let mut headers = HeaderMap::new();
        if from > 0
            && let Ok(range) = header::HeaderValue::from_str(&format!("bytes={from}-"))
        {
            headers.insert(header::RANGE, range);
        }
        let ask = Ask {
            headers,
            once: true,
            ..Ask::new(Method::GET, self.blob_uri(digest)?)
        };
        let response = self.answered(ask).await?;
        let partial = response.status() == StatusCode::PARTIAL_CONTENT;
        if partial && !begins_at(response.headers(), from) {
            return Err(Error::Unreachable(format!(
                "the registry returned the wrong range of {digest}"
            )));
        }
        Ok(Part {
            body: response.into_body(),
            idle: self.idle,
            from: if partial { from } else { 0 },
        })
    }

    pub(crate) fn blob_uri(&self, digest: &Digest) -> Result<Uri> {
        self.uri(&format!("/v2/{}/blobs/{digest}", self.name.path()))
    }

    pub(crate) async fn get(&self, uri: Uri, headers: HeaderMap) -> Result<Response<Incoming>> {
        let ask = Ask {
            headers,
            ..Ask::new(Method::GET, uri)
        };
        self.answered(ask).await
    }

    async fn answered(&self, ask: Ask) -> Result<Response<Incoming>> {
        let response = self.exchange(ask).await?;
        match response.status().is_success() {
            true => Ok(response),
            false => Err(self.refused(response).await),
        }
    }

    /// The error that an answer stands for.
    pub(crate) async fn refused(&self, response: Response<Incoming>) -> Error {
        let (status, headers) = (response.status(), response.headers().clone());
        let text = body::small(response.into_body(), ERROR_MAX, self.idle)
            .await
            .unwrap_or_default();
        Refusal::read(status, &headers, &text).error(&self.purpose)
    }

    /// Whether an address is the registry's own: credentials are for nobody else.
    pub(crate) fn is_home(&self, uri: &Uri) -> bool {
        self.uri("/v2/").is_ok_and(|own| same_server(&own, uri))
    }

    pub(crate) fn uri(&self, path: &str) -> Result<Uri> {
        let text = format!("{}{path}", self.base);
        text.parse()
            .map_err(|_| Error::InvalidReference(format!("invalid reference format: {text}")))
    }
}

/// All kinds that are understood.
fn manifests() -> HeaderMap {
    let mut headers = HeaderMap::new();
    for kind in [OCI_INDEX, DOCKER_INDEX, OCI_MANIFEST, DOCKER_MANIFEST] {
        headers.append(header::ACCEPT, header::HeaderValue::from_static(kind));
    }
    headers
}

/// `bytes 100-199/200`.
fn begins_at(headers: &HeaderMap, offset: u64) -> bool {
    let range = headers.get(header::CONTENT_RANGE).and_then(|v| v.to_str().ok());
    let begin = range
        .and_then(|text| text.strip_prefix("bytes "))
        .and_then(|text| text.split_once('-'));
    begin.is_some_and(|(begin, _)| begin.parse() == Ok(offset))
}
