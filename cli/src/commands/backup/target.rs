//! `backup target …`, `backup pause` and `backup resume`.

use super::api::{self, BACKUPS, TARGETS};
use super::{credentials, other_writer};
use crate::commands::{key_file, shared_args};
use crate::format::{Column, Listing, ago};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::confirm_if_interactive;
use anyhow::{Error, Result, ensure};
use clap::{Arg, ArgMatches};
use http::Method;
use serde_json::json;
use shoal_api_client::{Body, query};
use shoal_api_types::backup::{AddTarget, PauseReason, Policy, Secret, TargetSummary, UpdateTarget};
use shoal_api_types::labels::{BACKUP, check_target_name};
use std::path::Path;

const ADD_HELP: &str = "\
URL is s3://BUCKET/PREFIX for Amazon S3, s3:https://HOST/BUCKET/PREFIX for other S3 servers, or a directory that
shows the same files on all nodes.

The key file holds the recovery key, which encrypts the backups. Keep a copy outside the cluster: nothing can be
recovered without it. A target that already has backups needs their key, and starts paused.

Examples:
  export AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=...
  shoal backup target add --default --key-file ~/recovery.key offsite s3://backups/production
  shoal backup target add --key-file ~/recovery.key nas /mnt/nas/shoal
  shoal service update --label-add shoal.backup=offsite,nas db";

const UPDATE_HELP: &str = "\
--region and --cacert are stored with the credentials, so they also read and replace those.
The recovery key cannot be changed: add a new target instead.

Examples:
  shoal backup target update --credentials-file new.env offsite
  shoal backup target update --default --schedule '0 * * * *' --keep hourly=24,daily=30 offsite
  shoal backup target update --url /mnt/new-nas/shoal nas";

const KEY_HELP: &str = "\
The cluster has a copy of each recovery key. If you have lost yours, fetch it while the cluster still exists.

Examples:
  shoal backup target key --key-file ~/recovery.key offsite";

const RESUME_HELP: &str = "\
A target is paused after a recovery, so that a rehearsal cannot write to production's backups or expire them.
Resume it only if no other cluster uses it.";

const COVERS_ALL: &str =
    "The target gets all data that names no other and is not disposable. See: shoal data ls";
const LIFECYCLE: &str =
    "Let no lifecycle rule of the bucket expire or archive current objects: later backups reuse them.";
const OLD_DAEMON: &str =
    "the daemon has ignored --default: upgrade it, then run `shoal backup target update --default`";

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["backup", "target", "add"],
            also: &[&["backup", "target", "create"]],
            about: "Add an S3 bucket or a directory that receives backups",
            args: |c| {
                let key = one(
                    "key-file",
                    "string",
                    "File with the recovery key; created if it does not exist",
                );
                credentials::args(
                    name(c, "NAME")
                        .arg(positional("url", "URL"))
                        .arg(key.required(true)),
                )
                .arg(default())
                .arg(append_only())
                .args(policy_args())
                .after_help(ADD_HELP)
            },
            run: |s, m| Box::pin(add(s, m)),
        },
        Leaf {
            path: &["backup", "target", "ls"],
            also: &[&["backup", "target", "list"]],
            about: "List backup targets, and warn of nodes that cannot run backups",
            args: |c| {
                Listing::untruncated(Listing::unfiltered_args(c))
                    .mut_arg("quiet", |arg| arg.help("Print names only"))
            },
            run: |s, m| Box::pin(ls(s, m)),
        },
        Leaf {
            path: &["backup", "target", "update"],
            also: &[],
            about: "Change the credentials, the address or the settings of a target",
            args: |c| {
                let from_env = switch(
                    "credentials-from-env",
                    "Replace the credentials with the AWS_* variables",
                );
                credentials::args(name(c, "NAME"))
                    .arg(from_env.conflicts_with("credentials-file"))
                    .arg(one("url", "string", "New address of the same backups"))
                    .arg(default())
                    .arg(append_only())
                    .args(policy_args())
                    .after_help(UPDATE_HELP)
            },
            run: |s, m| Box::pin(update(s, m)),
        },
        Leaf {
            path: &["backup", "target", "key"],
            also: &[],
            about: "Save a target's recovery key to a file, or verify that file",
            args: |c| {
                let file = one(
                    "key-file",
                    "string",
                    "File to create; one that exists is compared",
                );
                name(c, "NAME").arg(file.required(true)).after_help(KEY_HELP)
            },
            run: |s, m| Box::pin(save_key(s, m)),
        },
        Leaf {
            path: &["backup", "target", "rm"],
            also: &[&["backup", "target", "remove"]],
            about: "Remove targets, without deleting their backups",
            args: |c| {
                names(c, "NAME").arg(switch("force", "Remove a target that labels still name").short('f'))
            },
            run: |s, m| Box::pin(rm(s, m)),
        },
        Leaf {
            path: &["backup", "pause"],
            also: &[],
            about: "Stop all writes to a target; restores still work",
            args: |c| c.arg(optional_target()),
            run: |s, m| Box::pin(set_paused(s, m, "pause")),
        },
        Leaf {
            path: &["backup", "resume"],
            also: &[],
            about: "Resume backups and retention for a target",
            args: |c| {
                c.arg(optional_target())
                    .arg(shared_args::yes())
                    .after_help(RESUME_HELP)
            },
            run: |s, m| Box::pin(resume(s, m)),
        },
    ]
}

