//! Containers and their execs.

use super::*;

#[async_trait]
impl Containers for Fake {
    fn contains(&self, id: &str) -> bool {
        known(id).is_ok()
    }
    async fn export_data(&self, id: &str, _: &str) -> Result<BoxStream<Result<Bytes>>> {
        Containers::export(self, id).await
    }
    async fn import_data(&self, id: &str, _: &str, tar: BoxStream<Result<Bytes>>) -> Result<()> {
        self.archive_put(id, PutArchive::default(), tar).await
    }
    async fn create(&self, request: CreateContainer) -> Result<CreateResponse> {
        self.0.created.lock().unwrap().push(request);
        Ok(CreateResponse {
            id: "c".repeat(64),
            warnings: Vec::new(),
        })
    }
    async fn list(&self, _: ListContainers) -> Result<Vec<Arc<Listed>>> {
        let listed = self.0.listed.get_or_init(|| {
            let mut list: Vec<ContainerSummary> = decode_value(golden("container_list")).unwrap();
            for one in &mut list {
                one.host_config.annotations.insert("a", "<b>".to_string());
                one.health = Some(HealthSummary::default());
            }
            list.into_iter().map(Listed::new).map(Arc::new).collect()
        });
        Ok(listed.clone())
    }
    async fn inspect(&self, id: &str, _: bool) -> Result<ContainerInspect> {
        match id {
            // Unwinds like a panic, without the hook that another test counts panics with.
            "panics" => std::panic::resume_unwind(Box::new("a bug")),
            "golden" => Ok(decode_value(golden("container_inspect")).unwrap()),
            id => known(id).map(|()| ContainerInspect {
                id: id.into(),
                ..Default::default()
            }),
        }
    }
    async fn start(&self, id: &str) -> Result<()> {
        self.0.started.notify_one();
        if id == "forever" {
            Err(Error::not_modified())
        } else {
            known(id)
        }
    }
    async fn stop(&self, id: &str, _: StopContainer) -> Result<()> {
        known(id)
    }
    async fn restart(&self, id: &str, _: StopContainer) -> Result<()> {
        known(id)
    }
    async fn kill(&self, id: &str, signal: &str) -> Result<()> {
        known(id)?;
        Err(Error::conflict(format!(
            "cannot kill container: {id}: container {id} is not running ({signal})"
        )))
    }
    async fn pause(&self, id: &str) -> Result<()> {
        known(id)
    }
    async fn unpause(&self, id: &str) -> Result<()> {
        known(id)
    }
    async fn rename(&self, id: &str, _: &str) -> Result<()> {
        known(id)
    }
    async fn remove(&self, id: &str, _: RemoveContainer) -> Result<()> {
        known(id)
    }
    /// Ends when the container is started: as `docker run` waits.
    async fn wait(&self, id: &str, _: WaitCondition) -> Result<BoxStream<Result<WaitResponse>>> {
        known(id)?;
        let (seen, open) = (self.0.clone(), Open::new(&self.0));
        Ok(Box::pin(stream::once(async move {
            let _open = open;
            seen.started.notified().await;
            Ok(WaitResponse {
                status_code: 3,
                error: None,
            })
        })))
    }
    async fn logs(&self, id: &str, options: Logs) -> Result<LogStream> {
        known(id)?;
        let lines = stream::iter([Ok(frame(1, b"one\n").into()), Ok(frame(2, b"two\n").into())]);
        if !options.follow {
            return Ok(LogStream {
                tty: id == "tty",
                frames: Box::pin(lines),
            });
        }
        let open = Open::new(&self.0);
        let silence = stream::pending().map(move |chunk| {
            let _ = &open;
            chunk
        });
        Ok(LogStream {
            tty: id == "tty",
            frames: Box::pin(lines.chain(silence)),
        })
    }
    async fn attach(&self, id: &str, _: Attach) -> Result<Attached> {
        if id == "forever" {
            return Ok(Attached {
                tty: false,
                stream: Box::new(Silent(Open::new(&self.0))),
            });
        }
        known(id).map(|()| process(id))
    }
    async fn resize(&self, id: &str, _: TerminalSize) -> Result<()> {
        known(id)
    }
    async fn top(&self, id: &str, _: &str) -> Result<TopResponse> {
        known(id).map(|()| TopResponse::default())
    }
    async fn prune(&self, _: Filters) -> Result<PruneReport> {
        Ok(PruneReport::default())
    }
    async fn update(&self, id: &str, _: UpdateConfig) -> Result<UpdateResponse> {
        known(id).map(|()| UpdateResponse::default())
    }
    async fn changes(&self, id: &str) -> Result<Vec<FilesystemChange>> {
        known(id).map(|()| Vec::new())
    }
    async fn commit(&self, _: CommitContainer) -> Result<String> {
        Err(Error::not_implemented("making an image of a container"))
    }
    async fn export(&self, _: &str) -> Result<BoxStream<Result<Bytes>>> {
        Err(Error::not_implemented("exporting a container"))
    }
    async fn archive_stat(&self, _: &str, _: &str) -> Result<PathStat> {
        Err(Error::not_implemented("copying from a container"))
    }
    async fn archive_get(&self, _: &str, _: &str) -> Result<(PathStat, BoxStream<Result<Bytes>>)> {
        Err(Error::not_implemented("copying from a container"))
    }
    async fn archive_put(&self, _: &str, _: PutArchive, _: BoxStream<Result<Bytes>>) -> Result<()> {
        Err(Error::not_implemented("copying into a container"))
    }
    async fn stats(&self, _: &str, _: bool, _: bool) -> Result<BoxStream<Result<Stats>>> {
        Err(Error::not_implemented("container statistics"))
    }
}

#[async_trait]
impl Execs for Fake {
    fn contains(&self, id: &str) -> bool {
        known(id).is_ok()
    }
    async fn create(&self, container: &str, _: ExecCreateRequest) -> Result<String> {
        known(container).map(|()| container.to_owned())
    }
    async fn start_detached(&self, _: &str, _: ExecStartRequest) -> Result<()> {
        Ok(())
    }
    async fn start(&self, id: &str, _: ExecStartRequest) -> Result<Attached> {
        if id == "forever" {
            return Err(Error::invalid(
                "OCI runtime exec failed: exec: \"nope\": executable file not found in $PATH",
            ));
        }
        Ok(process(id))
    }
    async fn resize(&self, _: &str, _: TerminalSize) -> Result<()> {
        Ok(())
    }
    async fn inspect(&self, id: &str) -> Result<ExecInspect> {
        known(id).map_err(|_| Error::not_found(format!("No such exec instance: {id}")))?;
        Ok(ExecInspect {
            id: id.into(),
            ..Default::default()
        })
    }
}
