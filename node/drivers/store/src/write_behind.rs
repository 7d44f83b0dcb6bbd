//! Writes on a second thread, so that a layer's archive is hashed and stored while its files are still being read.

use std::io::{self, BufWriter, Write};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// Below the size from which the allocator maps new pages for each buffer.
const CHUNK: usize = 120 << 10;
const CHUNKS_QUEUED: usize = 4;

/// Returns what `produce` returns, and whether all that it wrote reached `target`. If not, `produce` may have seen a broken pipe.
pub(crate) fn write_behind<T>(
    target: &mut (impl Write + Send),
    produce: impl FnOnce(&mut dyn Write) -> T,
) -> (T, io::Result<()>) {
    let (queue, chunks) = sync_channel::<Vec<u8>>(CHUNKS_QUEUED);
    thread::scope(|scope| {
        let drain = move || chunks.into_iter().try_for_each(|chunk| target.write_all(&chunk));
        let writer = thread::Builder::new()
            .name("layer-write".into())
            .spawn_scoped(scope, drain);
        let mut out = BufWriter::with_capacity(CHUNK, Queue(queue));
        let produced = produce(&mut out);
        let flushed = out.flush();
        drop(out);
        let written = writer.and_then(|writer| {
            writer
                .join()
                .map_err(|_| io::Error::other("a writing thread panicked"))?
        });
        (produced, written.and(flushed))
    })
}

struct Queue(SyncSender<Vec<u8>>);

impl Write for Queue {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK)];
        self.0
            .send(chunk.to_vec())
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_arrive_in_order() {
        let bytes: Vec<u8> = (0..10 * CHUNK + 7).map(|n| (n % 251) as u8).collect();
        for size in [100, CHUNK, 3 * CHUNK + 1] {
            let mut target = Vec::new();
            let (produced, written) = write_behind(&mut target, |out| {
                bytes.chunks(size).try_for_each(|piece| out.write_all(piece))
            });
            produced.and(written).unwrap();
            assert!(target == bytes, "pieces of {size} bytes");
        }
    }

    #[test]
    fn a_full_target_is_reported_and_stops_the_producer() {
        let (produced, written) =
            write_behind(&mut &mut [0; 10][..], |out| io::copy(&mut io::repeat(0), out));
        assert_eq!(produced.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::WriteZero);
        let (_, written) = write_behind(&mut &mut [0; 10][..], |out| out.write_all(&[0; 11]));
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::WriteZero);
    }
}
