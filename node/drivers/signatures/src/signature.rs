//! A signature of any format, and why one is not valid.

use base64::Engine;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_node_core_image::Digest;
use shoal_node_core_image::manifest::Descriptor;

use crate::{Key, SubjectPattern, bundle, notation, simple_signing};

/// Real signatures have a few kilobytes, with their certificate chain.
pub const SIGNATURE_BYTES_MAX: u64 = 64 << 10;

const SIMPLE_SIGNING: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
const BUNDLE_PREFIX: &str = "application/vnd.dev.sigstore.bundle";
const JWS: &str = "application/jose+json";
const COSE: &str = "application/cose";
const NOTATION: &str = "application/vnd.cncf.notary.signature";
const COSIGN_ARTIFACT: &str = "application/vnd.dev.cosign.artifact.sig.v1+json";
const EMPTY: &str = "application/vnd.oci.empty.v1+json";

/// One layer of a signature's manifest. Nodes store and exchange it in this form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    pub media_type: String,
    /// The layer's bytes.
    pub content: String,
    /// Simple signing keeps the signature itself in an annotation.
    #[serde(default)]
    pub detached: String,
    /// A simple signing layer is annotated with a certificate.
    #[serde(default)]
    pub keyless: bool,
}

/// What a signature is checked against.
#[derive(Debug, Clone, Copy)]
pub struct Verifier<'a> {
    pub key: &'a Key,
    pub subjects: &'a [SubjectPattern],
    /// Unix seconds.
    pub now: u64,
}

/// Ordered by how much it tells the user: of several failures, the greatest is reported.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Failure {
    #[error("the image has no signature")]
    Missing,
    #[error("the signature is malformed: {0}")]
    Malformed(String),
    #[error("the signature is larger than {SIGNATURE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("{0} is not supported")]
    Unsupported(String),
    #[error("the image is signed by another key")]
    OtherKey,
    #[error("the signature is keyless, which is not supported; sign with a key")]
    Keyless,
    #[error("the signing certificate is not accepted: {0}")]
    Certificate(String),
    #[error("the signature has expired")]
    Expired,
    #[error("the signature is for another digest")]
    OtherDigest,
}

/// Whether a referrer is worth fetching. In the fallback tag's index cosign lists its bundles with the empty type.
pub fn may_be_signature(artifact_type: &str, predicate_type: Option<&str>) -> bool {
    let known = ["", EMPTY, NOTATION, COSIGN_ARTIFACT].contains(&artifact_type);
    (known || artifact_type.starts_with(BUNDLE_PREFIX))
        && predicate_type.is_none_or(|kind| kind == bundle::SIGN_PREDICATE)
}

impl Signature {
    /// A signature whose content is still to be fetched; `None` if the layer is something else.
    pub fn of_layer(layer: &Descriptor) -> Option<Result<Signature, Failure>> {
        let media_type = layer.media_type.clone();
        if media_type == COSE {
            let what = "notation's COSE format (sign with --signature-format jws)";
            return Some(Err(Failure::Unsupported(what.into())));
        }
        if media_type != SIMPLE_SIGNING && media_type != JWS && !media_type.starts_with(BUNDLE_PREFIX) {
            return None;
        }
        let detached = layer.annotations.get("dev.cosignproject.cosign/signature");
        let detached = detached.cloned().unwrap_or_default();
        if layer.size.saturating_add(detached.len() as u64) > SIGNATURE_BYTES_MAX {
            return Some(Err(Failure::TooLarge));
        }
        let certificate = layer.annotations.get("dev.sigstore.cosign/certificate");
        Some(Ok(Signature {
            media_type,
            content: String::new(),
            detached,
            keyless: certificate.is_some_and(|pem| !pem.is_empty()),
        }))
    }

    /// Checks that the verifier's key has signed the manifest or index with this digest.
    pub fn verify(&self, digest: &Digest, verifier: Verifier) -> Result<(), Failure> {
        if (self.content.len() + self.detached.len()) as u64 > SIGNATURE_BYTES_MAX {
            return Err(Failure::TooLarge);
        }
        match self.media_type.as_str() {
            SIMPLE_SIGNING => simple_signing::verify(self, digest, verifier.key),
            JWS => notation::verify(&self.content, digest, verifier),
            other if other.starts_with(BUNDLE_PREFIX) => bundle::verify(&self.content, digest, verifier.key),
            _ => Err(Failure::Unsupported("the signature's media type".into())),
        }
    }
}

/// Errors name the part and never quote it: its author may be anyone.
pub(crate) fn json<T: DeserializeOwned>(part: &str, bytes: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(bytes).map_err(|error| match error.is_eof() {
        true => Failure::Malformed(format!("its {part} is truncated")),
        false => Failure::Malformed(format!("its {part} is not the expected JSON")),
    })
}

pub(crate) fn decode(part: &str, alphabet: &impl Engine, text: &str) -> Result<Vec<u8>, Failure> {
    let decoded = alphabet.decode(text);
    decoded.map_err(|_| Failure::Malformed(format!("its {part} is not valid base64")))
}
