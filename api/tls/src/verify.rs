//! Verifies a server's certificate against the system's or the user's CAs, unless the user has turned that off.

use std::collections::HashSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

/// Certificates that `own` authorities vouch for, and with `system` also the system's. Without any, every server is refused.
/// Reads files: blocks.
pub fn authorities(
    own: &[CertificateDer<'static>],
    system: bool,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, rustls::Error> {
    let mut theirs = Vec::new();
    if system {
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            tracing::debug!("could not read CA certificates: {error}");
        }
        theirs = found.certs;
    }
    let themselves = own.iter().chain(&theirs).map(digest).collect();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(theirs);
    for root in own {
        roots.add(root.clone())?;
    }
    let chains = match roots.is_empty() {
        true => None,
        false => {
            let builder = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
            let built = builder.build();
            Some(built.map_err(|e| rustls::OtherError(Arc::new(e)))?)
        }
    };
    Ok(Arc::new(Verifier {
        authorities: Some(Authorities { themselves, chains }),
        algorithms: provider.signature_verification_algorithms,
    }))
}

/// Accepts any certificate, but the server must prove that it has its key.
pub fn unverified(provider: &Arc<CryptoProvider>) -> Arc<dyn ServerCertVerifier> {
    Arc::new(Verifier {
        authorities: None,
        algorithms: provider.signature_verification_algorithms,
    })
}

#[derive(Debug)]
struct Verifier {
    /// None if the user has turned verification off.
    authorities: Option<Authorities>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Authorities {
    /// Digests of all trusted certificates. A server may present one of them as its own: `openssl req -x509` makes a
    /// self-signed CA certificate, which many guides use both on the server and in `certs.d`.
    themselves: HashSet<[u8; 32]>,
    chains: Option<Arc<WebPkiServerVerifier>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(Authorities { themselves, chains }) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };
        if themselves.contains(&digest(server)) {
            return stands_for(server, name, now);
        }
        match chains {
            Some(chains) => chains.verify_server_cert(server, intermediates, name, ocsp, now),
            None => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn digest(certificate: &CertificateDer<'_>) -> [u8; 32] {
    let digest = ring::digest::digest(&ring::digest::SHA256, certificate);
    digest.as_ref().try_into().unwrap_or_default()
}

/// Whether a certificate that is trusted by itself is for this server, and now.
fn stands_for(
    server: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<ServerCertVerified, rustls::Error> {
    verify_server_name(&ParsedCertificate::try_from(server)?, name)?;
    let parsed = X509Certificate::from_der(server).map_err(|_| CertificateError::BadEncoding)?;
    let (certificate, now) = (parsed.1, i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
    let timestamp = |time: ASN1Time| time.timestamp();
    if now < timestamp(certificate.validity().not_before) {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > timestamp(certificate.validity().not_after) {
        return Err(CertificateError::Expired.into());
    }
    match certificate.extended_key_usage() {
        Ok(Some(usage)) if !usage.value.any && !usage.value.server_auth => {
            Err(CertificateError::InvalidPurpose.into())
        }
        _ => Ok(ServerCertVerified::assertion()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    /// As `openssl req -x509` makes it.
    fn authority(name: &str, until: i32) -> CertificateDer<'static> {
        let mut own = CertificateParams::new(vec![name.to_owned()]).expect("parameters");
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        own.not_after = rcgen::date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().expect("key");
        own.self_signed(&key).expect("certificate").der().clone()
    }

    #[test]
    fn a_trusted_authority_may_itself_be_the_server() {
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_700_000_000));
        let (mine, old) = (authority("r.lan", 2090), authority("r.lan", 2001));
        let provider = crate::provider();
        let trusted = authorities(&[mine.clone(), old.clone()], false, &provider).expect("verifier");
        let check = |shown: &CertificateDer<'_>, name: &'static str| {
            let name = ServerName::try_from(name).expect("name");
            trusted.verify_server_cert(shown, &[], &name, &[], now).map(drop)
        };
        check(&mine, "r.lan").expect("its own name");
        assert!(check(&mine, "other.lan").is_err(), "another name");
        assert!(check(&old, "r.lan").is_err(), "out of date");
        assert!(
            check(&authority("r.lan", 2090), "r.lan").is_err(),
            "another authority"
        );
    }
}
