//! What is asked of images.

use super::filters::{by_reference, excluded};
use super::manifests::target;
use super::{ImagesService, error, find_for};
use crate::error::{Result, conflict, invalid};
use crate::metrics::METRICS;
use crate::state::View;
use async_trait::async_trait;
use shoal_api_backend as api;
use shoal_api_backend::{BoxStream, Bytes, ImportImage, ListImages, PullImage, RemoveImage};
use shoal_api_types::auth::AuthConfig;
use shoal_api_types::container::DriverData;
use shoal_api_types::image::*;
use shoal_api_types::message::JsonMessage;
use shoal_api_types::{Dict, Filters, Slice, Timestamp};
use shoal_node_drivers_images::{Deleted, Image, InUse};
use std::path::Path;

impl ImagesService {
    /// Which containers use which images.
    pub fn in_use(&self) -> Vec<InUse> {
        let user = |view: &View, image: &str| InUse {
            container: view.record.id.clone(),
            image: image.into(),
            running: view.phase().counts_as_running(),
        };
        // Its own image, and those that it has mounted.
        let all = |view: &View| {
            let mounted = view.record.mounts.iter().map(|m| m.image.as_str());
            let images = mounted
                .filter(|i| !i.is_empty())
                .chain([view.record.image_id.as_str()]);
            images.map(|image| user(view, image)).collect::<Vec<_>>()
        };
        self.registry
            .all()
            .iter()
            .map(|h| h.view())
            .filter(|v| !v.gone)
            .flat_map(|v| all(&v))
            .collect()
    }

    pub(crate) fn summaries(&self, options: &ListImages) -> Result<Vec<ImageSummary>> {
        let (filters, shared, manifests) = (&options.filters, options.shared_size, options.manifests);
        let bad = |v: String| invalid(format!("invalid filter 'dangling=[{v}]'"));
        let dangling = filters.get_bool("dangling").map_err(bad)?;
        let created = |key: &str| -> Result<Vec<i128>> {
            filters
                .get(key)
                .map(|name| self.find(name).map(|i| i.created_nanos))
                .collect()
        };
        let (before, since) = (
            created("before")?.into_iter().min(),
            created("since")?.into_iter().max(),
        );
        let until = crate::filters::earliest_until(filters)?.map(|t| i128::from(t.0));
        let in_use = self.in_use();
        let parents = self.store.parents();
        let mut out = Vec::new();
        for image in self.store.list() {
            let label = |key: &str| image.config.config.labels.get(key).map(String::as_str);
            let named = !image.repo_tags.is_empty() || !image.repo_digests.is_empty();
            let is_parent = parents.contains(&image.id);
            let shown = match dangling {
                Some(true) => image.repo_tags.is_empty() && !is_parent,
                Some(false) => named,
                None => named || !is_parent || options.all,
            };
            let passes = shown
                && before.is_none_or(|t| image.created_nanos < t)
                && since.is_none_or(|t| image.created_nanos > t)
                && until.is_none_or(|t| image.created_nanos < t)
                && filters.matches_labels("label", label)
                && !excluded(filters, label);
            let tags = by_reference(&image.repo_tags, filters);
            let digests = by_reference(&image.repo_digests, filters);
            if !passes || (filters.contains("reference") && tags.is_empty() && digests.is_empty()) {
                continue;
            }
            let platforms = self.store.platforms(&image);
            let containers = in_use.iter().filter(|u| platforms.contains(&u.image)).count();
            let listed = manifests.then(|| self.manifests(&image, &in_use));
            // Clients show `Size` as the sum of the manifests' totals, which include the compressed blobs.
            let size = match &listed {
                Some(listed) => listed
                    .iter()
                    .fold(0, |sum: i64, one| sum.saturating_add(one.size.total)),
                None => signed(self.store.unpacked_size(&platforms)),
            };
            out.push(ImageSummary {
                containers: i64::try_from(containers).unwrap_or(i64::MAX),
                created: image.created_unix,
                id: image.id.clone(),
                parent_id: image.parent.clone().unwrap_or_default(),
                labels: image.config.config.labels.clone(),
                repo_digests: digests,
                repo_tags: tags,
                shared_size: if shared {
                    signed(self.store.shared_size(&platforms))
                } else {
                    -1
                },
                size,
                descriptor: Some(target(&image)),
                manifests: Slice(listed),
                ..ImageSummary::default()
            });
        }
        Ok(out)
    }

    /// The store itself, for who makes images of its layers.
    pub fn store(&self) -> &super::Store {
        &self.store
    }
}

