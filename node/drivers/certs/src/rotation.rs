//! A cluster's next root: checked if a user brings it, and cross-signed by the current one.

use crate::root::{der, serial};
use crate::signing_key::SigningKey;
use crate::{Error, Root};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer, KeyIdMethod,
    KeyUsagePurpose, PublicKeyData, SubjectPublicKeyInfo,
};
use std::time::{Duration, SystemTime};
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate, X509Name};

/// A user's root must be valid for this long still, as in Docker.
const VALIDITY_LEFT_MIN: Duration = Duration::from_secs(365 * 24 * 3600);
const CERTIFICATE_BYTES_MAX: usize = 16 << 10;

impl Root {
    /// A user's root. `key_pem` is empty if an external CA signs for it. The refusals are Docker's where it has one.
    pub fn import(cert_pem: &str, key_pem: &str, now: SystemTime) -> Result<Self, Error> {
        const UNREADABLE: Error = Error::Unfit("could not parse the desired CA certificate");
        let certificates = Root::split(cert_pem).map_err(|_| UNREADABLE)?;
        let cert_pem = match &certificates[..] {
            [] => return Err(UNREADABLE),
            [one] if one.len() > CERTIFICATE_BYTES_MAX => {
                return Err(Error::Unfit("the desired CA certificate is larger than 16 KiB"));
            }
            [one] => one,
            _ => {
                return Err(Error::Unfit(
                    "the desired CA certificate cannot contain multiple certificates",
                ));
            }
        };
        let der = der(cert_pem)?;
        let (_, cert) = X509Certificate::from_der(&der).map_err(|_| UNREADABLE)?;
        if !cert.is_ca() {
            return Err(Error::Unfit(
                "the desired CA certificate lacks the basic constraint CA:TRUE",
            ));
        }
        if cert.validity().not_after.to_datetime() < now + VALIDITY_LEFT_MIN {
            return Err(Error::Unfit("CA certificate expires too soon"));
        }
        cross_params(cert_pem)?;
        if !key_pem.is_empty()
            && SigningKey::from_pem(key_pem)?.subject_public_key_info() != cert.public_key().raw
        {
            return Err(Error::Unfit("certificate key mismatch"));
        }
        Ok(Root::load(cert_pem, key_pem))
    }

    /// A certificate of this root for the name and public key of the root `next_pem`.
    pub fn cross_sign(&self, next_pem: &str) -> Result<String, Error> {
        let key = SigningKey::from_pem(self.key_pem())?;
        let issuer = Issuer::from_ca_cert_pem(self.cert_pem(), key).map_err(not_made)?;
        let public_key =
            SubjectPublicKeyInfo::from_der(&Root::info(next_pem)?.public_key).map_err(not_made)?;
        let mut params = cross_params(next_pem)?;
        params.serial_number = Some(serial());
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&public_key, &issuer).map_err(not_made)?.pem())
    }

    /// The request with which an external CA cross-signs this root.
    pub(crate) fn cross_request(&self) -> Result<String, Error> {
        let key = SigningKey::from_pem(self.key_pem())?;
        let request = cross_params(self.cert_pem())?.serialize_request(&key);
        request.and_then(|request| request.pem()).map_err(not_made)
    }
}

/// The validity begins at rcgen's default, 1975, so that a node whose clock is behind accepts it.
fn cross_params(root_pem: &str) -> Result<CertificateParams, Error> {
    let der = der(root_pem)?;
    let (_, cert) = X509Certificate::from_der(&der).map_err(|e| Error::parse("root certificate", e))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = name(cert.subject()).ok_or(Error::Unfit(
        "the subject of the CA certificate must have each attribute once, as a UTF-8, printable or IA5 string",
    ))?;
    params.not_after = cert.validity().not_after.to_datetime();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    for extension in cert.extensions() {
        if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
            params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
        }
    }
    Ok(params)
}

/// Names in a chain are compared byte by byte. `None` for one that rcgen would write differently.
fn name(subject: &X509Name<'_>) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for part in subject.iter() {
        let [attribute] = part.iter().collect::<Vec<_>>()[..] else {
            return None;
        };
        let oid: Vec<u64> = attribute.attr_type().iter()?.collect();
        let kind = DnType::from_oid(&oid);
        // rcgen panics at an identifier that does not begin like this.
        if !matches!(oid[..], [0..=2, 0..40, ..]) || name.get(&kind).is_some() {
            return None;
        }
        let text = attribute.as_str().ok()?;
        let value = match attribute.attr_value().tag() {
            Tag::Utf8String => DnValue::Utf8String(text.to_owned()),
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => return None,
        };
        name.push(kind, value);
    }
    Some(name)
}

fn not_made(source: rcgen::Error) -> Error {
    Error::Make {
        what: "a cross-signed certificate",
        source,
    }
}
