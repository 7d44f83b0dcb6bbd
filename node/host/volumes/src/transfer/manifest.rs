//! The first pass of a move to a standby's node, which goes from the target to the source.

use super::{copy_is_gone, interrupted};
use crate::data::{Tar, archive_error, open};
use crate::error::{Result, io};
use crate::pipe;
use crate::table::VolumeTable;
use shoal_api_types::transfer::{Pass, Transfer};
use shoal_node_drivers_archive::{self as archive, Mirror};
use shoal_node_drivers_volumes::Mark;
use std::os::fd::AsFd;

impl VolumeTable {
    /// Target: fills the incoming volume from the standby copy, which stays promotable, and describes it.
    pub(crate) async fn send_manifest(&self, transfer: Transfer, pass: Pass) -> Result<Tar> {
        let (mut session, cancel) = self.sessions.enter(&transfer).await?;
        let (table, name) = (self.clone(), transfer.volume);
        let _turn = self.changing.lock().await;
        if self.mark(&name) != Some(Mark::Incoming(transfer.move_id)) {
            return Err(copy_is_gone(&name));
        }
        let top = open(&self.path(&name))?;
        session.begin(&Pass::default())?;
        pipe::produce(cancel.clone(), move |out| {
            if let Some(copy) = table.standby_data(&name) {
                table.seed(&copy, &top, &cancel);
            }
            // Later passes sync only what they change, and a seed that ended early has synced nothing.
            let synced = shoal_node_os::file::sync_file_system(table.driver().root())
                .map_err(io("sync volume", &name));
            let sent = synced.and_then(|()| archive::manifest(top.as_fd(), 0, 0, out).map_err(archive_error));
            session.end(pass, sent)
        })
    }

    /// Source: the next pass sends only what the manifest lacks.
    pub(crate) async fn receive_manifest(&self, transfer: Transfer, pass: Pass, manifest: Tar) -> Result<()> {
        let (mut session, cancel) = self.sessions.enter(&transfer).await?;
        session.begin(&Pass::default())?;
        let (reader, feed) = pipe::reader(manifest, cancel);
        let work = pipe::thread(move || {
            let read = Mirror::from_manifest(reader).map(|mirror| session.mirror = Some(mirror));
            session.end(pass, read.map_err(interrupted))
        })?;
        tokio::join!(work, feed).0
    }
}
