//! An external CA that speaks cfssl's protocol: one JSON request over HTTPS for each certificate.

use crate::root::certificates;
use crate::{Credentials, Error, Root, ou};
use http_body_util::{BodyExt, Limited};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use shoal_api_tls::{authorities, provider};
use shoal_raft_objects::cluster::ExternalCa;
use shoal_raft_objects::{ClusterId, NodeId, Role};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// For one server, from connecting to the end of its answer.
const TIMEOUT: Duration = Duration::from_secs(4);
const ANSWER_BYTES_MAX: usize = 64 << 10;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The servers that sign for one root. They are asked in turn.
pub struct Cfssl {
    servers: Vec<ExternalCa>,
    tls: TlsConnector,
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
        let tls = Arc::new(config).into();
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
            let why = match tokio::time::timeout(TIMEOUT, self.post(&server.url, &request)).await {
                Ok(Ok(certificate_pem)) => return Ok(certificate_pem),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no answer within {TIMEOUT:?}"),
            };
            let url = server.url.clone();
            last = Error::External { url, why };
        }
        Err(last)
    }

    async fn post(&self, url: &str, request: &Value) -> Result<String, Failure> {
        let url: Uri = url.parse()?;
        let (Some("https"), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err("the URL must begin with https://".into());
        };
        let host = authority.host().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned())?;
        let tcp = TcpStream::connect((host, url.port_u16().unwrap_or(443))).await?;
        let stream = TokioIo::new(self.tls.connect(name, tcp).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        // It ends when the sender and the answer are dropped.
        tokio::spawn(connection);
        let request = Request::post(url.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, authority.as_str())
            .header(CONTENT_TYPE, "application/json")
            .body(request.to_string())?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes();
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        let signed = answer["result"]["certificate"].as_str().unwrap_or_default();
        Root::split(signed)?.into_iter().next().ok_or_else(|| {
            let why = answer["errors"][0]["message"].as_str();
            format!(
                "{}: {}",
                head.status,
                why.unwrap_or("the answer holds no certificate")
            )
            .into()
        })
    }
}
