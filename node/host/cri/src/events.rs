//! Follows the engine's containers, and reports changes to `GetContainerEvents`.

use crate::container::Container;
use crate::error::Result;
use crate::runtime::{Runtime, now};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use shoal_api_cri::{ContainerEventResponse, ContainerEventType, ContainerState, GetEventsRequest};
use shoal_node_core_cri::status::state;
use shoal_node_engine::Handle;
use std::sync::Arc;
use tokio_stream::wrappers::BroadcastStream;
use tonic::Status;

impl Runtime {
    /// Keeps a container in the table until it is removed, which `docker rm` can do too.
    pub(crate) fn track(self: &Arc<Self>, handle: Handle) {
        let Some(container) = Container::new(handle.clone()).map(Arc::new) else {
            return tracing::error!(
                id = handle.id(),
                "could not read the CRI metadata of a pod's container"
            );
        };
        self.containers.insert(handle.id(), container.clone());
        let (this, mut views) = (self.clone(), handle.watch());
        shoal_node_spawn::spawn(async move {
            let _ = views
                .wait_for(|view| state(&view.state) == ContainerState::ContainerExited)
                .await;
            {
                // The start of a short-lived container is reported first.
                let _turn = container.turn.lock().await;
                this.report_stop(&container);
            }
            let _ = views.wait_for(|view| view.gone).await;
            this.forget(&container);
        });
    }

    /// Reports the exit of a container that has run, once. A removal calls it too, so that it cannot overtake the report.
    pub(crate) fn report_stop(&self, container: &Container) {
        let view = container.handle.view();
        if state(&view.state) == ContainerState::ContainerExited && view.state.exits + view.state.starts > 0 {
            container.stop_reported.call_once(|| {
                self.emit(
                    ContainerEventType::ContainerStoppedEvent,
                    container.id(),
                    &container.sandbox_id,
                );
            });
        }
    }

    pub(crate) fn forget(&self, container: &Container) {
        if self.containers.remove(container.id()) {
            self.emit(
                ContainerEventType::ContainerDeletedEvent,
                container.id(),
                &container.sandbox_id,
            );
        }
    }

    /// `id` is that of a container, or of the sandbox itself.
    pub(crate) fn emit(&self, kind: ContainerEventType, id: &str, sandbox_id: &str) {
        if self.events.receiver_count() > 0
            && let Ok(sandbox) = self.sandboxes.get(sandbox_id)
        {
            let _ = self.events.send(Arc::new(ContainerEventResponse {
                container_id: id.into(),
                container_event_type: kind.into(),
                created_at: now(),
                pod_sandbox_status: Some(sandbox.status()),
                containers_statuses: self.statuses(&sandbox),
            }));
        }
    }

    pub(crate) fn get_container_events(
        &self,
        _: GetEventsRequest,
    ) -> Result<BoxStream<'static, Result<ContainerEventResponse>>> {
        let events = BroadcastStream::new(self.events.subscribe());
        Ok(events
            .map(|event| {
                event
                    .map(Arc::unwrap_or_clone)
                    .map_err(|_| Status::resource_exhausted("the client reads events too slowly"))
            })
            .boxed())
    }
}
