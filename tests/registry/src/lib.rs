//! A registry in memory, for tests: it answers as a service that people use does ([`SERVICES`]), or misbehaves as it is told.
//!
//! It serves from threads of the test itself, without TLS, in the network that the test was in when it began.

mod requests;
mod serve;
mod services;
mod signer;
mod uploads;

use std::collections::HashMap;
use std::io::Write;
use std::net::TcpListener;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

pub use services::{Missing, SERVICES, Service};
pub use signer::{Format, Signer};

/// The user who may push, and pull private images.
pub const USER: &str = "me";
pub const PASSWORD: &str = "pw";

#[derive(Default)]
pub struct Registry {
    /// By path: content type and content.
    pub content: HashMap<String, (String, Vec<u8>)>,
    /// A token is needed, given for these credentials (`user:password`; empty for anybody).
    pub token_for: Option<String>,
    /// A lasting token that is exchanged for one.
    pub identity: Option<String>,
    /// Plain credentials are needed.
    pub basic_for: Option<String>,
    /// By path: after how many bytes the next answers break off.
    pub cuts: HashMap<String, Vec<usize>>,
    pub ignores_ranges: bool,
    /// By path: where to go instead.
    pub redirects: HashMap<String, String>,
    /// By path: status lines and headers (each with its line end) that come first, one for each request.
    pub refusals: HashMap<String, Vec<(&'static str, String)>>,
    /// Paths whose answer has no end, and paths where it stops half way without one.
    pub endless: Vec<String>,
    pub stalled: Vec<String>,
    /// By path: after how many bytes answers wait until they may go on.
    pub gates: HashMap<String, (usize, Arc<AtomicBool>)>,
    /// By path: of how many more answers every byte is another one.
    pub wrong: HashMap<String, usize>,
    /// Where the token is to be had, if not here.
    pub realm: Option<String>,
    /// The service that it answers like.
    pub service: Option<Service>,
    /// Request lines with their authorization and range.
    pub log: Vec<String>,
    /// What has come of uploads that are not done.
    pub uploads: HashMap<String, Vec<u8>>,
}

/// `sha256:…`.
pub fn digest_of(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// A layer, packed in some way.
pub struct Layer {
    pub plain: Vec<u8>,
    pub packed: Vec<u8>,
    pub kind: &'static str,
}

impl Layer {
    pub fn gzip(plain: Vec<u8>) -> Layer {
        let mut zip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        zip.write_all(&plain).expect("gzip");
        Layer {
            plain,
            packed: zip.finish().expect("gzip"),
            kind: "application/vnd.docker.image.rootfs.diff.tar.gzip",
        }
    }

    pub fn zstd(plain: Vec<u8>) -> Layer {
        let packed = zstd::encode_all(&plain[..], 1).expect("zstd");
        Layer {
            plain,
            packed,
            kind: "application/vnd.oci.image.layer.v1.tar+zstd",
        }
    }

    pub fn plain(plain: Vec<u8>) -> Layer {
        Layer {
            packed: plain.clone(),
            plain,
            kind: "application/vnd.oci.image.layer.v1.tar",
        }
    }
}

pub const DOCKER: &str = "application/vnd.docker.distribution.manifest.v2+json";
pub const OCI: &str = "application/vnd.oci.image.manifest.v1+json";
pub const INDEX: &str = "application/vnd.oci.image.index.v1+json";

impl Registry {
    pub fn blob(&mut self, repository: &str, bytes: Vec<u8>) -> String {
        let digest = digest_of(&bytes);
        let path = format!("/v2/{repository}/blobs/{digest}");
        self.content
            .insert(path, ("application/octet-stream".into(), bytes));
        digest
    }

    /// Adds an image; returns its id and its manifest's descriptor.
    pub fn image(
        &mut self,
        repository: &str,
        tag: &str,
        kind: &str,
        arch: &str,
        layers: &[Layer],
    ) -> (String, Value) {
        let diff_ids: Vec<_> = layers.iter().map(|layer| digest_of(&layer.plain)).collect();
        let config = json!({
            "architecture": arch, "os": "linux", "created": "2024-01-02T03:04:05Z", "config": {"Cmd": ["sh"]},
            "rootfs": {"type": "layers", "diff_ids": diff_ids},
        })
        .to_string()
        .into_bytes();
        let described: Vec<_> = layers
            .iter()
            .map(|layer| {
                let digest = self.blob(repository, layer.packed.clone());
                json!({"mediaType": layer.kind, "digest": digest, "size": layer.packed.len()})
            })
            .collect();
        let config_kind = match kind {
            DOCKER => "application/vnd.docker.container.image.v1+json",
            _ => "application/vnd.oci.image.config.v1+json",
        };
        let size = config.len();
        let id = self.blob(repository, config);
        let manifest = json!({
            "schemaVersion": 2, "mediaType": kind, "layers": described,
            "config": {"mediaType": config_kind, "digest": id, "size": size},
        });
        (id, self.document(repository, tag, kind, &manifest))
    }

    /// Adds a manifest or index under a tag and its digest; returns its descriptor.
    pub fn document(&mut self, repository: &str, tag: &str, kind: &str, document: &Value) -> Value {
        let text = document.to_string().into_bytes();
        let (digest, size) = (digest_of(&text), text.len());
        for which in [tag, digest.as_str()] {
            let path = format!("/v2/{repository}/manifests/{which}");
            self.content.insert(path, (kind.into(), text.clone()));
        }
        json!({"mediaType": kind, "digest": digest, "size": size})
    }

    /// Serves on a free port until the test ends; returns `127.0.0.1:port` and a handle to change its mind.
    pub fn serve(self) -> (String, Arc<Mutex<Registry>>) {
        self.serve_at("127.0.0.1")
    }

    /// The same at another address of the calling thread's network namespace.
    pub fn serve_at(self, ip: &str) -> (String, Arc<Mutex<Registry>>) {
        let shared = Arc::new(Mutex::new(self));
        // Content that is kept elsewhere has an address of its own.
        let storage = listen(&shared, ip, "");
        let address = listen(&shared, ip, &storage);
        (address, shared)
    }
}

fn listen(registry: &Arc<Mutex<Registry>>, ip: &str, storage: &str) -> String {
    let listener = TcpListener::bind((ip, 0)).expect("bind");
    let address = listener.local_addr().expect("address").to_string();
    let (registry, addresses) = (registry.clone(), serve::Addresses::new(&address, storage));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (registry, addresses) = (registry.clone(), addresses.clone());
            // Answers end with the connection; clients that talk TLS or hang up are no concern of ours.
            std::thread::spawn(move || drop(serve::answer(&registry, &addresses, stream)));
        }
    });
    address
}
