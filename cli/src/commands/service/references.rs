//! What a service's flags name and the daemon has to look up: its image's digest, its secrets, configs and networks.

use super::lists::{removed, warn_absent};
use crate::commands::container::options::{endpoint, network_name};
use crate::commands::image::args::{auth, with_tag};
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::{list, on};
use crate::stand_in::is_docker;
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use http::{HeaderMap, Method};
use serde_json::{Value as Json, json};
use shoal_api_client::Body;

/// Sets the image of a task template. Docker's CLI also limits the service to nodes of the image's platforms.
pub async fn set_image(s: &Session, m: &ArgMatches, template: &mut Json, name: &str) {
    let (image, platforms) = pinned(s, m, name).await;
    template["ContainerSpec"]["Image"] = image.into();
    if is_docker() && !platforms.is_empty() {
        template["Placement"]["Platforms"] = platforms.into();
    }
}

fn placement_platform(platform: &Json) -> Json {
    // Nodes report 32-bit ARM under several names.
    let architecture = platform["architecture"].as_str().filter(|name| *name != "arm");
    json!({"Architecture": architecture.unwrap_or_default(), "OS": platform["os"]})
}

/// The image with the digest that its tag has now, so that all tasks run the same one, and its platforms.
async fn pinned(s: &Session, m: &ArgMatches, name: &str) -> (String, Vec<Json>) {
    let tagged = with_tag(name);
    let name = if is_docker() && !name.is_empty() && !name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        tagged.as_str()
    } else {
        name
    };
    if on(m, "no-resolve-image") || name.contains('@') {
        return (name.to_owned(), Vec::new());
    }
    // An image that was built or loaded here travels from node to node. A registry's image of that name is another one.
    let local = s.client.get::<Json>(&format!("/images/{name}/json")).await;
    if local.is_ok_and(|image| image["RepoDigests"][0].is_null()) {
        return (name.to_owned(), Vec::new());
    }
    let path = format!("/distribution/{name}/json");
    match s
        .client
        .json_with::<Json>(Method::GET, &path, Body::Empty, auth(name))
        .await
    {
        Ok(found) => (
            found["Descriptor"]["digest"]
                .as_str()
                .map_or(name.to_owned(), |digest| format!("{name}@{digest}")),
            found["Platforms"].items().map(placement_platform).collect(),
        ),
        Err(error) => {
            eprintln!("image {name} is not pinned to a digest: {error}");
            (name.to_owned(), Vec::new())
        }
    }
}

/// The headers of `--with-registry-auth`.
pub fn registry_auth(m: &ArgMatches, spec: &Json) -> HeaderMap {
    match spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str() {
        Some(name) if on(m, "with-registry-auth") => auth(name),
        _ => HeaderMap::new(),
    }
}

pub async fn apply(s: &Session, m: &ArgMatches, spec: &mut Json) -> Result<()> {
    for kind in ["Secret", "Config"] {
        edit_files(s, m, &mut spec["TaskTemplate"]["ContainerSpec"], kind).await?;
    }
    edit_networks(s, m, spec).await
}

async fn edit_networks(s: &Session, m: &ArgMatches, spec: &mut Json) -> Result<()> {
    let (add, remove) = (list(m, "network"), removed(m, "network"));
    if add.is_empty() && remove.is_empty() {
        return Ok(());
    }
    // Older clients put them outside the task template.
    let outer = spec["Networks"].take();
    let inner = &mut spec["TaskTemplate"]["Networks"];
    let mut all: Vec<Json> = if inner[0].is_null() {
        outer.items()
    } else {
        inner.items()
    }
    .cloned()
    .collect();
    let id_of = async |name: &str| {
        let found = s
            .client
            .get::<Json>(&format!("/networks/{}?scope=swarm", crate::parse::segment(name)?))
            .await;
        found.map(|network| network["Id"].clone())
    };
    for name in remove {
        let (id, before) = (id_of(&name).await?, all.len());
        all.retain(|joined| joined["Target"] != id && joined["Target"] != name);
        if all.len() == before {
            warn_absent("network", &name);
        }
    }
    for given in add {
        let mut joined = if given.contains('=') {
            endpoint(&given)?
        } else {
            json!({})
        };
        if joined
            .fields()
            .any(|(field, _)| field != "Aliases" && field != "DriverOpts")
        {
            bail!("invalid network {given:?}: a service takes only name=, alias= and driver-opt=");
        }
        let name = network_name(&given);
        // The daemon resolves the name, also for a user who may join the network but not inspect it.
        if !all.is_empty()
            && id_of(&name)
                .await
                .is_ok_and(|id| all.iter().any(|old| old["Target"] == id))
        {
            bail!("the service is already attached to network {name}");
        }
        joined["Target"] = name.into();
        if !all.contains(&joined) {
            all.push(joined);
        }
    }
    *inner = all.into();
    Ok(())
}

/// Edits a container's references of one `kind`, `Secret` or `Config`.
async fn edit_files(s: &Session, m: &ArgMatches, container: &mut Json, kind: &str) -> Result<()> {
    let flag = kind.to_lowercase();
    let (member, name) = (format!("{kind}s"), format!("{kind}Name"));
    let mut all = container[&member].as_array().cloned().unwrap_or_default();
    for gone in removed(m, &flag) {
        if all.extract_if(.., |reference| reference[&name] == gone).count() == 0 {
            warn_absent(&flag, &gone);
        }
    }
    for given in &list(m, &flag) {
        let (source, file) =
            file(given).with_context(|| format!("invalid {} {given:?}", kind.to_lowercase()))?;
        let found: Json = s
            .client
            .get(&format!("/{}/{source}", member.to_lowercase()))
            .await?;
        all.push(json!({format!("{kind}ID"): found["ID"], &name: found["Spec"]["Name"], "File": file}));
    }
    container[member] = all.into();
    Ok(())
}

/// `NAME`, or `source=NAME[,target=PATH][,uid=N][,gid=N][,mode=OCTAL]`.
pub fn file(given: &str) -> Result<(&str, Json)> {
    let (mut source, mut target) = ("", None);
    let mut file = json!({"UID": "0", "GID": "0", "Mode": 0o444});
    for field in given.split(',') {
        match field.split_once('=').unwrap_or(("source", field)) {
            ("source" | "src", name) => source = name,
            ("target", path) => target = Some(path),
            ("uid", id) => file["UID"] = id.into(),
            ("gid", id) => file["GID"] = id.into(),
            ("mode", octal) => file["Mode"] = u32::from_str_radix(octal, 8).context("mode")?.into(),
            (key, _) => bail!("{key} is not one of source, target, uid, gid, mode"),
        }
    }
    if source.is_empty() {
        bail!("source is required");
    }
    file["Name"] = target.unwrap_or(source).into();
    Ok((source, file))
}
