//! The format of cosign's `.sig` tags, which skopeo and Podman write too.

use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use shoal_node_core_image::Digest;

use crate::signature::{decode, json};
use crate::{Failure, Key, Signature};

pub(crate) fn verify(signature: &Signature, digest: &Digest, key: &Key) -> Result<(), Failure> {
    let payload: Value = json("payload", signature.content.as_bytes())?;
    let raw = decode("value", &STANDARD, &signature.detached)?;
    if !key.has_signed(signature.content.as_bytes(), &raw) {
        return Err(match signature.keyless {
            true => Failure::Keyless,
            false => Failure::OtherKey,
        });
    }
    let critical = &payload["critical"];
    if critical["type"] != "cosign container image signature" {
        return Err(Failure::Malformed("its payload is not an image signature".into()));
    }
    // The repository in `identity` is not compared. cosign does not compare it either, and the other formats have none.
    match critical["image"]["docker-manifest-digest"] == digest.as_str() {
        true => Ok(()),
        false => Err(Failure::OtherDigest),
    }
}
