//! A file behind a URL. The kept copy serves if it has the wanted checksum, or if the server confirms that it is current.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::{StreamExt, pin_mut};
use sha2::{Digest as _, Sha256};
use shoal_node_core_build::Url;
use shoal_node_drivers_images::{FileRequest, Remote, Sink};
use shoal_node_os::decompress::Compression;

use super::Fetcher;
use super::credentials::Access;
use super::store::{About, KeptSource};
use crate::error::{Error, Kind, Result, of_images};
use crate::files::FreeSpace;

const KIND: &str = "source.http";
/// A longer ETag is not kept.
const ETAG_BYTES_MAX: usize = 1024;

impl Fetcher {
    /// The source's directory has the file alone, under the URL's name.
    pub async fn download(&self, url: &Url) -> Result<Arc<KeptSource>> {
        let public = Access::public_url(&url.url);
        if matches!(url.name.as_str(), "" | "." | "..") || url.name.contains(['/', '\0']) {
            return Err(Error::invalid(format!(
                "cannot determine filename for source {public}"
            )));
        }
        let key = self.key(&[KIND, &public, &url.name]);
        let kept = self.sources.find(&key);
        let kept = match &url.checksum {
            Some(wanted) => match kept.filter(|kept| kept.digest() == wanted) {
                Some(kept) => return Ok(reuse(kept)),
                None => None,
            },
            None => kept.filter(|_| !self.no_cache),
        };
        let access = Access::to_file(&*self.client, &url.url).await?;
        let mut request = FileRequest {
            authorization: access.authorization.as_deref().map(String::as_str),
            accepts_gzip: true,
            https_only: self.stack.is_some(),
            ..FileRequest::default()
        };
        let images = &self.images;
        match &kept {
            Some(kept) if !kept.about.version.is_empty() => request.if_none_match = Some(&kept.about.version),
            // If-Modified-Since misses a file that was replaced by an older one, so it is only the fallback.
            Some(kept) if kept.about.modified.is_some() => {
                let head = FileRequest {
                    head: true,
                    ..request
                };
                match images.request_file(&access.url, head).await {
                    Ok(head) if is_current(&kept.about, &head) => return Ok(reuse(kept.clone())),
                    Ok(_) => {}
                    Err(_) => request.if_modified_since = kept.about.modified.map(time),
                }
            }
            _ => {}
        }
        let remote = images
            .request_file(&access.url, request)
            .await
            .map_err(of_images)?;
        // Some servers ignore the condition, and send the same ETag with the whole file.
        let has_same_etag =
            request.if_none_match.is_some() && request.if_none_match == remote.etag.as_deref();
        if let Some(kept) = kept.as_ref().filter(|_| remote.not_modified || has_same_etag) {
            return Ok(reuse(kept.clone()));
        }
        let mut about = describe(key, &public, &remote);
        let folder = self.folders.make()?;
        about.digest = save(remote, &folder.path().join(&url.name))
            .await
            .map_err(|e| Error::wrap(Kind::Failed, e).context(format!("failed to load {public}")))?;
        if let Some(wanted) = url.checksum.as_ref().filter(|wanted| **wanted != about.digest) {
            return Err(Error::failed(format!(
                "digest mismatch {}: {wanted}",
                about.digest
            )));
        }
        self.sources.add(about, folder).await
    }
}

fn reuse(kept: Arc<KeptSource>) -> Arc<KeptSource> {
    kept.mark_used();
    kept
}

fn time(unix: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(unix)
}

fn is_current(about: &About, head: &Remote) -> bool {
    head.modified == about.modified.map(time) && head.size == about.length
}

fn describe(key: String, url: &str, remote: &Remote) -> About {
    // A file may change again within the second of its Last-Modified (RFC 9110, 8.8.2.2).
    let now = remote.date.unwrap_or_else(SystemTime::now);
    let settled = remote
        .modified
        .filter(|modified| *modified + Duration::from_secs(1) <= now);
    let etag = remote.etag.clone().filter(|etag| etag.len() <= ETAG_BYTES_MAX);
    About {
        key,
        kind: KIND.into(),
        description: format!("http url {}", url.split(['?', '#']).next().unwrap_or_default()),
        version: etag.unwrap_or_default(),
        modified: settled.and_then(|modified| Some(modified.duration_since(UNIX_EPOCH).ok()?.as_secs())),
        length: remote.size,
        ..About::default()
    }
}

/// Writes the body without its Content-Encoding, and returns its digest.
async fn save(remote: Remote, path: &Path) -> io::Result<String> {
    // The time of the download would make another layer of the same file.
    let (modified, gzipped) = (remote.modified.unwrap_or(UNIX_EPOCH), remote.gzipped);
    let body = remote.stream(Sink::none());
    pin_mut!(body);
    let mut file = HashedFile::create(path)?;
    while let Some(piece) = body.next().await {
        file.write(&piece?)?;
    }
    if gzipped {
        let path = path.to_owned();
        file = shoal_node_spawn::spawn_blocking(move || gunzip(&path)).await??;
    }
    file.file.set_modified(modified)?;
    file.file.set_permissions(fs::Permissions::from_mode(0o600))?;
    Ok(format!("sha256:{}", hex::encode(file.hash.finalize())))
}

/// Replaces a file with its decompressed content.
fn gunzip(path: &Path) -> io::Result<HashedFile> {
    let mut source = Compression::Gzip.reader(BufReader::new(File::open(path)?))?;
    fs::remove_file(path)?;
    let (mut file, mut buffer) = (HashedFile::create(path)?, vec![0; 128 << 10]);
    loop {
        match source.read(&mut buffer)? {
            0 => return Ok(file),
            count => file.write(&buffer[..count])?,
        }
    }
}

struct HashedFile {
    file: File,
    hash: Sha256,
    space: FreeSpace,
}

impl HashedFile {
    fn create(path: &Path) -> io::Result<HashedFile> {
        Ok(HashedFile {
            file: File::create(path)?,
            hash: Sha256::new(),
            space: FreeSpace::of(path),
        })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.space.check()?;
        self.hash.update(bytes);
        self.file.write_all(bytes)
    }
}
