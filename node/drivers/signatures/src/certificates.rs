//! The certificate chain of a notation signature.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::x509::X509Name;

use crate::{Failure, Verifier};

const CHAIN_MAX: usize = 8;
/// The extended key usage 1.3.6.1.5.5.7.3.3.
const CODE_SIGNING: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 3];
const ATTRIBUTES: [&str; 6] = ["C", "ST", "L", "O", "OU", "CN"];

/// Attributes that a certificate's subject must all have: `O=Example, CN=release`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubjectPattern(Vec<(String, String)>);

impl SubjectPattern {
    /// A comma in a value is written `\,`.
    pub fn parse(text: &str) -> Option<SubjectPattern> {
        let attribute = |part: &str| {
            let (name, value) = part.split_once('=')?;
            let (name, value) = (name.trim(), value.trim().replace('\0', ","));
            (ATTRIBUTES.contains(&name) && !value.is_empty()).then(|| (name.to_owned(), value))
        };
        let attributes: Option<_> = text.replace("\\,", "\0").split(',').map(attribute).collect();
        attributes.map(SubjectPattern)
    }

    fn matches(&self, subject: &X509Name) -> bool {
        self.0.iter().all(|(name, value)| {
            subject.iter_attributes().any(|attribute| {
                oid2abbrev(attribute.attr_type(), oid_registry()).is_ok_and(|own| own == name)
                    && attribute.as_str().is_ok_and(|own| own == value)
            })
        })
    }
}

/// The public key of the first certificate, if the verifier trusts that certificate to sign code now.
pub(crate) fn signing_key(chain: &[CertificateDer], verifier: Verifier) -> Result<Vec<u8>, Failure> {
    let roots = verifier.key.roots().ok_or(Failure::OtherKey)?;
    let invalid = || Failure::Malformed("its certificate chain is invalid".into());
    let (leaf, issuers) = chain
        .split_first()
        .filter(|_| chain.len() <= CHAIN_MAX)
        .ok_or_else(invalid)?;
    let end = EndEntityCert::try_from(leaf).map_err(|_| invalid())?;
    let now = UnixTime::since_unix_epoch(Duration::from_secs(verifier.now));
    let usage = KeyUsage::required_if_present(CODE_SIGNING);
    let path = end.verify_for_usage(
        webpki::ALL_VERIFICATION_ALGS,
        roots,
        issuers,
        now,
        usage,
        None,
        None,
    );
    let refused = |why: &str| Failure::Certificate(why.to_owned());
    path.map_err(|error| match error {
        webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => Failure::OtherKey,
        webpki::Error::CertExpired { .. } => refused("it has expired"),
        webpki::Error::CertNotValidYet { .. } => refused("it is not valid yet"),
        webpki::Error::RequiredEkuNotFoundContext(_) => refused("it is not for code signing"),
        webpki::Error::CaUsedAsEndEntity => refused("it is a CA certificate"),
        other => refused(&other.to_string()),
    })?;
    let (_, certificate) = x509_parser::parse_x509_certificate(leaf).map_err(|_| invalid())?;
    let usage = certificate.key_usage().map_err(|_| invalid())?;
    if !usage.is_some_and(|usage| usage.value.digital_signature()) {
        return Err(refused("its key usage lacks digitalSignature"));
    }
    let subject = certificate.subject();
    if !verifier.subjects.is_empty() && !verifier.subjects.iter().any(|pattern| pattern.matches(subject)) {
        return Err(refused(&format!(
            "the rule does not list its subject {:?}",
            subject.to_string()
        )));
    }
    Ok(certificate.public_key().subject_public_key.data.to_vec())
}
