//! The build cache on the disk: what there is, and what may go.

use std::sync::atomic::Ordering;
use std::time::Duration;

use shoal_api_backend::PruneBuildCache;
use shoal_api_types::build::{BuildCache, BuildCachePruneReport};
use shoal_api_types::{Filters, Timestamp, durations, filters};

use crate::builder::Builder;
use crate::clock::now_unix;
use crate::error::{Error, Result};

/// After a build, and for some builds at once.
const COLLECT_AFTER: Duration = Duration::from_secs(1);
const STEP: &str = "regular";
const CACHE_MOUNT: &str = "exec.cachemount";
/// What took long to make is kept as if it had been used so much later, a day at most.
const WORTH_FACTOR: i64 = 60;
const WORTH_MAX: i64 = 24 * 3600;
/// Of the steps that no image has. Each takes some KiB of memory, and the limits of space would admit a million small ones.
const STEPS_MAX: usize = 4096;

/// One thing that the builder keeps.
#[derive(Debug, Clone, Default)]
struct Item {
    cache: BuildCache,
    last_used: i64,
    seconds: u64,
}

impl Item {
    fn is_step_without_image(&self) -> bool {
        self.cache.kind == STEP && !self.cache.shared
    }

    /// The item with the lowest is removed first.
    fn worth(&self) -> i64 {
        let bonus = signed(self.seconds).saturating_mul(WORTH_FACTOR).min(WORTH_MAX);
        self.last_used.saturating_add(bonus)
    }
}

impl Builder {
    /// All that is kept.
    pub async fn usage(&self) -> Result<Vec<BuildCache>> {
        Ok(self.items().await?.into_iter().map(|item| item.cache).collect())
    }

    async fn items(&self) -> Result<Vec<Item>> {
        let records = self.inner.cache.records();
        let held = self.inner.images.held();
        let shared: std::collections::HashSet<&str> = held
            .iter()
            .filter(|held| held.shared)
            .map(|held| held.owner.as_str())
            .collect();
        let by_layer: std::collections::HashMap<_, _> = records
            .iter()
            .map(|record| (record.chain.clone(), record.key.digest.clone()))
            .collect();
        let digits = |key: &str| key.trim_start_matches("sha256:").to_owned();
        let steps = records.iter().map(|record| {
            let id = digits(&record.key.digest);
            let parent = record.parent.as_ref().and_then(|parent| by_layer.get(parent));
            Item {
                last_used: record.last_used,
                seconds: record.seconds,
                cache: BuildCache {
                    shared: shared.contains(format!("step-{id}").as_str()),
                    id,
                    parents: parent.map(|parent| vec![digits(parent)]).into(),
                    kind: STEP.into(),
                    description: record.name.clone(),
                    in_use: false,
                    size: signed(record.bytes),
                    created_at: time(record.created_unix),
                    last_used_at: Some(time(record.last_used)),
                    usage_count: signed(record.uses),
                },
            }
        });
        let mut items: Vec<Item> = steps.collect();
        let mounts = self.inner.mounts.clone();
        let mounts = crate::blocking(move || Ok(mounts.kept())).await?;
        items.extend(mounts.into_iter().map(|mount| Item {
            last_used: mount.about.last_used,
            seconds: 0,
            cache: BuildCache {
                id: mount.name,
                kind: CACHE_MOUNT.into(),
                description: format!("cache mount {}", mount.about.id),
                in_use: mount.in_use,
                size: signed(mount.bytes),
                created_at: time(mount.about.created),
                last_used_at: Some(time(mount.about.last_used)),
                usage_count: signed(mount.about.uses),
                ..BuildCache::default()
            },
        }));
        let sources = self.inner.sources.list().into_iter();
        items.extend(sources.map(|(id, about, usage, in_use)| Item {
            last_used: usage.last_used,
            seconds: 0,
            cache: BuildCache {
                id,
                kind: about.kind,
                description: about.description,
                in_use,
                size: signed(about.bytes),
                created_at: time(usage.created),
                last_used_at: Some(time(usage.last_used)),
                usage_count: signed(usage.uses),
                ..BuildCache::default()
            },
        }));
        Ok(items)
    }

