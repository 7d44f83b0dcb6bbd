//! Writing manifests, indexes and in-toto statements. The same values always give the same bytes.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use crate::manifest::{
    DOCKER_CONFIG, DOCKER_INDEX, DOCKER_LAYER, DOCKER_MANIFEST, Descriptor, OCI_CONFIG, OCI_INDEX, OCI_LAYER,
    OCI_MANIFEST,
};
use crate::{Digest, Error, Result};

pub type Annotations = BTreeMap<String, String>;

/// The media type of a statement, and the annotation that says what kind it is.
pub const IN_TOTO: &str = "application/vnd.in-toto+json";
pub const PREDICATE_TYPE: &str = "in-toto.io/predicate-type";

/// Whose media types a document has. Podman and some registries refuse a mix.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MediaTypes {
    #[default]
    Oci,
    Docker,
}

/// What an attestation says of its subjects.
#[derive(Debug, Clone, PartialEq)]
pub struct Predicate {
    /// `https://slsa.dev/provenance/v0.2`.
    pub kind: String,
    pub body: Value,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Written<'a> {
    schema_version: u32,
    media_type: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    config: Option<Descriptor>,
    #[serde(skip_serializing_if = "Option::is_none")]
    layers: Option<Vec<Descriptor>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    manifests: Option<&'a [Descriptor]>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    annotations: Annotations,
}

impl Written<'_> {
    fn encode(mut self) -> Result<(Descriptor, Vec<u8>)> {
        self.schema_version = 2;
        let text =
            serde_json::to_vec(&self).map_err(|e| Error::Corrupt(format!("cannot encode manifest: {e}")))?;
        Ok((describe(self.media_type, &text), text))
    }
}

impl MediaTypes {
    pub fn manifest(
        self,
        config: &[u8],
        layers: &[Descriptor],
        annotations: &Annotations,
    ) -> Result<(Descriptor, Vec<u8>)> {
        let (media_type, config_type) = match self {
            MediaTypes::Oci => (OCI_MANIFEST, OCI_CONFIG),
            MediaTypes::Docker => (DOCKER_MANIFEST, DOCKER_CONFIG),
        };
        let manifest = Written {
            media_type,
            config: Some(describe(config_type, config)),
            layers: Some(layers.iter().map(|layer| self.layer(layer)).collect()),
            annotations: annotations.clone(),
            ..Written::default()
        };
        manifest.encode()
    }

    pub fn index(self, manifests: &[Descriptor], annotations: &Annotations) -> Result<(Descriptor, Vec<u8>)> {
        let index = Written {
            media_type: match self {
                MediaTypes::Oci => OCI_INDEX,
                MediaTypes::Docker => DOCKER_INDEX,
            },
            manifests: Some(manifests),
            annotations: annotations.clone(),
            ..Written::default()
        };
        index.encode()
    }

    fn layer(self, layer: &Descriptor) -> Descriptor {
        let (from, to, separator) = match self {
            MediaTypes::Oci => (DOCKER_LAYER, OCI_LAYER, "+"),
            MediaTypes::Docker => (OCI_LAYER, DOCKER_LAYER, "."),
        };
        let mut layer = layer.clone();
        if let Some(compression) = layer.media_type.strip_prefix(from) {
            layer.media_type = format!("{to}{}", compression.replace(['+', '.'], separator));
        }
        layer
    }
}

impl Predicate {
    /// The in-toto statement about things by name and digest.
    pub fn statement(&self, subjects: impl IntoIterator<Item = (String, Digest)>) -> Vec<u8> {
        let subject =
            |(name, digest): (String, Digest)| json!({"name": name, "digest": {"sha256": digest.hex()}});
        let statement = json!({
            "_type": "https://in-toto.io/Statement/v0.1",
            "predicateType": self.kind,
            "subject": subjects.into_iter().map(subject).collect::<Value>(),
            "predicate": self.body,
        });
        statement.to_string().into_bytes()
    }
}

pub fn describe(media_type: &str, content: &[u8]) -> Descriptor {
    Descriptor::new(media_type, Digest::of(content), content.len() as u64)
}

/// Those of a manifest; none if it cannot be read.
pub fn annotations_of(manifest: &[u8]) -> Annotations {
    let manifest: Value = serde_json::from_slice(manifest).unwrap_or_default();
    serde_json::from_value(manifest["annotations"].clone()).unwrap_or_default()
}
