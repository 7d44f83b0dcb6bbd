//! What a client's flags mean for a build.

use crate::session::UPLOAD;
use crate::status;
use crate::warnings::Warnings;
use shoal_api_buildkit::SERVICE_OPTION;
use shoal_node_builder::{Context, Error, Job};
use shoal_node_core_build::{Network, NoCache, Ulimit};
use shoal_node_drivers_images::{Digest, Platform};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

pub(crate) type Options = BTreeMap<String, String>;

const SERVICE_BYTES_MAX: usize = 255;
/// The allowance for `--network=host`.
const HOST_NETWORK: &str = "network.host";
/// The allowance for `RUN --device`: alone for all devices, or as `device=NAME`.
const DEVICE: &str = "device";
/// Clients also name them with `+forward` behind, for frontends that hand them on.
const FEATURES: &[&str] = &[
    "moby.buildkit.frontend.inputs",
    "moby.buildkit.frontend.subrequests",
    "moby.buildkit.frontend.contexts",
    "moby.buildkit.frontend.gitquerystring",
];

/// Options that `apply` does not read in its loop. A name that ends in `:` is a prefix.
const OTHER_OPTIONS: &[&str] = &[
    // Read after the loop, or by other modules.
    "context",
    "contextkey",
    "contextsubdir",
    "dockerfilekey",
    "source",
    "frontend.caps",
    "requestid",
    "cache-from",
    "cache-imports",
    "attest:",
    "vcs:",
    "local-sessionid:",
    // The unparsed form of `source`.
    "cmdline",
    // These describe inputs. Their configuration and URL are known from the inputs themselves.
    "input-metadata:",
    "input:",
    // A hint for reusing the copy of a named context. Its name and the session's key serve instead.
    "sharedkey:",
];

/// What options can refer to.
pub(crate) struct Given<'a> {
    pub entitlements: &'a [String],
    /// What is behind `input:KEY`.
    pub input: &'a dyn Fn(&str) -> Option<Context>,
}

/// Refuses a frontend that is an image, unless it is Docker's own.
pub(crate) fn check_frontend(frontend: &str, options: &Options) -> Result<(), Status> {
    let source = options.get("source").map_or("", String::as_str);
    match frontend {
        "dockerfile.v0" => Ok(()),
        "gateway.v0" if shoal_node_core_build::is_builtin_frontend(source) => Ok(()),
        "gateway.v0" => Err(Status::unknown(format!(
            "the frontend {source} is not supported: only the built-in Dockerfile frontend is; create a builder with `docker buildx create --use`"
        ))),
        other => Err(Status::unknown(format!("frontend {other:?} not found"))),
    }
}

pub(crate) fn check_features(options: &Options) -> Result<(), Status> {
    let features = options.get("frontend.caps").map_or("", String::as_str);
    match list(features).find(|feature| !FEATURES.contains(&feature.trim_end_matches("+forward"))) {
        Some(unknown) => Err(status::unknown_feature(unknown)),
        None => Ok(()),
    }
}

/// Directories that another session of the client serves, by name.
pub(crate) fn elsewhere(options: &Options) -> BTreeMap<String, String> {
    let named = options
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix("local-sessionid:")?, value)));
    named
        .map(|(name, session)| (name.to_owned(), session.clone()))
        .collect()
}

