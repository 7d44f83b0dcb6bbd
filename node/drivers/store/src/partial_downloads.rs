//! The downloads under way, for other nodes that want the same blobs.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use shoal_node_core_image::Digest;

use crate::PartialDownload;

type Table = Mutex<HashMap<Digest, Vec<PartialDownload>>>;

/// By digest. Several operations may want the same blob; one of them downloads it.
#[derive(Debug, Default)]
pub struct PartialDownloads(Arc<Table>);

/// Ends the entry when dropped.
#[derive(Debug)]
pub struct Listed {
    table: Weak<Table>,
    digest: Digest,
    partial: PartialDownload,
}

impl PartialDownloads {
    pub fn enter(&self, digest: &Digest, partial: &PartialDownload) -> Listed {
        let mut table = self.0.lock();
        table.entry(digest.clone()).or_default().push(partial.clone());
        Listed {
            table: Arc::downgrade(&self.0),
            digest: digest.clone(),
            partial: partial.clone(),
        }
    }

    /// All that may bring this blob.
    pub fn of(&self, digest: &Digest) -> Vec<PartialDownload> {
        self.0.lock().get(digest).cloned().unwrap_or_default()
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        if let Some(table) = self.table.upgrade() {
            let mut table = table.lock();
            if let Some(here) = table.get_mut(&self.digest) {
                here.retain(|partial| !partial.is(&self.partial));
                if here.is_empty() {
                    table.remove(&self.digest);
                }
            }
        }
    }
}
