//! The commands that read contexts.

use super::archive;
use crate::commands::container::inspect::print_objects;
use crate::format::{Column, lists, types};
use crate::leaf::Session;
use crate::parse::{list, required, text};
use crate::settings::contexts;
use crate::stand_in::is_docker;
use anyhow::{Context as _, Result, ensure};
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_client::{Context, Target};
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

/// Finds a stored context, or makes `default` from the session's daemon.
pub fn find(s: &Session, name: &str) -> Result<Context> {
    if name != Context::DEFAULT {
        return Ok(contexts()?.require(name)?);
    }
    let target = s.client.target();
    let mut context = Context::new(name, "", &target.to_string());
    if let Target::Tcp { tls: Some(tls), .. } = target {
        context.skip_tls_verify = !tls.verify;
        for (name, path) in Context::TLS_FILES.into_iter().zip([&tls.ca, &tls.cert, &tls.key]) {
            if let Some(path) = path {
                context.tls.insert(name, read_pem(path)?);
            }
        }
    }
    Ok(context)
}

pub fn read_pem(path: &Path) -> Result<Vec<u8>> {
    let content = std::fs::read(path).with_context(|| format!("could not read {}", path.display()))?;
    let is_pem = String::from_utf8_lossy(&content).contains("-----BEGIN ");
    ensure!(
        is_pem,
        "{} holds no certificate or key in PEM format",
        path.display()
    );
    Ok(content)
}

pub fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    const COLUMNS: &[Column] = &[
        Column("NAME", "Name"),
        Column("DESCRIPTION", "Description"),
        Column("DOCKER ENDPOINT", "DockerEndpoint"),
        Column("ERROR", "Error"),
    ];
    let is_table = lists::CONTEXTS.format(m) == "table";
    let row = |context: &Context, error: &str| {
        let is_current = context.name == s.context;
        let mark = if is_current && is_table { " *" } else { "" };
        json!({
            "Name": format!("{}{mark}", context.name), "Current": is_current,
            "Description": context.description, "DockerEndpoint": context.host, "Error": error,
        })
    };
    let mut all = contexts()?.list()?;
    let host = s.client.target().to_string();
    all.push(Context::new(
        Context::DEFAULT,
        "Current DOCKER_HOST based configuration",
        &host,
    ));
    let mut rows: Vec<Json> = all.iter().map(|context| row(context, "")).collect();
    if all.iter().all(|context| context.name != s.context) {
        rows.push(row(&Context::new(&s.context, "", ""), "context not found"));
    }
    lists::CONTEXTS.show(m, COLUMNS, rows)
}

pub fn inspect(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (store, mut names) = (contexts()?, list(m, "names"));
    if names.is_empty() {
        names.push(s.context.clone());
    }
    let describe = |name: &String| {
        let context = find(s, name)?;
        let place = |path: PathBuf| match name.as_str() {
            Context::DEFAULT => "<IN MEMORY>".to_owned(),
            _ => path.display().to_string(),
        };
        let mut object = context.meta();
        object["TLSMaterial"] = json!({});
        if !context.tls.is_empty() {
            object["TLSMaterial"]["docker"] = context.tls.into_keys().collect();
        }
        object["Storage"] =
            json!({"MetadataPath": place(store.meta_folder(name)), "TLSPath": place(store.tls_folder(name))});
        // Docker's `.Metadata` is not the JSON's field of that name.
        let kind = if crate::stand_in::is_docker() {
            types::CONTEXT
        } else {
            types::Type::Any
        };
        Ok((kind, object))
    };
    let report = |result: Result<_>| result.inspect_err(|error| eprintln!("{error}")).ok();
    let found: Vec<_> = match is_docker() {
        true => names.iter().map(describe).filter_map(report).collect(),
        false => names.iter().map(describe).collect::<Result<_>>()?,
    };
    Ok(u8::from(found.len() < names.len()) | print_objects(text(m, "format"), found)?)
}

pub fn export(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    let bytes = archive::pack(&find(s, name)?)?;
    let path = text(m, "file").map_or_else(|| format!("{name}.dockercontext"), str::to_owned);
    if path == "-" {
        let mut output = std::io::stdout();
        ensure!(
            !output.is_terminal(),
            "refusing to write a context to a terminal: name a file"
        );
        output.write_all(&bytes)?;
        output.flush()?;
        return Ok(0);
    }
    ensure!(
        std::fs::symlink_metadata(&path).is_err(),
        "could not create {path}: it already exists"
    );
    shoal_cli_platform::file::replace(Path::new(&path), &bytes)
        .with_context(|| format!("could not create {path}"))?;
    eprintln!("Exported context {name:?} to {path}");
    Ok(0)
}
