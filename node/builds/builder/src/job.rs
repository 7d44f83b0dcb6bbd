//! What is to be built.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_node_core_build::process::Limits;
use shoal_node_core_build::{NoCache, Sandbox};
use shoal_node_drivers_images::{Digest, Platform};
use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::progress::Progress;
use crate::solved::Solved;

/// One build. `Job::new` has Docker's defaults for everything.
#[derive(Clone)]
pub struct Job {
    pub client: Arc<dyn Client>,
    pub progress: Arc<dyn Progress>,
    /// Ends the build; steps that another build waits for go on.
    pub cancel: CancellationToken,
    /// Where the Dockerfile and its `.dockerignore` are.
    pub dockerfile_context: Context,
    /// Path of the Dockerfile there.
    pub dockerfile: String,
    pub context: Context,
    /// `--build-context`: each takes the place of the stage, image or `--from` of its name.
    pub contexts: BTreeMap<String, Context>,
    pub target: String,
    /// One result for each; empty for this host's.
    pub platforms: Vec<Platform>,
    pub build_args: BTreeMap<String, String>,
    pub valueless_args: Vec<String>,
    pub labels: BTreeMap<String, String>,
    pub no_cache: NoCache,
    /// `POST /build` without `version=2`: the classic builder's rules apply where they differ from BuildKit's.
    pub classic: bool,
    /// Asks the registry for base images, also for those that are here.
    pub pull: bool,
    pub cache_from: Vec<CacheImport>,
    pub cache_to: Vec<CacheExport>,
    /// Names under which the result will be pushed. Its layers go there while later steps run.
    pub push_to: Vec<String>,
    pub sandbox: Sandbox,
    /// Steps that ask for it run on the host's network. The sandbox can set that for all of them.
    pub host_network_allowed: bool,
    /// `RUN --security=insecure` may run.
    pub insecure_allowed: bool,
    /// Patterns of the devices that `RUN --device` may get. An empty pattern allows all.
    pub devices_allowed: Vec<String>,
    pub limits: Limits,
    /// Confines the build: it reads no other stack's images or caches, sets no shared tag, and downloads over HTTPS only.
    pub stack: Option<String>,
    /// A deploy builds the image for this service.
    pub service: Option<String>,
}

impl Job {
    pub fn new(client: Arc<dyn Client>, progress: Arc<dyn Progress>) -> Job {
        Job {
            client,
            progress,
            cancel: CancellationToken::new(),
            dockerfile_context: Context::Client("dockerfile".into()),
            dockerfile: "Dockerfile".into(),
            context: Context::Client("context".into()),
            contexts: BTreeMap::new(),
            target: String::new(),
            platforms: Vec::new(),
            build_args: BTreeMap::new(),
            valueless_args: Vec::new(),
            labels: BTreeMap::new(),
            no_cache: NoCache::default(),
            classic: false,
            pull: false,
            cache_from: Vec::new(),
            cache_to: Vec::new(),
            push_to: Vec::new(),
            sandbox: Sandbox::default(),
            host_network_allowed: false,
            insecure_allowed: false,
            devices_allowed: Vec::new(),
            limits: Limits::default(),
            stack: None,
            service: None,
        }
    }
}

/// Where files come from.
#[derive(Debug, Clone)]
pub enum Context {
    /// A directory of the client, by its name there.
    Client(String),
    /// `https://…tar.gz`, `https://….git#ref:directory`, `git://…`. A file that is no archive counts as the Dockerfile of an
    /// empty context.
    Remote(String),
    /// An image by its reference.
    Image(String),
    /// An image in an OCI layout of the client, by the digest of its manifest or index.
    Layout { store: String, digest: Digest },
    /// The result of another build.
    Solved(Arc<Solved>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CacheImport {
    /// An image, or a cache in a registry.
    Image(String),
    /// A cache in a directory of the client.
    Directory { path: String, manifest: Digest },
}

/// One `--cache-to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheExport {
    pub target: CacheTarget,
    /// `mode=max`: the steps of all stages, not only those whose layers the result has.
    pub all_stages: bool,
    /// The build succeeds although the export fails.
    pub ignore_error: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CacheTarget {
    /// The configuration of the image.
    Inline,
    Registry(String),
    /// A directory of the client.
    Directory(String),
}
