//! Images that leave the disk without being asked to: looks, has `core/host::image_gc` decide, lets go, and tells why.

use super::ImagesService;
use super::service_claims::Note;
use crate::blocking::may_block;
use crate::clock;
use crate::config::Settings;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shoal_node_core_host::image_gc::{Disk, Held, Policy, Reason, doomed};
use shoal_node_drivers_images::{Digest, StoredImage};
use shoal_node_os::file::replace_unsynced;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Services and releases of one that are remembered.
const SERVICES_MAX: usize = 4096;
const RELEASES_MAX: usize = 64;
/// Seconds by which a name may be younger than the task that it was brought for; a younger one was given by a hand.
const NAMED_WITH: i64 = 2;

/// What services ran here, and which images were in use when. Nothing is lost with it but time.
pub(super) struct Releases {
    path: PathBuf,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    releases: BTreeMap<String, Vec<Release>>,
    /// When each image was last seen with a container, needed by the cluster, or asked for by a manager.
    seen: HashMap<String, i64>,
    /// The image that each service asked for last. One that was built here is no release.
    latest: HashMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Release {
    image: String,
    /// When it was brought for a task, and when a task last asked for it; seconds since the epoch.
    brought: i64,
    at: i64,
}

impl Releases {
    /// What cannot be read is forgotten.
    pub fn open(data_root: &Path) -> Releases {
        let path = data_root.join("images/releases.json");
        let read = std::fs::read(&path).ok();
        let releases = read
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default();
        let known = Known {
            releases,
            ..Known::default()
        };
        Releases {
            path,
            known: Mutex::new(known),
        }
    }

    /// A task of a service has its image; `brought` says that it came for this task. What a hand had brought is no release.
    pub fn note(&self, service: &str, image: &str, brought: bool, now: i64) {
        let mut known = self.known.lock();
        if !known.releases.contains_key(service) && known.releases.len() >= SERVICES_MAX {
            return;
        }
        if known.latest.len() >= SERVICES_MAX {
            known.latest.clear();
        }
        known.latest.insert(service.to_owned(), image.to_owned());
        let mut all = known.releases.values().flatten();
        let same = all.find(|release| release.image == image);
        let first = match brought {
            true => Some(now),
            false => same.map(|release| release.brought),
        };
        let Some(first) = first else { return };
        let releases = known.releases.entry(service.to_owned()).or_default();
        // The same again is only a matter of time, and no task shall wait for the disk for that.
        if let Some(last) = releases.last_mut().filter(|last| last.image == image)
            && last.brought == first
        {
            last.at = now;
            return;
        }
        releases.retain(|release| release.image != image);
        releases.push(Release {
            image: image.to_owned(),
            brought: first,
            at: now,
        });
        if releases.len() > RELEASES_MAX {
            releases.remove(0);
        }
        self.save(&known);
    }

    pub fn saw<'a>(&self, images: impl Iterator<Item = &'a str>, now: i64) {
        let images = images.map(|id| (id.to_owned(), now));
        self.known.lock().seen.extend(images);
    }

    /// The ids of the images that a service has used here, the latest last.
    pub fn images(&self, service: &str) -> Vec<Digest> {
        let known = self.known.lock();
        let releases = known.releases.get(service).into_iter().flatten();
        let ids = releases
            .map(|release| &release.image)
            .chain(known.latest.get(service));
        ids.filter_map(|id| Digest::parse(id).ok()).collect()
    }

    fn save(&self, known: &Known) {
        let written = serde_json::to_vec(&known.releases)
            .map_err(std::io::Error::other)
            .and_then(|text| replace_unsynced(&self.path, &text, 0o644));
        if let Err(error) = written {
            tracing::debug!("could not save the image history of services: {error}");
        }
    }

    /// Forgets what is not here any more.
    fn sweep(&self, stored: &[StoredImage]) {
        let here = |id: &str| stored.iter().any(|image| image.ids.iter().any(|own| own == id));
        let mut known = self.known.lock();
        let before: usize = known.releases.values().map(Vec::len).sum();
        for releases in known.releases.values_mut() {
            releases.retain(|release| here(&release.image));
        }
        known.releases.retain(|_, releases| !releases.is_empty());
        known.seen.retain(|image, _| here(image));
        if known.releases.values().map(Vec::len).sum::<usize>() != before {
            self.save(&known);
        }
    }
}

impl ImagesService {
    /// Looks after the disk until it is dropped.
    pub(crate) fn collect_images(&self, settings: Settings) -> Collecting {
        let this = self.clone();
        let task = shoal_node_spawn::spawn(async move {
            loop {
                let _ = tokio::time::timeout(settings.get().images.every, this.arrivals.notified()).await;
                let policy = settings.get().images.policy;
                may_block(this.collect_once(&policy)).await;
            }
        });
        Collecting(Arc::new(task.abort_handle()))
    }

