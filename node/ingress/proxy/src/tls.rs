//! TLS settings, and the certificate for a name. A handshake with an unknown name fails.

use crate::shared::Shared;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::Ticketer;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::fmt;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

#[expect(deprecated, reason = "ring, as in `shoal_api_tls::provider`")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub fn acceptor(shared: &'static Shared) -> Result<TlsAcceptor, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver {
            shared,
            nameless: Arc::new(nameless().map_err(rustls::Error::General)?),
        }));
    config.alpn_protocols = vec![b"h2".into(), b"http/1.1".into(), b"http/1.0".into()];
    config.ticketer = Ticketer::new()?;
    Ok(Arc::new(config).into())
}

/// Its errors omit the PEM parser's text, which can quote the input.
pub fn parse(pem: &[u8]) -> Result<CertifiedKey, String> {
    let key = PrivateKeyDer::from_pem_slice(pem).map_err(|_| "it has no unencrypted private key in PEM")?;
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let chain = chain
        .ok()
        .filter(|chain| !chain.is_empty())
        .ok_or("it has no certificate in PEM")?;
    CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => "its key does not belong to its first certificate".into(),
        other => other.to_string(),
    })
}

/// For load balancers and health checks that send no name and verify nothing. A site's certificate would tell a scanner of
/// addresses what runs here.
fn nameless() -> Result<CertifiedKey, String> {
    let make = || -> Result<String, rcgen::Error> {
        // Every client supports this curve, which is not the library's default.
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let params = rcgen::CertificateParams::new(["shoal-proxy.invalid".to_owned()])?;
        Ok(key.serialize_pem() + params.self_signed(&key)?.pem().as_str())
    };
    let pem = make()
        .map_err(|error| format!("could not create the certificate for clients without a name: {error}"))?;
    parse(pem.as_bytes())
}

struct Resolver {
    shared: &'static Shared,
    nameless: Arc<CertifiedKey>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let Some(name) = hello.server_name() else {
            return Some(self.nameless.clone());
        };
        let table = self.shared.table.load();
        table.host(name.trim_end_matches('.'))?.key.clone()
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}
