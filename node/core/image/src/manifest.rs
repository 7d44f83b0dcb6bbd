//! Manifests and indexes, OCI's and Docker's schema 2, and the media types that they may name.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::config::drop_nulls;
use crate::{Digest, Error, Platform, Result};

pub const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
pub const OCI_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
pub const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
pub const DOCKER_CONFIG: &str = "application/vnd.docker.container.image.v1+json";
/// What configurations are called. The last ones come from registries that once lost the type, and from the clients that
/// then pushed what they had pulled; Docker takes them too.
const CONFIGS: [&str; 6] = [
    OCI_CONFIG,
    DOCKER_CONFIG,
    "",
    "application/octet-stream",
    "application/json",
    "text/html",
];
/// Types that say nothing: the document itself has to.
const VAGUE: [&str; 4] = ["", "application/json", "text/plain", "application/octet-stream"];
pub const DOCKER_LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar";

/// No honest manifest or index is larger (4 MiB is also what registries refuse beyond).
pub const MANIFEST_MAX: u64 = 4 << 20;
pub const CONFIG_MAX: u64 = 8 << 20;

/// Content by type, digest and size.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Descriptor {
    #[serde(default)]
    pub media_type: String,
    pub digest: Digest,
    /// Bytes.
    pub size: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// What BuildKit says of a manifest that is no image: what it is, and of which image manifest it speaks.
pub const REFERENCE_TYPE: &str = "vnd.docker.reference.type";
pub const REFERENCE_DIGEST: &str = "vnd.docker.reference.digest";
pub const ATTESTATION: &str = "attestation-manifest";

impl Descriptor {
    /// Whether it is listed as statements about an image, not as an image; and about which, by manifest.
    pub fn attests(&self) -> Option<Option<Digest>> {
        let kind = self.annotations.get(REFERENCE_TYPE).map(String::as_str);
        let about = || Digest::parse(self.annotations.get(REFERENCE_DIGEST)?).ok();
        (kind == Some(ATTESTATION)).then(about)
    }

    /// Whether it names no platform that anything could run on.
    pub fn is_unknown(&self) -> bool {
        let unknown = |platform: &Platform| platform.os == "unknown" || platform.architecture == "unknown";
        self.platform.as_ref().is_some_and(unknown)
    }

    pub fn is_index(&self) -> bool {
        matches!(self.media_type.as_str(), OCI_INDEX | DOCKER_INDEX)
    }

    /// Without what its list says of it.
    pub fn plain(&self) -> Descriptor {
        Descriptor::new(&self.media_type, self.digest.clone(), self.size)
    }

    pub fn new(media_type: &str, digest: Digest, size: u64) -> Descriptor {
        Descriptor {
            media_type: media_type.into(),
            digest,
            size,
            platform: None,
            annotations: BTreeMap::new(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    pub schema_version: u32,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub media_type: String,
    pub config: Descriptor,
    #[serde(default)]
    pub layers: Vec<Descriptor>,
}

/// Read only: what is passed on is its text, of which this may not be all.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Index {
    pub schema_version: u32,
    #[serde(default)]
    pub media_type: String,
    /// Those whose digest is of a kind that is known here.
    #[serde(default, deserialize_with = "with_known_digests")]
    pub manifests: Vec<Descriptor>,
}

impl Manifest {
    /// Of whatever kind: statements about an image have other layers than images.
    pub fn of_anything(text: &[u8]) -> Result<Manifest> {
        read(text).map_err(|e| Error::Corrupt(format!("invalid manifest: {e}")))
    }

    /// Refuses what is stored like an image and is none: signatures, charts, whatever ORAS was given.
    fn check_is_image(&self) -> Result<()> {
        if !CONFIGS.contains(&self.config.media_type.as_str()) {
            return Err(Error::InvalidParameter(format!(
                "unsupported media type {}: this is not a container image",
                self.config.media_type
            )));
        }
        self.layers
            .iter()
            .try_for_each(|layer| layer_type(&layer.media_type))
    }
}

/// Whether something listed as this may be a manifest or an index.
pub fn may_be_document(media_type: &str) -> bool {
    VAGUE.contains(&media_type)
        || [OCI_MANIFEST, OCI_INDEX, DOCKER_MANIFEST, DOCKER_INDEX].contains(&media_type)
}

/// A document as Go reads it.
pub fn read<T: DeserializeOwned>(text: &[u8]) -> serde_json::Result<T> {
    let mut value: Value = serde_json::from_slice(text)?;
    drop_nulls(&mut value);
    serde_json::from_value(value)
}

/// Passes over those with digests of other algorithms than ours, as the specification asks: they are others' platforms.
fn with_known_digests<'de, D: Deserializer<'de>>(from: D) -> std::result::Result<Vec<Descriptor>, D::Error> {
    let foreign = |listed: &Value| {
        let digest = listed.get("digest").and_then(Value::as_str).unwrap_or_default();
        let word = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic());
        digest
            .split_once(':')
            .is_some_and(|(kind, rest)| kind != "sha256" && word(kind) && word(rest))
    };
    let all = Vec::<Value>::deserialize(from)?;
    let known = all.into_iter().filter(|listed| !foreign(listed));
    known
        .map(|listed| serde_json::from_value(listed).map_err(serde::de::Error::custom))
        .collect()
}

/// A document that a name leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Document {
    Manifest(Manifest),
    Index(Index),
}

