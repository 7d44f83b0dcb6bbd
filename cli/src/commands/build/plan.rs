//! The flags of a build as BuildKit's request, and as the list of what the session offers for it.

use super::context::{Context, Withheld};
use super::request;
use super::session::{Agent, Directory, Layout, Offer, Sink};
use crate::commands::values::{csv, extra_host};
use crate::json::JsonExt;
use crate::parse::*;
use anyhow::{Context as _, Result, bail, ensure};
use clap::ArgMatches;
use shoal_api_buildkit::control::{CacheOptions, CacheOptionsEntry, Exporter, SolveRequest};
use shoal_api_types::go::parse_bool;
use shoal_cli_platform::path::canonical;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Read};
use std::path::PathBuf;

/// BuildKit's limit.
const SECRET_BYTES_MAX: u64 = 500 << 10;

pub type Attributes = BTreeMap<String, String>;

#[derive(Default)]
pub struct Plan {
    pub request: SolveRequest,
    pub offer: Offer,
    /// Layouts whose index gets the exported cache or image, each with the tag.
    pub cache_tags: Vec<(Layout, String)>,
    pub image_tags: Vec<(Layout, String)>,
    /// The base of the paths of contexts and caches. Empty for the working directory.
    pub(super) directory: PathBuf,
    pub(super) withheld: Withheld,
}

impl Plan {
    pub fn new(m: &ArgMatches, context: Context, daemon: &str) -> Result<Plan> {
        let mut plan = Plan::default();
        plan.add_options(m, daemon)?;
        plan.add_context(context);
        type Add = fn(&mut Plan, &str) -> Result<()>;
        let lists: [(&str, Add); 6] = [
            ("build-context", Plan::add_named_context),
            ("secret", Plan::add_secret),
            ("ssh", Plan::add_agent),
            ("attest", Plan::add_attestation),
            ("cache-from", Plan::add_cache_import),
            ("cache-to", Plan::add_cache_export),
        ];
        for (flag, add) in lists {
            for value in list(m, flag).iter().filter(|value| !value.is_empty()) {
                add(&mut plan, value).with_context(|| format!("invalid --{flag}"))?;
            }
        }
        plan.add_outputs(m)?;
        Ok(plan)
    }

    pub(super) fn set(&mut self, option: impl Into<String>, value: impl Into<String>) {
        self.request
            .frontend_attributes
            .insert(option.into(), value.into());
    }

    fn add_options(&mut self, m: &ArgMatches, daemon: &str) -> Result<()> {
        let hosts = list(m, "add-host");
        let hosts = hosts
            .iter()
            .map(|entry| extra_host(entry).map(|(name, address)| format!("{name}={address}")));
        self.set("add-hosts", hosts.collect::<Result<Vec<_>>>()?.join(","));
        self.set("platform", request::platforms(m));
        for (flag, option) in [
            ("target", "target"),
            ("network", "force-network-mode"),
            ("ulimit", "ulimit"),
            ("cgroup-parent", "cgroup-parent"),
            ("cpuset-cpus", "cpusetcpus"),
            ("cpuset-mems", "cpusetmems"),
            ("no-cache-filter", "no-cache"),
        ] {
            self.set(option, list(m, flag).join(","));
        }
        self.request
            .frontend_attributes
            .retain(|_, value| !value.is_empty());
        for (key, value) in request::limits(m)? {
            self.set(if key == "shmsize" { "shm-size" } else { key }, value);
        }
        self.add_arguments(&request::arguments(m, daemon))?;
        for (key, value) in pairs(&list(m, "label")) {
            self.set(format!("label:{key}"), value.text());
        }
        if on(m, "no-cache") {
            self.set("no-cache", "");
        }
        if on(m, "pull") {
            self.set("image-resolve-mode", "pull");
        }
        for kind in ["provenance", "sbom"] {
            if let Some(value) = text(m, kind) {
                self.add_attestation_of(kind, value)?;
            }
        }
        self.request.entitlements = list(m, "allow");
        if text(m, "network") == Some("host") {
            self.request.entitlements.push("network.host".into());
        }
        Ok(())
    }

