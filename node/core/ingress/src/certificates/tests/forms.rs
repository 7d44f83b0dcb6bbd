//! Files whose parts have different encodings. `tests/cluster` has the forms that need OpenSSL.

use super::*;

#[test]
fn each_part_may_have_its_own_encoding() {
    let [key, own, root] = files();
    let utf16 = |text: &str| {
        Vec::from_iter(
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        )
    };
    let json = serde_json::json!({"key": key, "chain": format!("{own}{root}").replace('\n', "\r\n")});
    for file in [
        [utf16(&root), key.clone().into(), utf16(&own)].concat(),
        [
            b"friendlyName: M\xfcller\n",
            own.as_bytes(),
            root.as_bytes(),
            key.as_bytes(),
        ]
        .concat(),
        format!("{key}{own}{key}{root}").into(),
        json.to_string().replace('/', "\\/").into(),
    ] {
        let pem = Bundle::parse(&file).unwrap().pem;
        assert_eq!((&pem.key.0, pem.chain), (&key, format!("{own}{root}")));
    }
}

#[test]
fn a_binary_part_is_refused_with_the_command_that_converts_it() {
    let made = rcgen::generate_simple_self_signed([HOST.into()]).unwrap();
    let (key, own) = (&made.signing_key, &made.cert);
    for file in [
        own.der().to_vec(),
        [key.serialize_pem().as_bytes(), own.der()].concat(),
        [own.pem().as_bytes(), key.serialized_der()].concat(),
    ] {
        let error = Bundle::parse(&file).unwrap_err();
        assert!(error.contains("openssl x509 -inform DER"), "{error}");
    }
}

#[test]
fn an_elliptic_curve_key_needs_no_public_part() {
    use crate::certificates::ec_key::encode;
    use base64::prelude::{BASE64_STANDARD, Engine};
    for (algorithm, bytes) in [
        (&rcgen::PKCS_ECDSA_P256_SHA256, 32),
        (&rcgen::PKCS_ECDSA_P384_SHA384, 48),
    ] {
        let [key, other] = [(); 2].map(|()| KeyPair::generate_for(algorithm).unwrap());
        let certificate = |key| {
            CertificateParams::new([HOST.into()])
                .unwrap()
                .self_signed(key)
                .unwrap()
                .pem()
        };
        // The version and the algorithm follow PKCS #8's head, and the version and the secret follow SEC 1's.
        let der = key.serialized_der();
        let at = der
            .windows(5)
            .position(|part| part == [2, 1, 1, 4, bytes])
            .unwrap();
        let sec1 = encode(0x30, &der[at..][..5 + usize::from(bytes)]).unwrap();
        let pkcs8 = [&der[3..8 + usize::from(der[7])], &encode(4, &sec1).unwrap()].concat();
        for (label, der) in [
            ("EC PRIVATE KEY", sec1),
            ("PRIVATE KEY", encode(0x30, &pkcs8).unwrap()),
        ] {
            let bare = format!(
                "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
                BASE64_STANDARD.encode(der)
            );
            let parse = |rest: &str| Bundle::parse(format!("{bare}{rest}").as_bytes());
            let (own, foreign) = (certificate(&key), certificate(&other));
            assert_eq!(
                parse(&format!("{foreign}{own}")).unwrap().pem.chain.find(&own),
                Some(0)
            );
            assert!(
                parse(&foreign)
                    .unwrap_err()
                    .contains("belong to one of its certificates")
            );
        }
    }
}
