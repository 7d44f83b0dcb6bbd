//! Who vouches for a server: authorities of the system's and the user's, or nobody where the user said so.

use std::collections::HashSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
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
            Some(built.map_err(|e| rustls::Error::General(e.to_string()))?)
        }
    };
    Ok(Arc::new(Authorities {
        themselves,
        chains,
        signatures: Signatures(provider.clone()),
    }))
}

/// Any certificate will do, but the server must prove that it has its key.
pub fn unverified(provider: &Arc<CryptoProvider>) -> Arc<dyn ServerCertVerifier> {
    Arc::new(Unverified(Signatures(provider.clone())))
}

#[derive(Debug)]
struct Authorities {
    /// Digests of all that are trusted. A server may show one of them as its own: `openssl req -x509` makes an authority
    /// that signed itself, which is what guides have people serve with and put into `certs.d`.
    themselves: HashSet<[u8; 32]>,
    chains: Option<Arc<WebPkiServerVerifier>>,
    signatures: Signatures,
}

#[derive(Debug)]
struct Unverified(Signatures);

#[derive(Debug)]
struct Signatures(Arc<CryptoProvider>);

impl ServerCertVerifier for Authorities {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.themselves.contains(&digest(server)) {
            return stands_for(server, name, now);
        }
        match &self.chains {
            Some(chains) => chains.verify_server_cert(server, between, name, ocsp, now),
            None => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signatures.tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signatures.tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.schemes()
    }
}

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.schemes()
    }
}

impl Signatures {
    fn tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let known = &self.0.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, known)
    }

    fn tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let known = &self.0.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, known)
    }

    fn schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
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
    use rustls::crypto::ring;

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
        let provider = Arc::new(ring::default_provider());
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
