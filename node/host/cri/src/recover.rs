//! Rebuilds the tables from the records and the kernel, and finishes what an earlier daemon left halfway.

use crate::runtime::Runtime;
use crate::sandbox::{Phase, Sandbox};
use futures_util::StreamExt;
use shoal_node_core_pod::PidMode;
use shoal_node_os::file;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::time::Duration;

/// The socket opens after this time even if CNI programs are still cleaning up.
const CLEANUP_WAIT: Duration = Duration::from_secs(4);
const CLEANUPS_MAX: usize = 4;

enum Cleanup {
    /// kubelet knows the sandbox, and needs its containers' exits.
    Stop,
    /// No client has seen it.
    Remove,
}

impl Runtime {
    pub(crate) async fn recover(self: &Arc<Self>) -> io::Result<()> {
        for dir in [&self.records, &self.runs] {
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(dir)?;
        }
        self.records
            .ancestors()
            .skip(1)
            .take(2)
            .try_for_each(file::sync_directory)?;
        let sandboxes = self.load_sandboxes()?;
        self.remove_strays().await?;
        for handle in self.engine.pods.members() {
            self.track(handle);
        }
        let mut cleanups = Vec::new();
        for sandbox in sandboxes {
            self.names.lock().insert(
                shoal_node_core_cri::sandbox::name(&sandbox.definition.config),
                sandbox.id().into(),
            );
            self.sandboxes.insert(sandbox.id(), sandbox.clone());
            self.engine.pods.reserve_level(sandbox.shared());
            if let Some(cleanup) = self.adopt(&sandbox).await {
                cleanups.push(self.clone().clean_up(sandbox, cleanup));
            }
        }
        let cleaning = shoal_node_spawn::spawn(
            futures_util::stream::iter(cleanups)
                .buffer_unordered(CLEANUPS_MAX)
                .count(),
        );
        let _ = tokio::time::timeout(CLEANUP_WAIT, cleaning).await;
        Ok(())
    }

    fn load_sandboxes(&self) -> io::Result<Vec<Arc<Sandbox>>> {
        let mut sandboxes = Vec::new();
        for entry in std::fs::read_dir(&self.records)? {
            let dir = entry?.path();
            match Sandbox::load(&dir) {
                Ok(Some(sandbox)) => sandboxes.push(sandbox),
                Ok(None) => file::remove_directory(&dir)?,
                Err(error) => {
                    tracing::error!(path = %dir.display(), %error, "could not read a pod sandbox's saved state")
                }
            }
        }
        Ok(sandboxes)
    }

    /// Removes the mounts of sandboxes whose record was never written.
    async fn remove_strays(&self) -> io::Result<()> {
        for entry in std::fs::read_dir(&self.runs)? {
            let entry = entry?;
            let stray = shoal_node_core_pod::Sandbox {
                id: entry.file_name().to_string_lossy().into(),
                run_dir: entry.path(),
                ..Default::default()
            };
            if !self.records.join(&stray.id).exists()
                && let Err(error) = self.engine.pods.destroy_sandbox(&stray).await
            {
                tracing::warn!(id = stray.id, %error, "could not remove a partly created sandbox");
            }
        }
        Ok(())
    }

    async fn adopt(self: &Arc<Self>, sandbox: &Arc<Sandbox>) -> Option<Cleanup> {
        let (pods, shared, phase) = (&self.engine.pods, sandbox.shared(), sandbox.phase());
        let same_boot = sandbox.definition.boot_id == self.boot_id && shared.run_dir.exists();
        sandbox.state.lock().pid = 0;
        if phase == Phase::Ready && same_boot && pods.has_namespaces(shared) {
            if shared.pid != PidMode::Pod {
                return None;
            }
            if let Some(shim) = pods.adopt_process(shared).await {
                self.watch_process(sandbox, shim);
                return None;
            }
        }
        sandbox.begin_stopping();
        let members = self.members(sandbox);
        match phase {
            Phase::Stopped => None,
            Phase::Creating if same_boot && members.is_empty() => Some(Cleanup::Remove),
            // kubelet stops them with their grace period.
            _ if members.iter().any(|container| container.is_running()) => None,
            _ => Some(Cleanup::Stop),
        }
    }

    async fn clean_up(self: Arc<Self>, sandbox: Arc<Sandbox>, cleanup: Cleanup) {
        let done = match cleanup {
            Cleanup::Stop => self.stop_sandbox(&sandbox).await,
            Cleanup::Remove => self.remove_sandbox(&sandbox).await,
        };
        if let Err(error) = done {
            tracing::warn!(
                id = sandbox.id(),
                error = error.message(),
                "could not clean up a sandbox"
            );
        }
    }
}