    /// Removes what the options say, the longest unused first.
    pub async fn prune(&self, options: &PruneBuildCache) -> Result<BuildCachePruneReport> {
        self.prune_among(self.items().await?, options).await
    }

    async fn prune_among(
        &self,
        items: Vec<Item>,
        options: &PruneBuildCache,
    ) -> Result<BuildCachePruneReport> {
        let free = rustix::fs::statvfs(&self.inner.config.directory)
            .map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let chosen = chosen(items, options, now_unix(), signed(free))?;
        let (steps, others): (Vec<Item>, Vec<Item>) =
            chosen.into_iter().partition(|item| item.cache.kind == STEP);
        let keys: Vec<String> = steps
            .iter()
            .map(|item| format!("sha256:{}", item.cache.id))
            .collect();
        let mut report = BuildCachePruneReport::default();
        if !keys.is_empty() {
            report.space_reclaimed = self.inner.cache.remove(&keys).await?;
        }
        let inner = self.inner.clone();
        let gone = crate::blocking(move || {
            Ok(others
                .into_iter()
                .filter(|item| match item.cache.kind.as_str() {
                    CACHE_MOUNT => inner.mounts.remove(&item.cache.id),
                    _ => inner.sources.remove(&item.cache.id),
                })
                .collect::<Vec<_>>())
        });
        let gone = gone.await?;
        report.space_reclaimed += gone
            .iter()
            .map(|item| item.cache.size.unsigned_abs())
            .sum::<u64>();
        let ids = steps.into_iter().chain(gone).map(|item| item.cache.id);
        report.caches_deleted = ids.collect();
        Ok(report)
    }

    /// Keeps the cache within its space, a moment after a build or the removal of an image, whose layers may stay for the cache.
    pub fn collect_soon(&self) {
        let Some(space) = self.inner.config.space else {
            return;
        };
        if self.inner.is_collecting.swap(true, Ordering::SeqCst) {
            return;
        }
        let builder = self.clone();
        shoal_node_spawn::spawn(async move {
            tokio::time::sleep(COLLECT_AFTER).await;
            builder.inner.is_collecting.store(false, Ordering::SeqCst);
            if space.max_mount > 0 {
                let mounts = builder.inner.mounts.clone();
                let _ = shoal_node_spawn::spawn_blocking(move || mounts.remove_larger(space.max_mount)).await;
            }
            let options = PruneBuildCache {
                reserved_space: signed(space.reserved),
                max_used_space: signed(space.max_used),
                min_free_space: signed(space.min_free),
                ..PruneBuildCache::default()
            };
            if let Err(error) = builder.shrink(&options).await {
                tracing::warn!(%error, "could not prune the build cache to its size limit");
            }
        });
    }

    /// The limits are for bytes on the disk. A step's share of those is an estimate, so they are measured again after each pass.
    async fn shrink(&self, options: &PruneBuildCache) -> Result<()> {
        loop {
            let mut items = self.items().await?;
            let surplus = surplus_steps(&items);
            if !surplus.is_empty() {
                self.prune_among(surplus, &PruneBuildCache::default()).await?;
                items = self.items().await?;
            }
            share_out(&mut items, self.inner.images.held_disk_size());
            if self.prune_among(items, options).await?.caches_deleted.is_empty() {
                return Ok(());
            }
        }
    }
}

fn surplus_steps(items: &[Item]) -> Vec<Item> {
    let mut steps: Vec<&Item> = items.iter().filter(|item| item.is_step_without_image()).collect();
    steps.sort_by_key(|item| item.worth());
    steps.truncate(steps.len().saturating_sub(STEPS_MAX));
    steps.into_iter().cloned().collect()
}

