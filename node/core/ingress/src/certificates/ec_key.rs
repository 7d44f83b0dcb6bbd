//! Adds the public part to an elliptic-curve key. It is optional in the key's format, but the TLS library needs it.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::der_parser::parse_der;
use x509_parser::x509::SubjectPublicKeyInfo;

/// The key as a PEM block, with the curve and the point of `public`. Loading the result verifies that they belong to it.
pub(super) fn complete(key: &PrivateKeyDer, public: &SubjectPublicKeyInfo) -> Option<String> {
    let sec1 = match key {
        PrivateKeyDer::Sec1(key) => key.secret_sec1_der(),
        PrivateKeyDer::Pkcs8(key) => field(key.secret_pkcs8_der(), 2)?,
        _ => return None,
    };
    let curve = public.algorithm.parameters.as_ref()?.data;
    let point = [&[0], &*public.subject_public_key.data].concat();
    let fields = [
        encode(0x02, &[1])?,
        encode(0x04, field(sec1, 1)?)?,
        encode(0xa0, &encode(0x06, curve)?)?,
        encode(0xa1, &encode(0x03, &point)?)?,
    ];
    let text = BASE64_STANDARD.encode(encode(0x30, &fields.concat())?);
    let lines = Vec::from_iter(text.as_bytes().chunks(64).map(String::from_utf8_lossy)).join("\n");
    Some(format!(
        "-----BEGIN EC PRIVATE KEY-----\n{lines}\n-----END EC PRIVATE KEY-----\n"
    ))
}

/// The content of a sequence's element.
fn field(der: &[u8], index: usize) -> Option<&[u8]> {
    let (_, sequence) = parse_der(der).ok()?;
    sequence.as_sequence().ok()?.get(index)?.as_slice().ok()
}

/// One DER element. Those of a P-384 key are shorter than 256 bytes.
pub(super) fn encode(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    let head: &[u8] = match u8::try_from(content.len()).ok()? {
        length @ ..0x80 => &[tag, length],
        length => &[tag, 0x81, length],
    };
    Some([head, content].concat())
}
