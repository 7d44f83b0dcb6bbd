//! The kubeconfig files that get the cluster's context.

use super::files;
use super::files::ADMIN_KUBECONFIG;
use super::programs::Programs;
use anyhow::{Context, Error, Result, anyhow, ensure};
use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use serde::{Deserialize, Serialize};
use shoal_node_core_kubernetes::NAME;
use shoal_node_core_kubernetes::kubeconfig::Kubeconfig;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

#[derive(Serialize, Deserialize)]
pub struct Target {
    pub path: PathBuf,
    /// The uid and gid of the user who called sudo, if the file is in a directory of theirs.
    owner: Option<(u32, u32)>,
    /// This run of `up` writes the file. Those of earlier runs are only kept for `down`.
    #[serde(skip)]
    pub requested: bool,
    existed: bool,
    previous_context: String,
}

/// Selects the named file, else the first of `KUBECONFIG`, else those of root and of the user who called sudo.
pub fn targets(named: Option<&str>, programs: &Programs, server: &str) -> Result<Vec<Target>> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let id = |name| variable(name)?.parse::<u32>().ok().filter(|id| *id != u32::MAX);
    let caller = id("SUDO_UID").zip(id("SUDO_GID"));
    let home = |uid: u32| {
        Some(
            programs
                .run(&format!("getent passwd {uid}"))
                .ok()?
                .split(':')
                .nth(5)?
                .to_owned(),
        )
    };
    let listed = variable("KUBECONFIG").unwrap_or_default();
    let mut paths = match named.or(listed.split(':').find(|path| !path.is_empty())) {
        Some(path) => vec![std::path::absolute(path).context("invalid kubeconfig path")?],
        None => {
            let callers = caller
                .and_then(|(uid, _)| home(uid))
                .filter(|home| Path::new(home).is_dir());
            let homes = callers.into_iter().chain(variable("HOME").or_else(|| home(0)));
            homes.map(|home| Path::new(&home).join(".kube/config")).collect()
        }
    };
    paths.dedup();
    let inspect = |path: PathBuf| {
        let owns = |(uid, _): &(u32, u32)| {
            path.ancestors()
                .any(|part| part.symlink_metadata().is_ok_and(|file| file.uid() == *uid))
        };
        let owner = caller.filter(owns);
        let config = as_user(owner, || load(&path))?;
        ensure!(
            !config.conflicts_with(server),
            "{} uses the name {NAME:?} for another cluster: rename those entries, or choose a file with --kubeconfig",
            path.display()
        );
        Ok(Target {
            owner,
            requested: true,
            existed: path.exists(),
            previous_context: config.current_context().into(),
            path,
        })
    };
    paths.into_iter().map(inspect).collect()
}

impl Target {
    pub fn record_in(self, targets: &mut Vec<Target>) {
        let Some(known) = targets.iter_mut().find(|known| known.path == self.path) else {
            return targets.push(self);
        };
        known.requested = true;
        if self.previous_context != NAME {
            known.previous_context = self.previous_context;
        }
    }

    pub fn current_context(&self) -> Option<String> {
        let config = as_user(self.owner, || load(&self.path)).ok()?;
        Some(config.current_context().to_owned()).filter(|name| !name.is_empty())
    }

    pub fn add_context(&self) -> Result<()> {
        let admin = load(Path::new(ADMIN_KUBECONFIG))?;
        as_user(self.owner, || {
            let mut config = load(&self.path)?;
            config.add(&admin);
            files::write(&self.path, &config.render(), 0o600)?;
            // It holds an administrator's key now.
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
            Ok(std::fs::set_permissions(&self.path, private)?)
        })
    }

    pub fn remove_context(&self, server: &str) -> Result<()> {
        as_user(self.owner, || {
            let mut config = load(&self.path)?;
            if !config.has_cluster(server) {
                return Ok(());
            }
            config.remove(&self.previous_context);
            if self.existed || !config.is_empty() {
                return files::write(&self.path, &config.render(), 0o600);
            }
            files::remove(&self.path)?;
            if let Some(directory) = self
                .path
                .parent()
                .filter(|directory| directory.ends_with(".kube"))
            {
                // Fails if it holds anything else.
                let _ = std::fs::remove_dir(directory);
            }
            Ok(())
        })
    }
}

fn load(path: &Path) -> Result<Kubeconfig> {
    let parsed = Kubeconfig::parse(&files::read(path)?.unwrap_or_default());
    parsed
        .map_err(Error::msg)
        .with_context(|| format!("could not parse {}", path.display()))
}

/// Runs `work` in a thread with the user's ids. New files are theirs, and their symbolic links give them no rights of root.
fn as_user<T: Send>(user: Option<(u32, u32)>, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let Some((uid, gid)) = user else { return work() };
    let switched = || {
        set_thread_groups(&[])
            .and_then(|()| set_thread_res_gid(None, Gid::from_raw(gid), None))
            .and_then(|()| set_thread_res_uid(None, Uid::from_raw(uid), None))
            .with_context(|| format!("could not switch to user {uid}"))?;
        work()
    };
    std::thread::scope(|scope| scope.spawn(switched).join())
        .map_err(|_| anyhow!("could not act as user {uid}"))?
}