impl Document {
    /// Reads a document that was served as `media_type` (empty if nobody said). The document must be of that
    /// kind and no other (CVE-2021-41190: one text that is both).
    pub fn parse(bytes: &[u8], media_type: &str) -> Result<Document> {
        let invalid = |why: String| Error::Corrupt(format!("invalid manifest: {why}"));
        let media_type = media_type.split(';').next().unwrap_or_default().trim();
        let mut value: Value = serde_json::from_slice(bytes).map_err(|e| invalid(e.to_string()))?;
        drop_nulls(&mut value);
        let (layers, manifests) = (value.get("layers").is_some(), value.get("manifests").is_some());
        if layers && manifests {
            return Err(invalid("has both \"layers\" and \"manifests\"".into()));
        }
        let inside = value
            .get("mediaType")
            .and_then(|v| v.as_str())
            .unwrap_or_default()
            .to_owned();
        let served = match media_type {
            vague if VAGUE.contains(&vague) => inside.as_str(),
            known if !inside.is_empty() && inside != known => {
                return Err(invalid(format!(
                    "served as {known:?} but its mediaType is {inside:?}"
                )));
            }
            known => known,
        };
        let schema = value.get("schemaVersion").and_then(|v| v.as_u64());
        match served {
            OCI_INDEX | DOCKER_INDEX => {}
            OCI_MANIFEST | DOCKER_MANIFEST => {}
            "" if schema == Some(2) => {}
            old if schema == Some(1)
                || old.starts_with("application/vnd.docker.distribution.manifest.v1") =>
            {
                return Err(Error::InvalidParameter(
                    "Docker Image Format v1 and Docker Image manifest version 2, schema 1 support has been removed. \
                     Suggest the author of the image to upgrade it to the OCI Format or Docker Image manifest v2, \
                     schema 2. More information at https://docs.docker.com/go/deprecated-image-specs/"
                        .to_owned(),
                ));
            }
            other => {
                return Err(Error::Corrupt(format!(
                    "unsupported manifest format: {other:?} (schema {schema:?})"
                )));
            }
        }
        let index = matches!(served, OCI_INDEX | DOCKER_INDEX) || (served.is_empty() && manifests);
        match index {
            true if layers => Err(invalid("an index with layers".into())),
            true => serde_json::from_value(value)
                .map(Document::Index)
                .map_err(|e| invalid(e.to_string())),
            false => {
                let manifest: Manifest = serde_json::from_value(value).map_err(|e| invalid(e.to_string()))?;
                manifest.check_is_image()?;
                Ok(Document::Manifest(manifest))
            }
        }
    }
}

impl Document {
    /// What a document is called that was served as `media_type`.
    pub fn kind(&self, media_type: &str) -> String {
        let served = media_type.split(';').next().unwrap_or_default().trim();
        let (inside, usual) = match self {
            Document::Manifest(manifest) => (manifest.media_type.as_str(), OCI_MANIFEST),
            Document::Index(index) => (index.media_type.as_str(), OCI_INDEX),
        };
        let said = [served, inside].into_iter().find(|kind| !VAGUE.contains(kind));
        said.unwrap_or(usual).to_owned()
    }
}

impl Index {
    /// Its media type, which OCI does not oblige it to say.
    pub fn kind(&self) -> &'static str {
        if self.media_type == DOCKER_INDEX {
            DOCKER_INDEX
        } else {
            OCI_INDEX
        }
    }

    /// The manifest for a platform.
    pub fn select(&self, wanted: &Platform) -> Option<&Descriptor> {
        self.candidates(wanted).into_iter().next()
    }

    /// What may be the manifest for a platform, the best first. A platform need not be listed: such an image must say
    /// itself for which it is, and comes last. Attestations and the like carry the platform `unknown/unknown`.
    pub fn candidates(&self, wanted: &Platform) -> Vec<&Descriptor> {
        let ranked = self.manifests.iter().filter_map(|listed| match &listed.platform {
            Some(platform) if !platform.is_unsaid() => Some((wanted.rank(platform)?, listed)),
            _ => listed.attests().is_none().then_some((u32::MAX, listed)),
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, listed)| listed).collect()
    }

    /// The statements about one of its images, by that image's manifest.
    pub fn attestations<'a>(&'a self, image: &'a Digest) -> impl Iterator<Item = &'a Descriptor> {
        self.manifests
            .iter()
            .filter(move |d| d.attests().flatten().as_ref() == Some(image))
    }
}

