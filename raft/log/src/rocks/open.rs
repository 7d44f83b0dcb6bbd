//! Opening a manager's log: what is there is checked before anything is written.

use super::failure::{Failure, Faults, Health, is_disk_full};
use super::{RocksLog, RocksSnapshots, cf, meta, torn};
use crate::key::{self, DataKey};
use crate::records;
use crate::seal::{Sealer, Unsealed};
use crate::tail::Tail;
use crate::types::{Entry, LogId};
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use rocksdb::{BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBRecoveryMode, IteratorMode};
use serde::de::DeserializeOwned;
use shoal_raft_objects::{RaftId, codec};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The layout written by this version.
pub const FORMAT: &[u8] = b"1";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot create {path}: {source}")]
    Create { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Key(#[from] key::Error),
    #[error("the log in {path} cannot be read: its key file is missing")]
    KeyMissing { path: PathBuf },
    #[error("cannot open the log in {path}: {source}")]
    Open { path: PathBuf, source: rocksdb::Error },
    #[error("the log in {path} has format {found:?}, this version reads {known:?}", known = String::from_utf8_lossy(FORMAT))]
    Format { path: PathBuf, found: String },
    #[error("the log in {path} belongs to manager {found}, not to {wanted}")]
    Owner {
        path: PathBuf,
        found: RaftId,
        wanted: RaftId,
    },
    #[error("cannot read the log in {path}: {source}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("the log in {path} is damaged: entry {after} is not followed by {expected}")]
    Hole {
        path: PathBuf,
        after: u64,
        expected: u64,
    },
}

impl Error {
    /// Nothing is wrong with the log: it opens once the disk has room.
    pub fn is_disk_full(&self) -> bool {
        match self {
            Error::Open { source, .. } => is_disk_full(source),
            Error::Create { source, .. }
            | Error::Read { source, .. }
            | Error::Key(key::Error::Io { source, .. }) => source.kind() == ErrorKind::StorageFull,
            _ => false,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Options {
    /// Holds the database (`db/`) and the key file (`key`); made with mode 0700 if missing.
    pub dir: PathBuf,
    /// Whose log this is. A log that belongs to another manager is refused.
    pub owner: RaftId,
    /// The log's key, if the caller keeps it. No key file is read or written then.
    pub key: Option<DataKey>,
    pub faults: Faults,
}

/// Resolves when the database is closed: all handles are dropped and every file is let go.
pub struct Closed(tokio::sync::oneshot::Receiver<()>);

impl Closed {
    pub async fn wait(self) {
        // Either way the sender is gone, and with it the database.
        let _ = self.0.await;
    }
}

pub struct Opened<RT: AsyncRuntime> {
    pub log: RocksLog<RT>,
    pub snapshots: RocksSnapshots,
    pub health: Health,
    pub closed: Closed,
}

/// The database with what every part of it needs.
pub(super) struct Base {
    pub db: DB,
    pub sealer: Sealer,
    pub faults: Faults,
    /// From the first error of a write on, nothing is written any more.
    pub health: Health,
    /// One write at a time.
    writing: Mutex<()>,
    /// Everything up to this sequence number is on the disk.
    synced: AtomicU64,
    /// Dropped after `db`: fields drop in this order.
    _closing: tokio::sync::oneshot::Sender<()>,
}

/// Opens the log in `options.dir`, or makes an empty one.
pub fn open<RT: AsyncRuntime>(options: Options) -> Result<Opened<RT>, Error> {
    let dir = &options.dir;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|source| Error::Create {
            path: dir.clone(),
            source,
        })?;
    let path = dir.join("db");
    let key_path = DataKey::path(dir);
    let known = match options.key {
        Some(key) => Some(key),
        None => DataKey::load(&key_path)?,
    };
    let key = match known {
        Some(key) => key,
        None if path.join("CURRENT").exists() => return Err(Error::KeyMissing { path }),
        None => {
            let key = DataKey::generate();
            key.store(&key_path)?;
            key
        }
    };
    assemble(open_db(&path)?, &path, &key, options.owner, options.faults)
}

/// Opens an existing log without writing to the disk, which may be full. Every write to it fails.
pub fn open_read_only<RT: AsyncRuntime>(log: Options) -> Result<Opened<RT>, Error> {
    let path = log.dir.join("db");
    let key = match log.key {
        Some(key) => key,
        None => DataKey::load(&DataKey::path(&log.dir))?
            .ok_or_else(|| Error::KeyMissing { path: path.clone() })?,
    };
    let intact = options(DBRecoveryMode::PointInTime);
    match DB::open_cf_descriptors_read_only(&intact, &path, families(), false) {
        Ok(db) => assemble(db, &path, &key, log.owner, log.faults),
        Err(source) => Err(Error::Open { path, source }),
    }
}

fn assemble<RT: AsyncRuntime>(
    db: DB,
    path: &Path,
    key: &DataKey,
    owner: RaftId,
    faults: Faults,
) -> Result<Opened<RT>, Error> {
    super::exit::skip_static_destructors();
    let (closing, closed) = tokio::sync::oneshot::channel();
    let base = Base {
        db,
        sealer: Sealer::new(key),
        faults,
        health: Health::default(),
        writing: Mutex::default(),
        synced: AtomicU64::new(0),
        _closing: closing,
    };
    check(&base, path, owner)?;
    let tail = read_tail(&base, path)?;
    let base = Arc::new(base);
    let log = RocksLog::start(base.clone(), tail);
    Ok(Opened {
        health: base.health.clone(),
        snapshots: RocksSnapshots::new(base, log.written()),
        log,
        closed: Closed(closed),
    })
}

/// What was acknowledged must be there; only the end, which was not, may be missing or in pieces.
fn open_db(path: &Path) -> Result<DB, Error> {
    let failed = |source| Error::Open {
        path: path.to_owned(),
        source,
    };
    let whole = options(DBRecoveryMode::TolerateCorruptedTailRecords);
    let damage = match DB::open_cf_descriptors(&whole, path, families()) {
        Err(error) if error.kind() == rocksdb::ErrorKind::Corruption => error,
        opened => return opened.map_err(failed),
    };
    let intact = options(DBRecoveryMode::PointInTime);
    // Looked at without changing anything, so that a log that is refused stays as it is.
    let torn = DB::open_cf_descriptors_read_only(&intact, path, families(), false)
        .is_ok_and(|db| torn::only_the_end_is_lost(&db, path).unwrap_or(false));
    if !torn {
        return Err(failed(damage));
    }
    tracing::warn!(path = %path.display(), %damage, "discarded an incomplete write at the end of the Raft log");
    DB::open_cf_descriptors(&intact, path, families()).map_err(failed)
}

/// RocksDB made small: a manager's log is a few megabytes and its tail is in memory anyway.
fn options(recovery: DBRecoveryMode) -> rocksdb::Options {
    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_wal_recovery_mode(recovery);
    options.set_max_total_wal_size(16 << 20);
    options.set_db_write_buffer_size(4 << 20);
    options.set_max_background_jobs(2);
    options.set_max_open_files(32);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_log_level(rocksdb::LogLevel::Warn);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_table_cache_num_shard_bits(0);
    options
}

fn families() -> [ColumnFamilyDescriptor; 4] {
    let cache = Cache::new_lru_cache(256 << 10);
    let family = |name: &str, buffer: usize| {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&cache);
        table.set_cache_index_and_filter_blocks(true);
        let mut family = rocksdb::Options::default();
        family.set_block_based_table_factory(&table);
        family.set_write_buffer_size(buffer);
        family.set_max_write_buffer_number(2);
        family.set_target_file_size_base(8 << 20);
        // Sealed bytes do not compress.
        family.set_compression_type(rocksdb::DBCompressionType::None);
        ColumnFamilyDescriptor::new(name, family)
    };
    [
        family("default", 64 << 10),
        family(cf::LOG, 2 << 20),
        family(cf::META, 256 << 10),
        family(cf::SNAPSHOT, 1 << 20),
    ]
}

fn check(base: &Base, path: &Path, wanted: RaftId) -> Result<(), Error> {
    let read = |source| Error::Read {
        path: path.to_owned(),
        source,
    };
    match base.get_raw(cf::META, meta::FORMAT).map_err(read)? {
        Some(found) if found == FORMAT => {}
        Some(found) => {
            return Err(Error::Format {
                path: path.to_owned(),
                found: String::from_utf8_lossy(&found).into_owned(),
            });
        }
        None => {
            // The owner's record comes with the format, in one write: a log has both or neither.
            let mut batch = rocksdb::WriteBatch::default();
            let owner = codec::encode(&wanted).map_err(|e| read(std::io::Error::other(e)))?;
            let owner = base.sealer.seal(cf::META, meta::OWNER, &owner).map_err(read)?;
            batch.put_cf(base.cf(cf::META).map_err(read)?, meta::FORMAT, FORMAT);
            batch.put_cf(base.cf(cf::META).map_err(read)?, meta::OWNER, owner);
            return base.write(batch, true).map_err(read);
        }
    }
    match base.get_meta::<RaftId>(meta::OWNER).map_err(read)? {
        Some(found) if found == wanted => Ok(()),
        Some(found) => Err(Error::Owner {
            path: path.to_owned(),
            found,
            wanted,
        }),
        None => Err(read(Unsealed::Damaged { table: cf::META }.into())),
    }
}

/// Reads back where the log stands and checks that its end hangs together.
fn read_tail(base: &Base, path: &Path) -> Result<Tail, Error> {
    let read = |source| Error::Read {
        path: path.to_owned(),
        source,
    };
    let purged = base.get_meta::<records::LogId>(meta::PURGED).map_err(read)?;
    let purged = purged.map(LogId::from);
    let vote = base.get_meta::<records::Vote>(meta::VOTE).map_err(read)?;
    let committed = base.get_meta::<records::LogId>(meta::COMMITTED).map_err(read)?;
    let mut tail = Tail::recovered(vote.map(Into::into), committed.map(Into::into), purged);
    let mut newest: Vec<Entry> = Vec::new();
    let entries = base
        .db
        .iterator_cf(base.cf(cf::LOG).map_err(read)?, IteratorMode::End);
    let mut bytes = 0;
    for item in entries.take(crate::tail::KEPT_ENTRIES) {
        if bytes > crate::tail::KEPT_BYTES {
            break;
        }
        let (key, record) = item.map_err(|e| read(std::io::Error::other(e)))?;
        let entry: Entry = base.open_entry(&key, &record).map_err(read)?;
        if purged.is_some_and(|purged| entry.log_id.index <= purged.index) {
            break;
        }
        if let Some(above) = newest.last()
            && above.log_id.index != entry.log_id.index + 1
        {
            return Err(Error::Hole {
                path: path.to_owned(),
                after: entry.log_id.index,
                expected: entry.log_id.index + 1,
            });
        }
        bytes += crate::tail::weight(&entry);
        newest.push(entry);
    }
    for entry in newest.into_iter().rev() {
        let (epoch, index) = (tail.epoch, entry.log_id.index);
        tail.push(entry);
        tail.flushed(epoch, index);
    }
    Ok(tail)
}

impl Base {
    pub fn cf(&self, name: &'static str) -> std::io::Result<&rocksdb::ColumnFamily> {
        self.db
            .cf_handle(name)
            .ok_or_else(|| std::io::Error::other(format!("the log has no table {name}")))
    }

    pub fn get_raw(&self, table: &'static str, key: &[u8]) -> std::io::Result<Option<Vec<u8>>> {
        self.db
            .get_cf(self.cf(table)?, key)
            .map_err(std::io::Error::other)
    }

    pub fn get_meta<T: DeserializeOwned>(&self, key: &[u8]) -> std::io::Result<Option<T>> {
        let Some(record) = self.get_raw(cf::META, key)? else {
            return Ok(None);
        };
        let plain = self.sealer.open(cf::META, key, &record)?;
        codec::decode(&plain).map(Some).map_err(std::io::Error::other)
    }

    pub fn open_entry(&self, key: &[u8], record: &[u8]) -> std::io::Result<Entry> {
        let plain = self.sealer.open(cf::LOG, key, record)?;
        let entry: records::Entry = codec::decode(&plain).map_err(std::io::Error::other)?;
        Ok(entry.into())
    }

    /// The only place that writes. An error is final: what reached the disk is unknown, so nothing may follow it.
    pub fn write(&self, mut batch: rocksdb::WriteBatch, sync: bool) -> std::io::Result<()> {
        let _alone = self.writing.lock();
        if let Some(first) = self.health.failed() {
            let why = format!("the log refuses writes since one failed: {first}");
            return Err(Failure { why, ..first }.into());
        }
        if batch.is_empty() && !sync {
            return Ok(());
        }
        let mut options = rocksdb::WriteOptions::default();
        options.set_sync(sync);
        if sync {
            torn::mark(&mut batch, self.synced.load(Ordering::Relaxed));
        }
        let written = if sync && self.faults.sync_fails() {
            Err(Failure {
                why: "injected failure of fsync".to_owned(),
                disk_full: false,
            })
        } else {
            let write = || self.db.write_opt(batch, &options).map_err(Failure::from);
            match sync {
                true => self.health.latency.measure(write),
                false => write(),
            }
        };
        if sync && written.is_ok() {
            // Nobody else writes meanwhile.
            self.synced
                .store(self.db.latest_sequence_number(), Ordering::Relaxed);
        }
        written.map_err(|error| {
            tracing::error!(%error, "write to the Raft log failed; refusing all further writes");
            self.health.fail(error.clone());
            error.into()
        })
    }
}
