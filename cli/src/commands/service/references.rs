//! What a service's flags name and the daemon has to look up: its image's digest, its secrets and configs.

use crate::app::Session;
use crate::commands::image;
use crate::commands::parse::on;
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use http::{HeaderMap, Method};
use serde_json::{Value as Json, json};
use shoal_api_client::Body;

/// The image with the digest that its tag has now, so that all tasks run the same one.
pub async fn pinned(s: &Session, m: &ArgMatches, name: &str) -> String {
    if on(m, "no-resolve-image") || name.contains('@') {
        return name.to_owned();
    }
    // An image that was built or loaded here travels from node to node. A registry's image of that name is another one.
    let local = s.client.get::<Json>(&format!("/images/{name}/json")).await;
    if local.is_ok_and(|image| image["RepoDigests"][0].is_null()) {
        return name.to_owned();
    }
    let path = format!("/distribution/{name}/json");
    match s
        .client
        .json_with::<Json>(Method::GET, &path, Body::Empty, image::auth(name))
        .await
    {
        Ok(found) => found["Descriptor"]["digest"]
            .as_str()
            .map_or(name.to_owned(), |digest| format!("{name}@{digest}")),
        Err(error) => {
            eprintln!("image {name} is not pinned to a digest: {error}");
            name.to_owned()
        }
    }
}

/// The headers of `--with-registry-auth`.
pub fn registry_auth(m: &ArgMatches, spec: &Json) -> HeaderMap {
    match spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str() {
        Some(name) if on(m, "with-registry-auth") => image::auth(name),
        _ => HeaderMap::new(),
    }
}

/// Edits a container's references of one `kind`, `Secret` or `Config`.
pub async fn edit(
    s: &Session,
    container: &mut Json,
    kind: &str,
    add: &[String],
    remove: &[String],
) -> Result<()> {
    let (member, name) = (format!("{kind}s"), format!("{kind}Name"));
    let mut all = container[&member].as_array().cloned().unwrap_or_default();
    all.retain(|reference| !remove.iter().any(|removed| reference[&name] == *removed));
    for given in add {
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
fn file(given: &str) -> Result<(&str, Json)> {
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
