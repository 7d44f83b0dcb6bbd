//! Chooses a stack's exact images, and has them built first. Services name them by id, so a service restarts only if its image changed.

use super::api;
use super::builds::Builds;
use super::contexts::Contexts;
use super::local_images::LocalImages;
use super::project::Project;
use crate::commands::image::args::auth;
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::{on, text};
use anyhow::{Context as _, Result};
use clap::ArgMatches;
use http::Method;
use serde_json::Value as Json;
use shoal_api_client::Body;
use shoal_api_types::Timestamp;
use shoal_api_types::stack_images::scoped_name;
use shoal_api_types::swarm::ServiceExplanation;
use shoal_node_core_compose::{Service, Stack, images, selection};
use std::collections::BTreeMap;
use std::time::Duration;

/// For a request whose response only decides about a note.
const REGISTRY_PATIENCE: Duration = Duration::from_secs(5);

/// Sets each service's exact image. A `dry_run` builds too, but names no image.
pub async fn resolve(
    s: &Session,
    m: &ArgMatches,
    project: &Project,
    stack: &mut Stack,
    dry_run: bool,
) -> Result<()> {
    let mut built = BTreeMap::new();
    let is_admin = api::retry(async || api::is_admin(s).await).await?;
    let local = &api::retry(async || LocalImages::open(s, is_admin).await).await?;
    // A deployer's builds are confined to the stack.
    let scope = (!is_admin).then_some(stack.name.as_str());
    let needed = selection::needed_builds(stack);
    let mut images = BTreeMap::new();
    if on(m, "no-build") {
        for service in &needed {
            let image = match refreshed(s, local, m, service).await? {
                None => built_id(local, service.image(), scope).await?,
                image => image,
            };
            images.insert(service.key.clone(), image);
        }
    } else {
        let builds = Builds {
            s,
            project,
            contexts: Contexts::new(s, project, &stack.name, scope),
            dry_run,
            quiet: on(m, "quiet"),
        };
        images.extend(
            builds
                .run(&needed)
                .await?
                .into_iter()
                .map(|(key, id)| (key, Some(id))),
        );
    }
    for service in &mut stack.services {
        let (Some(build), Some(image)) = (&service.build, images.remove(&service.key)) else {
            continue;
        };
        service.exact_image = image;
        let names = build.tags.iter().map(String::as_str).chain([service.image()]);
        built.extend(names.map(|name| {
            (
                name.trim_end_matches(":latest").to_owned(),
                service.exact_image.clone(),
            )
        }));
    }
    for service in stack
        .services
        .iter_mut()
        .filter(|service| service.build.is_none() && stack.target.includes(service))
    {
        let name = service.image();
        if let Some(id) = built.get(name.trim_end_matches(":latest")) {
            service.exact_image.clone_from(id);
        } else if let Some(image) = refreshed(s, local, m, service).await? {
            service.exact_image = Some(image);
        } else if text(m, "resolve-image").is_none() {
            service.exact_image = api::retry(async || rebuilt(s, local, service).await).await?;
        }
    }
    for service in stack
        .services
        .iter_mut()
        .filter(|service| stack.target.includes(service))
    {
        let was_built = !on(m, "no-build") && built.contains_key(service.image().trim_end_matches(":latest"));
        if !was_built
            && let Some(stored) = api::retry(async || stored_spelling(s, local, service).await).await?
        {
            service.exact_image = Some(stored);
        }
    }
    Ok(())
}

/// The image in the service's spec, if that is the wanted one. Writing another spelling of it would replace the tasks.
async fn stored_spelling(s: &Session, local: &LocalImages<'_>, service: &Service) -> Result<Option<String>> {
    let Some(newest) = &service.exact_image else {
        return Ok(None);
    };
    let Some(deployed) = explain(s, service).await? else {
        return Ok(None);
    };
    let id = local.id(newest).await?;
    Ok(images::is_deployed(service.image(), newest, id.as_deref(), &deployed).then_some(deployed.image))
}

async fn explain(s: &Session, service: &Service) -> Result<Option<ServiceExplanation>> {
    match s
        .client
        .get(&format!("/services/{}/explain", service.spec.name))
        .await
    {
        Err(error) if error.status() == Some(404) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// The image that an earlier build left under `name`.
async fn built_id(local: &LocalImages<'_>, name: &str, scope: Option<&str>) -> Result<Option<String>> {
    if let Some(stack) = scope
        && let Some(id) = local.id(&scoped_name(stack, name)).await?
    {
        return Ok(Some(id));
    }
    local.id(name).await
}

/// The newest image of the service's image name, if the file or the command asks for that at each deploy.
async fn refreshed(
    s: &Session,
    local: &LocalImages<'_>,
    m: &ArgMatches,
    service: &Service,
) -> Result<Option<String>> {
    let name = service.image();
    let always = text(m, "resolve-image").map_or(service.always_pull, |when| when == "always");
    if !always || name.contains('@') {
        return Ok(None);
    }
    let found = newest(s, local, service).await.map(Some);
    found.with_context(|| format!("services.{}.image: could not resolve {name}", service.key))
}

/// The image that a user built under the service's image name on this node, if it is newer than the deployed one.
/// A pulled one gets only a note: a pull for another purpose must not upgrade a database.
async fn rebuilt(s: &Session, local: &LocalImages<'_>, service: &Service) -> Result<Option<String>> {
    let Some(image) = local.inspect(service.image()).await? else {
        return Ok(None);
    };
    let Some(deployed) = explain(s, service).await? else {
        return Ok(None);
    };
    let id = image["Id"].text();
    let digests = Vec::from_iter(image["RepoDigests"].items().map(|name| name.text()));
    let is_same = |running: &String| running == id || digests.iter().any(|name| name.ends_with(running));
    let same_name = deployed.image.starts_with("sha256:") || deployed.image.starts_with(service.image());
    let running = deployed
        .resolved_image
        .iter()
        .map(|resolved| &resolved.image)
        .filter(|image| !image.is_empty());
    let Some(old) = running
        .clone()
        .next()
        .filter(|_| same_name && !running.clone().any(is_same))
    else {
        return Ok(None);
    };
    let created = |image: &Json| serde_json::from_value::<Timestamp>(image["Created"].clone()).ok();
    if !digests.is_empty() {
        // This node's copy may be the outdated one.
        let found = tokio::time::timeout(REGISTRY_PATIENCE, newest(s, local, service)).await;
        let is_current = |newest: String| running.clone().any(|image| newest.ends_with(image));
        if service.image().contains('@') || found.is_ok_and(|found| found.is_ok_and(is_current)) {
            return Ok(None);
        }
    } else if local
        .inspect(old)
        .await?
        .is_some_and(|old| created(&old) < created(&image))
    {
        return Ok(Some(id.into()));
    }
    eprintln!(
        "note: services.{}.image: this node has a different image with that name; to deploy it, pass --resolve-image=always",
        service.key
    );
    Ok(None)
}

/// The image that was built or loaded on this node, or else the registry's.
async fn newest(s: &Session, local: &LocalImages<'_>, service: &Service) -> Result<String> {
    let name = service
        .spec
        .task_template
        .container_spec
        .as_ref()
        .map_or("", |container| &container.image);
    if let Some(image) = local
        .inspect(name)
        .await?
        .filter(|image| image["RepoDigests"][0].is_null())
    {
        return Ok(image["Id"].text().into());
    }
    let found: Json = s
        .client
        .json_with(
            Method::GET,
            &format!("/distribution/{name}/json"),
            Body::Empty,
            auth(name),
        )
        .await?;
    Ok(format!("{name}@{}", found["Descriptor"]["digest"].text()))
}