/// Layers that not everybody may pass on (a base of somebody's operating system). Whoever has them may use them.
const RESTRICTED: [&str; 2] = [
    "application/vnd.oci.image.layer.nondistributable.v1.tar",
    "application/vnd.docker.image.rootfs.foreign.diff.tar",
];

/// How a layer is packed is seen from its first bytes; its type is only checked to be one that is a layer.
pub fn layer_type(media_type: &str) -> Result<()> {
    let known = [OCI_LAYER, DOCKER_LAYER].iter().chain(&RESTRICTED).any(|base| {
        let rest = media_type.strip_prefix(base);
        rest.is_some_and(|rest| matches!(rest, "" | ".gzip" | "+gzip" | ".zstd" | "+zstd"))
    });
    match known {
        true => Ok(()),
        false => Err(Error::InvalidParameter(format!(
            "unsupported layer media type {media_type:?}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn listed(digit: &str, platform: Value) -> Value {
        json!({"mediaType": OCI_MANIFEST, "digest": format!("sha256:{}", digit.repeat(64)), "size": 1, "platform": platform})
    }

    fn chosen(manifests: Value, wanted: &str) -> String {
        let text =
            json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "annotations": null, "manifests": manifests});
        let parsed = Document::parse(text.to_string().as_bytes(), "").expect("an index");
        let Document::Index(index) = parsed else {
            panic!("no index")
        };
        let wanted = Platform::parse(wanted).expect("platform");
        let digits = index
            .candidates(&wanted)
            .into_iter()
            .map(|d| d.digest.hex()[..1].to_owned());
        digits.collect()
    }

    #[test]
    fn indexes_may_leave_out_platforms_and_have_digests_of_other_kinds() {
        let linux = |architecture: &str| json!({"os": "linux", "architecture": architecture});
        let other =
            json!({"mediaType": OCI_MANIFEST, "digest": format!("sha512:{}", "a".repeat(128)), "size": 1});
        let list = json!([
            other,
            listed("1", Value::Null),
            listed("2", linux("s390x")),
            listed("3", linux("arm64"))
        ]);
        assert_eq!(chosen(list, "linux/arm64"), "31");
        assert_eq!(chosen(json!([listed("1", json!({}))]), "linux/arm64"), "1");
        assert_eq!(chosen(json!([listed("1", linux("unknown"))]), "linux/arm64"), "");
        assert_eq!(chosen(Value::Null, "linux/arm64"), "");
        let bad =
            json!({"schemaVersion": 2, "manifests": [{"mediaType": "", "digest": "sha256:12", "size": 1}]});
        assert!(Document::parse(bad.to_string().as_bytes(), "").is_err());
    }

    #[test]
    fn images_are_known_by_what_they_are_called() {
        let layer = |kind: &str| json!({"mediaType": kind, "digest": format!("sha256:{}", "a".repeat(64)), "size": 1});
        let parse = |config: &str, of: &str, served: &str| {
            let text = json!({"schemaVersion": 2, "config": layer(config), "layers": [layer(of)], "annotations": null});
            Document::parse(text.to_string().as_bytes(), served).map(|document| document.kind(served))
        };
        for (config, of, served) in [
            (OCI_CONFIG, RESTRICTED[0], OCI_MANIFEST),
            (
                OCI_CONFIG,
                "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip",
                "",
            ),
            ("application/octet-stream", OCI_LAYER, "application/octet-stream"),
        ] {
            assert_eq!(
                parse(config, of, served).expect(of),
                OCI_MANIFEST,
                "{config} {of} {served}"
            );
        }
        for (config, of) in [
            ("application/vnd.cncf.helm.config.v1+json", OCI_LAYER),
            (OCI_CONFIG, "application/vnd.dev.cosign.simplesigning.v1+json"),
        ] {
            assert!(
                matches!(parse(config, of, ""), Err(Error::InvalidParameter(_))),
                "{config} {of}"
            );
        }
        let old = br#"{"schemaVersion": 1, "name": "a", "fsLayers": []}"#;
        let error = Document::parse(old, "application/vnd.docker.distribution.manifest.v1+prettyjws");
        assert!(error.is_err_and(|error| error.to_string().contains("schema 1 support has been removed")));
    }
}
