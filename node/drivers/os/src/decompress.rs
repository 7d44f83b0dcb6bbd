//! Archives that may be compressed, told by their first bytes. The memory that a hostile stream can ask for is bounded; how
//! much comes out of it is for the caller to bound.

use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};

const BUFFER: usize = 128 << 10;
/// Larger windows are refused: 128 MiB each.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
const XZ_KIB_MAX: u32 = 128 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    None,
    Gzip,
    Zstd,
    Bzip2,
    Xz,
}

/// A source whose first bytes were looked at.
pub type Whole<R> = Chain<Cursor<Vec<u8>>, R>;

impl Compression {
    /// Looks at the first 6 bytes of a source and gives all of it back.
    pub fn detect<R: Read>(mut source: R) -> io::Result<(Compression, Whole<R>)> {
        let mut start = Vec::with_capacity(6);
        source.by_ref().take(6).read_to_end(&mut start)?;
        let compression = match start[..] {
            [0x1f, 0x8b, 0x08, ..] => Compression::Gzip,
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Compression::Zstd,
            [b'B', b'Z', b'h', ..] => Compression::Bzip2,
            [0xfd, b'7', b'z', b'X', b'Z', 0] => Compression::Xz,
            _ => Compression::None,
        };
        Ok((compression, Cursor::new(start).chain(source)))
    }

    /// The uncompressed bytes, as the decoder gives them: reads should be large. Streams that follow one another are one.
    pub fn reader<'a>(self, source: impl BufRead + Send + 'a) -> io::Result<Box<dyn Read + Send + 'a>> {
        self.decode(Box::new(source))
    }

    /// Not generic, so that the four decoders are compiled once.
    fn decode<'a>(self, source: Box<dyn BufRead + Send + 'a>) -> io::Result<Box<dyn Read + Send + 'a>> {
        Ok(match self {
            Compression::None => source,
            Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(source)),
            Compression::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(source)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
                Box::new(decoder)
            }
            Compression::Bzip2 => Box::new(bzip2::bufread::MultiBzDecoder::new(source)),
            Compression::Xz => Box::new(lzma_rust2::XzReader::new_mem_limit(source, true, XZ_KIB_MAX)),
        })
    }
}

/// The uncompressed bytes of a stream, whatever it is compressed with.
pub fn decompress<'a>(source: impl Read + Send + 'a) -> io::Result<Box<dyn BufRead + Send + 'a>> {
    let (compression, whole) = Compression::detect(source)?;
    let whole = BufReader::with_capacity(BUFFER, whole);
    Ok(match compression {
        Compression::None => Box::new(whole),
        packed => Box::new(BufReader::with_capacity(BUFFER, packed.reader(whole)?)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn each_compression_is_known_by_its_content() {
        let text = b"the same text".repeat(100);
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&text).unwrap();
        let gzip = gzip.finish().unwrap();
        let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        bzip2.write_all(&text).unwrap();
        let bzip2 = bzip2.finish().unwrap();
        let zstd = zstd::encode_all(&text[..], 1).unwrap();
        for (packed, compression) in [
            (text.clone(), Compression::None),
            (gzip.clone(), Compression::Gzip),
            (bzip2, Compression::Bzip2),
            (zstd, Compression::Zstd),
        ] {
            assert_eq!(Compression::detect(&packed[..]).unwrap().0, compression);
            let mut plain = Vec::new();
            decompress(&packed[..]).unwrap().read_to_end(&mut plain).unwrap();
            assert!(plain == text, "{compression:?}");
        }
        let mut empty = Vec::new();
        decompress(&b""[..]).unwrap().read_to_end(&mut empty).unwrap();
        assert!(empty.is_empty());
        let torn = decompress(&gzip[..gzip.len() - 5])
            .unwrap()
            .read_to_end(&mut empty);
        assert!(torn.is_err());
    }
}
