//! One process over a given root file system, without a container: what a build's RUN does. A step has no record on disk and no
//! actor. It begins and ends within one call, and nothing of it is left afterwards but what it wrote into its upper directory.
//!
//! ```text
//!   step ── prepare ──▶ launch::Start ──▶ process at its gate ──▶ output, exit code ──▶ everything given back
//! ```

mod mount_points;
mod output;
mod prepare;

pub(crate) use prepare::Preparer;

use crate::blocking::blocking;
use crate::control_groups::ControlGroups;
use crate::error::{Error, Result, system};
use crate::launch::{self, Plug};
use crate::state::Record;
use crate::{files, ids};
use prepare::PARENT;
use shoal_api_backend::{Bytes, Class};
use shoal_node_core_build::process::{Exit, Process, Stream};
use shoal_node_drivers_shim::{Attach, Launcher, Shim};
use shoal_node_networks::{Endpoint, NetworkTable};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Cheap to clone.
#[derive(Clone)]
pub struct Steps(pub(crate) Arc<Runner>);

pub(crate) struct Runner {
    pub launcher: Launcher,
    pub networks: NetworkTable,
    pub groups: ControlGroups,
    pub preparer: Arc<Preparer>,
    /// There is a directory for each step that runs.
    pub dir: PathBuf,
}

impl Steps {
    /// Runs a step to its end. A process that could not be started is an error, in Docker's words; one that fails is an
    /// [`Exit`] with its code.
    ///
    /// Output is sent as it comes. While `output` is full the process waits, and all of it is sent before this returns; a
    /// receiver that is gone is no reason to end. Once `cancel` fires, or this future is dropped, every process of the step is
    /// killed; cancelled, it returns when they are gone.
    pub async fn run(
        &self,
        step: Process,
        output: mpsc::Sender<(Stream, Bytes)>,
        cancel: CancellationToken,
    ) -> Result<Exit> {
        // On a task of its own, which gives back what the step holds also when this future is dropped.
        let cancel = cancel.child_token();
        let _dropped = cancel.clone().drop_guard();
        let runner = self.0.clone();
        match shoal_node_spawn::spawn(async move { runner.run(step, output, &cancel).await }).await {
            Ok(ended) => ended,
            Err(e) => Err(system(format!("the task of a build step failed: {e}"))),
        }
    }

    /// Names of the CDI devices that a step can get. Blocks.
    pub fn devices(&self) -> BTreeSet<String> {
        launch::requests::discovered(&self.0.preparer.cdi_dirs)
    }

    /// The SELinux label of a socket to which steps may connect.
    pub fn socket_label(&self) -> Option<&str> {
        Some(&self.0.preparer.confinement.selinux.policy()?.process)
    }

    /// Ends and removes what a daemon that was killed has left of its steps. Their addresses are free already: nobody holds them
    /// again.
    pub(crate) async fn recover(&self) {
        let entries = std::fs::read_dir(&self.0.dir).into_iter().flatten().flatten();
        for entry in entries {
            let (dir, id) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
            tracing::info!(id, "removing a build step left by an earlier run of the daemon");
            let groups = &self.0.groups;
            let parent = files::host_text(dir.join(PARENT));
            let parent = parent.unwrap_or_default();
            launch::clear(groups, &dir, &parent, &id).await;
        }
    }
}

