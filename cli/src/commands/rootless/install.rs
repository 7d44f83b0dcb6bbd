//! `shoal rootless install`. Every step can be repeated.

use super::installation::{CONTEXT, DESCRIPTION, Installation};
use crate::commands::doctor;
use crate::leaf::Session;
use crate::settings;
use anyhow::{Context as _, Result, bail, ensure};
use clap::ArgMatches;
use shoal_api_client::{Context, Contexts};
use shoal_cli_platform::file;
use shoal_node_core_doctor::{Finding, Status, examine_for_rootless};
use shoal_node_core_rootless::units::{self, DAEMON, SHUTDOWN};
use std::path::Path;

pub async fn run(_: &Session, _: &ArgMatches) -> Result<u8> {
    let own = Installation::find()?;
    let (contexts, name) = (settings::contexts()?, &own.login.user.name);
    check(&own, &contexts).await?;
    let has_changed = write_units(&own)?;
    if own.has_systemd {
        start(&own, has_changed)?;
        println!(
            "shoald is running as {name}, with its data in {}.",
            own.login.paths.data_root.display()
        );
        // The host's policy may refuse this, which is then one of the warnings.
        let _ = own.run("loginctl", &["--no-ask-password", "enable-linger", name]);
    }
    save_context(&contexts, &format!("unix://{}", own.login.paths.socket.display()))?;
    for Finding { message, fix, .. } in findings(&own, Status::Warning).await {
        eprintln!("WARNING: {message}\n  fix: {fix}");
    }
    if !own.has_systemd && !own.is_serving() {
        eprintln!(
            "WARNING: the daemon was not started, because this host does not run systemd\n  fix: run `{} &`, now and after each boot",
            own.shoald.display()
        );
    }
    Ok(0)
}

async fn findings(own: &Installation, status: Status) -> Vec<Finding> {
    let mut all = examine_for_rootless(&doctor::host::gather_for_rootless(&own.login).await);
    all.retain(|finding| finding.status == status);
    all
}

async fn check(own: &Installation, contexts: &Contexts) -> Result<()> {
    let errors = findings(own, Status::Error).await;
    let errors: Vec<_> = errors
        .iter()
        .map(|error| format!("  {}\n    fix: {}", error.message, error.fix))
        .collect();
    ensure!(
        errors.is_empty(),
        "this host cannot run a rootless daemon yet, so nothing was installed:\n{}",
        errors.join("\n")
    );
    if own.has_systemd {
        own.refuse_unmanaged_daemon()?;
    } else if Path::new("/run/systemd/system").exists() {
        bail!(
            "`systemctl --user` cannot reach your systemd: install dbus-user-session and libpam-systemd, and log in again by ssh or on the console"
        );
    }
    own.run(&own.shoald, &["--validate"])?;
    ensure!(
        contexts
            .get(CONTEXT)?
            .is_none_or(|found| found.description == DESCRIPTION),
        "the context {CONTEXT} belongs to another engine: remove it with `shoal context rm {CONTEXT}`"
    );
    contexts.current()?;
    Ok(())
}

/// Returns whether a unit has changed.
fn write_units(own: &Installation) -> Result<bool> {
    let (folder, search_path) = (own.unit_folder(), settings::env("PATH").unwrap_or_default());
    // Ubuntu's AppArmor lets only this script use user namespaces.
    let launcher = Some(own.shoald.with_file_name("shoald-rootless")).filter(|path| path.exists());
    let program = launcher.as_ref().unwrap_or(&own.shoald);
    let mut has_changed = false;
    for (name, text) in units::render(program, &own.login.directories, &search_path) {
        if own.read_unit(name)?.as_ref() != Some(&text) {
            let path = folder.join(name);
            file::create_private_directory(&folder)
                .and_then(|()| file::replace(&path, text.as_bytes()))
                .with_context(|| format!("could not write {}", path.display()))?;
            println!("Wrote {}.", path.display());
            has_changed = true;
        }
    }
    Ok(has_changed)
}

fn start(own: &Installation, has_changed: bool) -> Result<()> {
    // systemd does not search the folder if only the shell sets XDG_CONFIG_HOME. This also reloads the units.
    let [daemon, shutdown] =
        [DAEMON, SHUTDOWN].map(|name| own.unit_folder().join(name).display().to_string());
    own.systemctl(&["link", &daemon, &shutdown])?;
    let _ = own.systemctl(&["reset-failed", DAEMON]);
    // After an upgrade, the link names a deleted file.
    let program = own
        .main_pid()
        .and_then(|pid| std::fs::read_link(format!("/proc/{pid}/exe")).ok());
    let is_current = !has_changed && program == own.shoald.canonicalize().ok();
    let since = format!("--since=@{}", crate::format::unix_now());
    if let Err(error) = own.systemctl(&[if is_current { "start" } else { "restart" }, DAEMON]) {
        // It would otherwise be restarted forever.
        let _ = own.systemctl(&["stop", DAEMON]);
        let log = own.run(
            "journalctl",
            &[
                "--user",
                "--quiet",
                "--identifier=shoald",
                "--output=cat",
                "--lines=10",
                &since,
            ],
        );
        match log.ok().filter(|log| !log.is_empty()) {
            Some(log) => bail!("could not start shoald; remove the cause, and repeat this command:\n{log}"),
            None => bail!(
                "could not start shoald; run `{}` to see why: {error}",
                own.shoald.display()
            ),
        }
    }
    own.systemctl(&["enable", DAEMON]).map(drop)
}

/// Makes the context current if it is new. Later, the user's choice is kept.
fn save_context(contexts: &Contexts, host: &str) -> Result<()> {
    let (is_new, current) = (contexts.get(CONTEXT)?.is_none(), contexts.current()?);
    contexts.save(&Context::new(CONTEXT, DESCRIPTION, host))?;
    if current != CONTEXT && is_new {
        contexts.set_current(CONTEXT)?;
        println!("The current context of shoal and docker is now {CONTEXT}; it was {current}.");
    } else if current != CONTEXT {
        println!("The current context is {current}; `shoal context use {CONTEXT}` switches to this daemon.");
    }
    println!("For programs that ignore contexts: export DOCKER_HOST={host}");
    for (variable, ours) in [("DOCKER_HOST", host), ("DOCKER_CONTEXT", CONTEXT)] {
        if settings::env(variable).is_some_and(|value| !value.is_empty() && value != ours) {
            eprintln!("WARNING: {variable} overrides the current context\n  fix: unset it");
        }
    }
    Ok(())
}
