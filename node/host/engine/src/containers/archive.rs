//! `docker cp`: HEAD, GET and PUT of `/containers/{id}/archive`.

use super::Containers;
use crate::blocking::blocking;
use crate::error::{Result, invalid};
use crate::launch::{self, Source};
use crate::rootfs::{OpenRoot, Show, error};
use crate::state::attributes;
use shoal_api_backend::{BoxStream, Bytes, PutArchive};
use shoal_api_types::Timestamp;
use shoal_api_types::container::PathStat;
use shoal_node_drivers_archive::{self as driver, ClientPath, Options};
use shoal_node_volumes::pipe;

impl Containers {
    pub async fn archive_stat(&self, reference: &str, path: &str) -> Result<PathStat> {
        let (place, path) = (self.place(reference).await?, path.to_owned());
        let reference = reference.to_owned();
        blocking(move || stat(&place, &ClientPath::new(&path)).map_err(|e| error(e, &path, &reference))).await
    }

    pub async fn archive_get(
        &self,
        reference: &str,
        path: &str,
    ) -> Result<(PathStat, BoxStream<Result<Bytes>>)> {
        let (place, path) = (self.place(reference).await?, path.to_owned());
        let (reference, record) = (reference.to_owned(), place.record.clone());
        let (place, cleaned, found) = blocking(move || {
            let cleaned = ClientPath::new(&path);
            let found = stat(&place, &cleaned).map_err(|e| error(e, &path, &reference))?;
            Ok((place, cleaned, found))
        })
        .await?;
        let stream = pipe::produce(place.ending(), move |writer| {
            driver::pack(place.root(), &cleaned, place.shift(), writer)
                .map_err(|e| error(e, cleaned.as_str(), ""))?;
            Ok(())
        })?;
        self.events
            .publish("container", "archive-path", &record.id, attributes(&record));
        Ok((found, stream))
    }

    pub async fn archive_put(
        &self,
        reference: &str,
        options: PutArchive,
        tar: BoxStream<Result<Bytes>>,
    ) -> Result<()> {
        let place = self.place(reference).await?;
        let record = place.record.clone();
        let (reader, feed) = pipe::reader(tar, place.ending());
        let reference = reference.to_owned();
        let write = self.actors.volume_writes.begin("a copy into", &record);
        let work = pipe::thread(move || {
            let _write = write;
            let path = ClientPath::new(&options.path);
            let fail = |e| error(e, &options.path, &reference);
            let resolved = driver::directory(place.root(), &path).map_err(fail)?;
            place.writable(&resolved).map_err(invalid)?;
            let owner = match options.copy_uid_gid {
                true => {
                    let root = place.root().try_clone_to_owned();
                    let root = root.map_err(crate::error::io("open", "the root of the container"))?;
                    launch::owner(&place.record, &Source::Root(root))?
                }
                false => None,
            };
            let unpacking = Options {
                no_overwrite_dir_non_dir: options.no_overwrite_dir_non_dir,
                owner,
                shift: place.shift().clone(),
                ..Options::default()
            };
            driver::unpack(place.root(), &path, reader, unpacking).map_err(fail)
        })?;
        let (done, ()) = tokio::join!(work, feed);
        done?;
        if let Err(error) = self.record_copied_files(&record.id).await {
            tracing::warn!(id = record.id, %error, "could not record the copied files, so a recreate will not keep them");
        }
        self.events
            .publish("container", "extract-to-dir", &record.id, attributes(&record));
        Ok(())
    }

    pub(super) async fn place(&self, reference: &str) -> Result<OpenRoot> {
        self.files.open(&self.registry.get(reference)?, Show::All).await
    }
}

fn stat(place: &OpenRoot, path: &ClientPath) -> driver::Result<PathStat> {
    let stat = driver::stat(place.root(), path)?;
    Ok(PathStat {
        name: stat.name,
        size: stat.size,
        mode: stat.mode,
        mtime: Timestamp::from_unix(stat.mtime.0, stat.mtime.1),
        link_target: stat.link_target,
    })
}