    pub(super) fn add_arguments(&mut self, arguments: &[String]) -> Result<()> {
        for (key, value) in pairs(arguments) {
            self.set(format!("build-arg:{key}"), value.text());
            if key == "BUILDKIT_INLINE_CACHE" && parse_bool(value.text()) == Some(true) {
                self.add_cache_export("type=inline")?;
            }
        }
        Ok(())
    }

    pub(super) fn add_context(&mut self, context: Context) {
        let (url, dockerfile) = match context {
            Context::Remote { url, dockerfile } => (url, dockerfile),
            Context::Piped { start, dockerfile } => {
                self.offer.piped = Some(start);
                ("http://buildkit-session/stdin".into(), dockerfile)
            }
            Context::Local { folder, dockerfile } => {
                let mut definition = vec![("Dockerfile", dockerfile)];
                let files = folder.map_or(Directory::Memory(Vec::new()), |folder| {
                    // The space keeps a pattern that begins with `#` from becoming a comment.
                    let patterns = format!(" {}", folder.ignored.lines().join("\n "));
                    definition.push(("Dockerfile.dockerignore", patterns.into()));
                    Directory::Disk(folder.path.clone(), folder.withheld.clone())
                });
                self.offer.directories.extend([
                    ("dockerfile".into(), Directory::Memory(definition)),
                    ("context".into(), files),
                ]);
                return;
            }
        };
        self.set("context", url);
        if !dockerfile.is_empty() {
            self.set("filename", dockerfile);
        }
    }

    pub(super) fn add_named_context(&mut self, given: &str) -> Result<()> {
        let (name, source) = given.split_once('=').context("expected NAME=SOURCE")?;
        let name = name
            .trim_start_matches("docker.io/")
            .trim_start_matches("library/")
            .trim_end_matches(":latest");
        let source = if let Some(reference) = source.strip_prefix("oci-layout://") {
            let (tagged, digest) = reference.split_once('@').unwrap_or((reference, ""));
            // The colon of a drive letter starts no tag.
            let (path, tag) = tagged
                .rsplit_once(':')
                .filter(|(_, tag)| !tag.contains(['/', '\\']))
                .unwrap_or((tagged, "latest"));
            let (layout, id) = (
                Layout::readable(self.directory.join(path)),
                self.offer.layouts.len(),
            );
            let digest = match digest {
                "" => layout
                    .find(tag)?
                    .with_context(|| format!("{path} has no image with the tag {tag}"))?,
                digest => digest.into(),
            };
            self.offer.layouts.insert(format!("oci:{id}"), layout);
            format!("oci-layout://{id}@{digest}")
        } else if source.contains("://") || source.starts_with("git@") {
            source.into()
        } else {
            let path = canonical(self.directory.join(source))
                .ok()
                .filter(|path| path.is_dir());
            let path = path.with_context(|| format!("{source} is not a directory"))?;
            // The prefix keeps the name apart from `context` and `dockerfile`.
            self.offer
                .directories
                .insert(format!("_{name}"), Directory::Disk(path, self.withheld.clone()));
            format!("local:_{name}")
        };
        self.set(format!("context:{name}"), source);
        Ok(())
    }

    fn add_secret(&mut self, given: &str) -> Result<()> {
        let mut fields = attributes(given)?;
        let [kind, id, src, source, env] =
            ["type", "id", "src", "source", "env"].map(|key| fields.remove(key));
        ensure!(fields.is_empty(), "use only id=, src=, env= and type=");
        let (id, source) = (id.context("id= is missing")?, src.or(source));
        let is_variable = match kind.as_deref() {
            Some("env") => true,
            Some("file") | None => env.is_some() || (source.is_none() && std::env::var_os(&id).is_some()),
            Some(other) => bail!("type={other} is neither file nor env"),
        };
        let name = env.or(source).unwrap_or(id.clone());
        let mut value = Vec::new();
        if is_variable {
            value = std::env::var_os(&name).unwrap_or_default().into_encoded_bytes();
        } else {
            let read = std::fs::File::open(&name)
                .and_then(|file| file.take(SECRET_BYTES_MAX + 1).read_to_end(&mut value));
            read.with_context(|| format!("could not read {name}"))?;
        }
        self.offer_secret(id, value)
    }

