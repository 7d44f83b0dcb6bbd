//! What a client asks of a build, besides its Dockerfile.

use shoal_node_core_image::Platform;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// `--target`: a stage's name or number. Empty: the last stage.
    pub target: String,
    /// `--build-arg`. One that has no value at the client either is left out.
    ///
    /// Some have a meaning of their own here: `BUILDKIT_DOCKERFILE_CHECK`, `BUILDKIT_CACHE_MOUNT_NS`,
    /// `BUILDKIT_SANDBOX_HOSTNAME`, `SOURCE_DATE_EPOCH`, the proxies, and `SHOAL_NETWORK`, which names the network of RUN.
    pub args: BTreeMap<String, String>,
    /// Build arguments without a value. They can only be reported as unused.
    pub valueless_args: Vec<String>,
    /// `--label`.
    pub labels: BTreeMap<String, String>,
    /// This host's.
    pub build_platform: Platform,
    /// `--platform`. Empty: the platform of the host, or of the base image where that differs.
    pub platforms: Vec<Platform>,
    /// `--build-context`, by name. It replaces the stage or image of that name; `NAME::linux/arm64` does so for one platform.
    pub contexts: BTreeMap<String, Context>,
    pub no_cache: NoCache,
    /// Unix seconds of the source that [`crate::epoch_source`] returns, if it has a time.
    pub source_time: Option<i64>,
    /// The classic builder's rules apply where they differ from BuildKit's.
    pub classic: bool,
    /// For every RUN.
    pub sandbox: Sandbox,
    /// The context's `.dockerignore`, for the lint rule that looks at it.
    pub ignore: Option<crate::Patterns>,
}

/// What a named context holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Context {
    /// An image: `docker-image://x`, `oci-layout://…`, or another target's result (`input:KEY`). The reference is asked for
    /// as it stands here, as that of every other base image.
    Image(String),
    /// Files: a directory of the client, a git repository, an archive.
    Files,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NoCache {
    #[default]
    Cache,
    All,
    /// `--no-cache-filter`: names of stages.
    Stages(Vec<String>),
}

/// What RUN gets besides what the Dockerfile says. All of it but the addresses of hosts is part of a step's key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sandbox {
    /// Of steps without `--network`.
    pub network: Network,
    /// Empty: the engine's choice.
    pub hostname: String,
    /// `--add-host`: name, and address or `host-gateway`.
    pub hosts: Vec<(String, String)>,
    /// Bytes; 0 is the daemon's default.
    pub shm_size: i64,
    pub ulimits: Vec<Ulimit>,
    pub cgroup_parent: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Network {
    #[default]
    Default,
    None,
    Host,
    /// A network of the engine. Only the classic builder's clients can name one.
    Named(String),
}

impl Network {
    /// As `--network` takes it.
    pub fn parse(text: &str) -> Network {
        match text {
            "" | "default" | "bridge" => Network::Default,
            "none" => Network::None,
            "host" => Network::Host,
            name => Network::Named(name.to_owned()),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ulimit {
    pub name: String,
    pub soft: i64,
    pub hard: i64,
}
