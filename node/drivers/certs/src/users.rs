//! The users' certificate authority. It is separate from the nodes' root, so that neither's certificates pass as the other's.

use crate::Error;
use crate::root::{BACKDATE, ROOT_VALIDITY, Root, serial};
use crate::signing_key::SigningKey;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use sha2::{Digest, Sha256};
use shoal_raft_objects::RootCa;
use std::time::{Duration, SystemTime};

/// How long a node can serve users after its last contact with a manager.
const SERVER_VALIDITY: Duration = Duration::from_secs(90 * 24 * 3600);

pub fn create_ca(now: SystemTime) -> Result<RootCa, Error> {
    let make = failed("the users' CA");
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(make)?;
    let mut params = named(CertificateParams::default(), "Shoal users CA", now, ROOT_VALIDITY);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let cert_pem = params.self_signed(&key).map_err(make)?.pem();
    Ok(RootCa {
        digest: Root::digest_text(&cert_pem)?,
        key_pem: key.serialize_pem(),
        cert_pem,
    })
}

/// Returns a user's certificate in PEM, and its [`fingerprint`].
pub fn sign_user(
    ca: &RootCa,
    csr_pem: &str,
    name: &str,
    now: SystemTime,
    validity: Duration,
) -> Result<(String, String), Error> {
    let params = named(CertificateParams::default(), name, now, validity);
    let certificate = sign(ca, csr_pem, params, ExtendedKeyUsagePurpose::ClientAuth)?;
    Ok((certificate.pem(), fingerprint(certificate.der())))
}

/// Returns the certificate that a node shows to users, in PEM. `names` are DNS names and IP addresses.
pub fn sign_server(ca: &RootCa, csr_pem: &str, names: Vec<String>, now: SystemTime) -> Result<String, Error> {
    let params = CertificateParams::new(names).map_err(failed("a server certificate"))?;
    let params = named(params, "Shoal API", now, SERVER_VALIDITY);
    Ok(sign(ca, csr_pem, params, ExtendedKeyUsagePurpose::ServerAuth)?.pem())
}

pub fn fingerprint(der: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(der)))
}

fn named(
    mut params: CertificateParams,
    name: &str,
    now: SystemTime,
    validity: Duration,
) -> CertificateParams {
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (now - BACKDATE).into();
    params.not_after = (now + validity).into();
    params.serial_number = Some(serial());
    params
}

/// Only the public key is taken from the request.
fn sign(
    ca: &RootCa,
    csr_pem: &str,
    mut params: CertificateParams,
    usage: ExtendedKeyUsagePurpose,
) -> Result<rcgen::Certificate, Error> {
    let make = failed("a certificate");
    let issuer = Issuer::from_ca_cert_pem(&ca.cert_pem, SigningKey::from_pem(&ca.key_pem)?).map_err(make)?;
    let mut request = CertificateSigningRequestParams::from_pem(csr_pem).map_err(Error::Request)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![usage];
    params.use_authority_key_identifier_extension = true;
    request.params = params;
    request.signed_by(&issuer).map_err(make)
}

fn failed(what: &'static str) -> impl Fn(rcgen::Error) -> Error + Copy {
    move |source| Error::Make { what, source }
}
