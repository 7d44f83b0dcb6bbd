//! Measures the uncompressed transfers of one image, and ends them once compression would be faster.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use shoal_node_core_delta::Link;
use tokio::time::Instant;

use crate::peers::{Piece, Pieces};

/// A smaller rest is mostly on its way already.
const REST_MIN: u64 = 2 << 20;

#[derive(Clone, Default)]
pub(super) struct LinkMeter(Arc<Mutex<Link>>);

impl LinkMeter {
    pub fn is_slow(&self) -> bool {
        self.0.lock().is_slow()
    }

    /// Passes on the pieces of `size` bytes, but ends early if the link is slow.
    pub fn until_slow(&self, pieces: Pieces, size: u64) -> Pieces {
        let start = (self.clone(), pieces, size, None::<Instant>);
        let measured = stream::unfold(start, |(meter, mut pieces, mut left, mut last)| async move {
            if left >= REST_MIN && meter.is_slow() {
                return None;
            }
            let polled = Instant::now();
            let piece = pieces.next().await?;
            if let Ok(Piece::Data(data)) = &piece {
                let (bytes, now) = (data.len() as u64, Instant::now());
                left = left.saturating_sub(bytes);
                // The wait for the first piece is one for the sender.
                if let Some(last) = last.replace(now) {
                    meter.0.lock().add(bytes, now - polled, polled - last);
                }
            }
            Some((piece, (meter, pieces, left, last)))
        });
        measured.boxed()
    }
}