/// Changes a job as the options say. Unknown ones come from newer clients and get a warning.
pub(crate) fn apply(
    job: &mut Job,
    options: &Options,
    given: &Given<'_>,
    warnings: &mut Warnings,
) -> Result<(), Error> {
    for (key, value) in options {
        let invalid = |why: &str| Error::invalid(format!("invalid {key} {value:?}: {why}"));
        let number = || value.parse().map_err(|_| invalid("expected a number"));
        match key.as_str() {
            "filename" => job.dockerfile.clone_from(value),
            "target" => job.target.clone_from(value),
            "platform" => {
                let parsed = list(value).map(Platform::parse).collect::<Result<_, _>>();
                job.platforms = parsed.map_err(|error| invalid(&error.to_string()))?;
                let mut seen = BTreeSet::new();
                job.platforms.retain(|platform| seen.insert(platform.clone()));
            }
            "no-cache" => {
                job.no_cache = match value.is_empty() {
                    true => NoCache::All,
                    false => NoCache::Stages(list(value).map(str::to_owned).collect()),
                }
            }
            "image-resolve-mode" => {
                job.pull = match value.as_str() {
                    "pull" => true,
                    "" | "default" | "local" => false,
                    _ => return Err(invalid("use default, local or pull")),
                }
            }
            "multi-platform" => {
                job.build_args
                    .entry("BUILDKIT_MULTI_PLATFORM".into())
                    .or_insert(value.clone());
            }
            "add-hosts" => {
                job.sandbox.hosts = hosts(value).ok_or_else(|| invalid("expected a list of NAME=ADDRESS"))?
            }
            "force-network-mode" => job.sandbox.network = network(value, given.entitlements)?,
            "shm-size" => job.sandbox.shm_size = i64::max(number()?, 0),
            "ulimit" => {
                job.sandbox.ulimits =
                    ulimits(value).ok_or_else(|| invalid("expected a list of NAME=SOFT:HARD"))?
            }
            "cgroup-parent" => job.sandbox.cgroup_parent.clone_from(value),
            "contextsubdir" if !matches!(value.as_str(), "" | "." | "/") => {
                return Err(invalid(
                    "name the directory in the context's URL instead, as in REPOSITORY#BRANCH:DIRECTORY",
                ));
            }
            // Only admins use this protocol, so no stack confines the build.
            SERVICE_OPTION if value.len() <= SERVICE_BYTES_MAX => job.service = Some(format!("/{value}")),
            "hostname" => job.sandbox.hostname.clone_from(value),
            "memory" => job.limits.memory = number()?,
            "memswap" => job.limits.memory_swap = number()?,
            "cpushares" => job.limits.cpu_shares = number()?,
            "cpuperiod" => job.limits.cpu_period = number()?,
            "cpuquota" => job.limits.cpu_quota = number()?,
            "cpusetcpus" => job.limits.cpuset_cpus.clone_from(value),
            "cpusetmems" => job.limits.cpuset_mems.clone_from(value),
            _ => {
                if let Some(name) = key.strip_prefix("build-arg:") {
                    job.build_args.insert(name.to_owned(), value.clone());
                } else if let Some(name) = key.strip_prefix("label:") {
                    job.labels.insert(name.to_owned(), value.clone());
                } else if let Some(name) = key.strip_prefix("context:") {
                    job.contexts.insert(name.to_owned(), context(value, given)?);
                } else if !OTHER_OPTIONS.contains(&key.split_inclusive(':').next().unwrap_or_default()) {
                    warnings.add(format!("the option {key} is not supported and has no effect"));
                }
            }
        }
    }
    job.host_network_allowed = given.entitlements.iter().any(|given| given == HOST_NETWORK);
    job.insecure_allowed = given
        .entitlements
        .iter()
        .any(|given| given == "security.insecure");
    let devices = given
        .entitlements
        .iter()
        .filter_map(|given| match given.split_once('=') {
            Some((name, pattern)) => (name == DEVICE).then_some(pattern),
            None => (given == DEVICE).then_some(""),
        });
    job.devices_allowed = devices.map(str::to_owned).collect();
    // A bake whose file is in a repository gives that as the context.
    if let Some(input) = (given.input)("context") {
        job.context = input;
    }
    if let Some(input) = (given.input)("dockerfile") {
        job.dockerfile_context = input;
    }
    let option = |key| options.get(key).filter(|value: &&String| !value.is_empty());
    if let Some(hostname) = option("build-arg:BUILDKIT_SANDBOX_HOSTNAME") {
        job.sandbox.hostname.clone_from(hostname);
    }
    if let Some(name) = option("contextkey") {
        job.context = Context::Client(name.clone());
    }
    if let Some(url) = option("context") {
        job.context = context(url, given)?;
        job.dockerfile_context = job.context.clone();
    }
    if let Some(name) = option("dockerfilekey") {
        job.dockerfile_context = Context::Client(name.clone());
    }
    Ok(())
}

pub(crate) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

fn context(value: &str, given: &Given<'_>) -> Result<Context, Error> {
    let (scheme, rest) = value.split_once(':').unwrap_or(("", value));
    let path = rest.trim_start_matches('/');
    Ok(match scheme {
        "docker-image" => Context::Image(path.to_owned()),
        "local" => Context::Client(rest.to_owned()),
        "input" => {
            // One platform of several is named behind the key.
            let found = (given.input)(rest).or_else(|| (given.input)(rest.split("::").next()?));
            found.ok_or_else(|| {
                Error::not_found(format!(
                    "the result {rest} is no longer available: build it again"
                ))
            })?
        }
        "oci-layout" => {
            let (name, digest) = path.split_once('@').unwrap_or((path, ""));
            Context::Layout {
                store: name.split(':').next().unwrap_or(name).to_owned(),
                digest: Digest::parse(digest)
                    .map_err(|e| Error::invalid(format!("invalid context {value}: {e}")))?,
            }
        }
        "http" if path.starts_with("buildkit-session/") => Context::Client(format!(
            "{UPLOAD}{}",
            path.trim_start_matches("buildkit-session/")
        )),
        _ => Context::Remote(value.to_owned()),
    })
}

fn network(mode: &str, entitlements: &[String]) -> Result<Network, Error> {
    match mode {
        "host" if entitlements.iter().any(|given| given == HOST_NETWORK) => Ok(Network::Host),
        "host" => Err(Error::invalid(format!("{HOST_NETWORK} is not allowed"))),
        "none" => Ok(Network::None),
        "" | "default" | "sandbox" => Ok(Network::Default),
        name => Ok(Network::Named(name.to_owned())),
    }
}

fn hosts(text: &str) -> Option<Vec<(String, String)>> {
    let host = |part: &str| {
        part.split_once('=')
            .map(|(name, address)| (name.to_owned(), address.to_owned()))
    };
    list(text).map(host).collect()
}

