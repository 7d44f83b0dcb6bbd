//! Blobs of the history, for `buildx history inspect`, `logs` and `export`. Read only.

use crate::history::History;
use futures_util::stream;
use shoal_api_buildkit::content::content_server::Content;
use shoal_api_buildkit::content::{Info, InfoRequest, InfoResponse, ReadContentRequest, ReadContentResponse};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

const PIECE: u64 = 1 << 20;

pub(crate) struct Blobs(pub Arc<History>);

impl Blobs {
    fn find(&self, digest: &str) -> Result<(PathBuf, u64), Status> {
        let blob = self.0.blob(digest);
        blob.ok_or_else(|| Status::not_found(format!("content {digest}: not found")))
    }
}

#[tonic::async_trait]
impl Content for Blobs {
    async fn info(&self, request: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        let digest = request.into_inner().digest;
        let (path, size) = self.find(&digest)?;
        let changed = std::fs::metadata(path).and_then(|about| about.modified()).ok();
        let info = Info {
            digest,
            size: i64::try_from(size).unwrap_or(i64::MAX),
            created_at: changed.map(Into::into),
            updated_at: changed.map(Into::into),
            ..Info::default()
        };
        Ok(Response::new(InfoResponse { info: Some(info) }))
    }

    async fn read(
        &self,
        request: Request<ReadContentRequest>,
    ) -> Result<Response<BoxStream<ReadContentResponse>>, Status> {
        let request = request.into_inner();
        let (path, size) = self.find(&request.digest)?;
        let wrong = || Status::out_of_range("the offset is beyond the end of the blob");
        let offset = u64::try_from(request.offset)
            .ok()
            .filter(|offset| *offset <= size)
            .ok_or_else(wrong)?;
        let end = match u64::try_from(request.size) {
            Ok(count @ 1..) => size.min(offset.saturating_add(count)),
            _ => size,
        };
        let file = Arc::new(File::open(path).map_err(|error| Status::internal(error.to_string()))?);
        let pieces = stream::try_unfold(offset, move |offset| {
            let file = file.clone();
            async move {
                if offset >= end {
                    return Ok(None);
                }
                let read = move || {
                    let mut data = vec![0; (end - offset).min(PIECE) as usize];
                    file.read_exact_at(&mut data, offset).map(|()| data)
                };
                let data = shoal_node_spawn::spawn_blocking(read).await;
                let data = data.map_err(std::io::Error::other).and_then(|data| data);
                let data = data.map_err(|error| Status::internal(error.to_string()))?;
                let next = offset + data.len() as u64;
                let piece = ReadContentResponse {
                    offset: i64::try_from(offset).unwrap_or(i64::MAX),
                    data: data.into(),
                };
                Ok(Some((piece, next)))
            }
        });
        Ok(Response::new(Box::pin(pieces)))
    }
}
