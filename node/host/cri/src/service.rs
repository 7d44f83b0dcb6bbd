//! The gRPC methods. Each is the method of [`Runtime`] with the same name, run in one of three ways.

use crate::error::{Result, blocking, invalid, panicked};
use crate::runtime::Runtime;
use futures_util::stream::BoxStream;
use shoal_api_cri::image_service_server::ImageService;
use shoal_api_cri::runtime_service_server::RuntimeService;
use shoal_api_cri::*;
use shoal_api_streaming::{self as streaming, Stdio};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

pub(crate) struct Service {
    pub runtime: Arc<Runtime>,
    pub streams: streaming::Server,
}

/// `memory` methods return at once, and `blocking` ones get a thread. `tasks` are never dropped halfway: their token is
/// cancelled when the client gives up.
macro_rules! service {
    (
        $service:ident
        memory { $($memory:ident($memory_in:ty) -> $memory_out:ty;)* }
        blocking { $($blocking:ident($blocking_in:ty) -> $blocking_out:ty;)* }
        tasks { $($task:ident($task_in:ty) -> $task_out:ty;)* }
        $($other:tt)*
    ) => {
        #[tonic::async_trait]
        impl $service for Service {
            $(async fn $memory(&self, request: Request<$memory_in>) -> Result<Response<$memory_out>> {
                self.runtime.$memory(request.into_inner()).map(Response::new)
            })*
            $(async fn $blocking(&self, request: Request<$blocking_in>) -> Result<Response<$blocking_out>> {
                let runtime = self.runtime.clone();
                blocking(move || runtime.$blocking(request.into_inner())).await.map(Response::new)
            })*
            $(async fn $task(&self, request: Request<$task_in>) -> Result<Response<$task_out>> {
                let (runtime, cancel) = (self.runtime.clone(), CancellationToken::new());
                let _guard = cancel.clone().drop_guard();
                let task = async move { runtime.$task(request.into_inner(), &cancel).await };
                shoal_node_spawn::spawn(task).await.map_err(panicked)?.map(Response::new)
            })*
            $($other)*
        }
    };
}

service! {
    RuntimeService
    memory {
        version(VersionRequest) -> VersionResponse;
        runtime_config(RuntimeConfigRequest) -> RuntimeConfigResponse;
        list_pod_sandbox(ListPodSandboxRequest) -> EncodedList;
        pod_sandbox_status(PodSandboxStatusRequest) -> PodSandboxStatusResponse;
        list_containers(ListContainersRequest) -> EncodedList;
        container_status(ContainerStatusRequest) -> ContainerStatusResponse;
        list_metric_descriptors(ListMetricDescriptorsRequest) -> ListMetricDescriptorsResponse;
        checkpoint_container(CheckpointContainerRequest) -> CheckpointContainerResponse;
        get_container_events(GetEventsRequest) -> BoxStream<'static, Result<ContainerEventResponse>>;
    }
    blocking {
        status(StatusRequest) -> StatusResponse;
        update_runtime_config(UpdateRuntimeConfigRequest) -> UpdateRuntimeConfigResponse;
        container_stats(ContainerStatsRequest) -> ContainerStatsResponse;
        list_container_stats(ListContainerStatsRequest) -> ListContainerStatsResponse;
        pod_sandbox_stats(PodSandboxStatsRequest) -> PodSandboxStatsResponse;
        list_pod_sandbox_stats(ListPodSandboxStatsRequest) -> ListPodSandboxStatsResponse;
        list_pod_sandbox_metrics(ListPodSandboxMetricsRequest) -> ListPodSandboxMetricsResponse;
    }
    tasks {
        run_pod_sandbox(RunPodSandboxRequest) -> RunPodSandboxResponse;
        stop_pod_sandbox(StopPodSandboxRequest) -> StopPodSandboxResponse;
        remove_pod_sandbox(RemovePodSandboxRequest) -> RemovePodSandboxResponse;
        update_pod_sandbox_resources(UpdatePodSandboxResourcesRequest) -> UpdatePodSandboxResourcesResponse;
        create_container(CreateContainerRequest) -> CreateContainerResponse;
        start_container(StartContainerRequest) -> StartContainerResponse;
        stop_container(StopContainerRequest) -> StopContainerResponse;
        remove_container(RemoveContainerRequest) -> RemoveContainerResponse;
        update_container_resources(UpdateContainerResourcesRequest) -> UpdateContainerResourcesResponse;
        reopen_container_log(ReopenContainerLogRequest) -> ReopenContainerLogResponse;
        exec_sync(ExecSyncRequest) -> ExecSyncResponse;
    }

    type GetContainerEventsStream = BoxStream<'static, Result<ContainerEventResponse>>;

    async fn exec(&self, request: Request<ExecRequest>) -> Result<Response<ExecResponse>> {
        let ExecRequest { container_id, cmd, tty, stdin, stdout, stderr } = request.into_inner();
        let id = self.runtime.running(&container_id)?.0.id().to_owned();
        let url = self.streams.exec(id, cmd, Stdio { stdin, stdout, stderr, tty }).map_err(refused)?;
        Ok(Response::new(ExecResponse { url }))
    }

    async fn attach(&self, request: Request<AttachRequest>) -> Result<Response<AttachResponse>> {
        let AttachRequest { container_id, tty, stdin, stdout, stderr } = request.into_inner();
        let id = self.runtime.running(&container_id)?.0.id().to_owned();
        let url = self.streams.attach(id, Stdio { stdin, stdout, stderr, tty }).map_err(refused)?;
        Ok(Response::new(AttachResponse { url }))
    }

    async fn port_forward(&self, request: Request<PortForwardRequest>) -> Result<Response<PortForwardResponse>> {
        let request = request.into_inner();
        let sandbox = self.runtime.sandboxes.get(&request.pod_sandbox_id)?;
        sandbox.require_ready()?;
        let url = self.streams.port_forward(sandbox.id().to_owned(), &request.port).map_err(refused)?;
        Ok(Response::new(PortForwardResponse { url }))
    }
}

service! {
    ImageService
    memory {}
    blocking {
        list_images(ListImagesRequest) -> ListImagesResponse;
        image_status(ImageStatusRequest) -> ImageStatusResponse;
        image_fs_info(ImageFsInfoRequest) -> ImageFsInfoResponse;
    }
    tasks {
        pull_image(PullImageRequest) -> PullImageResponse;
        remove_image(RemoveImageRequest) -> RemoveImageResponse;
    }
}

fn refused(error: streaming::Error) -> Status {
    match error {
        streaming::Error::TooManyRequests => Status::resource_exhausted(error.to_string()),
        _ => invalid(error),
    }
}
