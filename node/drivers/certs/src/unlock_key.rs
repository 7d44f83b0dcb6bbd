//! The key that seals a locked manager's other keys: `SWMKEY-1-<32 bytes in base64>`.

use crate::Error;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use chacha20poly1305::aead::Aead;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use std::fmt;
use zeroize::Zeroizing;

const PREFIX: &str = "SWMKEY-1-";
const NONCE_BYTES: usize = 24;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid key string")]
pub struct UnlockKeyError;

#[derive(Clone, PartialEq, Eq)]
pub struct UnlockKey(Zeroizing<[u8; 32]>);

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey(..)")
    }
}

impl UnlockKey {
    pub fn generate() -> Self {
        Self(Zeroizing::new(rand::random()))
    }

    pub fn parse(text: &str) -> Result<Self, UnlockKeyError> {
        let encoded = text.strip_prefix(PREFIX).ok_or(UnlockKeyError)?;
        let bytes = Zeroizing::new(STANDARD_NO_PAD.decode(encoded).map_err(|_| UnlockKeyError)?);
        let key = bytes[..].try_into().map_err(|_| UnlockKeyError)?;
        Ok(Self(Zeroizing::new(key)))
    }

    pub fn text(&self) -> String {
        format!("{PREFIX}{}", STANDARD_NO_PAD.encode(&self.0[..]))
    }

    /// A random nonce, then the ciphertext.
    pub(crate) fn seal(&self, plain: &[u8]) -> Result<Vec<u8>, Error> {
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let sealed = self.cipher().encrypt(&nonce.into(), plain);
        let sealed = sealed.map_err(|_| Error::Unfit("the node's keys are too long to be sealed"))?;
        Ok([&nonce[..], &sealed].concat())
    }

    pub(crate) fn open(&self, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_BYTES>().ok_or(Error::WrongKey)?;
        let plain = self.cipher().decrypt(nonce.into(), sealed);
        plain.map(Zeroizing::new).map_err(|_| Error::WrongKey)
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new((&*self.0).into())
    }
}
