//! The commands that change contexts.

use super::archive;
use super::read::{find, read_pem};
use crate::commands::values::csv;
use crate::failover;
use crate::leaf::Session;
use crate::parse::{each, given, list, on, required, text};
use crate::settings::{contexts, env};
use anyhow::{Context as _, Result, bail, ensure};
use clap::ArgMatches;
use shoal_api_client::{Context, Error};
use std::path::PathBuf;

pub fn create(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = unused_name(m)?;
    let mut context = match endpoint(s, m)? {
        Some(context) => context,
        None => find(s, text(m, "from").unwrap_or(&s.context))?,
    };
    context.name = name.into();
    apply_flags(m, &mut context);
    save(&context, "created")
}

pub fn update(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    Context::check_name(name)?;
    let mut context = contexts()?.require(name)?;
    if let Some(new) = endpoint(s, m)? {
        // The docker CLI deletes the TLS files here, although they may be the only copy of a user's key.
        if !new.tls.is_empty() {
            context.tls.extend(new.tls);
        } else if !context.tls.is_empty() {
            eprintln!("Context {name:?} keeps its TLS files. To drop them, remove it and create it again.");
        }
        (context.host, context.skip_tls_verify) = (new.host, new.skip_tls_verify);
        failover::reset(&mut context);
    }
    apply_flags(m, &mut context);
    save(&context, "updated")
}

pub fn import(m: &ArgMatches) -> Result<u8> {
    let name = unused_name(m)?;
    let mut context = match required(m, "file")? {
        "-" => archive::unpack(std::io::stdin()).context("could not import standard input")?,
        path => std::fs::File::open(path)
            .map_err(anyhow::Error::from)
            .and_then(archive::unpack)
            .with_context(|| format!("could not import {path}"))?,
    };
    context.name = name.into();
    save(&context, "imported")
}

pub fn select(m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    contexts()?.set_current(name)?;
    println!("{name}");
    eprintln!("Current context is now {name:?}");
    let overrides = [
        (
            "DOCKER_HOST",
            env("DOCKER_HOST").map(|_| Context::DEFAULT.to_owned()),
        ),
        ("DOCKER_CONTEXT", env("DOCKER_CONTEXT")),
    ];
    for (variable, selected) in overrides {
        if selected.is_some_and(|selected| selected != name) {
            eprintln!("WARNING: {variable} overrides it: unset that variable, or pass --context {name}");
        }
    }
    Ok(0)
}

pub async fn remove(s: &Session, m: &ArgMatches) -> Result<u8> {
    let store = contexts()?;
    let remove = async |name: &str| {
        let refuse = |reason: &str| Err(Error::Target(format!("context {name:?} {reason}")));
        if name == Context::DEFAULT {
            return refuse("is built in, and cannot be removed");
        }
        if !on(m, "force") {
            store.require(name)?;
            if name == s.context {
                return refuse("is in use: select another one first, or pass --force");
            }
        }
        store.remove(name)
    };
    each(&list(m, "names"), remove).await
}

fn apply_flags(m: &ArgMatches, context: &mut Context) {
    if let Some(description) = text(m, "description") {
        context.description = description.into();
    }
    if given(m, "failover") {
        failover::set_enabled(context, on(m, "failover"));
    }
}

fn unused_name(m: &ArgMatches) -> Result<&str> {
    let name = required(m, "name")?;
    Context::check_name(name)?;
    ensure!(
        contexts()?.get(name)?.is_none(),
        "context {name:?} already exists"
    );
    Ok(name)
}

fn save(context: &Context, verb: &str) -> Result<u8> {
    contexts()?.save(context)?;
    println!("{}", context.name);
    eprintln!("Successfully {verb} context {:?}", context.name);
    Ok(0)
}

/// Reads `--docker` into a context without a name.
fn endpoint(s: &Session, m: &ArgMatches) -> Result<Option<Context>> {
    let given = list(m, "docker");
    if given.is_empty() {
        return Ok(None);
    }
    let (mut context, fields) = (Context::default(), csv(&given.join(","))?);
    for field in &fields {
        let (key, value) = field.split_once('=').unwrap_or_default();
        let file = Context::TLS_FILES
            .into_iter()
            .find(|file| file.strip_suffix(".pem") == Some(key));
        match (key, value, file) {
            ("from", ..) if fields.len() == 1 => context = find(s, value)?,
            ("host", ..) => context.host = value.into(),
            ("skip-tls-verify", "true" | "1", _) => context.skip_tls_verify = true,
            ("skip-tls-verify", "false" | "0", _) => context.skip_tls_verify = false,
            (.., Some(file)) => drop(context.tls.insert(file, read_pem(&expand_home(value))?)),
            _ => bail!(
                "invalid --docker {field:?}: use host=, ca=, cert=, key= and skip-tls-verify=true, or only from="
            ),
        }
    }
    ensure!(
        !context.host.is_empty(),
        "--docker needs host=ADDRESS, such as host=ssh://root@node1"
    );
    let has = |file| context.tls.contains_key(file);
    ensure!(
        has("cert.pem") == has("key.pem"),
        "--docker needs both cert= and key=, or neither"
    );
    Ok(Some(context))
}

/// Shells do not expand a `~` in the middle of a word.
fn expand_home(path: &str) -> PathBuf {
    let expanded = || Some(shoal_cli_platform::home()?.join(path.strip_prefix("~/")?));
    expanded().unwrap_or_else(|| path.into())
}
