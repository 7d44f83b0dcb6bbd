//! Has the user confirm a plugin's privileges.

use crate::commands::image::args::auth;
use crate::leaf::Session;
use crate::parse::*;
use crate::terminal::confirm;
use anyhow::{Result, bail};
use clap::ArgMatches;
use http::Method;
use shoal_api_client::{Body, query};
use shoal_api_types::Slice;
use shoal_api_types::plugin::PluginPrivilege;

/// Fetches the privileges that a plugin needs, and has the user confirm them unless `--grant-all-permissions` is set.
pub async fn granted_privileges(s: &Session, m: &ArgMatches, remote: &str) -> Result<Vec<PluginPrivilege>> {
    let path = query("/plugins/privileges", &[("remote", remote)]);
    let required: Slice<PluginPrivilege> = s
        .client
        .json_with(Method::GET, &path, Body::Empty, auth(remote))
        .await?;
    grant(m, remote, required.as_slice())?;
    Ok(required.into_vec())
}

pub fn grant(m: &ArgMatches, remote: &str, required: &[PluginPrivilege]) -> Result<()> {
    if !required.is_empty() && !on(m, "grant-all-permissions") {
        println!("Plugin {remote} needs these privileges:");
        for privilege in required {
            println!(" - {}: {:?}", privilege.name, privilege.value.as_slice());
        }
        if !confirm("Grant them?")? {
            bail!("the privileges of plugin {remote} were not granted");
        }
    }
    Ok(())
}
