//! The `build` of a Compose file, as the query of `POST /build` or as BuildKit's request.

use super::context::{Context, Withheld};
use super::plan::Plan;
use super::run::Run;
use super::solve::{self, IMAGE_ID};
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::pairs;
use crate::settings;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::json;
use shoal_api_buildkit::SERVICE_OPTION;
use shoal_node_core_compose::{Build, BuildSecret, Sources};
use std::collections::BTreeMap;
use std::path::Path;

/// For a build without a [`Build::session_key`].
pub fn query(s: &Session, build: &Build, context: &Context) -> Vec<(String, String)> {
    let switch = |is_on: bool| is_on.then(|| "1".to_owned());
    let query = [
        ("version", Some("2".into())),
        ("dockerfile", Some(context.dockerfile_name().into())),
        ("remote", Some(context.url().into())),
        ("buildargs", Some(json!(pairs(&arguments(s, build))).to_string())),
        ("target", build.target.clone()),
        ("networkmode", build.network.clone()),
        ("platform", build.platforms.first().cloned()),
        ("nocache", switch(build.no_cache)),
        ("pull", switch(build.pull)),
        ("shmsize", build.shm_size.map(|size| size.to_string())),
        ("labels", Some(json!(build.labels).to_string())),
        ("cachefrom", Some(json!(build.cache_from).to_string())),
        ("ulimits", Some(json!(build.ulimits).to_string())),
    ];
    let hosts = build.hosts.iter();
    let hosts = hosts.map(|(name, address)| ("extrahosts", Some(format!("{name}:{address}"))));
    let query = query.into_iter().chain(hosts);
    query
        .filter_map(|(key, value)| Some((key.into(), value?)))
        .collect()
}

fn arguments(s: &Session, build: &Build) -> Vec<String> {
    let proxies = settings::proxies(&s.client.target().to_string(), &build.args);
    [build.args.clone(), proxies].concat()
}

/// A build over BuildKit's protocol.
pub struct ServicePlan<'a> {
    build: &'a Build,
    plan: Plan,
    dockerfile: String,
}

impl<'a> ServicePlan<'a> {
    /// Reads the secrets and loads the keys. Relative paths start in `directory`.
    pub fn new(
        s: &Session,
        build: &'a Build,
        context: Context,
        directory: &Path,
        sources: &dyn Sources,
        withheld: Withheld,
    ) -> Result<Self> {
        ensure!(
            !build.attestations.contains_key("sbom"),
            "sbom is not supported: remove the key and scan the finished image"
        );
        let mut plan = Plan {
            directory: directory.into(),
            withheld,
            ..Plan::default()
        };
        let dockerfile = context.dockerfile_text();
        plan.add_context(context);
        plan.add_arguments(&arguments(s, build))?;
        add_options(&mut plan, build)?;
        for (id, secret) in &build.secrets {
            let added = read(secret, sources).and_then(|value| plan.offer_secret(id.clone(), value));
            added.with_context(|| format!("secrets.{id}"))?;
        }
        for (id, path) in &build.ssh {
            let path = path
                .iter()
                .map(|path| format!("={}", directory.join(path).display()));
            let given = format!("{id}{}", String::from_iter(path));
            plan.add_agent(&given).with_context(|| format!("ssh.{id}"))?;
        }
        for (name, source) in &build.contexts {
            if build.service_contexts().all(|(other, _)| other != name) {
                let added = plan.add_named_context(&format!("{name}={source}"));
                added.with_context(|| format!("additional_contexts.{name}"))?;
            }
        }
        Ok(Self {
            build,
            plan,
            dockerfile,
        })
    }

    /// Returns the image's id. `built` has the ids of the services that were built before.
    /// Without `names`, the build is a trial, and exports no cache either.
    pub async fn run(
        self,
        s: &Session,
        service: &str,
        names: &[&str],
        built: &BTreeMap<String, String>,
        mut run: Run,
    ) -> Result<String> {
        let (build, mut plan) = (self.build, self.plan);
        for (name, other) in build.service_contexts() {
            let id = built.get(other).with_context(|| {
                format!(
                    "additional_contexts.{name}: {other} is not a service that can be built before this one"
                )
            })?;
            plan.add_named_context(&format!("{name}=docker-image://{id}"))?;
        }
        for cache in &build.cache_from {
            plan.add_cache_import(cache).context("cache_from")?;
        }
        for cache in build.cache_to.iter().filter(|_| !names.is_empty()) {
            plan.add_cache_export(cache).context("cache_to")?;
        }
        plan.set(SERVICE_OPTION, service);
        plan.add_output("type=image", &[("name".into(), names.join(","))].into())?;
        let metadata = solve::build(s, plan, &mut run).await;
        let metadata = run.end(metadata, build.dockerfile.as_deref(), &self.dockerfile)?;
        Ok(metadata[IMAGE_ID].text().into())
    }
}

fn add_options(plan: &mut Plan, build: &Build) -> Result<()> {
    let hosts = build
        .hosts
        .iter()
        .map(|(name, address)| format!("{name}={address}"));
    let ulimits = build.ulimits.iter();
    let ulimits = ulimits.map(|limit| format!("{}={}:{}", limit.name, limit.soft, limit.hard));
    let options = [
        ("target", build.target.clone()),
        ("force-network-mode", build.network.clone()),
        ("platform", Some(build.platforms.join(","))),
        ("no-cache", Some(build.no_cache_filter.join(","))),
        ("image-resolve-mode", build.pull.then(|| "pull".into())),
        ("shm-size", build.shm_size.map(|size| size.to_string())),
        ("add-hosts", Some(Vec::from_iter(hosts).join(","))),
        ("ulimit", Some(Vec::from_iter(ulimits).join(","))),
    ];
    for (option, value) in options {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            plan.set(option, value);
        }
    }
    if build.no_cache {
        plan.set("no-cache", "");
    }
    for (key, value) in &build.labels {
        plan.set(format!("label:{key}"), value);
    }
    for (kind, value) in &build.attestations {
        plan.add_attestation_of(kind, value).context(*kind)?;
    }
    plan.request.entitlements.clone_from(&build.entitlements);
    if build.network.as_deref() == Some("host") {
        plan.request.entitlements.push("network.host".into());
    }
    Ok(())
}

fn read(secret: &BuildSecret, sources: &dyn Sources) -> Result<Vec<u8>> {
    Ok(match secret {
        BuildSecret::File(path) => sources.file(path).map_err(|why| anyhow!(why))?.data,
        // As with Compose, an optional token need not be set. An empty secret gets a warning.
        BuildSecret::Variable(name) => sources.variable(name).unwrap_or_default().into_bytes(),
        BuildSecret::Content(text) => text.clone().into_bytes(),
        BuildSecret::External => bail!("a build cannot read an external secret: set file or environment"),
    })
}
