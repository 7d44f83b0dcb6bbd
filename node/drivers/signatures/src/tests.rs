use std::time::{SystemTime, UNIX_EPOCH};

use shoal_node_core_image::Digest;
use shoal_tests_mutate::mutations;
use shoal_tests_registry::{Format, Signer};

use crate::{Failure, InvalidKey, Key, Signature, SubjectPattern, Verifier};

fn digest() -> Digest {
    Digest::of(b"manifest")
}

fn signed(signer: &Signer, format: Format) -> Signature {
    let (content, detached) = signer.envelope(format, digest().as_str());
    Signature {
        media_type: format.media_type().into(),
        content,
        detached,
        keyless: false,
    }
}

fn verify(signature: &Signature, digest: &Digest, pem: &str) -> Result<(), Failure> {
    verify_at(signature, digest, pem, &[], 0)
}

fn verify_at(
    signature: &Signature,
    digest: &Digest,
    pem: &str,
    subjects: &[&str],
    years: u64,
) -> Result<(), Failure> {
    let subjects: Vec<_> = subjects
        .iter()
        .map(|text| SubjectPattern::parse(text).unwrap())
        .collect();
    let verifier = Verifier {
        key: &Key::parse(pem).unwrap(),
        subjects: &subjects,
        now: SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + years * 365 * 86400,
    };
    signature.verify(digest, verifier)
}

#[test]
fn only_the_signed_digest_and_key_are_accepted() {
    let (signer, other) = (Signer::generate(), Signer::generate());
    for format in Format::ALL {
        let (mut signature, key) = (signed(&signer, format), signer.key(format));
        assert_eq!(verify(&signature, &digest(), &key), Ok(()), "{format:?}");
        assert_eq!(
            verify(&signature, &Digest::of(b"x"), &key),
            Err(Failure::OtherDigest)
        );
        assert_eq!(
            verify(&signature, &digest(), &other.key(format)),
            Err(Failure::OtherKey)
        );
        signature.content.truncate(100);
        let truncated = verify(&signature, &digest(), &key).unwrap_err();
        assert!(truncated.to_string().contains("truncated"), "{truncated}");
        signature.content = " ".repeat(70_000);
        assert_eq!(verify(&signature, &digest(), &key), Err(Failure::TooLarge));
    }
}

#[test]
fn an_attestation_is_not_a_signature() {
    let signer = Signer::generate();
    let attestation = Signature {
        content: signer.bundle(digest().as_str(), "https://spdx.dev/Document"),
        ..signed(&signer, Format::Bundle)
    };
    assert_eq!(
        verify(&attestation, &digest(), &signer.key(Format::Bundle)),
        Err(Failure::Missing)
    );
}

#[test]
fn keyless_signatures_are_refused_by_name() {
    let (signer, key) = (Signer::generate(), Signer::generate().key(Format::Bundle));
    let mut bundle = signed(&signer, Format::Bundle);
    bundle.content = bundle.content.replace("publicKey", "certificate");
    let mut simple = signed(&signer, Format::SimpleSigning);
    simple.keyless = true;
    for signature in [bundle, simple] {
        assert_eq!(verify(&signature, &digest(), &key), Err(Failure::Keyless));
    }
}

#[test]
fn notation_checks_subject_validity_and_critical_headers() {
    let signer = Signer::generate();
    let (signature, root) = (signed(&signer, Format::Notation), signer.key(Format::Notation));
    let check = |subjects: &[&str], years| verify_at(&signature, &digest(), &root, subjects, years);
    assert_eq!(check(&["CN=other", r"O=Example\, Inc., CN=release"], 0), Ok(()));
    assert!(matches!(
        check(&["O=Example, CN=release"], 0),
        Err(Failure::Certificate(_))
    ));
    assert_eq!(
        check(&[], 3000),
        Err(Failure::Certificate("it has expired".into()))
    );
    let with = |name, value| {
        let signature = Signature {
            content: signer.jws(digest().as_str(), &[(name, value)]),
            ..signature.clone()
        };
        verify(&signature, &digest(), &root)
    };
    assert_eq!(with("io.cncf.notary.expiry", "2999-01-01T00:00:00Z"), Ok(()));
    assert_eq!(
        with("io.cncf.notary.expiry", "2020-01-01T00:00:00Z"),
        Err(Failure::Expired)
    );
    assert!(matches!(
        with("io.cncf.notary.verificationPlugin", "x"),
        Err(Failure::Unsupported(_))
    ));
}

#[test]
fn private_and_ambiguous_keys_are_refused() {
    let private = "-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----";
    assert!(matches!(Key::parse(private), Err(InvalidKey::Private)));
    let key = Signer::generate().key(Format::Bundle);
    for text in ["", "cosign.pub", &key.repeat(2)] {
        assert!(matches!(Key::parse(text), Err(InvalidKey::Format)), "{text}");
    }
}

#[test]
fn malformed_input_never_panics_or_signs_another_digest() {
    let (signer, other) = (Signer::generate(), Digest::of(b"another manifest"));
    for format in Format::ALL {
        let (signature, pem) = (signed(&signer, format), signer.key(format));
        mutations(&[&signature.content], 1500, |input| {
            let mutated = Signature {
                content: String::from_utf8_lossy(input).into_owned(),
                ..signature.clone()
            };
            assert!(verify(&mutated, &other, &pem).is_err());
        });
        mutations(&[&pem], 1500, |input| {
            drop(Key::parse(&String::from_utf8_lossy(input)))
        });
    }
    mutations(&[r"O=A\, B, CN=c"], 1000, |input| {
        drop(SubjectPattern::parse(&String::from_utf8_lossy(input)))
    });
}
