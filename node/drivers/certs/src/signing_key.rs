//! A root's private key in any usual form. rcgen reads PKCS #8 only; OpenSSL and cfssl also write PKCS #1 and SEC 1.

use crate::Error;
use rcgen::{PublicKeyData, SignatureAlgorithm, SubjectPublicKeyInfo};
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;

static ALGORITHMS: [(SignatureScheme, &SignatureAlgorithm); 4] = [
    (
        SignatureScheme::ECDSA_NISTP256_SHA256,
        &rcgen::PKCS_ECDSA_P256_SHA256,
    ),
    (
        SignatureScheme::ECDSA_NISTP384_SHA384,
        &rcgen::PKCS_ECDSA_P384_SHA384,
    ),
    (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
    (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
];

pub(crate) struct SigningKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public_key: SubjectPublicKeyInfo,
}

impl SigningKey {
    pub fn from_pem(pem: &str) -> Result<Self, Error> {
        // The parsers' own errors may quote the key.
        Self::read(pem).ok_or(Error::Unfit(
            "the CA key must be an unencrypted PEM key: ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits",
        ))
    }

    fn read(pem: &str) -> Option<Self> {
        let der = PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()?;
        let key = shoal_api_tls::provider()
            .key_provider
            .load_private_key(der)
            .ok()?;
        let (signer, algorithm) = (ALGORITHMS.iter())
            .find_map(|(scheme, algorithm)| Some((key.choose_scheme(&[*scheme])?, *algorithm)))?;
        let public_key = SubjectPublicKeyInfo::from_der(&key.public_key()?).ok()?;
        Some(Self {
            signer,
            algorithm,
            public_key,
        })
    }
}

impl PublicKeyData for SigningKey {
    fn der_bytes(&self) -> &[u8] {
        self.public_key.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for SigningKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer
            .sign(message)
            .map_err(|_| rcgen::Error::RemoteKeyError)
    }
}
