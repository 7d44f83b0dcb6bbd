//! Join tokens: `SWMTKN-1-<digest of the root>-<secret>`.
//!
//! The digest lets a joiner know the cluster that it is told to join; the secret lets the cluster know the joiner,
//! and says in which role it comes.
//!
//! A derived token, `SWMTKN-1-<digest>-<MAC>-<claims>`, also carries node labels and an expiry. Nothing of it is stored: the
//! MAC proves that the cluster made it.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde::{Deserialize, Serialize};
use shoal_raft_objects::id::base36;
use shoal_raft_objects::{JoinTokens, Role, Time};
use std::collections::BTreeMap;
use std::fmt;

const PREFIX: &str = "SWMTKN-1-";
const DIGEST_CHARS: usize = 50;
const SECRET_CHARS: usize = 25;
const CLAIMS_CHARS_MAX: usize = 8 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid join token")]
pub struct TokenError;

/// What a derived token says besides the role.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Claims {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// By the wall clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<Time>,
}

/// A token in its parts. Its text is secret, so it is not in `{:?}`.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    digest: String,
    secret: String,
    /// JSON in base64.
    claims: Option<String>,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

impl Token {
    /// A new token for the root with `digest`.
    pub fn generate(digest: &[u8; 32]) -> Self {
        Self {
            digest: base36_wide(digest),
            secret: base36(rand::random(), SECRET_CHARS),
            claims: None,
        }
    }

    /// A token for `role` that carries `claims`. It is valid until the token of that role or the managers' is rotated. Fails
    /// for claims of more than 6 KiB.
    pub fn derive(tokens: &JoinTokens, role: Role, claims: &Claims) -> Result<Self, TokenError> {
        let claims = URL_SAFE_NO_PAD.encode(serde_json::to_vec(claims).map_err(|_| TokenError)?);
        Self::parse(&Self::expected(tokens, role, Some(&claims))?.text())
    }

    /// What this token grants in the cluster that has `tokens`, if anything. The caller checks the expiry.
    pub fn grants(&self, tokens: &JoinTokens) -> Option<(Role, Claims)> {
        // Both are always compared, and in full, so that time tells nothing.
        let [manager, worker] = [Role::Manager, Role::Worker].map(|role| {
            let expected = Self::expected(tokens, role, self.claims.as_deref()).ok()?;
            same(&expected.text(), &self.text()).then_some(role)
        });
        let claims = self.claims.as_deref().map_or(Some(Claims::default()), decode);
        manager.or(worker).zip(claims)
    }

    fn expected(tokens: &JoinTokens, role: Role, claims: Option<&str>) -> Result<Self, TokenError> {
        let plain = match role {
            Role::Manager => &tokens.manager,
            Role::Worker => &tokens.worker,
        };
        let mut token = Self::parse(plain)?;
        if let Some(claims) = claims {
            // Keyed with the managers' token: labels attract tasks and their secrets, so a worker must not choose its own.
            let key = hmac::Key::new(hmac::HMAC_SHA256, tokens.manager.as_bytes());
            let mac = hmac::sign(&key, format!("{plain}-{claims}").as_bytes());
            let mac = mac.as_ref().first_chunk().ok_or(TokenError)?;
            token.secret = base36(u128::from_be_bytes(*mac), SECRET_CHARS);
            token.claims = Some(claims.to_owned());
        }
        Ok(token)
    }

    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let (digest, secret) = text
            .strip_prefix(PREFIX)
            .and_then(|rest| rest.split_once('-'))
            .ok_or(TokenError)?;
        let (secret, claims) = match secret.split_once('-') {
            Some((secret, claims)) if decode(claims).is_some() => (secret, Some(claims.to_owned())),
            _ => (secret, None),
        };
        let fits = |part: &str, chars: usize| {
            part.len() == chars && part.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_lowercase())
        };
        if !fits(digest, DIGEST_CHARS) || !fits(secret, SECRET_CHARS) {
            return Err(TokenError);
        }
        Ok(Self {
            digest: digest.to_owned(),
            secret: secret.to_owned(),
            claims,
        })
    }

    pub fn text(&self) -> String {
        let plain = format!("{PREFIX}{}-{}", self.digest, self.secret);
        match &self.claims {
            Some(claims) => format!("{plain}-{claims}"),
            None => plain,
        }
    }

    /// The token was made for the root with `digest`.
    pub fn is_for(&self, digest: &[u8; 32]) -> bool {
        self.digest == base36_wide(digest)
    }
}

fn decode(claims: &str) -> Option<Claims> {
    if claims.len() > CLAIMS_CHARS_MAX {
        return None;
    }
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
}

fn same(a: &str, b: &str) -> bool {
    let differences = a.bytes().zip(b.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
    a.len() == b.len() && differences == 0
}

/// 256 bits in base 36, most significant digit first, padded to 50 characters.
fn base36_wide(bytes: &[u8; 32]) -> String {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut number = *bytes;
    let mut out = vec![b'0'; DIGEST_CHARS];
    for slot in out.iter_mut().rev() {
        let mut rest: u32 = 0;
        for byte in &mut number {
            let value = rest * 256 + u32::from(*byte);
            *byte = (value / 36) as u8;
            rest = value % 36;
        }
        *slot = DIGITS[rest as usize];
    }
    out.into_iter().map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_carries_the_digest_and_survives_its_text() {
        let token = Token::generate(&[0xff; 32]);
        let text = token.text();
        assert_eq!(text.len(), 9 + 50 + 1 + 25);
        let back = Token::parse(&text).unwrap();
        assert_eq!(back, token);
        assert!(back.is_for(&[0xff; 32]));
        assert!(!back.is_for(&[0xfe; 32]));
        assert_ne!(Token::generate(&[0xff; 32]), token);
    }

    #[test]
    fn base_36_of_256_bits() {
        let mut one = [0; 32];
        one[31] = 37;
        assert_eq!(base36_wide(&one), format!("{}11", "0".repeat(48)));
        // 2^256 - 1 needs 50 digits.
        assert!(!base36_wide(&[0xff; 32]).starts_with('0'));
    }

    #[test]
    fn what_is_not_a_token_is_refused() {
        for text in [
            "",
            "SWMTKN-1-",
            "SWMTKN-1-abc-def",
            "SWMTKN-2-0-0",
            &format!("SWMTKN-1-{}-{}", "A".repeat(50), "0".repeat(25)),
            &format!("SWMTKN-1-{}-{}-x", "0".repeat(50), "0".repeat(25)),
        ] {
            assert_eq!(Token::parse(text), Err(TokenError), "{text}");
        }
    }
}