/// Sets the sizes of the steps that no image has to their shares of `bytes`. That includes their archives, and layers below them
/// that nothing else keeps.
fn share_out(items: &mut [Item], bytes: u64) {
    let is_own = Item::is_step_without_image;
    let weight = |item: &Item| i128::from(item.cache.size.max(1));
    let total: i128 = items.iter().filter(|item| is_own(item)).map(weight).sum();
    for item in items.iter_mut().filter(|item| is_own(item)) {
        item.cache.size = i64::try_from(weight(item) * i128::from(bytes) / total).unwrap_or(i64::MAX);
    }
}

/// Without bounds of space all that the filters admit goes; else only as much as has to.
fn chosen(items: Vec<Item>, options: &PruneBuildCache, now: i64, free: i64) -> Result<Vec<Item>> {
    let wanted = Wanted::read(&options.filters)?;
    let bytes = |item: &Item| if item.cache.shared { 0 } else { item.cache.size };
    let mut total: i64 = items.iter().map(bytes).sum();
    let may_go = |item: &Item| {
        !item.cache.in_use
            && (options.all || !item.cache.shared)
            && wanted.admits(item, &options.filters, now)
    };
    let mut items: Vec<Item> = items.into_iter().filter(may_go).collect();
    let (reserved, max, min_free) = (
        options.reserved_space,
        options.max_used_space,
        options.min_free_space,
    );
    if reserved <= 0 && max <= 0 && min_free <= 0 {
        return Ok(items);
    }
    items.sort_by_key(Item::worth);
    let mut freed = 0;
    let mut gone = Vec::new();
    for item in items {
        let too_much = match (max, min_free) {
            (..=0, ..=0) => true,
            _ => (max > 0 && total > max) || (min_free > 0 && free.saturating_add(freed) < min_free),
        };
        if total <= reserved || !too_much {
            break;
        }
        let own = bytes(&item);
        total -= own;
        freed += own;
        gone.push(item);
    }
    Ok(gone)
}

struct Wanted {
    /// Not used since, in Unix seconds before now.
    unused: Option<i64>,
    flags: Vec<(&'static str, bool)>,
}

impl Wanted {
    fn read(filters: &Filters) -> Result<Wanted> {
        // Checked here, since BuildKit clients prune over gRPC.
        filters.check(filters::BUILD_CACHE).map_err(Error::invalid)?;
        let given = filters.get("until").chain(filters.get("unused-for")).next();
        let unused = given.map(|text| {
            let invalid = || {
                Error::invalid(format!(
                    "\"until\" filter expects a duration (e.g., '24h'): {text:?}"
                ))
            };
            let unused = durations::parse(text.trim()).ok_or_else(invalid)?;
            Ok::<_, Error>(signed(unused.as_secs()))
        });
        let mut flags = Vec::new();
        for key in ["inuse", "shared", "private", "mutable", "immutable"] {
            let invalid = |value| Error::invalid(format!("invalid filter '{key}=[{value}]'"));
            if let Some(flag) = filters.get_bool(key).map_err(invalid)? {
                flags.push((key, flag));
            }
        }
        Ok(Wanted {
            unused: unused.transpose()?,
            flags,
        })
    }

