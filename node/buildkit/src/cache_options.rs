//! `--cache-from` and `--cache-to`, and where layers may be pushed early. Mistakes are refused before a step runs.

use crate::options::Options;
use serde::Deserialize;
use shoal_api_buildkit::control::{CacheOptionsEntry, Exporter, SolveRequest};
use shoal_node_builder::{CacheExport, CacheImport, CacheTarget, Error, Result};
use shoal_node_drivers_images::{Digest, Reference};

/// `{"Type":"registry","Attrs":{"ref":"…"}}`
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    r#type: String,
    attrs: Option<Options>,
}

/// Each cache once: clients name it in up to three ways.
pub(crate) fn imports(options: &Options, entries: &[CacheOptionsEntry]) -> Result<Vec<CacheImport>> {
    let listed = options.get("cache-imports").map_or("[]", String::as_str);
    let listed: Vec<Listed> = serde_json::from_str(listed)
        .map_err(|error| Error::invalid(format!("reading --cache-from: {error}")))?;
    let listed = listed
        .into_iter()
        .map(|one| import(&one.r#type, &one.attrs.unwrap_or_default()));
    let entries = entries
        .iter()
        .map(|entry| import(&entry.r#type, &entry.attributes));
    let names = names(options, "cache-from").map(|name| Ok(Some(CacheImport::Image(name))));
    let mut all = Vec::new();
    for import in listed.chain(entries).chain(names) {
        all.extend(import?.filter(|import| !all.contains(import)));
    }
    Ok(all)
}

fn import(kind: &str, attributes: &Options) -> Result<Option<CacheImport>> {
    let invalid = |why: &str| Error::invalid(format!("--cache-from type={kind} {why}"));
    let needed = |key: &str| {
        attributes
            .get(key)
            .cloned()
            .ok_or_else(|| invalid(&format!("needs a {key}")))
    };
    match (kind, attributes.get("digest")) {
        ("registry", _) => Ok(Some(CacheImport::Image(needed("ref")?))),
        ("local", Some(digest)) => Ok(Some(CacheImport::Directory {
            path: needed("src")?,
            manifest: Digest::parse(digest)
                .map_err(|error| invalid(&format!("has a wrong digest: {error}")))?,
        })),
        // The client found no cache in the directory, and has said so.
        ("local", None) => Ok(None),
        _ => Err(invalid("is not supported: use type=registry or type=local")),
    }
}

pub(crate) fn exports(request: &SolveRequest) -> Result<Vec<CacheExport>> {
    let entries = request.cache.iter().flat_map(|cache| &cache.exports);
    let all: Vec<CacheExport> = entries
        .map(|entry| export(&entry.r#type, &entry.attributes))
        .collect::<Result<_>>()?;
    // The protocol has room for one manifest, which the client enters in all directories.
    let is_local = |export: &CacheExport| matches!(export.target, CacheTarget::Directory(_));
    let has_mode = |max: bool| {
        all.iter()
            .any(|export| is_local(export) && export.all_stages == max)
    };
    match has_mode(true) && has_mode(false) {
        true => Err(Error::invalid("all --cache-to of type=local need the same mode")),
        false => Ok(all),
    }
}

fn export(kind: &str, attributes: &Options) -> Result<CacheExport> {
    let invalid = |why: &str| Error::invalid(format!("--cache-to type={kind} {why}"));
    let needed = |key: &str| {
        attributes
            .get(key)
            .cloned()
            .ok_or_else(|| invalid(&format!("needs a {key}")))
    };
    let one_of = |key: &str, values: &[&str]| match attributes.get(key) {
        Some(value) if !values.contains(&value.as_str()) => Err(invalid(&format!(
            "does not support {key}={value}: use {}",
            values.join(" or ")
        ))),
        value => Ok(value.map(String::as_str)),
    };
    let target = match kind {
        "inline" => CacheTarget::Inline,
        "local" => CacheTarget::Directory(needed("dest")?),
        "registry" => {
            let name = needed("ref")?;
            Reference::parse(&name).map_err(|error| invalid(&format!("has a wrong ref: {error}")))?;
            CacheTarget::Registry(name)
        }
        _ => {
            return Err(invalid(
                "is not supported: use type=registry, type=local or type=inline",
            ));
        }
    };
    if target != CacheTarget::Inline {
        one_of("compression", &["gzip"])?;
        one_of("image-manifest", &["true"])?;
        one_of("oci-mediatypes", &["true"])?;
    }
    Ok(CacheExport {
        // An image has only its own layers.
        all_stages: target != CacheTarget::Inline && one_of("mode", &["min", "max"])? == Some("max"),
        ignore_error: one_of("ignore-error", &["true", "false"])? == Some("true"),
        target,
    })
}

/// The names under which the layers will be pushed as the steps make them.
pub(crate) fn pushed_names(exporters: &[Exporter]) -> Vec<String> {
    let pushes_as_made = |exporter: &&Exporter| {
        let is = |key: &str, value: &str| exporter.attributes.get(key).map(|given| given == value);
        ["moby", "image"].contains(&exporter.r#type.as_str())
            && is("push", "true") == Some(true)
            && is("rewrite-timestamp", "false") != Some(false)
            && is("compression", "gzip") != Some(false)
    };
    let pushing = exporters.iter().filter(pushes_as_made);
    pushing
        .flat_map(|exporter| names(&exporter.attributes, "name"))
        .collect()
}

fn names<'a>(options: &'a Options, key: &str) -> impl Iterator<Item = String> + use<'a> {
    crate::options::list(options.get(key).map_or("", String::as_str)).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> Options {
        pairs
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect()
    }

    #[test]
    fn a_cache_named_twice_is_imported_once() {
        let listed =
            r#"[{"Type":"registry","Attrs":{"ref":"r/c"}},{"Type":"local","Attrs":{"src":"empty"}}]"#;
        let found = imports(&options(&[("cache-imports", listed), ("cache-from", "r/c")]), &[]);
        assert_eq!(found.unwrap(), [CacheImport::Image("r/c".into())]);
    }

    #[test]
    fn unknown_types_and_values_are_refused() {
        for wrong in ["[{", r#"[{"Type":"s3"}]"#, r#"[{"Type":"registry"}]"#] {
            assert!(
                imports(&options(&[("cache-imports", wrong)]), &[]).is_err(),
                "{wrong}"
            );
        }
        for wrong in [("mode", "most"), ("compression", "lz4"), ("ref", "A B")] {
            assert!(
                export("registry", &options(&[("ref", "r/c"), wrong])).is_err(),
                "{wrong:?}"
            );
        }
        assert!(
            export("registry", &options(&[("ref", "r/c"), ("mode", "max")]))
                .unwrap()
                .all_stages
        );
    }
}
