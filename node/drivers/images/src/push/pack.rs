//! gzip on all processors: one member made of pieces that are compressed side by side. What does not become smaller is
//! stored as it is.

use std::io::{self, Read, Write};
use std::thread;

use flate2::{Compress, Compression, Crc, FlushCompress};

/// Bytes compressed in one go. Large enough that what is lost at the seams does not show.
const PIECE: usize = 1 << 20;
/// More only cost memory.
const THREADS_MAX: usize = 8;
/// Bytes that are looked at to see whether there is anything to gain.
const SEGMENT: usize = 4096;
const FIRST: usize = 1024;
/// Bytes of one block that is stored as it is.
const STORED_MAX: usize = 0xffff;
/// A tenth faster than 6, for half a per cent more.
const LEVEL: u32 = 5;

/// Compresses `source` into `target`. The same bytes always give the same result, on however many processors.
pub(crate) fn gzip(source: &mut impl Read, target: &mut impl Write, threads: usize) -> io::Result<()> {
    // No name, no time: the digest is to depend on the content alone.
    target.write_all(&[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff])?;
    let mut crc = Crc::new();
    // Two for each, so that none idles while another has the harder one.
    let count = 2 * threads.clamp(1, THREADS_MAX);
    let mut batch = pieces(source, count)?;
    let mut packed = Vec::new();
    while !batch.is_empty() {
        let before = std::mem::take(&mut packed);
        let next;
        (packed, next) = thread::scope(|scope| {
            let jobs: Vec<_> = batch.iter().map(|piece| scope.spawn(|| deflate(piece))).collect();
            write(target, &before)?;
            batch.iter().for_each(|piece| crc.update(piece));
            let next = pieces(source, count)?;
            let done = jobs.into_iter().map(|job| {
                let died = || io::Error::other("a compression thread panicked");
                job.join().map_err(|_| died())?
            });
            Ok::<_, io::Error>((done.collect::<io::Result<Vec<_>>>()?, next))
        })?;
        batch = next;
    }
    write(target, &packed)?;
    // An empty block that says it is the last.
    target.write_all(&[3, 0])?;
    target.write_all(&crc.sum().to_le_bytes())?;
    target.write_all(&crc.amount().to_le_bytes())
}

fn write(target: &mut impl Write, pieces: &[Vec<u8>]) -> io::Result<()> {
    pieces.iter().try_for_each(|piece| target.write_all(piece))
}

/// So many pieces, fewer at the end.
fn pieces(source: &mut impl Read, count: usize) -> io::Result<Vec<Vec<u8>>> {
    let mut pieces = Vec::with_capacity(count);
    while pieces.len() < count {
        let mut bytes = Vec::with_capacity(PIECE);
        source.by_ref().take(PIECE as u64).read_to_end(&mut bytes)?;
        if bytes.is_empty() {
            break;
        }
        pieces.push(bytes);
    }
    Ok(pieces)
}

/// A piece of a deflate stream that ends on a byte, and to whose bytes nothing behind it refers.
fn deflate(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut compress = Compress::new(Compression::new(LEVEL), false);
    let mut out = Vec::with_capacity(bytes.len() / 2 + 1024);
    let mut rest = bytes;
    while !rest.is_empty() {
        let packs = gains(rest);
        let mut run = rest.len().min(SEGMENT);
        while run < rest.len() && gains(&rest[run..]) == packs {
            run = rest.len().min(run + SEGMENT);
        }
        let (now, later) = rest.split_at(run);
        match packs {
            true => squeeze(&mut compress, now, &mut out)?,
            false => store(now, &mut out),
        }
        rest = later;
    }
    Ok(out)
}

/// Ends with a full flush, so that something else may follow.
fn squeeze(compress: &mut Compress, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let before = compress.total_in();
    loop {
        let read = usize::try_from(compress.total_in() - before)
            .unwrap_or(usize::MAX)
            .min(bytes.len());
        compress
            .compress_vec(&bytes[read..], out, FlushCompress::Full)
            .map_err(io::Error::other)?;
        let all = compress.total_in() - before == bytes.len() as u64;
        if all && out.len() < out.capacity() {
            return Ok(());
        }
        out.reserve(out.capacity().max(1024));
    }
}