fn default() -> Arg {
    switch(
        "default",
        "Back up all data that names no target and lacks the label shoal.data=disposable; --default=false ends that",
    )
}

fn append_only() -> Arg {
    switch(
        "append-only",
        "Never delete old backups, for a target that refuses deletion",
    )
}

fn policy_args() -> [Arg; 3] {
    [
        one(
            "schedule",
            "string",
            "Cron expression or off, for the data that a default target covers (default \"0 3 * * *\")",
        ),
        one("timezone", "string", "Time zone of that schedule (default UTC)"),
        one(
            "keep",
            "string",
            "Backups to keep of that data: a number, all, or rules (default last=7,daily=7,weekly=4,monthly=6)",
        ),
    ]
}

fn policy(m: &ArgMatches) -> Result<Policy> {
    let value = |id: &str| -> Result<String> {
        ensure!(text(m, id) != Some(""), "--{id} is empty");
        Ok(text(m, id).unwrap_or_default().to_owned())
    };
    Ok(Policy {
        schedule: value("schedule")?,
        timezone: value("timezone")?,
        keep: value("keep")?,
    })
}

fn optional_target() -> Arg {
    Arg::new("name").value_name("TARGET").help("Default: all targets")
}

/// A URL that is given in place of a name must not reach the audit log.
fn valid(name: &str) -> Result<&str> {
    check_target_name(name).map_err(|why| Error::msg(format!("invalid target name: {why}")))?;
    Ok(name)
}

async fn add(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (name, url, file) = (
        valid(required(m, "name")?)?,
        required(m, "url")?,
        required(m, "key-file")?,
    );
    let (url, credentials) = credentials::for_url(m, url)?;
    if is_absent(file) {
        ensure!(
            api::targets(s).await?.iter().all(|target| target.name != name),
            "target {name} already exists: change it with `shoal backup target update`"
        );
        // The file stays after an error, since the target may have been initialized with it.
        key_file::create(file, &key_file::generate())?;
        eprintln!(
            "Created the recovery key {file}. Keep a copy outside the cluster: nothing can be recovered without it."
        );
    }
    let request = AddTarget {
        name: name.into(),
        url: url.clone(),
        key: Secret(key_file::read("key", file)?),
        credentials,
        default: on(m, "default"),
        append_only: on(m, "append-only"),
        policy: policy(m)?,
    };
    let added: TargetSummary = s.client.submit(TARGETS, &request).await?;
    println!("{name}");
    ensure!(added.default == request.default, OLD_DAEMON);
    for warning in &added.warnings {
        eprintln!("WARNING: {warning}");
    }
    if url.starts_with("s3:") {
        eprintln!("{LIFECYCLE}");
    }
    match added.paused {
        Some(_) => eprintln!(
            "The target already has backups, so it is paused; `shoal backup ls` lists them.\n\
             If no other cluster writes to it, run: shoal backup resume {name}"
        ),
        None if added.default => eprintln!("{COVERS_ALL}"),
        None => eprintln!(
            "To back up a service or container, give it the label {BACKUP}={name}. Then run: shoal backup run\n\
             To back up all data: shoal backup target update --default {name}"
        ),
    }
    Ok(0)
}