    fn admits(&self, item: &Item, filters: &Filters, now: i64) -> bool {
        let cache = &item.cache;
        let flag = |key: &str| match key {
            "inuse" => cache.in_use,
            "shared" => cache.shared,
            "private" => !cache.shared,
            "mutable" => cache.kind == CACHE_MOUNT,
            _ => cache.kind != CACHE_MOUNT,
        };
        // `docker system prune` passes all its filters on. Nothing here has a label.
        !filters.contains("label")
            && self
                .unused
                .is_none_or(|unused| now.saturating_sub(item.last_used) >= unused)
            && self.flags.iter().all(|(key, wanted)| flag(key) == *wanted)
            && filters.matches_prefix("id", &cache.id)
            && filters.matches("type", &cache.kind)
            && filters.matches("description", &cache.description)
            && ["parent", "parents"].iter().all(|key| {
                !filters.contains(key) || cache.parents.iter().any(|parent| filters.matches(key, parent))
            })
    }
}

fn time(unix: i64) -> Timestamp {
    Timestamp::from_unix_nanos(i128::from(unix) * 1_000_000_000)
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(id: &str, size: i64, last_used: i64) -> Item {
        Item {
            cache: BuildCache {
                id: id.into(),
                kind: STEP.into(),
                size,
                ..BuildCache::default()
            },
            last_used,
            ..Item::default()
        }
    }

    fn ids(items: Vec<Item>, options: &PruneBuildCache) -> Vec<String> {
        let chosen = chosen(items, options, 1000, 50).expect("valid options");
        chosen.into_iter().map(|item| item.cache.id).collect()
    }

    #[test]
    fn what_was_unused_longest_goes_first_and_only_as_much_as_has_to() {
        let all = || {
            vec![
                item("new", 10, 900),
                item("old", 10, 100),
                item("middle", 10, 500),
            ]
        };
        let options = PruneBuildCache::default();
        assert_eq!(ids(all(), &options).len(), 3);
        let keep = |reserved_space| PruneBuildCache {
            reserved_space,
            ..PruneBuildCache::default()
        };
        assert_eq!(ids(all(), &keep(20)), ["old"]);
        assert!(ids(all(), &keep(30)).is_empty());
        let bounded = PruneBuildCache {
            max_used_space: 15,
            ..PruneBuildCache::default()
        };
        assert_eq!(ids(all(), &bounded), ["old", "middle"]);
        let free = PruneBuildCache {
            min_free_space: 55,
            ..PruneBuildCache::default()
        };
        assert_eq!(ids(all(), &free), ["old"]);
        let mut costly = item("old", 10, 100);
        costly.seconds = 600;
        let items = vec![item("middle", 10, 500), costly];
        assert_eq!(ids(items, &keep(10)), ["middle"], "it took long to make");
    }

    #[test]
    fn the_limit_is_for_what_the_steps_take_on_the_disk() {
        let mut items = vec![item("old", 10, 100), item("new", 30, 900), item("shared", 50, 1)];
        items[2].cache.shared = true;
        let options = PruneBuildCache {
            max_used_space: 70,
            ..PruneBuildCache::default()
        };
        assert!(ids(items.clone(), &options).is_empty());
        share_out(&mut items, 80);
        assert_eq!(ids(items, &options), ["old"]);
    }

    #[test]
    fn the_number_of_small_steps_is_limited() {
        let mut items = vec![item("shared", 1, 1), item("mount", 1, 1)];
        items[0].cache.shared = true;
        items[1].cache.kind = CACHE_MOUNT.into();
        items.extend(vec![item("new", 1, 900); STEPS_MAX]);
        assert!(surplus_steps(&items).is_empty());
        items.push(item("old", 1, 100));
        assert_eq!(ids(surplus_steps(&items), &PruneBuildCache::default()), ["old"]);
    }

    #[test]
    fn filters_and_use_protect() {
        let mut used = item("used", 10, 100);
        used.cache.in_use = true;
        let mut shared = item("shared", 10, 100);
        shared.cache.shared = true;
        let items = || {
            vec![
                used.clone(),
                shared.clone(),
                item("a", 10, 990),
                item("b", 10, 100),
            ]
        };
        let mut options = PruneBuildCache::default();
        assert_eq!(ids(items(), &options), ["a", "b"]);
        options.filters.add("until", "1m");
        assert_eq!(ids(items(), &options), ["b"]);
        options.all = true;
        assert_eq!(ids(items(), &options), ["shared", "b"]);
        options.filters.add("nonsense", "x");
        assert!(chosen(items(), &options, 1000, 50).is_err());
    }
}
