//! The end of a container: everything of it goes, its configuration last, so that a removal that was cut short is
//! finished at the next start.

use super::Actor;
use crate::files;
use crate::state::{View, attributes};
use shoal_node_core_host::lifecycle::Input;
use std::path::Path;
use std::sync::Arc;

impl Actor {
    pub(super) async fn delete(&mut self, volumes: bool) -> Option<Input> {
        // Noted with the removal: whoever finishes it after a crash takes them too.
        self.run.volumes_go |= volumes || self.waiters.volumes_gone();
        self.release();
        if let Err(error) = self.run.save(&self.dir) {
            // The directory may be the very thing that is broken; the removal goes on.
            tracing::debug!(%error, "could not save the container's removal state");
        }
        self.drop_process();
        let id = self.record.id.clone();
        let of_images = self.record.mounts.iter().map(|m| m.layer.as_str());
        for layer in of_images.filter(|l| !l.is_empty()).chain([id.as_str()]) {
            if let Err(e) = self.services.images.discard(layer).await {
                let error = format!("unable to remove filesystem for {id}: {e}");
                return Some(Input::RemoveFailed { error });
            }
        }
        if self.run.volumes_go {
            for mount in self.record.mounts.iter().filter(|m| m.anonymous) {
                if let Err(error) = self
                    .services
                    .volumes()
                    .remove_unused(&mount.point.name, &id)
                    .await
                {
                    tracing::debug!(volume = %mount.point.name, %error, "could not remove an anonymous volume");
                }
            }
        }
        let (dir, run_dir) = (self.dir.clone(), self.run_dir.clone());
        let trash = self.services.directories.tmp.join(format!("gone-{id}"));
        let (logs, record) = (self.services.logs.clone(), self.record.clone());
        let cleared = shoal_node_spawn::spawn_blocking(move || {
            logs.remove(&record, &dir);
            clear(&dir, &run_dir, &trash)
        })
        .await;
        let failure = match cleared {
            Ok(Ok(())) => None,
            Ok(Err(e)) => Some(e.to_string()),
            Err(e) => Some(e.to_string()),
        };
        if let Some(e) = failure {
            let error = format!("unable to remove filesystem for {id}: {e}");
            return Some(Input::RemoveFailed { error });
        }
        self.services.registry().remove(&id, &self.record.name);
        self.services.execs.table.container_removed(&id);
        self.services
            .events
            .publish("container", "destroy", &id, attributes(&self.record));
        let last = self.view.borrow().clone();
        self.view.send_replace(Arc::new(View {
            gone: true,
            shim: None,
            ..(*last).clone()
        }));
        self.waiting.disappoint();
        self.waiters.gone();
        None
    }
}

/// The configuration disappears in one step, durably; what it lay beside follows.
fn clear(dir: &Path, run_dir: &Path, trash: &Path) -> std::io::Result<()> {
    files::remove_tree(run_dir)?;
    match std::fs::rename(dir, trash) {
        Ok(()) => {}
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        // A leftover of the same name: make room and try once more.
        Err(_) => {
            files::remove_tree(trash)?;
            std::fs::rename(dir, trash)?;
        }
    }
    files::remove_tree(trash)
}
