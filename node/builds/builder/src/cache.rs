//! Steps that were run: their keys and layers, durable.
//!
//! ```text
//! DIR/<key>.json          what a step was made of, and its layer
//! store's holds/step-…    keeps that layer without an image
//! ```
//! A record is written when its step ends, and survives the daemon's death. Its layer is held a moment later, several at a time:
//! until then this process keeps it, so that no build waits for the disk.

pub(crate) mod export;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod index;
pub(crate) mod peers;

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shoal_node_core_build::{Key, Step, explain};
use shoal_node_drivers_images::{Digest, Images, Sealed};
use shoal_node_os::file;

use crate::clock::now_unix;
use crate::error::{Error, Result};
use crate::flights::Made;

/// Raised when an older version could not read what this one writes.
const FORMAT: u32 = 1;
const RECORD_BYTES_MAX: u64 = 4 << 20;
/// Layers that become ready within this time are held together.
const GATHER: Duration = Duration::from_millis(300);
/// Earlier steps of one place in a Dockerfile that a new one is compared with.
const EARLIER_MAX: usize = 8;
/// More reasons than these explain nothing.
const REASONS_MAX: usize = 4;
const OWNER: &str = "step-";
/// Of use is noted on the disk this often at most.
const NOTED_EVERY: i64 = 3600;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    format: u32,
    pub key: Key,
    /// The layers below it.
    pub parent: Option<Digest>,
    pub chain: Digest,
    pub diff_id: Digest,
    /// RFC 3339.
    pub created: String,
    /// `[stage 2/3] RUN make`.
    pub name: String,
    place: String,
    pub bytes: u64,
    /// Unix seconds.
    pub created_unix: i64,
    pub last_used: i64,
    pub uses: u64,
    /// How long it took.
    pub seconds: u64,
}

pub(crate) struct Cache {
    directory: PathBuf,
    images: Images,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    records: HashMap<String, Record>,
    /// Keys by place, newest last.
    places: HashMap<String, VecDeque<String>>,
    /// Layers that are not held yet, by key.
    pending: HashMap<String, Sealed>,
    is_holding: bool,
}

impl State {
    fn insert(&mut self, record: Record) {
        let earlier = self.places.entry(record.place.clone()).or_default();
        earlier.retain(|key| *key != record.key.digest);
        earlier.push_back(record.key.digest.clone());
        if earlier.len() > EARLIER_MAX {
            earlier.pop_front();
        }
        self.records.insert(record.key.digest.clone(), record);
    }

    fn remove(&mut self, key: &str) -> Option<Record> {
        self.pending.remove(key);
        let record = self.records.remove(key)?;
        if let Some(earlier) = self.places.get_mut(&record.place) {
            earlier.retain(|other| other != key);
            if earlier.is_empty() {
                self.places.remove(&record.place);
            }
        }
        Some(record)
    }
}

