//! Generates a site's key.

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384};
use shoal_api_types::ingress::KeyType;

pub(crate) fn generate(kind: KeyType) -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(match kind {
        KeyType::P256 => &PKCS_ECDSA_P256_SHA256,
        KeyType::P384 => &PKCS_ECDSA_P384_SHA384,
    })
}