pub(super) fn signed(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

fn describe(image: &Image) -> ImageInspect {
    let file = &image.config;
    let text = |p: &Path| p.to_string_lossy().into_owned();
    let mut data = Dict::new();
    if let Some((top, rest)) = image.lower.split_first() {
        data.insert("UpperDir", text(top));
        if !rest.is_empty() {
            data.insert(
                "LowerDir",
                rest.iter().map(|p| text(p)).collect::<Vec<_>>().join(":"),
            );
        }
    }
    let mut config = file.config.clone();
    // As in Docker, empty labels and variables are null here, however they were stored.
    config.labels.0.take_if(|labels| labels.is_empty());
    config.env.0.take_if(|env| env.is_empty());
    let time = |text: &str| text.parse::<Timestamp>().ok();
    ImageInspect {
        id: image.id.clone(),
        parent: image.parent.clone().unwrap_or_default(),
        repo_tags: image.repo_tags.clone(),
        repo_digests: image.repo_digests.clone(),
        comment: file.comment().to_owned(),
        created: time(&image.created),
        docker_version: file.docker_version.clone(),
        container: file.container.clone(),
        container_config: file.container_config.clone(),
        author: file.author.clone(),
        config: Some(config),
        architecture: image.architecture.clone(),
        variant: image.variant.clone(),
        os: image.os.clone(),
        os_version: file.os_version.clone(),
        size: signed(image.size),
        virtual_size: signed(image.size),
        graph_driver: Some(DriverData {
            data,
            name: crate::version::STORAGE_DRIVER.into(),
        }),
        root_fs: RootFs {
            kind: "layers".into(),
            layers: file
                .rootfs
                .diff_ids
                .iter()
                .map(|d| d.as_str().to_string())
                .collect(),
        },
        metadata: ImageMetadata {
            last_tag_time: image.last_tagged.as_deref().and_then(time).unwrap_or_default(),
        },
        descriptor: Some(target(image)),
        ..ImageInspect::default()
    }
}

#[async_trait]
impl api::Images for ImagesService {
    async fn list(&self, options: ListImages) -> Result<Vec<ImageSummary>> {
        self.summaries(&options)
    }

    async fn inspect(
        &self,
        name: &str,
        platform: Option<OciPlatform>,
        manifests: bool,
    ) -> Result<ImageInspect> {
        let image = find_for(&self.store, name, platform.as_ref())?;
        let mut shown = describe(&image);
        if manifests {
            shown.manifests = self.manifests(&image, &self.in_use()).into();
        }
        Ok(shown)
    }

    async fn attestations(
        &self,
        name: &str,
        options: api::ListAttestations,
    ) -> Result<Vec<AttestationStatement>> {
        self.attested(name, options).await
    }

    async fn history(&self, name: &str, platform: Option<OciPlatform>) -> Result<Vec<HistoryItem>> {
        let platform = platform.map(super::platform);
        let steps = self.store.history(name, platform.as_ref()).map_err(error)?;
        Ok(steps
            .into_iter()
            .map(|step| HistoryItem {
                comment: step.comment,
                created: step.created,
                created_by: step.created_by,
                id: step.id,
                size: signed(step.size),
                tags: if step.tags.is_empty() {
                    Slice::nil()
                } else {
                    step.tags.into()
                },
            })
            .collect())
    }

    async fn pull(&self, request: PullImage) -> Result<BoxStream<Result<JsonMessage>>> {
        self.pull_stream(request).await
    }

    async fn import(&self, request: ImportImage) -> Result<BoxStream<Result<JsonMessage>>> {
        self.import_stream(request).await
    }

    async fn load(
        &self,
        tar: BoxStream<Result<Bytes>>,
        quiet: bool,
        platforms: Vec<OciPlatform>,
    ) -> Result<BoxStream<Result<JsonMessage>>> {
        self.load_stream(tar, quiet, platforms).await
    }

    async fn save(
        &self,
        names: Vec<String>,
        platforms: Vec<OciPlatform>,
    ) -> Result<BoxStream<Result<Bytes>>> {
        self.save_stream(names, platforms).await
    }

    async fn push(
        &self,
        name: &str,
        tag: &str,
        platform: Option<OciPlatform>,
        auth: Option<AuthConfig>,
    ) -> Result<BoxStream<Result<JsonMessage>>> {
        self.push_stream(name, tag, platform, auth).await
    }

    async fn search(
        &self,
        term: &str,
        limit: usize,
        filters: Filters,
        auth: Option<AuthConfig>,
    ) -> Result<Vec<SearchResult>> {
        self.look_for(term, limit, filters, auth).await
    }

    async fn distribution(&self, name: &str, auth: Option<AuthConfig>) -> Result<DistributionInspect> {
        self.ask_registry(name, auth).await
    }

    async fn tag(&self, name: &str, repo: &str, tag: &str) -> Result<()> {
        let target = super::new_name(repo, tag)?;
        let target = target.ok_or_else(|| invalid("repository name must have at least one component"))?;
        let image = self.find(name)?;
        self.store.tag(name, &target).await.map_err(error)?;
        self.emit("tag", &image.id, &target.familiar());
        Ok(())
    }

    async fn project_file_chunks(&self, stack: &str, digest: &str) -> Result<Vec<u8>> {
        self.file_chunks(stack, digest).await
    }

    async fn store_project_files(
        &self,
        stack: &str,
        digest: &str,
        base: Option<&str>,
        tar: BoxStream<Result<Bytes>>,
    ) -> Result<()> {
        self.store_files(stack, digest, base, tar).await
    }

    async fn tag_copy(&self, id: &str, name: &str) -> Result<()> {
        self.tag_as_copy(id, name).await
    }

    async fn remove(&self, name: &str, options: RemoveImage) -> Result<Vec<ImageDeleteItem>> {
        let image = self.find(name)?;
        // No registry could supply it again.
        let may_be_lost = !options.force && image.repo_tags.len() <= 1 && image.repo_digests.is_empty();
        let needed = match may_be_lost {
            true => self.query_needed().await,
            false => Default::default(),
        };
        let is_needed = needed.images.contains(&image.id);
        // A spare copy looks like a leftover.
        if is_needed && image.repo_tags.is_empty() {
            return Err(conflict(format!(
                "conflict: unable to delete {name} (must be forced) - image is kept for a service"
            )));
        }
        let images = self.removable_with(&image);
        let (force, in_use) = (options.force, self.in_use());
        let remove = async {
            // A script that removes its tag after a deploy must succeed. Without a manager, it must free the disk.
            if is_needed && needed.is_complete && options.platforms.is_empty() {
                return self.store.remove_names(name, &in_use).await;
            }
            if options.platforms.is_empty() {
                return self.store.remove(name, force, options.no_prune, &in_use).await;
            }
            let platforms = options.platforms.into_iter().map(super::platform).collect();
            self.store.remove_platforms(name, platforms, force, &in_use).await
        };
        let deleted = METRICS.image_actions.time("delete", remove).await;
        let deleted = deleted.map_err(error)?;
        Ok(deleted
            .into_iter()
            .map(|d| self.told(d, &image, &images, None))
            .collect())
    }

    async fn prune(&self, filters: Filters) -> Result<ImagePruneReport> {
        self.clear(&filters, None).await
    }

    async fn unused(&self) -> Result<Vec<String>> {
        Ok(self.list_unused().await)
    }

    async fn prune_one(&self, id: &str) -> Result<()> {
        self.clear_one(id).await
    }
}

impl ImagesService {
    /// IDs of the images that a removal of this one may delete: its platforms and its ancestors.
    pub(super) fn removable_with(&self, image: &Image) -> Vec<String> {
        let mut ids = self.store.platforms(image);
        let mut next = image.parent.clone();
        while let Some(parent) = next.filter(|parent| !ids.contains(parent)) {
            next = self.store.get(&parent).ok().and_then(|image| image.parent);
            ids.push(parent);
        }
        ids
    }

    /// Says what a removal did, as an event and as a line of the answer.
    /// `images` are those for all platforms. What went without being asked to has a reason.
    pub(super) fn told(
        &self,
        deleted: Deleted,
        image: &Image,
        images: &[String],
        reason: Option<&str>,
    ) -> ImageDeleteItem {
        match deleted {
            Deleted::Untagged(name) => {
                self.emit_why("untag", &image.id, &image.id, Some(image), reason);
                ImageDeleteItem {
                    untagged: name,
                    ..ImageDeleteItem::default()
                }
            }
            Deleted::Deleted(digest) => {
                if images.contains(&digest) {
                    self.pod_claims.disown(&digest);
                    self.service_claims.disown(&digest);
                    self.removals.send_replace(());
                    self.emit_why("delete", &digest, &digest, None, reason);
                }
                ImageDeleteItem {
                    deleted: digest,
                    ..ImageDeleteItem::default()
                }
            }
        }
    }
}