    pub(super) fn offer_secret(&mut self, id: String, value: Vec<u8>) -> Result<()> {
        ensure!(
            value.len() as u64 <= SECRET_BYTES_MAX,
            "the secret {id} is larger than {} KiB",
            SECRET_BYTES_MAX >> 10
        );
        if value.is_empty() {
            eprintln!("WARNING: the secret {id} is empty");
        }
        self.offer.secrets.insert(id, value.into());
        Ok(())
    }

    pub(super) fn add_agent(&mut self, given: &str) -> Result<()> {
        let (id, paths) = match given.split_once('=') {
            Some((id, paths)) => (id, paths.to_owned()),
            None => (
                given,
                Agent::default_socket()
                    .context("SSH_AUTH_SOCK is not set: start ssh-agent, or use ID=KEY_FILE")?,
            ),
        };
        self.offer.agents.insert(id.into(), Agent::open(&paths)?);
        Ok(())
    }

    /// `value` is a boolean, or attributes such as `mode=max`.
    pub(super) fn add_attestation_of(&mut self, kind: &str, value: &str) -> Result<()> {
        match parse_bool(value) {
            Some(true) => self.add_attestation(&format!("type={kind}")),
            Some(false) => Ok(()),
            None => self.add_attestation(&format!("type={kind},{value}")),
        }
    }

    fn add_attestation(&mut self, given: &str) -> Result<()> {
        self.set(format!("attest:{}", typed(given)?.0), given);
        Ok(())
    }

    fn caches(&mut self) -> &mut CacheOptions {
        self.request.cache.get_or_insert_default()
    }