fn store(bytes: &[u8], out: &mut Vec<u8>) {
    for block in bytes.chunks(STORED_MAX) {
        let length = block.len() as u16;
        out.push(0);
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&(!length).to_le_bytes());
        out.extend_from_slice(block);
    }
}

/// Whether the first segment would become smaller. What is packed or sealed already has all bytes about equally often and
/// nothing twice; to look for more in it takes most of the time and finds nothing.
fn gains(bytes: &[u8]) -> bool {
    let segment = &bytes[..bytes.len().min(SEGMENT)];
    if segment.len() < SEGMENT {
        return true;
    }
    // Most of what packs shows it at once. Of bytes by pure chance it is 1.25 times what it is of even ones in the first
    // part, and 1.06 times in all.
    if unevenness(&segment[..FIRST]) > 1.5 || unevenness(segment) > 1.15 {
        return true;
    }
    let (mut seen, mut twice) = ([0u32; 1024], 0);
    for word in segment.windows(4).step_by(3) {
        let word = u32::from_le_bytes([word[0], word[1], word[2], word[3]]);
        let slot = &mut seen[(word.wrapping_mul(0x9e37_79b1) >> 22) as usize];
        twice += u32::from(*slot == word);
        *slot = word;
    }
    twice > 16
}

/// How far bytes are from being equally often: 1 if they are.
fn unevenness(bytes: &[u8]) -> f64 {
    let mut counts = [[0u32; 256]; 2];
    for pair in bytes.as_chunks::<2>().0 {
        counts[0][usize::from(pair[0])] += 1;
        counts[1][usize::from(pair[1])] += 1;
    }
    let both = counts[0].iter().zip(&counts[1]).map(|(a, b)| f64::from(a + b));
    let squares: f64 = both.map(|n| n * n).sum();
    squares * 256.0 / (bytes.len() * bytes.len()) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzDecoder;

    #[test]
    fn one_member_that_everybody_reads() {
        for size in [0, 1, PIECE - 1, PIECE, PIECE + 1, 5 * PIECE + 17] {
            let bytes: Vec<u8> = (0..size).map(|n| (n * n % 251) as u8).collect();
            let pack = |threads| {
                let mut packed = Vec::new();
                gzip(&mut &bytes[..], &mut packed, threads).expect("packed");
                packed
            };
            let packed = pack(4);
            let mut plain = Vec::new();
            // Reads one member only.
            GzDecoder::new(&packed[..]).read_to_end(&mut plain).expect("gzip");
            assert!(plain == bytes, "{size} bytes");
            assert!(packed == pack(1), "{size} bytes on one thread");
        }
    }

    /// Bytes by chance, always the same.
    fn noise(count: usize) -> Vec<u8> {
        let mut state = 88_172_645_463_325_252u64;
        let next = std::iter::from_fn(move || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            Some((state >> 24) as u8)
        });
        next.take(count).collect()
    }

    #[test]
    fn what_does_not_pack_is_stored() {
        let (noise, text) = (
            noise(200_000),
            b"as program text does, more or less\n".repeat(6000),
        );
        let mixed = [&noise[..100_001], &text, &noise[100_001..], &text].concat();
        let mut packed = Vec::new();
        gzip(&mut &mixed[..], &mut packed, 2).expect("packed");
        let mut plain = Vec::new();
        GzDecoder::new(&packed[..]).read_to_end(&mut plain).expect("gzip");
        assert!(plain == mixed);
        // The noise, and next to nothing for the rest.
        assert!(packed.len() < noise.len() + 8_000, "{} bytes", packed.len());
        assert!(!gains(&noise));
        // All bytes equally often, and yet there is something to gain.
        let counted: Vec<u8> = (0..SEGMENT).map(|n| n as u8).collect();
        assert!(gains(&counted) && gains(&text));
    }
}
