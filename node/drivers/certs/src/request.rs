//! A node's side of getting a certificate: a fresh key and a request for it.

use crate::Error;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::pki_types::CertificateSigningRequestDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509CertificationRequest};

/// A key that never leaves the node, and the request that asks for a certificate of it. The request's subject is
/// empty: the CA alone decides what the certificate says.
pub struct Request {
    pub csr_pem: String,
    pub key_pem: String,
}

impl Request {
    pub fn new() -> Result<Self, Error> {
        let make = |what| move |source| Error::Make { what, source };
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(make("a node's key"))?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let csr = params
            .serialize_request(&key)
            .map_err(make("a certificate request"))?;
        Ok(Self {
            csr_pem: csr.pem().map_err(make("a certificate request"))?,
            key_pem: key.serialize_pem(),
        })
    }

    /// Refuses a request that holds more than a public key.
    pub(crate) fn check_bare(csr_pem: &str) -> Result<(), Error> {
        const UNREADABLE: Error = Error::Request(rcgen::Error::CouldNotParseCertificationRequest);
        // Another parser might choose another block.
        if csr_pem.matches("-----BEGIN").count() != 1 {
            return Err(UNREADABLE);
        }
        let der = CertificateSigningRequestDer::from_pem_slice(csr_pem.as_bytes()).map_err(|_| UNREADABLE)?;
        let (_, request) = X509CertificationRequest::from_der(&der).map_err(|_| UNREADABLE)?;
        let asked = request.certification_request_info;
        match asked.subject.iter().next().is_none() && asked.attributes().is_empty() {
            true => Ok(()),
            false => Err(Error::Request(rcgen::Error::UnsupportedInCsr)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The library's default has changed in a patch release.
    #[test]
    fn a_nodes_key_has_the_curve_of_earlier_releases() {
        let key = KeyPair::from_pem(&Request::new().unwrap().key_pem).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}
