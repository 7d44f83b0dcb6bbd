//! Sends `instant-acme`'s requests through the daemon's HTTP client and proxy.

use crate::error::{Error, parts};
use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::response::Parts;
use http::{Request, StatusCode};
use instant_acme::{BodyWrapper, BytesResponse, HttpClient, Problem};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use shoal_api_outbound::{Connection, Proxies, Tls};
use shoal_node_core_ingress::certificates::Failure;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Let's Encrypt issues within the request that finalizes an order.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 256 << 10;

#[derive(Clone)]
pub(crate) struct Transport {
    tls: Arc<ClientConfig>,
    proxies: Proxies,
}

impl Transport {
    /// Trusts the host's CAs and those in `ca_pem`.
    pub async fn new(ca_pem: String, proxies: Proxies) -> Result<Self, Error> {
        let tls = shoal_node_spawn::spawn_blocking(move || tls_config(&ca_pem)).await;
        match tls.unwrap_or_else(|error| Err(error.into())) {
            Ok(tls) => Ok(Self {
                tls: Arc::new(tls),
                proxies,
            }),
            Err(error) => Err(Error::Explained(Failure::unreachable(&format!(
                "invalid CA file: {error}"
            )))),
        }
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Failure> {
        let exchange = async {
            let (uri, tls) = (
                request.uri().clone(),
                Tls {
                    config: self.tls,
                    name: None,
                },
            );
            let connection = Connection::open(&uri, Some(tls), self.proxies.of(&uri)).await?;
            let ((head, body), mut bytes) = (connection.send_stream(request).await?.into_parts(), Vec::new());
            body.read_to_end(&mut bytes, RESPONSE_BYTES_MAX)
                .await
                .map(|()| (head, bytes))
        };
        let (mut head, body) = tokio::time::timeout(REQUEST_TIMEOUT, exchange)
            .await
            .unwrap_or(Err(shoal_api_outbound::Error::Timeout(REQUEST_TIMEOUT)))
            .map_err(|error| Failure::unreachable(&error.to_string()))?;
        check_response(&mut head, &body, SystemTime::now())?;
        Ok(BytesResponse {
            parts: head,
            body: Box::new(Bytes::from(body)),
        })
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let sent = self.clone().send(request);
        Box::pin(async {
            sent.await
                .map_err(|failure| instant_acme::Error::Other(Error::Explained(failure).into()))
        })
    }
}

fn tls_config(ca_pem: &str) -> Result<ClientConfig, Box<dyn std::error::Error + Send + Sync>> {
    let own = CertificateDer::pem_slice_iter(ca_pem.trim_start_matches('\u{feff}').as_bytes());
    let provider = shoal_api_tls::provider();
    let verifier = shoal_api_tls::authorities(&own.collect::<Result<Vec<_>, _>>()?, true, &provider)?;
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth())
}

/// Handles the responses that ask for a delay, because `instant-acme` drops `Retry-After` from its errors.
fn check_response(head: &mut Parts, body: &[u8], now: SystemTime) -> Result<(), Failure> {
    let text = head
        .headers
        .get(RETRY_AFTER)
        .and_then(|value| value.to_str().ok());
    let delay = text.and_then(|text| match text.parse::<u32>() {
        Ok(seconds) => Some(Duration::from_secs(seconds.into())),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(now).ok(),
    });
    if delay.is_none() {
        // `instant-acme` panics on a delay that overflows the clock.
        head.headers.remove(RETRY_AFTER);
    }
    let kind = match head.status {
        StatusCode::TOO_MANY_REQUESTS => "rateLimited",
        status if status.is_server_error() => "serverInternal",
        _ => return Ok(()),
    };
    let problem = serde_json::from_slice::<Problem>(body).ok();
    let detail = problem.map_or(head.status.to_string(), |problem| parts(&problem).1.into());
    Err(Failure {
        retry_after: delay.unwrap_or_default(),
        ..Failure::of_problem(kind, &detail)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::ingress::FailureReason::{CaUnreachable, RateLimited};

    #[test]
    fn a_refusal_keeps_its_retry_after() {
        for (status, header, reason, seconds) in [
            (429, "7200", RateLimited, 7200),
            (429, "Thu, 01 Jan 1970 01:00:00 GMT", RateLimited, 3600),
            (503, "30", CaUnreachable, 30),
            (502, "18446744073709551615", CaUnreachable, 0),
        ] {
            let response = http::Response::builder()
                .status(status)
                .header(RETRY_AFTER, header);
            let (mut head, ()) = response.body(()).unwrap().into_parts();
            let failure =
                check_response(&mut head, br#"{"detail": "busy"}"#, SystemTime::UNIX_EPOCH).unwrap_err();
            let failure = Error::Acme(instant_acme::Error::Other(Error::Explained(failure).into())).failure();
            assert_eq!((failure.reason, failure.retry_after.as_secs()), (reason, seconds));
            assert!(failure.message.contains("busy"), "{failure:?}");
            assert_eq!(head.headers.contains_key(RETRY_AFTER), seconds > 0);
        }
    }
}
