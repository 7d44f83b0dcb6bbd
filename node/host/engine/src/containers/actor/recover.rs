//! A daemon's start seen from one container: what is there is taken over, what is gone is written down. This is the
//! only way in which a container that was not just created gets its state.

use super::{Actor, stored_fds};
use crate::clock;
use crate::containers::interruption;
use crate::state::EXIT;
use shoal_node_core_host::lifecycle::Input;
use shoal_node_drivers_shim::{Found, Shim};

impl Actor {
    pub(super) async fn recover(&mut self) {
        self.find().await;
        if self.process.is_none() {
            self.services.logs.resume(&self.record, &self.dir);
            self.unwatched();
            self.publish();
        }
    }

    async fn found_lost(&mut self) {
        let groups = &self.services.groups;
        groups.clear(&self.record.host.resources.cgroup_parent, &self.record.id);
        self.found_nothing().await;
    }

    async fn found_nothing(&mut self) {
        if self.run.state.phase.is_live() {
            interruption::mark(&self.record, &self.dir);
        }
        let _ = self.step(Input::FoundNothing).await;
    }

    async fn find(&mut self) {
        let exit_file = self.dir.join(EXIT);
        let live = self.run.state.phase.is_live();
        if !live && !self.run_dir.exists() {
            self.found_nothing().await;
            return;
        }
        match Shim::adopt(&self.run_dir, &exit_file).await {
            // Held before its exec: the daemon died while it started this one, and nobody was told that it ran.
            Ok(Found::Running {
                shim, gated: true, ..
            }) => {
                let _ = shim.signal(9).await;
                let _ = shim.exited().await;
                self.found_nothing().await;
                self.release();
            }
            Ok(Found::Running {
                shim, running, execs, ..
            }) => {
                let pid = i32::try_from(running.pid).unwrap_or(0);
                self.services.volumes().locate(&self.record.mount_points()).await;
                self.restore_data_path(&shim).await;
                let sockets = stored_fds::restore(&shim, &self.record.id, stored_fds::RESOLVER).await;
                self.services.networks().readopt(
                    self.record.endpoint_request(),
                    &self.run.endpoints,
                    pid,
                    sockets,
                );
                self.services.execs.readopt(&self.record, execs);
                let at = clock::from_system(running.started_at);
                let age_ms = u64::try_from(clock::now().ms_since(at)).unwrap_or(0);
                self.take_process(shim, self.run.state.exits, age_ms);
                let _ = self.step(Input::FoundRunning { pid, at }).await;
            }
            Ok(Found::Exited(exit)) if live => self.exited(exit).await,
            Ok(Found::Lost(_)) => self.found_lost().await,
            // A logout deletes a user's exec root, even under running containers.
            Ok(Found::Nothing) if live && shoal_node_os::netns::is_detached() => self.found_lost().await,
            Ok(Found::Exited(_) | Found::Nothing) => self.found_nothing().await,
            Err(error) => {
                tracing::error!(id = %self.record.id, %error, "could not determine a container's state at daemon startup");
                self.found_nothing().await;
            }
        }
    }
}