fn ulimits(text: &str) -> Option<Vec<Ulimit>> {
    let ulimit = |part: &str| {
        let (name, limits) = part.split_once('=')?;
        let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
        Some(Ulimit {
            name: name.to_owned(),
            soft: soft.parse().ok()?,
            hard: hard.parse().ok()?,
        })
    };
    list(text).map(ulimit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_trait::async_trait;
    use shoal_node_builder::{Client, Event, Progress, Solved, Tree, Wanted};
    use std::sync::Arc;

    struct Nobody;

    #[async_trait]
    impl Client for Nobody {
        async fn directory(&self, _: &str, _: &Wanted) -> Result<Tree, Error> {
            Err(Error::canceled())
        }
    }

    #[async_trait]
    impl Progress for Nobody {
        async fn tell(&self, _: Event) {}
    }

    fn job(options: &[(&str, &str)], entitlements: &[String]) -> Result<Job, Error> {
        let mut job = Job::new(Arc::new(Nobody), Arc::new(Nobody));
        let options: Options = options
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect();
        let solved = Arc::new(Solved { results: Vec::new() });
        let input = |key: &str| (key == "0-a").then(|| Context::Solved(solved.clone()));
        let given = Given {
            entitlements,
            input: &input,
        };
        let mut warnings = Warnings::default();
        apply(&mut job, &options, &given, &mut warnings)?;
        assert_eq!(
            warnings.0.len(),
            usize::from(options.contains_key("newer")),
            "{warnings:?}"
        );
        Ok(job)
    }

    #[test]
    fn flags_become_a_job() {
        let job = job(
            &[
                ("filename", "x/Dockerfile"),
                ("platform", "linux/arm64,linux/amd64"),
                ("build-arg:A", "1"),
                ("label:l", "2"),
                ("no-cache", "one,two"),
                ("add-hosts", "a=1.2.3.4,b=::1"),
                ("ulimit", "nofile=100:200"),
                ("context:base", "docker-image://alpine:3"),
                ("context:dep", "input:0-a::linux/amd64"),
                ("context:more", "local:more"),
                ("vcs:revision", "of no interest"),
                (SERVICE_OPTION, "shop_web"),
                ("newer", "1"),
            ],
            &[],
        )
        .expect("job");
        assert_eq!((&job.dockerfile[..], job.platforms.len()), ("x/Dockerfile", 2));
        assert_eq!((&job.build_args["A"][..], &job.labels["l"][..]), ("1", "2"));
        assert_eq!(job.no_cache, NoCache::Stages(vec!["one".into(), "two".into()]));
        assert_eq!(job.service.as_deref(), Some("/shop_web"));
        assert_eq!(job.sandbox.hosts[1], ("b".into(), "::1".into()));
        assert_eq!(
            (job.sandbox.ulimits[0].soft, job.sandbox.ulimits[0].hard),
            (100, 200)
        );
        assert!(matches!(&job.contexts["base"], Context::Image(name) if name == "alpine:3"));
        assert!(matches!(&job.contexts["dep"], Context::Solved(_)));
        assert!(matches!(&job.contexts["more"], Context::Client(name) if name == "more"));
    }

    #[test]
    fn a_context_can_be_elsewhere() {
        let git = job(&[("context", "https://host/x.git#main:dir")], &[]).expect("job");
        assert!(
            matches!(&git.dockerfile_context, Context::Remote(url) if url == "https://host/x.git#main:dir")
        );
        let stdin = [
            ("context", "http://buildkit-session/abc"),
            ("dockerfilekey", "dockerfile"),
        ];
        let stdin = job(&stdin, &[]).expect("job");
        assert!(matches!(&stdin.context, Context::Client(name) if name == "upload:abc"));
        assert!(matches!(&stdin.dockerfile_context, Context::Client(name) if name == "dockerfile"));
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for wrong in [
            ("platform", "a/b/c/d"),
            ("ulimit", "nofile"),
            ("shm-size", "much"),
            ("contextsubdir", "app"),
            ("context:dep", "input:gone"),
        ] {
            assert!(job(&[wrong], &[]).is_err(), "{wrong:?}");
        }
        let host = [("force-network-mode", "host")];
        assert_eq!(
            job(&host, &[]).err().expect("refused").message,
            "network.host is not allowed"
        );
        assert_eq!(
            job(&host, &["network.host".into()]).expect("job").sandbox.network,
            Network::Host
        );
        let features = |text: &str| check_features(&[("frontend.caps".into(), text.into())].into());
        assert!(features("moby.buildkit.frontend.contexts+forward").is_ok() && features("other").is_err());
        let frontend =
            |source: &str| check_frontend("gateway.v0", &[("source".into(), source.into())].into());
        assert!(frontend("mirror.example:5000/docker/dockerfile:1").is_ok());
        assert!(frontend("docker/dockerfile:1.7@sha256:00").is_ok() && frontend("tonistiigi/x").is_err());
    }
}
