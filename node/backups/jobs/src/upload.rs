//! Captures a point and uploads it. If the disk has no room for a copy, a draft of the live files is uploaded first.

use crate::Jobs;
use crate::error::{Result, no_point};
use shoal_api_types::backup::{JobError, StoredSnapshot};
use shoal_node_drivers_restic::{Description, DraftFile, Session};
use shoal_node_points::{self as points, Draft, Request, StoredFile, Tree};

pub(crate) struct Captured {
    /// With a draft, most of its files are stand-ins without data.
    pub tree: Tree,
    draft: Option<String>,
}

pub(crate) struct NotCaptured {
    pub error: JobError,
    /// Set if the point itself has failed.
    pub cause: Option<Box<points::Error>>,
}

impl From<JobError> for NotCaptured {
    fn from(error: JobError) -> Self {
        Self { error, cause: None }
    }
}

impl From<points::Error> for NotCaptured {
    fn from(cause: points::Error) -> Self {
        Self {
            error: no_point(cause.clone()),
            cause: Some(cause.into()),
        }
    }
}

impl Jobs {
    /// `parts` are the snapshots that will be made of the point. Only a single one can have a draft.
    pub(crate) async fn capture(
        &self,
        parts: &[(&Session, &Description)],
        request: Request,
    ) -> Result<Captured, NotCaptured> {
        let mut capture = self.points.open(request).await?;
        if let [(session, description)] = parts {
            let draft;
            (capture, draft) = capture.draft(description.exclude.clone()).await?;
            if let Some(draft) = draft {
                let id = session.save_draft(&draft.path(), description).await?;
                let tree = async {
                    let draft = list(session, &id, draft).await?;
                    capture.tree(Some(draft)).await.map_err(NotCaptured::from)
                };
                let tree = tree.await;
                if tree.is_err() {
                    forget(session, &id).await;
                }
                return tree.map(|tree| Captured {
                    tree,
                    draft: Some(id),
                });
            }
        }
        let tree = capture.tree(None).await?;
        Ok(Captured { tree, draft: None })
    }
}

impl Captured {
    pub async fn upload(&self, session: &Session, mut description: Description) -> Result<StoredSnapshot> {
        description.draft = self.draft.clone().map(|id| (id, self.tree.stand_ins));
        let saved = tokio::select! {
            saved = session.back_up_directory(self.tree.path(), description) => saved,
            error = self.tree.disk_full() => Err(no_point(error)),
        };
        if let Some(id) = &self.draft {
            forget(session, id).await;
        }
        saved
    }
}

async fn list(session: &Session, id: &str, mut draft: Draft) -> Result<Draft> {
    let add = |file: DraftFile| {
        let stored = StoredFile {
            size: file.size,
            inode: file.inode,
            mtime: file.mtime.unix_nanos(),
            ctime: file.ctime.unix_nanos(),
        };
        draft.add(&file.path, stored).map_err(no_point)
    };
    session.list_draft(id, add).await?;
    Ok(draft)
}

/// A draft that stays expires like any incomplete snapshot.
async fn forget(session: &Session, id: &str) {
    if let Err(error) = session.forget(&[id.to_owned()], false).await {
        tracing::info!(snapshot = id, %error, "could not remove the draft of a backup");
    }
}
