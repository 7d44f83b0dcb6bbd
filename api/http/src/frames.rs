//! Docker's stream formats: raw bytes, or frames that name their stream.

use shoal_api_backend::ApiVersion;

pub(crate) const RAW: &str = "application/vnd.docker.raw-stream";
pub(crate) const MULTIPLEXED: &str = "application/vnd.docker.multiplexed-stream";

/// The stream number of an error of the daemon.
pub(crate) const SYSTEM_ERROR: u8 = 3;
/// The stream number of the empty frame that ends complete output, for a client that sends [`END_FRAME`].
pub(crate) const END: u8 = 4;
/// The header that requests and confirms that frame. A terminal's output is then in frames too.
pub(crate) const END_FRAME: &str = "x-shoal-end-frame";

/// Docker's two kinds of byte streams; clients before API 1.42 know only one name for both.
pub(crate) fn content_type(tty: bool, version: ApiVersion) -> &'static str {
    if tty || !version.at_least(42) {
        RAW
    } else {
        MULTIPLEXED
    }
}

/// One of Docker's frames: stream, three zeros, length, bytes.
pub(crate) fn frame(stream: u8, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let bytes = bytes.as_ref();
    let mut frame = vec![stream, 0, 0, 0];
    frame.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    frame.extend_from_slice(bytes);
    frame
}
