//! OCI layouts on the client: local caches, `oci-layout://` contexts and outputs with `tar=false`.

use super::call::Call;
use crate::json::JsonExt;
use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};
use sha2::{Digest, Sha256};
use shoal_api_buildkit::content::{WriteAction, WriteContentRequest, WriteContentResponse};
use shoal_cli_platform::file::{self, Access, Draft};
use std::io::Write;
use std::path::PathBuf;
use tonic::Status;

const TAG: &str = "org.opencontainers.image.ref.name";
const BLOBS: &str = "blobs/sha256";
const INDEX_BYTES_MAX: u64 = 4 << 20;

#[derive(Clone)]
pub struct Layout {
    pub(super) path: PathBuf,
    is_writable: bool,
}

impl Layout {
    pub fn readable(path: impl Into<PathBuf>) -> Layout {
        Layout {
            path: path.into(),
            is_writable: false,
        }
    }

    pub fn writable(path: impl Into<PathBuf>) -> Layout {
        Layout {
            path: path.into(),
            is_writable: true,
        }
    }

    fn manifests(&self) -> Result<Vec<Json>> {
        let path = self.path.join("index.json");
        let failed = || format!("could not read {}", path.display());
        let text = file::read(&path, INDEX_BYTES_MAX).with_context(failed)?;
        let index: Json = serde_json::from_slice(text.as_deref().unwrap_or(b"{}")).with_context(failed)?;
        Ok(index["manifests"].items().cloned().collect())
    }

    /// The digest with this tag. `latest` also means the only entry.
    pub fn find(&self, tag: &str) -> Result<Option<String>> {
        let all = self.manifests()?;
        let found = all
            .iter()
            .find(|entry| entry["annotations"][TAG] == tag || (tag == "latest" && all.len() == 1));
        Ok(found.map(|entry| entry["digest"].text().into()))
    }

    pub fn tag(&self, tag: &str, mut descriptor: Json) -> Result<()> {
        ensure!(
            descriptor.is_object(),
            "the daemon exported nothing to {}",
            self.path.display()
        );
        let failed = || format!("could not write the index of {}", self.path.display());
        // Builds that share the directory must not drop each other's tags.
        let _lock = file::lock_directory(&self.path).with_context(failed)?;
        let mut all = self.manifests()?;
        all.retain(|entry| entry["annotations"][TAG] != tag);
        let mut annotations = descriptor["annotations"].as_object().cloned().unwrap_or_default();
        annotations.insert(TAG.into(), tag.into());
        descriptor["annotations"] = annotations.into();
        all.push(descriptor);
        let index = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": all});
        for (name, content) in [
            ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
            ("index.json", index),
        ] {
            Draft::with_access(&self.path.join(name), Access::Default)
                .and_then(|mut draft| {
                    draft
                        .write_all(content.to_string().as_bytes())
                        .and_then(|()| draft.commit())
                })
                .with_context(failed)?;
        }
        Ok(())
    }

    pub(super) fn blob(&self, digest: &str) -> Result<PathBuf, Status> {
        match digest.strip_prefix("sha256:") {
            Some(name) if name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
                Ok(self.path.join(BLOBS).join(name))
            }
            _ => Err(Status::invalid_argument(format!("invalid digest {digest:?}"))),
        }
    }

    pub(super) fn receive(&self, call: &mut Call<WriteContentRequest, WriteContentResponse>) -> Result<()> {
        ensure!(self.is_writable, "it is not an output of this build");
        let mut message = call.receive()?.context("no blob was sent")?;
        let (digest, mut hash) = (message.expected.clone(), Sha256::new());
        std::fs::create_dir_all(self.path.join(BLOBS))?;
        let mut draft = Draft::with_access(&self.blob(&digest)?, Access::Default)?;
        loop {
            hash.update(&message.data);
            draft.write_all(&message.data)?;
            if message.action() == WriteAction::Commit {
                break;
            }
            message = call.receive()?.context("the blob is incomplete")?;
        }
        ensure!(
            digest.ends_with(&hex(hash)),
            "the blob does not have the digest {digest}"
        );
        draft.commit()?;
        call.send(WriteContentResponse {
            action: message.action,
            digest,
            ..Default::default()
        })
    }
}

pub(super) fn hex(hash: Sha256) -> String {
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}
