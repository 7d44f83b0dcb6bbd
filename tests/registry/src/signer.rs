//! Signs images as cosign and notation do, with a key made for the test.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, EcdsaSigningAlgorithm,
};
use serde_json::{Value, json};

use crate::{INDEX, OCI, Registry};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    SimpleSigning,
    Bundle,
    Notation,
}

impl Format {
    pub const ALL: [Format; 3] = [Format::SimpleSigning, Format::Bundle, Format::Notation];

    pub fn media_type(self) -> &'static str {
        match self {
            Format::SimpleSigning => "application/vnd.dev.cosign.simplesigning.v1+json",
            Format::Bundle => "application/vnd.dev.sigstore.bundle.v0.3+json",
            Format::Notation => "application/jose+json",
        }
    }
}

/// A P-256 key, with a certificate for `O=Example\, Inc., CN=release` from a CA of its own.
pub struct Signer {
    key: KeyPair,
    /// The signing certificate and the root, in base64.
    chain: [String; 2],
    root: String,
}

impl Signer {
    pub fn generate() -> Signer {
        let (key, root_key) = (
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
        );
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let root = ca.self_signed(&root_key).expect("a root");
        let mut leaf = CertificateParams::default();
        leaf.distinguished_name
            .push(DnType::OrganizationName, "Example, Inc.");
        leaf.distinguished_name.push(DnType::CommonName, "release");
        leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
        let leaf = leaf
            .signed_by(&key, &Issuer::new(ca, root_key))
            .expect("a certificate");
        Signer {
            key,
            chain: [STANDARD.encode(leaf.der()), STANDARD.encode(root.der())],
            root: root.pem(),
        }
    }

    /// What a policy needs to verify this format.
    pub fn key(&self, format: Format) -> String {
        match format {
            Format::Notation => self.root.clone(),
            _ => self.key.public_key_pem(),
        }
    }

    /// The signature layer's content, and the detached signature if the format has one.
    pub fn envelope(&self, format: Format, digest: &str) -> (String, String) {
        match format {
            Format::Bundle => (
                self.bundle(digest, "https://sigstore.dev/cosign/sign/v1"),
                String::new(),
            ),
            Format::Notation => (self.jws(digest, &[]), String::new()),
            Format::SimpleSigning => {
                let image = json!({"docker-manifest-digest": digest});
                let payload =
                    json!({"critical": {"image": image, "type": "cosign container image signature"}});
                let signature = self.sign(&ECDSA_P256_SHA256_ASN1_SIGNING, &payload.to_string());
                (payload.to_string(), STANDARD.encode(signature))
            }
        }
    }

    pub fn bundle(&self, digest: &str, predicate_type: &str) -> String {
        let subject = json!({"digest": {"sha256": digest.trim_start_matches("sha256:")}});
        let payload = json!({"subject": [subject], "predicateType": predicate_type}).to_string();
        let kind = "application/vnd.in-toto+json";
        let message = format!("DSSEv1 {} {kind} {} {payload}", kind.len(), payload.len());
        let sig = STANDARD.encode(self.sign(&ECDSA_P256_SHA256_ASN1_SIGNING, &message));
        let envelope =
            json!({"payload": STANDARD.encode(payload), "payloadType": kind, "signatures": [{"sig": sig}]});
        json!({"verificationMaterial": {"publicKey": {}}, "dsseEnvelope": envelope}).to_string()
    }

    /// With further critical headers.
    pub fn jws(&self, digest: &str, critical: &[(&str, &str)]) -> String {
        let mut header = json!({"alg": "ES256", "cty": "application/vnd.cncf.notary.payload.v1+json"});
        let critical = [&[("io.cncf.notary.signingScheme", "notary.x509")], critical].concat();
        header["crit"] = critical.iter().map(|(name, _)| *name).collect();
        for (name, value) in critical {
            header[name] = value.into();
        }
        let encode = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let (protected, payload) = (
            encode(header),
            encode(json!({"targetArtifact": {"digest": digest}})),
        );
        let signature = self.sign(
            &ECDSA_P256_SHA256_FIXED_SIGNING,
            &format!("{protected}.{payload}"),
        );
        let signature = URL_SAFE_NO_PAD.encode(signature);
        json!({"payload": payload, "protected": protected, "header": {"x5c": self.chain}, "signature": signature})
            .to_string()
    }

    fn sign(&self, algorithm: &'static EcdsaSigningAlgorithm, message: &str) -> Vec<u8> {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, self.key.serialized_der(), &random).expect("a key");
        key.sign(&random, message.as_bytes())
            .expect("a signature")
            .as_ref()
            .to_vec()
    }
}

impl Registry {
    /// Attaches what [`Signer::envelope`] made to a digest, in place of earlier signatures of its kind. Referrers are listed under the
    /// fallback tag.
    pub fn attach(
        &mut self,
        repository: &str,
        digest: &str,
        format: Format,
        (content, detached): (String, String),
    ) {
        let empty = "application/vnd.oci.empty.v1+json";
        let config = json!({"mediaType": empty, "digest": self.blob(repository, b"{}".to_vec()), "size": 2});
        let layer = json!({
            "mediaType": format.media_type(), "size": content.len(), "digest": self.blob(repository, content.into_bytes()),
            "annotations": {"dev.cosignproject.cosign/signature": detached},
        });
        let manifest = json!({"schemaVersion": 2, "mediaType": OCI, "config": config, "layers": [layer]});
        let tag = digest.replace(':', "-");
        if format == Format::SimpleSigning {
            self.document(repository, &format!("{tag}.sig"), OCI, &manifest);
        } else {
            let mut listed = self.document(repository, "referrer", OCI, &manifest);
            listed["artifactType"] = empty.into();
            self.document(
                repository,
                &tag,
                INDEX,
                &json!({"schemaVersion": 2, "manifests": [listed]}),
            );
        }
    }

    /// Moves a digest's referrers from the fallback tag to the referrers API.
    pub fn use_referrers_api(&mut self, repository: &str, digest: &str) {
        let tag = format!("/v2/{repository}/manifests/{}", digest.replace(':', "-"));
        let index = self.content.remove(&tag).expect("referrers");
        self.content
            .insert(format!("/v2/{repository}/referrers/{digest}"), index);
    }
}