async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let columns = &[
        Column("NAME", "Name"),
        Column("URL", "URL"),
        Column("SOURCES", "Sources"),
        Column("APPEND ONLY", "AppendOnly"),
        Column("STATE", "State"),
        Column("DEFAULT", "Default"),
    ];
    let targets = api::targets(s).await?;
    let rows = targets.iter().map(|target| {
        json!({
            "Name": target.name, "URL": target.url, "Sources": target.sources, "Default": target.default, "AppendOnly": target.append_only,
            "Schedule": target.policy.schedule, "Timezone": target.policy.timezone, "Keep": target.policy.keep,
            "State": target.paused.map_or("active", api::paused), "CreatedAt": ago(target.created_at.seconds),
        })
    });
    Listing::show(m, columns, "Name", rows.collect())?;
    let warnings = targets.iter().flat_map(|target| &target.warnings);
    for warning in std::collections::BTreeSet::from_iter(warnings) {
        eprintln!("WARNING: {warning}");
    }
    Ok(0)
}

async fn update(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = valid(required(m, "name")?)?;
    // Variables alone replace nothing: they may be set for another purpose.
    let has_credentials = on(m, "credentials-from-env") || credentials::has_options(m);
    let (credentials, endpoint) = has_credentials.then(|| credentials::read(m)).transpose()?.unzip();
    let endpoint = endpoint.unwrap_or_else(|| credentials::endpoint(credentials::variable));
    let request = UpdateTarget {
        url: text(m, "url")
            .map(|url| credentials::at_endpoint(url, endpoint))
            .transpose()?,
        credentials,
        default: given(m, "default").then(|| on(m, "default")),
        append_only: given(m, "append-only").then(|| on(m, "append-only")),
        policy: policy(m)?,
    };
    ensure!(
        request != UpdateTarget::default(),
        "nothing to update: pass --default, --credentials-file, --credentials-from-env, --schedule, --keep, --url or --append-only"
    );
    s.client
        .post_json(&format!("{TARGETS}/{name}/update"), &request)
        .await?;
    match request.default {
        Some(true) => {
            let all = api::targets(s).await?;
            ensure!(
                all.iter().any(|target| target.name == name && target.default),
                OLD_DAEMON
            );
            eprintln!("{COVERS_ALL}");
        }
        Some(false) => eprintln!("Backups to {name} end for all data without the label {BACKUP}={name}."),
        None => {}
    }
    println!("{name}");
    Ok(0)
}

async fn save_key(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (name, file) = (valid(required(m, "name")?)?, required(m, "key-file")?);
    let path = format!("{TARGETS}/{name}/key");
    let key: Secret = s.client.json(Method::POST, &path, Body::Empty).await?;
    if is_absent(file) {
        key_file::create(file, &key.0)?;
    }
    ensure!(
        key_file::read("key", file)? == key.0,
        "{file} is not the recovery key of {name}, and was left unchanged: name a new file"
    );
    println!("{file} has the recovery key of {name}. Keep a copy outside the cluster.");
    Ok(0)
}

/// A link to a disk that is not mounted is no missing key.
fn is_absent(file: &str) -> bool {
    !Path::new(file).is_symlink() && !Path::new(file).try_exists().unwrap_or(true)
}

async fn rm(s: &Session, m: &ArgMatches) -> Result<u8> {
    list(m, "names")
        .iter()
        .try_for_each(|name| valid(name).map(drop))?;
    let path = |name: &str| query(&format!("{TARGETS}/{name}"), &[("force", flag(m, "force"))]);
    each_path(s, m, Method::DELETE, path).await
}

async fn resume(s: &Session, m: &ArgMatches) -> Result<u8> {
    for target in api::targets(s).await? {
        let is_inherited = matches!(target.paused, Some(PauseReason::Existing | PauseReason::Restored));
        if is_inherited && !on(m, "yes") && text(m, "name").is_none_or(|name| name == target.name) {
            if target.paused == Some(PauseReason::Restored) {
                other_writer::check(s, &target).await?;
            }
            confirm_if_interactive(&format!(
                "This cluster will write to {} and expire its old backups. Do not resume in a rehearsal, or while another cluster uses it.\nResume {}?",
                target.url, target.name
            ))?;
        }
    }
    set_paused(s, m, "resume").await
}

async fn set_paused(s: &Session, m: &ArgMatches, verb: &str) -> Result<u8> {
    let target = text(m, "name").map(valid).transpose()?.unwrap_or_default();
    let path = query(&format!("{BACKUPS}/{verb}"), &[("target", target)]);
    let names: Vec<String> = s.client.json(Method::POST, &path, Body::Empty).await?;
    ensure!(!names.is_empty(), "could not {verb} backups: there is no target");
    println!("{}", names.join("\n"));
    Ok(0)
}
