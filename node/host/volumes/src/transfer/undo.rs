//! Managers whose state has gone back to the middle of a move try to undo it. While the original is locked, the nodes
//! tell them whether the copy may have been used. The undo of a move that has ended has to finish, and must leave the
//! moved data and the source's mark alone: a survey then shows where the data is.

use crate::containers::Mounts;
use crate::error::{Result, blocking};
use crate::table::VolumeTable;
use shoal_api_types::transfer::{Transfer, TransferAction, TransferReport};
use shoal_node_drivers_volumes::Mark;

/// The part of a volume with the id of the move whose copy a container has started with.
const USED: &str = "used";

impl VolumeTable {
    /// Lets an undo pass that is from an earlier phase than the node has seen. `None` if there is nothing to undo.
    pub(crate) async fn admit_undo(
        &self,
        transfer: Transfer,
        action: &TransferAction,
    ) -> Result<Option<Transfer>> {
        let key = (transfer.move_id.clone(), transfer.volume.clone());
        let epoch = self.sessions.0.lock().get(&key).map_or(0, |entry| entry.epoch);
        match action {
            _ if epoch <= transfer.epoch => Ok(Some(transfer)),
            // No later phase fills the copy again, so no former leader's request is out of turn.
            TransferAction::Activate | TransferAction::Discard => Ok(Some(Transfer { epoch, ..transfer })),
            TransferAction::Release => {
                let table = self.clone();
                blocking(move || Ok(table.is_outgoing(&transfer).then_some(transfer))).await
            }
            _ => Ok(Some(transfer)),
        }
    }

    /// Whether the move can still be undone. With `commits`, it no longer can.
    pub(crate) async fn recall(&self, transfer: Transfer, commits: bool) -> Result<TransferReport> {
        let table = self.clone();
        blocking(move || {
            if commits {
                table.trace_commit(&transfer.move_id);
            }
            Ok(TransferReport {
                is_committed: table.was_committed(&transfer.move_id),
                is_outgoing: table.is_outgoing(&transfer),
                ..TransferReport::default()
            })
        })
        .await
    }

    /// Blocks.
    fn is_outgoing(&self, transfer: &Transfer) -> bool {
        let mark = match transfer.volume.starts_with('/') {
            true => self.claim_of(&transfer.volume),
            false => self.mark(&transfer.volume),
        };
        mark == Some(Mark::Outgoing(transfer.move_id.clone()))
    }

    /// Durably notes that a container starts with a move's copy. The containers themselves are removed before an undo.
    pub(crate) async fn note_use(&self, mounts: &Mounts) {
        for name in mounts.volumes() {
            let Some(Mark::Arrived(id)) = self.mark(&name) else {
                continue;
            };
            let (table, own) = (self.clone(), name.clone());
            let noted = blocking(move || match table.read_part::<String>(&own, USED)? == id {
                true => Ok(()),
                false => table.write_part(&own, USED, &id),
            });
            // A container has to start on a full disk.
            if let Err(error) = noted.await {
                tracing::warn!(volume = name, %error, "could not mark a moved volume as used");
            }
        }
    }

    /// Whether a container has started with this move's copy. Blocks.
    pub(super) fn was_used(&self, transfer: &Transfer) -> bool {
        let name = &transfer.volume;
        let (since, noted) = (self.created_at(name), self.read_part::<String>(name, USED));
        let users = self.containers_with(name);
        !noted.is_ok_and(|id| id != transfer.move_id)
            || users.iter().any(|user| user.state.started_at > since)
    }
}
