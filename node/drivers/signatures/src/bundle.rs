//! Sigstore bundles, the default of cosign 3: an in-toto statement in a DSSE envelope.

use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;
use shoal_node_core_image::Digest;
use shoal_node_core_image::documents::IN_TOTO;

use crate::signature::{decode, json};
use crate::{Failure, Key};

pub(crate) const SIGN_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";
/// Of one envelope. cosign writes one.
const SIGNATURES_MAX: usize = 4;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Bundle {
    #[serde(default)]
    verification_material: Value,
    dsse_envelope: Option<Envelope>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Envelope {
    payload: String,
    payload_type: String,
    signatures: Vec<EnvelopeSignature>,
}

#[derive(Deserialize)]
struct EnvelopeSignature {
    sig: String,
}

pub(crate) fn verify(text: &str, digest: &Digest, key: &Key) -> Result<(), Failure> {
    let bundle: Bundle = json("bundle", text.as_bytes())?;
    let Some(envelope) = bundle
        .dsse_envelope
        .filter(|envelope| envelope.payload_type == IN_TOTO)
    else {
        return Err(Failure::Unsupported(
            "a Sigstore bundle without an in-toto statement".into(),
        ));
    };
    let payload = decode("payload", &STANDARD, &envelope.payload)?;
    let statement: Value = json("payload", &payload)?;
    // An SBOM or a scan report by the same key is no approval of the image.
    if statement["predicateType"] != SIGN_PREDICATE {
        return Err(Failure::Missing);
    }
    let mut message = format!("DSSEv1 {} {IN_TOTO} {} ", IN_TOTO.len(), payload.len()).into_bytes();
    message.extend(payload);
    let mut is_signed = false;
    for signature in envelope.signatures.iter().take(SIGNATURES_MAX) {
        is_signed |= key.has_signed(&message, &decode("value", &STANDARD, &signature.sig)?);
    }
    if !is_signed {
        let material = &bundle.verification_material;
        return Err(
            match material
                .get("certificate")
                .or(material.get("x509CertificateChain"))
            {
                Some(_) => Failure::Keyless,
                None => Failure::OtherKey,
            },
        );
    }
    let mut subjects = statement["subject"].as_array().into_iter().flatten();
    match subjects.any(|subject| subject["digest"]["sha256"] == digest.hex()) {
        true => Ok(()),
        false => Err(Failure::OtherDigest),
    }
}
