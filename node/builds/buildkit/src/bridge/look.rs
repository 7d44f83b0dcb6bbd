//! Looking into a result, and into a remote file or repository before there is a build.

use super::run;
use crate::files::send::described;
use crate::job::Job;
use crate::references::{Lease, Reference};
use crate::remote::{Remote, Text, download};
use crate::server::Shared;
use crate::session::SessionClient;
use crate::status;
use bytes::Bytes;
use rustix::fs::{OFlags, fstat};
use shoal_api_buildkit::definition::Definition;
use shoal_api_buildkit::files::Stat;
use shoal_api_buildkit::frontend::{ReadFileRequest, Result as Returned, StatFileRequest};
use shoal_node_builder::{Context, ExportResult, Job as BuilderJob, Output};
use shoal_node_os::root;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;
use tonic::Status;

/// Below what a message may have.
const FILE_BYTES_MAX: u64 = 15 << 20;

/// Fetches what a definition names into an image without anything else.
pub(super) async fn fetch(
    shared: &Arc<Shared>,
    lease: &Lease,
    job: &Arc<Job>,
    definition: &Definition,
) -> Result<Returned, Status> {
    let remote = Remote::parse(definition).ok_or_else(|| {
        Status::unimplemented(
            "LLB definitions are not supported, except those that name a single file, archive or repository",
        )
    })?;
    let (dockerfile, context) = match remote {
        Remote::File { url, name } => (download(&url, &name), None),
        // As a named context, so that its `.dockerignore` hides nothing.
        Remote::Context(url) => (
            "FROM scratch\nCOPY --from=remote / /\n".to_owned(),
            Some(("remote".to_owned(), Context::Remote(url))),
        ),
    };
    let client = Text {
        session: SessionClient::new(shared, &job.request.session, job.record.clone()),
        dockerfile,
    };
    let mut order = BuilderJob::new(Arc::new(client), job.record.clone());
    order.cancel = job.cancel.child_token();
    order.contexts.extend(context);
    run(shared, lease, job, order, &Default::default()).await
}

pub(super) async fn read(shared: &Shared, request: ReadFileRequest) -> Result<Bytes, Status> {
    let reference = found(shared, &request.r#ref).await?;
    let range = request.range.unwrap_or_default();
    within(reference, request.path, move |reference, path| {
        let directory = &reference.root.get().ok_or(io::ErrorKind::NotFound)?.root;
        let mut file: File = root::open(directory, path, OFlags::RDONLY | OFlags::NONBLOCK)?.into();
        file.seek(SeekFrom::Start(u64::try_from(range.offset).unwrap_or_default()))?;
        let length = match u64::try_from(range.length) {
            Ok(length @ 1..=FILE_BYTES_MAX) => length,
            _ => FILE_BYTES_MAX,
        };
        let mut bytes = Vec::new();
        file.take(length).read_to_end(&mut bytes)?;
        Ok(bytes.into())
    })
    .await
}

pub(super) async fn stat(shared: &Shared, request: StatFileRequest) -> Result<Stat, Status> {
    let reference = found(shared, &request.r#ref).await?;
    within(reference, request.path, |reference, path| {
        let directory = &reference.root.get().ok_or(io::ErrorKind::NotFound)?.root;
        let stat = fstat(root::open_itself(directory, path)?)?;
        Ok(Stat {
            path: path.rsplit('/').next().unwrap_or_default().to_owned().into(),
            ..described(&stat)
        })
    })
    .await
}

/// Clients look for the words of a missing file.
async fn within<T: Send + 'static>(
    reference: Arc<Reference>,
    path: String,
    look: impl FnOnce(&Reference, &str) -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let looked = shoal_node_spawn::spawn_blocking(move || {
        look(&reference, &path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Status::unknown(format!("lstat {path}: no such file or directory")),
            _ => Status::unknown(format!("reading {path}: {error}")),
        })
    });
    looked
        .await
        .map_err(|error| Status::internal(error.to_string()))?
}

/// The reference, with its root directory open.
async fn found(shared: &Shared, id: &str) -> Result<Arc<Reference>, Status> {
    let reference = shared.references.get(id);
    let reference = reference.ok_or_else(|| Status::not_found(format!("no such ref: {id}")))?;
    let open = || async {
        let files = shared
            .solver
            .export(
                &reference.job,
                &reference.solved,
                Output::Files(Default::default()),
            )
            .await;
        match files.map_err(|error| status::of(&error))? {
            ExportResult::Files(directory) => Ok(directory),
            _ => Err(Status::not_found(format!("{id} has no files"))),
        }
    };
    reference.root.get_or_try_init(open).await?;
    Ok(reference)
}