    async fn collect_once(&self, policy: &Policy) {
        let mut claimed = self.claimed();
        if claimed.is_empty() && !policy.has_limits() {
            return self.releases.known.lock().seen.clear();
        }
        let disk = match self.store.disk_space() {
            Ok(space) => Disk {
                total: space.total,
                used: space.used,
            },
            Err(error) => return tracing::warn!("could not read disk usage: {error}"),
        };
        let (stored, in_use, now) = (
            self.store.stored_images(),
            self.in_use(),
            clock::now().0 / 1_000_000_000,
        );
        self.releases.sweep(&stored);
        let mut used: HashSet<String> = in_use.into_iter().map(|user| user.image).collect();
        let listed = self.store.list();
        let choose = |used: &HashSet<String>, claimed: &HashMap<String, Note>| -> Vec<(String, Reason)> {
            self.releases.saw(used.iter().map(String::as_str), now);
            let mut known = self.releases.known.lock();
            // After a restart, the last use is unknown.
            for id in claimed.keys() {
                known.seen.entry(id.clone()).or_insert(now);
            }
            // Removing the base of an image that stays would free nothing, and the next build would need its registry.
            let in_use = listed.iter().filter(|image| used.contains(&image.id));
            let used_layers: HashSet<&Digest> = in_use.flat_map(|image| &image.layers).collect();
            let used_bases: HashSet<&str> = listed
                .iter()
                .filter(|image| claimed.get(&image.id).is_some_and(|note| note.claim().is_base))
                .filter(|image| image.layers.last().is_some_and(|top| used_layers.contains(top)))
                .map(|image| image.id.as_str())
                .collect();
            let held: Vec<Held> = stored
                .iter()
                .map(|image| Held {
                    // Another platform's image is a user's.
                    claim: claimed
                        .get(&image.id)
                        .filter(|_| image.ids.len() == 1)
                        .map(Note::claim),
                    ..held(image, &known, |id| used.contains(id) || used_bases.contains(id))
                })
                .collect();
            let gone = doomed(policy, disk, now, &held).into_iter();
            gone.map(|(id, why)| (id.to_owned(), why)).collect()
        };
        // A manager is asked only when something would be removed.
        if choose(&used, &claimed).is_empty() {
            return;
        }
        let needed = self.query_needed().await;
        used.extend(needed.images);
        claimed = match needed.is_complete {
            true => self.claimed(),
            false => HashMap::new(),
        };
        for (id, why) in choose(&used, &claimed) {
            if let Some(image) = stored.iter().find(|image| image.id == id) {
                let is_by_claim = why == Reason::Obsolete || (why == Reason::DiskFull && policy.high == 0);
                self.remove_doomed(image, why, is_by_claim, now).await;
            }
        }
    }

    /// A container, a user or a deploy may have come for the image since it was chosen.
    async fn remove_doomed(&self, stored: &StoredImage, why: Reason, is_by_claim: bool, chosen_at: i64) {
        let id = &stored.id;
        let Ok(image) = self.find(id) else { return };
        let seen = self.releases.known.lock().seen.get(id).copied();
        let deleted = match is_by_claim {
            true if seen > Some(chosen_at) || !self.service_claims.owns(id) => return,
            true => {
                self.store
                    .remove_obsolete(id, stored.own_tag_at, &self.in_use())
                    .await
            }
            false => self.store.remove_unused(id, &self.in_use()).await,
        };
        match deleted {
            Ok(deleted) if deleted.is_empty() => {}
            Ok(deleted) => {
                tracing::info!(image = %id, reason = why.as_str(), "removed an unused image");
                for item in deleted {
                    self.told(item, &image, &stored.ids, Some(why.as_str()));
                }
            }
            Err(error) => tracing::debug!(image = %id, "could not remove an unused image: {error}"),
        }
    }
}

fn held<'a>(image: &'a StoredImage, known: &'a Known, in_use: impl Fn(&str) -> bool) -> Held<'a> {
    let own = |id: &str| image.ids.iter().any(|own| own == id);
    let mut last = image.named;
    let mut releases = Vec::new();
    let mut by_hand = false;
    for (service, list) in &known.releases {
        for release in list.iter().filter(|release| own(&release.image)) {
            by_hand |= image.named > release.brought + NAMED_WITH;
            last = last.max(release.at);
            releases.push((service.as_str(), release.at));
        }
    }
    if by_hand {
        releases.clear();
    }
    let seen = image.ids.iter().filter_map(|id| known.seen.get(id));
    Held {
        id: &image.id,
        bytes: image.bytes,
        in_use: image.ids.iter().any(|id| in_use(id)),
        last: seen.copied().fold(last, i64::max),
        releases,
        own_tag_at: image.own_tag_at,
        claim: None,
    }
}

/// Ends with the last one.
#[derive(Clone)]
pub(crate) struct Collecting(Arc<tokio::task::AbortHandle>);

impl Drop for Collecting {
    fn drop(&mut self) {
        if Arc::strong_count(&self.0) == 1 {
            self.0.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_hand_brought_is_no_release() {
        let folder = tempfile::tempdir().expect("dir");
        std::fs::create_dir(folder.path().join("images")).expect("dir");
        let noted = Releases::open(folder.path());
        noted.note("web", "sha256:hand", false, 10);
        noted.note("web", "sha256:one", true, 20);
        // Another service runs what came for the first.
        noted.note("api", "sha256:one", false, 30);
        let again = Releases::open(folder.path());
        let known = again.known.lock();
        let image = |id: &str, named| StoredImage {
            id: id.to_owned(),
            ids: vec![id.to_owned()],
            bytes: 1,
            named,
            own_tag_at: None,
        };
        let releases = |id: &str, named| {
            let image = image(id, named);
            let held = held(&image, &known, |_| false);
            let mut names: Vec<String> = held
                .releases
                .iter()
                .map(|(name, at)| format!("{name} {at}"))
                .collect();
            names.sort();
            names.join(", ")
        };
        assert_eq!(releases("sha256:hand", 5), "");
        assert_eq!(releases("sha256:one", 21), "api 30, web 20");
        // Tagged or pulled by a hand since.
        assert_eq!(releases("sha256:one", 40), "");
    }
}
