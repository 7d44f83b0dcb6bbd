//! Checking the other side's certificate against a root that can change while the configuration stays.

use crate::Identity;
use crate::credentials::{Current, KnownManagersSlot};
use arc_swap::ArcSwap;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// Verifies both directions with whatever root is in force at the handshake.
pub(crate) struct Verifier {
    current: Arc<ArcSwap<Current>>,
    known: KnownManagersSlot,
    schemes: Vec<SignatureScheme>,
}

impl Verifier {
    pub(crate) fn new(
        current: Arc<ArcSwap<Current>>,
        known: KnownManagersSlot,
        schemes: Vec<SignatureScheme>,
    ) -> Self {
        Self {
            current,
            known,
            schemes,
        }
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Verifier")
    }
}

/// The holder of `leaf`, and the moment of its validity that is nearest to `now`. Chains are verified at that moment, and
/// expiry is judged apart.
///
/// The cluster's CA makes certificates to be used at once, so one that begins in the future only says that a clock was wrong
/// when it was made, or is wrong here. To refuse it would keep a node out that cannot get another one without it.
pub(crate) fn within_validity(
    leaf: &CertificateDer<'_>,
    now: UnixTime,
) -> Result<(Identity, UnixTime), Error> {
    let identity = Identity::from_der(leaf).map_err(|_| CertificateError::BadEncoding)?;
    let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
    let at = now.max(identity.not_before).min(identity.not_after);
    let at = UnixTime::since_unix_epoch(at.duration_since(UNIX_EPOCH).unwrap_or_default());
    Ok((identity, at))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (identity, at) = within_validity(end_entity, now)?;
        if !self.known.accepts(&identity) {
            return Err(CertificateError::Expired.into());
        }
        let servers = &self.current.load().servers;
        servers.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, at)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.current
            .load()
            .servers
            .verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.current
            .load()
            .servers
            .verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes.clone()
    }
}

impl ClientCertVerifier for Verifier {
    // Joiners have no certificate yet; the managers refuse such connections everything but asking for one.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (identity, at) = within_validity(end_entity, now)?;
        // A manager lets any expired client in, to renew its certificate: see `Peer::expired`.
        if self.known.get().is_none() && !self.known.accepts(&identity) {
            return Err(CertificateError::Expired.into());
        }
        let clients = &self.current.load().clients;
        clients.verify_client_cert(end_entity, intermediates, at)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.current
            .load()
            .clients
            .verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.current
            .load()
            .clients
            .verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes.clone()
    }
}
