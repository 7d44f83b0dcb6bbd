//! notation's JWS envelope, with the signing scheme `notary.x509`.

use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::signature::{self as algorithms, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;
use shoal_node_core_image::{Digest, config};

use crate::signature::{decode, json};
use crate::{Failure, Verifier, certificates};

const PAYLOAD_TYPE: &str = "application/vnd.cncf.notary.payload.v1+json";
/// A header that is marked critical must be understood.
const UNDERSTOOD: [&str; 2] = ["io.cncf.notary.signingScheme", "io.cncf.notary.expiry"];

#[derive(Deserialize)]
struct Envelope {
    payload: String,
    protected: String,
    header: Unprotected,
    signature: String,
}

#[derive(Deserialize)]
struct Unprotected {
    /// The signing certificate first.
    x5c: Vec<String>,
}

#[derive(Deserialize)]
struct Protected {
    alg: String,
    cty: String,
    crit: Vec<String>,
    #[serde(rename = "io.cncf.notary.signingScheme")]
    scheme: String,
    #[serde(rename = "io.cncf.notary.expiry")]
    expiry: Option<String>,
}

pub(crate) fn verify(text: &str, digest: &Digest, verifier: Verifier) -> Result<(), Failure> {
    let envelope: Envelope = json("envelope", text.as_bytes())?;
    let protected: Protected = json(
        "header",
        &decode("header", &URL_SAFE_NO_PAD, &envelope.protected)?,
    )?;
    if protected.scheme != "notary.x509" {
        return Err(Failure::Unsupported(
            "a signing scheme other than notary.x509".into(),
        ));
    }
    if !protected
        .crit
        .iter()
        .all(|name| UNDERSTOOD.contains(&name.as_str()))
    {
        let what = "a signature that needs a verification plugin or another critical header";
        return Err(Failure::Unsupported(what.into()));
    }
    let algorithm: &'static dyn VerificationAlgorithm = match protected.alg.as_str() {
        "PS256" => &algorithms::RSA_PSS_2048_8192_SHA256,
        "PS384" => &algorithms::RSA_PSS_2048_8192_SHA384,
        "PS512" => &algorithms::RSA_PSS_2048_8192_SHA512,
        "ES256" => &algorithms::ECDSA_P256_SHA256_FIXED,
        "ES384" => &algorithms::ECDSA_P384_SHA384_FIXED,
        _ => return Err(Failure::Unsupported("the signature's algorithm".into())),
    };
    let chain = envelope.header.x5c.iter();
    let chain = chain.map(|certificate| decode("certificate", &STANDARD, certificate).map(Into::into));
    let key = certificates::signing_key(&chain.collect::<Result<Vec<_>, _>>()?, verifier)?;
    let message = format!("{}.{}", envelope.protected, envelope.payload);
    let signature = decode("value", &URL_SAFE_NO_PAD, &envelope.signature)?;
    let verified = UnparsedPublicKey::new(algorithm, key).verify(message.as_bytes(), &signature);
    verified.map_err(|_| Failure::Malformed("it does not match its certificate".into()))?;

    if protected.cty != PAYLOAD_TYPE {
        return Err(Failure::Malformed("its payload is not an image signature".into()));
    }
    // An invalid time counts as 1970.
    let expiry = protected.expiry.map(|time| config::unix(Some(&time)));
    if expiry.is_some_and(|expiry| i128::from(expiry) <= i128::from(verifier.now)) {
        return Err(Failure::Expired);
    }
    let payload: Value = json(
        "payload",
        &decode("payload", &URL_SAFE_NO_PAD, &envelope.payload)?,
    )?;
    match payload["targetArtifact"]["digest"] == digest.as_str() {
        true => Ok(()),
        false => Err(Failure::OtherDigest),
    }
}