impl Cache {
    pub fn open(directory: PathBuf, images: Images) -> std::io::Result<Arc<Cache>> {
        fs::create_dir_all(&directory)?;
        let mut records = Vec::new();
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            let text = file::read(&path, RECORD_BYTES_MAX).ok().flatten();
            let record = text.and_then(|text| serde_json::from_slice::<Record>(&text).ok());
            match record {
                Some(record) if record.format == FORMAT && images.sealed(&record.chain).is_some() => {
                    records.push(record);
                }
                _ => file::remove(&path)?,
            }
        }
        records.sort_by_key(|record| record.last_used);
        let mut state = State::default();
        let held: HashSet<String> = images.held().into_iter().map(|held| held.owner).collect();
        for record in records {
            if !held.contains(&owner(&record.key.digest))
                && let Some(layer) = images.sealed(&record.chain)
            {
                state.pending.insert(record.key.digest.clone(), layer);
            }
            state.insert(record);
        }
        let known: HashSet<String> = state.records.keys().map(|key| owner(key)).collect();
        let orphans: Vec<String> = held
            .into_iter()
            .filter(|held| held.starts_with(OWNER) && !known.contains(held))
            .collect();
        let cache = Arc::new(Cache {
            directory,
            images,
            state: Mutex::new(state),
        });
        cache.hold_soon();
        if !orphans.is_empty() {
            let images = cache.images.clone();
            shoal_node_spawn::spawn(async move {
                if let Err(error) = images.let_go(&orphans).await {
                    tracing::warn!(%error, "could not release build cache layers");
                }
            });
        }
        Ok(cache)
    }

    /// The layer of a step with this key, if it is still here.
    pub fn find(&self, key: &str) -> Option<Made> {
        let mut state = self.state.lock();
        let record = state.records.get_mut(key)?;
        let Some(layer) = self.images.sealed(&record.chain) else {
            state.remove(key);
            drop(state);
            let _ = file::remove(&self.path(key));
            return None;
        };
        let now = now_unix();
        let note = now - record.last_used > NOTED_EVERY;
        record.last_used = now;
        record.uses += 1;
        let made = Made {
            layer,
            created: record.created.clone(),
        };
        let record = note.then(|| record.clone());
        drop(state);
        if let Some(record) = record {
            self.write(&record);
        }
        Some(made)
    }

    /// Remembers a step that was run, or whose layer came from elsewhere.
    pub fn add(self: &Arc<Self>, step: &Step, key: Key, parent: Option<Digest>, made: &Made, took: Duration) {
        let now = now_unix();
        let record = Record {
            format: FORMAT,
            parent,
            chain: made.layer.chain.clone(),
            diff_id: made.layer.diff_id.clone(),
            created: made.created.clone(),
            name: step.name.clone(),
            place: step.place.clone(),
            bytes: made.layer.size,
            created_unix: now,
            last_used: now,
            uses: 1,
            seconds: took.as_secs(),
            key,
        };
        self.write(&record);
        {
            let mut state = self.state.lock();
            state
                .pending
                .insert(record.key.digest.clone(), made.layer.clone());
            state.insert(record);
        }
        self.hold_soon();
    }

    /// Why an instruction that was run before runs again: compared with the time when things were most alike.
    pub fn explain(&self, step: &Step, key: &Key) -> Vec<String> {
        let state = self.state.lock();
        let earlier = state.places.get(&step.place).into_iter().flatten();
        let alike = earlier
            .filter_map(|key| state.records.get(key))
            .filter(|record| record.name == step.name);
        let reasons = alike.rev().map(|record| explain(key, &record.key));
        let reasons = reasons.filter(|reasons| (1..=REASONS_MAX).contains(&reasons.len()));
        reasons.min_by_key(Vec::len).unwrap_or_default()
    }

    pub fn records(&self) -> Vec<Record> {
        self.state.lock().records.values().cloned().collect()
    }

    /// Forgets steps; layers that nothing else keeps go. Returns the bytes that were freed.
    pub async fn remove(&self, keys: &[String]) -> Result<u64> {
        {
            let mut state = self.state.lock();
            for key in keys {
                state.remove(key);
            }
        }
        for key in keys {
            file::remove(&self.path(key)).map_err(|e| Error::io("remove a build cache record", e))?;
        }
        let owners: Vec<String> = keys.iter().map(|key| owner(key)).collect();
        self.images.let_go(&owners).await.map_err(crate::error::of_images)
    }

    fn path(&self, key: &str) -> PathBuf {
        record_path(&self.directory, key)
    }

    fn write(&self, record: &Record) {
        let path = self.path(&record.key.digest);
        let written = serde_json::to_vec(record).map_err(std::io::Error::other);
        if let Err(error) = written.and_then(|text| file::replace_unsynced(&path, &text, 0o600)) {
            tracing::warn!(path = %path.display(), %error, "could not save a build step in the cache");
        }
    }

    fn hold_soon(self: &Arc<Self>) {
        {
            let mut state = self.state.lock();
            if state.pending.is_empty() || std::mem::replace(&mut state.is_holding, true) {
                return;
            }
        }
        let cache = self.clone();
        shoal_node_spawn::spawn(async move {
            tokio::time::sleep(GATHER).await;
            loop {
                let next = {
                    let mut state = cache.state.lock();
                    let next = state
                        .pending
                        .iter()
                        .next()
                        .map(|(key, layer)| (key.clone(), layer.clone()));
                    state.is_holding = next.is_some();
                    next
                };
                let Some((key, layer)) = next else { return };
                let held = cache
                    .images
                    .hold(&owner(&key), std::slice::from_ref(&layer.chain))
                    .await;
                if let Err(error) = held {
                    tracing::warn!(%error, "could not retain a build cache layer");
                }
                let forgotten = {
                    let mut state = cache.state.lock();
                    state.pending.remove(&key);
                    !state.records.contains_key(&key)
                };
                if forgotten {
                    // Removed meanwhile.
                    let _ = cache.images.let_go(&[owner(&key)]).await;
                }
            }
        });
    }
}

fn digits(key: &str) -> &str {
    key.trim_start_matches("sha256:")
}

fn owner(key: &str) -> String {
    format!("{OWNER}{}", digits(key))
}

fn record_path(directory: &Path, key: &str) -> PathBuf {
    directory.join(format!("{}.json", digits(key)))
}
