//! One request to a webhook. A failure is described in fixed words: errors name the host, and a response may quote the path.

use crate::ProblemService;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::header::{AUTHORIZATION, RETRY_AFTER, USER_AGENT};
use percent_encoding::percent_decode_str;
use shoal_api_backend::Engines;
use shoal_api_outbound::{Body, Connection, Error, Request, Response, Tls, Uri};
use shoal_api_tls::Trust;
use shoal_api_types::problems::WebhookUrl;
use shoal_node_core_problems::message::{Message, Payload};
use shoal_node_core_problems::tracker::Changes;
use shoal_raft_objects::Webhook;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const TIMEOUT: Duration = Duration::from_secs(15);
const URL_BYTES_MAX: usize = 2048;

pub(crate) struct Failure {
    pub reason: String,
    pub retry_after: Duration,
}

pub(crate) struct Target {
    /// Without credentials.
    uri: Uri,
    authorization: Option<String>,
}

impl Target {
    pub fn parse(url: &WebhookUrl) -> Result<Self, &'static str> {
        const INVALID: &str =
            "invalid URL: use http[s]://[USER:PASSWORD@]HOST[:PORT]/PATH, with at most 2048 bytes";
        let given: Uri = url.0.parse().map_err(|_| INVALID)?;
        let scheme = given
            .scheme_str()
            .filter(|scheme| matches!(*scheme, "http" | "https"))
            .ok_or(INVALID)?;
        let authority = given.authority().ok_or(INVALID)?.as_str();
        let (user, address) = authority.rsplit_once('@').unwrap_or(("", authority));
        let query = given.query().map(|query| format!("?{query}")).unwrap_or_default();
        let uri: Uri = format!("{scheme}://{address}{}{query}", given.path())
            .parse()
            .map_err(|_| INVALID)?;
        let host = uri.host().unwrap_or_default();
        // An invalid port would be taken for the default one.
        if url.0.len() > URL_BYTES_MAX || host.is_empty() || (address != host && uri.port_u16().is_none()) {
            return Err(INVALID);
        }
        let authorization = (!user.is_empty()).then(|| {
            let pair = percent_decode_str(user).chain((!user.contains(':')).then_some(b':'));
            format!("Basic {}", BASE64_STANDARD.encode(pair.collect::<Vec<u8>>()))
        });
        Ok(Self { uri, authorization })
    }

    pub fn host(&self) -> &str {
        self.uri.host().unwrap_or_default()
    }
}

impl ProblemService {
    pub(crate) async fn post(&self, webhook: &Webhook, changes: &Changes) -> Result<(), Failure> {
        let failure = |reason: String| Failure {
            reason,
            retry_after: Duration::ZERO,
        };
        let target = Target::parse(&webhook.url).map_err(|why| failure(why.into()))?;
        let sender = self.swarm.known_nodes().0.name;
        let payload = Message {
            changes,
            sender: &sender,
            time: SystemTime::now().into(),
        }
        .render(webhook.format);
        let response = tokio::time::timeout(TIMEOUT, self.request(target, payload)).await;
        let response = response
            .unwrap_or(Err(Error::Timeout(TIMEOUT)))
            .map_err(|error| failure(describe(&error)))?;
        let advice = match response.status().as_u16() {
            200..300 => return Ok(()),
            300..400 => "; redirects are not followed, so use the final URL",
            400 | 415 => "; check the webhook's format",
            401 | 403 | 404 | 410 => "; check that the URL is still valid",
            _ => "",
        };
        let pause = response
            .headers()
            .get(RETRY_AFTER)
            .and_then(|value| retry_after(value.to_str().ok()?));
        Err(Failure {
            reason: format!("the server responded with {}{advice}", response.status()),
            retry_after: pause.unwrap_or_default(),
        })
    }

    async fn request(&self, target: Target, payload: Payload) -> Result<Response<Body>, Error> {
        let mut tls = None;
        if target.uri.scheme_str() == Some("https") {
            let config =
                shoal_node_spawn::spawn_blocking(|| shoal_api_tls::client(Trust::System, None)).await;
            let config = Arc::new(config.map_err(io::Error::other)?.map_err(io::Error::other)?);
            tls = Some(Tls { config, name: None });
        }
        let connection = Connection::open(&target.uri, tls, self.proxies.of(&target.uri)).await?;
        let mut request =
            Request::post(target.uri).header(USER_AGENT, concat!("shoal/", env!("CARGO_PKG_VERSION")));
        if let Some(authorization) = target.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        for (name, value) in payload.headers {
            request = request.header(name, value);
        }
        connection.send(request, payload.body).await
    }
}

/// Seconds, perhaps with a fraction, or a date.
fn retry_after(text: &str) -> Option<Duration> {
    match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => httpdate::parse_http_date(text)
            .ok()?
            .duration_since(SystemTime::now())
            .ok(),
    }
}

fn describe(error: &Error) -> String {
    match error {
        Error::Connect { source, .. }
            if source.raw_os_error().is_some() || source.kind() == io::ErrorKind::TimedOut =>
        {
            format!("could not connect: {}", source.kind())
        }
        Error::Connect { .. } => "could not resolve the host's name".into(),
        Error::Proxy { .. } => "could not connect through the daemon's proxy".into(),
        Error::Handshake { .. } => {
            "the TLS handshake failed; check that this host trusts the server's certificate".into()
        }
        Error::Timeout(_) => error.to_string(),
        _ => "the connection ended without a valid response".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_become_a_header_and_odd_urls_are_refused() {
        let parse = |url: &str| Target::parse(&WebhookUrl(url.into()));
        let target = parse("https://u:%70@[::1]:8443?a=b").unwrap();
        assert_eq!(target.uri.to_string(), "https://[::1]:8443/?a=b");
        assert_eq!(target.authorization.unwrap(), "Basic dTpw");
        for url in [
            "",
            "a.test/x",
            "ftp://a.test",
            "http://",
            "http://:80/",
            "http://a.test:99999/",
            "http://a.test/\r\nX: y",
        ] {
            assert!(parse(url).is_err(), "{url}");
        }
    }

    #[test]
    fn retry_after_accepts_fractions_and_survives_nonsense() {
        assert_eq!(retry_after("1.5"), Some(Duration::from_millis(1500)));
        assert_eq!(["-1", "NaN", "1e300", "soon"].map(retry_after), [None; 4]);
    }
}
