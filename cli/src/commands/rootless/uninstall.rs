//! `shoal rootless uninstall`. The daemon's unit is removed last, so that an interrupted run can be repeated.

use super::installation::{CONTEXT, DESCRIPTION, Installation};
use crate::leaf::Session;
use crate::settings;
use anyhow::{Context as _, Result};
use clap::ArgMatches;
use shoal_node_core_rootless::units::{DAEMON, SHUTDOWN};

pub async fn run(_: &Session, _: &ArgMatches) -> Result<u8> {
    let (own, contexts) = (Installation::find()?, settings::contexts()?);
    let mut units = Vec::new();
    for name in [SHUTDOWN, DAEMON] {
        units.extend(own.read_unit(name)?.map(|_| name));
    }
    let has_context = contexts
        .get(CONTEXT)?
        .is_some_and(|found| found.description == DESCRIPTION);
    if units.is_empty() && !has_context {
        println!("No rootless daemon is installed for {}.", own.login.user.name);
        return Ok(0);
    }
    own.refuse_unmanaged_daemon()?;
    let manage = |verb| match own.has_systemd && !units.is_empty() {
        true => own.systemctl(&[&[verb], &units[..]].concat()).map(drop),
        false => Ok(()),
    };
    manage("stop")?;
    own.run(&own.shoald, &["--stop-containers"])?;
    if has_context {
        contexts.remove(CONTEXT)?;
    }
    manage("disable")?;
    for path in units.iter().map(|name| own.unit_folder().join(name)) {
        std::fs::remove_file(&path).with_context(|| format!("could not remove {}", path.display()))?;
    }
    if own.has_systemd {
        own.systemctl(&["daemon-reload"])?;
    }
    println!("Stopped the daemon and its containers, and removed its units and the context {CONTEXT}.");
    println!(
        "Images, containers and volumes are kept. To delete them: unshare --map-auto --map-root-user rm -rf '{}'",
        own.login
            .paths
            .data_root
            .display()
            .to_string()
            .replace('\'', r"'\''")
    );
    Ok(0)
}
