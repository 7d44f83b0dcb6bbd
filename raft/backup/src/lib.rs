//! A state as an encrypted stream, written and read one chunk at a time.
//!
//! ```text
//! backup = header · record(nothing) · record(chunk of raft/store's snapshot)*
//! header = "shoal-backup 1\n" · 16 random bytes
//! record = length (4 bytes, big-endian) · XChaCha20-Poly1305(nonce: those 16 bytes · record number; associated data: header)
//! ```
//! The empty record tells a wrong key from damage further on. The snapshot's last chunk seals it, so a cut is noticed.

use chacha20poly1305::aead::{Aead, Generate, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use shoal_raft_store::{State, snapshot};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

pub type Key = [u8; 32];

const NAME: &[u8] = b"shoal-backup ";
const VERSION: &[u8] = b"1\n";
const RANDOM_AT: usize = NAME.len() + VERSION.len();
const RANDOM_BYTES: usize = 16;
const CHUNK_BYTES: usize = 256 << 10;
const RECORD_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the file is not a backup of a swarm")]
    Foreign,
    #[error("the backup has a newer format than this version reads")]
    Version,
    #[error("the key does not open this backup: it is the wrong key, or the file's header is damaged")]
    Key,
    #[error("the backup is damaged in record {0}")]
    Damaged(u64),
    #[error("the backup is incomplete: the file ends too early")]
    Truncated,
    #[error("record {0} of the backup is too large")]
    TooLarge(u64),
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
    #[error("cannot read the backup: {0}")]
    Read(#[from] io::Error),
}

/// The bytes of a backup, piece by piece.
pub fn encode<'a>(state: &'a State, key: &Key) -> impl Iterator<Item = Result<Vec<u8>, Error>> + use<'a> {
    let header = [NAME, VERSION, &<[u8; RANDOM_BYTES]>::generate()].concat();
    let cipher = Cipher::new(key, header.clone());
    let chunks = std::iter::once(Ok(Vec::new())).chain(snapshot::encode(state, CHUNK_BYTES));
    let records = chunks
        .zip(0..)
        .map(move |(chunk, number)| cipher.record(number, &chunk?));
    std::iter::once(Ok(header)).chain(records)
}

/// The state in a backup, once all of it has proved authentic.
pub async fn decode(mut input: impl AsyncRead + Unpin, key: &Key) -> Result<State, Error> {
    let header = up_to(&mut input, RANDOM_AT + RANDOM_BYTES).await?;
    match header.strip_prefix(NAME) {
        None => return Err(Error::Foreign),
        Some(_) if header.len() < RANDOM_AT + RANDOM_BYTES => return Err(Error::Truncated),
        Some(rest) if !rest.starts_with(VERSION) => return Err(Error::Version),
        Some(_) => {}
    }
    let cipher = Cipher::new(key, header);
    let mut decoder = snapshot::Decoder::default();
    let mut number = 0;
    while let Some(record) = next_record(&mut input, number).await? {
        let chunk = cipher.open(number, &record);
        match number {
            0 => drop(chunk.ok_or(Error::Key)?),
            _ => decoder.push(&chunk.ok_or(Error::Damaged(number))?)?,
        }
        number += 1;
    }
    decoder.finish().map_err(|_| Error::Truncated)
}

async fn next_record(input: &mut (impl AsyncRead + Unpin), number: u64) -> Result<Option<Vec<u8>>, Error> {
    let length = match up_to(input, 4).await?[..] {
        [] => return Ok(None),
        [a, b, c, d] => u32::from_be_bytes([a, b, c, d]) as usize,
        _ => return Err(Error::Truncated),
    };
    if length > RECORD_BYTES_MAX {
        return Err(Error::Damaged(number));
    }
    let record = up_to(input, length).await?;
    (record.len() == length)
        .then_some(Some(record))
        .ok_or(Error::Truncated)
}

/// Fewer bytes only at the end of the input.
async fn up_to(input: &mut (impl AsyncRead + Unpin), count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(count as u64).read_to_end(&mut bytes).await?;
    Ok(bytes)
}

struct Cipher {
    aead: XChaCha20Poly1305,
    header: Vec<u8>,
}

impl Cipher {
    fn new(key: &Key, header: Vec<u8>) -> Cipher {
        let aead = XChaCha20Poly1305::new(key.into());
        Cipher { aead, header }
    }

    fn nonce(&self, number: u64) -> XNonce {
        let mut nonce = XNonce::default();
        nonce[..RANDOM_BYTES].copy_from_slice(&self.header[RANDOM_AT..]);
        nonce[RANDOM_BYTES..].copy_from_slice(&number.to_be_bytes());
        nonce
    }

    fn record(&self, number: u64, msg: &[u8]) -> Result<Vec<u8>, Error> {
        let aad = &self.header;
        match self.aead.encrypt(&self.nonce(number), Payload { msg, aad }) {
            Ok(sealed) if sealed.len() <= RECORD_BYTES_MAX => {
                Ok([&(sealed.len() as u32).to_be_bytes()[..], &sealed].concat())
            }
            _ => Err(Error::TooLarge(number)),
        }
    }

    fn open(&self, number: u64, msg: &[u8]) -> Option<Vec<u8>> {
        let aad = &self.header;
        self.aead.decrypt(&self.nonce(number), Payload { msg, aad }).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use shoal_raft_objects::{Node, Proposal, Write};

    const KEY: Key = [7; 32];

    fn pieces() -> Vec<Vec<u8>> {
        let node = Node {
            id: "canary".into(),
            ..Default::default()
        };
        let writes = vec![Write::Create(node.into())];
        let mut state = State::default();
        state.apply(
            9,
            &Proposal {
                writes,
                ..Default::default()
            },
        );
        encode(&state, &KEY).map(Result::unwrap).collect()
    }

    fn read(bytes: &[u8], key: &Key) -> Result<State, Error> {
        decode(bytes, key).now_or_never().unwrap()
    }

    #[test]
    fn a_backup_opens_with_its_key_only() {
        let bytes = pieces().concat();
        assert!(!bytes.windows(6).any(|window| window == b"canary"));
        assert!(read(&bytes, &KEY).unwrap().node(&"canary".into()).is_some());
        assert!(matches!(read(&bytes, &[8; 32]), Err(Error::Key)));
    }

    #[test]
    fn each_kind_of_damage_is_named() {
        let mut bytes = pieces().concat();
        for cut in NAME.len()..bytes.len() {
            assert!(
                matches!(read(&bytes[..cut], &KEY), Err(Error::Truncated)),
                "{cut}"
            );
        }
        assert!(matches!(read(&bytes[1..], &KEY), Err(Error::Foreign)));
        bytes[NAME.len()] = b'2';
        assert!(matches!(read(&bytes, &KEY), Err(Error::Version)));
        let mut spliced = pieces();
        spliced[3] = pieces().remove(3);
        assert!(matches!(read(&spliced.concat(), &KEY), Err(Error::Damaged(2))));
    }

    #[test]
    fn no_changed_backup_is_accepted() {
        let bytes = pieces().concat();
        shoal_tests_mutate::mutations(&[&bytes], 500, |input| {
            assert_eq!(read(input, &KEY).is_ok(), input == bytes);
        });
    }
}
