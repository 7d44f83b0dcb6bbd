//! The keys of a policy: a public key for cosign's formats, or CA certificates for notation.

use ring::signature::{self as algorithms, UnparsedPublicKey, VerificationAlgorithm};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, TrustAnchor};
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519,
};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};

#[derive(Debug)]
pub struct Key(Material);

#[derive(Debug)]
enum Material {
    Public(Kind, Vec<u8>),
    Roots(Vec<TrustAnchor<'static>>),
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    P256,
    P384,
    Rsa,
    Ed25519,
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidKey {
    #[error("it contains a private key; give the public key")]
    Private,
    #[error("expected one PEM block \"PUBLIC KEY\", or PEM blocks \"CERTIFICATE\"")]
    Format,
    #[error("unsupported key type; use ECDSA P-256 or P-384, RSA or Ed25519")]
    Algorithm,
    #[error("invalid certificate: {0}")]
    Certificate(#[source] webpki::Error),
}

impl Key {
    pub fn parse(pem: &str) -> Result<Key, InvalidKey> {
        // The policy is sent to every node and shown to every client.
        if pem.contains("PRIVATE KEY") {
            return Err(InvalidKey::Private);
        }
        let keys: Result<Vec<_>, _> = SubjectPublicKeyInfoDer::pem_slice_iter(pem.as_bytes()).collect();
        let roots: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        match (keys.as_deref(), roots.as_deref()) {
            (Ok([key]), Ok([])) => public(key).map(Key),
            (Ok([]), Ok(roots @ [_, ..])) => {
                let anchor = |root| webpki::anchor_from_trusted_cert(root).map(|anchor| anchor.to_owned());
                let anchors: Result<_, _> = roots.iter().map(anchor).collect();
                Ok(Key(Material::Roots(anchors.map_err(InvalidKey::Certificate)?)))
            }
            _ => Err(InvalidKey::Format),
        }
    }

    pub fn is_certificate(&self) -> bool {
        self.roots().is_some()
    }

    /// Set if tools also sign with this type of key in a scheme that is not verified. Such a signature looks like another key's.
    pub fn unsupported_scheme(&self) -> Option<&'static str> {
        match self.0 {
            Material::Public(Kind::Ed25519, _) => Some("Ed25519ph"),
            Material::Public(Kind::Rsa, _) => Some("RSA-PSS"),
            _ => None,
        }
    }

    pub(crate) fn roots(&self) -> Option<&[TrustAnchor<'static>]> {
        match &self.0 {
            Material::Roots(roots) => Some(roots),
            Material::Public(..) => None,
        }
    }

    pub(crate) fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let Material::Public(kind, key) = &self.0 else {
            return false;
        };
        let check = |algorithm: &'static dyn VerificationAlgorithm| {
            let key = UnparsedPublicKey::new(algorithm, key);
            key.verify(message, signature).is_ok()
        };
        match kind {
            Kind::P256 => check(&algorithms::ECDSA_P256_SHA256_ASN1),
            // Older versions of cosign use SHA-256 with every curve.
            Kind::P384 => {
                check(&algorithms::ECDSA_P384_SHA384_ASN1) || check(&algorithms::ECDSA_P384_SHA256_ASN1)
            }
            Kind::Rsa => check(&algorithms::RSA_PKCS1_2048_8192_SHA256),
            Kind::Ed25519 => check(&algorithms::ED25519),
        }
    }
}

fn public(der: &[u8]) -> Result<Material, InvalidKey> {
    let (_, info) = SubjectPublicKeyInfo::from_der(der).map_err(|_| InvalidKey::Format)?;
    let algorithm = &info.algorithm.algorithm;
    let parameters = info.algorithm.parameters.as_ref();
    let curve = parameters.and_then(|curve| curve.as_oid().ok());
    let kind = match curve.filter(|_| *algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY) {
        Some(curve) if curve == OID_EC_P256 => Kind::P256,
        Some(curve) if curve == OID_NIST_EC_P384 => Kind::P384,
        None if *algorithm == OID_PKCS1_RSAENCRYPTION => Kind::Rsa,
        None if *algorithm == OID_SIG_ED25519 => Kind::Ed25519,
        _ => return Err(InvalidKey::Algorithm),
    };
    Ok(Material::Public(kind, info.subject_public_key.data.to_vec()))
}