    pub(super) fn add_cache_import(&mut self, given: &str) -> Result<()> {
        for mut entry in cache_entries(given)? {
            if entry.r#type == "local" {
                let path = entry.attributes.get("src").context("src= is missing")?.clone();
                let layout = Layout::readable(self.directory.join(&path));
                let named = entry.attributes.get("digest").cloned();
                // A cache only saves time.
                let Some(digest) = named.or(layout.find(&cache_tag(&entry)).ok().flatten()) else {
                    eprintln!("WARNING: {path} has no readable build cache; the build continues without it");
                    continue;
                };
                entry.attributes.insert("digest".into(), digest);
                self.offer.layouts.insert(format!("local:{path}"), layout);
            }
            self.caches().imports.push(entry);
        }
        Ok(())
    }

    pub(super) fn add_cache_export(&mut self, given: &str) -> Result<()> {
        for entry in cache_entries(given)? {
            if entry.r#type == "local" {
                let path = entry.attributes.get("dest").context("dest= is missing")?;
                if entry.attributes.contains_key("reset") {
                    warn_ignored("cache-to reset=", "older blobs stay in the directory");
                }
                let layout = Layout::writable(self.directory.join(path));
                self.cache_tags.push((layout.clone(), cache_tag(&entry)));
                self.offer.layouts.insert(format!("local:{path}"), layout);
            }
            self.caches().exports.push(entry);
        }
        Ok(())
    }

    fn add_outputs(&mut self, m: &ArgMatches) -> Result<()> {
        let mut shared = Attributes::new();
        for given in list(m, "annotation") {
            let (name, value) = given
                .split_once('=')
                .context("invalid --annotation: expected [LEVEL:]KEY=VALUE")?;
            let (levels, key) = name.split_once(':').unwrap_or(("manifest", name));
            shared.extend(
                levels
                    .split(',')
                    .map(|level| (format!("annotation-{level}.{key}"), value.into())),
            );
        }
        if m.contains_id("tag") {
            shared.insert("name".into(), list(m, "tag").join(","));
        }
        for given in list(m, "output") {
            self.add_output(&given, &shared)
                .with_context(|| format!("invalid --output {given}"))?;
        }
        let has_image = self
            .request
            .exporters
            .iter()
            .any(|exporter| exporter.r#type == "moby");
        if !has_image && (!m.contains_id("output") || on(m, "load") || on(m, "push")) {
            self.add_output("type=image", &shared)?;
        }
        for exporter in self
            .request
            .exporters
            .iter_mut()
            .filter(|exporter| exporter.r#type == "moby")
        {
            if on(m, "push") {
                exporter.attributes.insert("push".into(), "true".into());
            }
            let is_pushed = exporter
                .attributes
                .get("push")
                .and_then(|value| parse_bool(value))
                == Some(true);
            ensure!(
                !is_pushed || exporter.attributes.contains_key("name"),
                request::PUSH_NEEDS_TAG
            );
        }
        Ok(())
    }

    pub(super) fn add_output(&mut self, given: &str, shared: &Attributes) -> Result<()> {
        let (kind, mut attributes) = match given {
            "-" => typed("type=tar")?,
            path if !path.contains("type=") => ("local".into(), [("dest".into(), path.into())].into()),
            fields => typed(fields)?,
        };
        attributes.extend(shared.clone());
        ensure!(
            attributes.get("mode").is_none_or(|mode| mode == "copy"),
            "only mode=copy is supported: empty the directory first"
        );
        let is_layout = attributes.get("tar").and_then(|value| parse_bool(value)) == Some(false);
        let (kind, sink) = match (kind.as_str(), attributes.remove("dest").as_deref()) {
            ("cacheonly", _) => return Ok(()),
            ("registry", _) => {
                attributes.insert("push".into(), "true".into());
                ("moby", None)
            }
            ("image" | "moby" | "docker", None) => ("moby", None),
            (kind, None | Some("-")) if kind == "local" || is_layout => bail!("dest= must name a directory"),
            ("local", Some(path)) => ("tar", Some(Sink::Directory(path.into()))),
            (kind @ ("oci" | "docker"), Some(path)) if is_layout => {
                let other = self.offer.layouts.insert("export".into(), Layout::writable(path));
                ensure!(other.is_none(), "only one output may have tar=false");
                for name in attributes.get("name").map_or("", String::as_str).split(',') {
                    let tag = name
                        .rsplit_once(':')
                        .map(|(_, tag)| tag)
                        .filter(|tag| !tag.contains('/'));
                    self.image_tags
                        .push((Layout::writable(path), tag.unwrap_or("latest").into()));
                }
                (kind, None)
            }
            (kind @ ("tar" | "oci" | "docker"), None | Some("-")) => {
                ensure!(
                    !std::io::stdout().is_terminal(),
                    "an archive cannot go to a terminal: add dest=FILE"
                );
                (kind, Some(Sink::Stdout))
            }
            (kind @ ("tar" | "oci" | "docker"), Some(path)) => (kind, Some(Sink::File(path.into()))),
            _ => bail!("use type=local, tar, oci or docker with dest=, or type=image, registry or cacheonly"),
        };
        self.offer
            .sinks
            .extend(sink.map(|sink| (self.request.exporters.len().to_string(), sink)));
        self.request.exporters.push(Exporter {
            r#type: kind.into(),
            attributes,
        });
        Ok(())
    }
}

pub fn attributes(record: &str) -> Result<Attributes> {
    let pair = |field: &String| {
        let (key, value) = field.split_once('=').context("expected a list of KEY=VALUE")?;
        Ok((key.trim().to_lowercase(), value.to_owned()))
    };
    csv(record)?.iter().map(pair).collect()
}

fn typed(record: &str) -> Result<(String, Attributes)> {
    let mut attributes = attributes(record)?;
    Ok((attributes.remove("type").context("type= is missing")?, attributes))
}

fn cache_entries(given: &str) -> Result<Vec<CacheOptionsEntry>> {
    let entry =
        |record: &str| typed(record).map(|(r#type, attributes)| CacheOptionsEntry { r#type, attributes });
    match given.contains('=') {
        true => Ok(vec![entry(given)?]),
        false => given
            .split(',')
            .map(|image| entry(&format!("type=registry,ref={image}")))
            .collect(),
    }
}

fn cache_tag(entry: &CacheOptionsEntry) -> String {
    entry
        .attributes
        .get("tag")
        .map_or("latest", String::as_str)
        .into()
}