impl Runner {
    async fn run(
        &self,
        mut step: Process,
        output: mpsc::Sender<(Stream, Bytes)>,
        cancel: &CancellationToken,
    ) -> Result<Exit> {
        let id = ids::new();
        let dir = self.dir.join(&id);
        let parent = step.sandbox.cgroup_parent.clone();
        let host = &self.preparer.confinement.host;
        let warnings = crate::limits::discard_unsupported(host, &self.groups.support, &mut step.limits)?;
        step.limits.pids = self.groups.pids_limit(step.limits.pids);
        if !warnings.is_empty() {
            let text: String = warnings
                .iter()
                .map(|text| format!("[Warning] {text}\n"))
                .collect();
            let _ = output.try_send((Stream::Err, text.into()));
        }
        let mut record = self.preparer.record(&id, &step);
        host.admit(|own| own.against_limits(&record.host.resources))?;
        let selinux = &self.preparer.confinement.selinux;
        if !step.insecure {
            record.selinux = selinux.allocate(&id, &[])?;
        }
        let (record, upper) = (Arc::new(record), step.root.upper.clone());
        let mut endpoints = Vec::new();
        let begun = self.begin(step, &record, &dir, &mut endpoints, cancel).await;
        let ended = match begun {
            Ok(shim) => follow(&shim, output, cancel).await,
            Err(error) => Err(error),
        };
        self.networks.release(&id, &endpoints);
        selinux.release(&id);
        let (groups, points) = (self.groups.clone(), self.preparer.mount_points(&id));
        let removed = blocking(move || {
            groups.clear(&parent, &id);
            for dir in [&dir, &points] {
                files::remove_tree(dir).map_err(crate::error::io("remove", dir.display()))?;
            }
            match record.selinux {
                Some(_) => crate::selinux::reset(&upper),
                None => Ok(()),
            }
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "could not clean up after a build step");
        }
        ended
    }

    /// The process at its gate, with its network. `endpoints` is what it holds of networks, also where this fails.
    async fn begin(
        &self,
        step: Process,
        record: &Arc<Record>,
        dir: &Path,
        endpoints: &mut Vec<Endpoint>,
        cancel: &CancellationToken,
    ) -> Result<Shim> {
        let network = launch::network(&self.preparer.registry, record)?;
        if !matches!(network, launch::Network::Of { .. }) {
            *endpoints = launch::addresses(&self.networks, record).await?;
        }
        if cancel.is_cancelled() {
            return Err(cancelled());
        }
        let mapped = self.preparer.confinement.ids(record)?.is_some();
        let netns = launch::netns(&self.networks, &network, mapped);
        let prepared = {
            let (preparer, record, dir) = (self.preparer.clone(), record.clone(), dir.to_owned());
            let (network, endpoints) = (network.clone(), endpoints.clone());
            blocking(move || preparer.prepare(step, &record, &dir, network, &endpoints))
        };
        // Not `try_join`: the blocking half would go on writing files while the failure is cleaned up.
        let (netns, prepared) = tokio::join!(netns, prepared);
        let (netns, prepared) = (netns?, prepared?);
        let plug = Plug {
            networks: &self.networks,
            record,
            endpoints: endpoints.as_slice(),
        };
        let started = launch::to_gate(&self.launcher, prepared, netns, plug).await;
        Ok(started.map_err(|failure| failure.error)?.shim)
    }
}

/// Lets the process run. It is gone when this returns.
async fn follow(
    shim: &Shim,
    output: mpsc::Sender<(Stream, Bytes)>,
    cancel: &CancellationToken,
) -> Result<Exit> {
    let run = async {
        let wanted = Attach {
            stdin: false,
            stdout: true,
            stderr: true,
            guard_input: false,
        };
        let streams = shim.attach(wanted).await.map_err(|e| system(e.to_string()))?;
        launch::open_gate(shim).await.map_err(|failure| failure.error)?;
        output::forward(streams, output).await;
        Ok(shim.exited().await)
    };
    let exit = tokio::select! {
        biased;
        () = cancel.cancelled() => Err(cancelled()),
        exit = run => exit,
    };
    match exit {
        Ok(exit) => {
            if let Some(error) = &exit.error {
                tracing::warn!(error, "build step ended abnormally");
            }
            Ok(Exit {
                code: exit.code,
                out_of_memory: exit.oom_killed,
            })
        }
        Err(error) => {
            launch::abandon(shim).await;
            Err(error)
        }
    }
}

fn cancelled() -> Error {
    Error::new(Class::Conflict, "the step was cancelled")
}
