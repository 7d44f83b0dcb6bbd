//! How a layer's archive is packed, seen from its first bytes.

use std::io::{self, BufRead, BufReader, Read};

pub use shoal_node_os::decompress::Compression;

use shoal_node_core_image::manifest::OCI_LAYER;

/// How a layer packed like this is called; `None` if no image may have one.
pub fn layer_type(compression: Compression) -> Option<&'static str> {
    match compression {
        Compression::None => Some(OCI_LAYER),
        Compression::Gzip => Some("application/vnd.oci.image.layer.v1.tar+gzip"),
        Compression::Zstd => Some("application/vnd.oci.image.layer.v1.tar+zstd"),
        Compression::Bzip2 | Compression::Xz => None,
    }
}

pub fn buffered<R: Read>(source: R) -> BufReader<R> {
    BufReader::with_capacity(128 * 1024, source)
}

/// Where uncompressed bytes are read from.
pub(super) enum Plain<'a> {
    /// The source itself.
    AsItIs(Box<dyn BufRead + Send + 'a>),
    /// What uncompresses it, into the memory that it is given.
    Uncompressed(Box<dyn Read + Send + 'a>),
}

/// The uncompressed bytes.
pub fn decompress<'a>(source: impl BufRead + Send + 'a) -> io::Result<Box<dyn BufRead + Send + 'a>> {
    Ok(match uncompressed(source)? {
        Plain::AsItIs(plain) => plain,
        Plain::Uncompressed(plain) => Box::new(buffered(plain)),
    })
}

/// The same for who has memory of his own.
pub(super) fn uncompressed<'a>(source: impl BufRead + Send + 'a) -> io::Result<Plain<'a>> {
    let (compression, whole) = Compression::detect(source)?;
    Ok(match compression {
        Compression::None => Plain::AsItIs(Box::new(whole)),
        packed => Plain::Uncompressed(packed.reader(whole)?),
    })
}

/// The bytes to keep of a layer: as they come, or uncompressed if images know no layers that are packed like that.
pub fn keepable<'a>(source: impl BufRead + Send + 'a) -> io::Result<Box<dyn Read + Send + 'a>> {
    let (compression, whole) = Compression::detect(source)?;
    match layer_type(compression) {
        Some(_) => Ok(Box::new(whole)),
        None => compression.reader(whole),
    }
}
