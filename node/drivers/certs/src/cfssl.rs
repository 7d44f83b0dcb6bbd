//! An external CA that speaks cfssl's protocol: one JSON request over HTTPS for each certificate.

use crate::error::Source;
use crate::root::certificates;
use crate::{Credentials, Error, Root, ou};
use rustls::ClientConfig;
use serde_json::{Value, json};
use shoal_api_outbound::{Connection, Request, Tls, Uri};
use shoal_api_tls::{authorities, provider};
use shoal_raft_objects::cluster::ExternalCa;
use shoal_raft_objects::{ClusterId, NodeId, Role};
use std::sync::Arc;
use std::time::Duration;

/// For one server, from connecting to the end of its response.
const TIMEOUT: Duration = Duration::from_secs(4);
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The servers that sign for one root. They are asked in turn.
pub struct Cfssl {
    servers: Vec<ExternalCa>,
    tls: Arc<ClientConfig>,
}

impl Cfssl {
    /// The servers must show a certificate of `root_pem`. This node shows its own.
    pub fn new(servers: Vec<ExternalCa>, root_pem: &str, own: &Credentials) -> Result<Self, Error> {
        let verifier = authorities(&certificates(root_pem)?, false, &provider())?;
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(rustls::DEFAULT_VERSIONS)?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(own.client.client_auth_cert_resolver.clone());
        let tls = Arc::new(config);
        Ok(Self { servers, tls })
    }

    /// As [`Root::sign`], but the server chooses the validity. The caller checks what it got.
    pub async fn sign(
        &self,
        csr_pem: &str,
        node: &NodeId,
        cluster: &ClusterId,
        role: Role,
    ) -> Result<String, Error> {
        // cfssl copies extensions and parts of the subject from the request, which a node could use to become a CA.
        crate::Request::check_bare(csr_pem)?;
        self.ask(
            "profile",
            json!({
                "certificate_request": csr_pem,
                "subject": {"CN": node, "names": [{"O": cluster, "OU": ou(role)}]},
                "hosts": [ou(role), node],
            }),
        )
        .await
    }

    /// As [`Root::cross_sign`]. It has a profile of its own: one that allows CA certificates makes nothing else.
    pub async fn cross_sign(&self, next: &Root) -> Result<String, Error> {
        self.ask(
            "ca-profile",
            json!({"certificate_request": next.cross_request()?}),
        )
        .await
    }

    /// `profile_option` is the option of a server that names the signing profile.
    async fn ask(&self, profile_option: &str, request: Value) -> Result<String, Error> {
        let mut last = Error::Unfit("no external CA is set for the root certificate");
        for server in &self.servers {
            let mut request = request.clone();
            for (member, option) in [("profile", profile_option), ("label", "label")] {
                if let Some(value) = server.options.get(option) {
                    request[member] = json!(value);
                }
            }
            let source = match tokio::time::timeout(TIMEOUT, self.post(&server.url, &request)).await {
                Ok(Ok(certificate_pem)) => return Ok(certificate_pem),
                Ok(Err(error)) => error,
                Err(_) => shoal_api_outbound::Error::Timeout(TIMEOUT).into(),
            };
            let url = server.url.clone();
            last = Error::External { url, source };
        }
        Err(last)
    }

    async fn post(&self, url: &str, request: &Value) -> Result<String, Source> {
        let url: Uri = url.parse()?;
        if url.scheme_str() != Some("https") {
            return Err("the URL must begin with https://".into());
        }
        let config = self.tls.clone();
        let connection = Connection::open(&url, Some(Tls { config, name: None }), None).await?;
        let post = Request::post(url).header("Content-Type", "application/json");
        let (head, response) = connection.send(post, request.to_string()).await?.into_parts();
        let mut body = Vec::new();
        response.read_to_end(&mut body, RESPONSE_BYTES_MAX).await?;
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        let signed = answer["result"]["certificate"].as_str().unwrap_or_default();
        Root::split(signed)?.into_iter().next().ok_or_else(|| {
            let why = answer["errors"][0]["message"].as_str();
            format!(
                "{}: {}",
                head.status,
                why.unwrap_or("the response contains no certificate")
            )
            .into()
        })
    }
}
