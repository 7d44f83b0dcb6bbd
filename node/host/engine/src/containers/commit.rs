//! `docker commit`.

use super::changes::layers;
use super::{Containers, image_config};
use crate::error::{Result, failed, invalid};
use crate::images::{self, changes};
use crate::rootfs::{Files, OpenRoot, Show};
use crate::state::{Handle, Record, attributes};
use crate::views::Pass;
use shoal_api_backend::CommitContainer;
use shoal_api_types::container::Config;
use shoal_api_types::image::ImageConfig;
use shoal_node_core_host::lifecycle::Phase;
use shoal_node_drivers_archive as archive;
use shoal_node_drivers_images::{Child, Error as ImagesError, Reference};
use std::os::fd::AsFd;
use std::sync::Arc;

impl Containers {
    /// Goes on to its end when the client goes away: nothing stays paused.
    pub async fn commit(&self, request: CommitContainer) -> Result<String> {
        let this = self.clone();
        match shoal_node_spawn::spawn(async move { this.commit_now(request).await }).await {
            Ok(done) => done,
            Err(e) => Err(failed("run a background task", e)),
        }
    }

    async fn commit_now(&self, request: CommitContainer) -> Result<String> {
        if request.container.is_empty() {
            return Err(invalid("invalid name or ID supplied: \"\""));
        }
        let name = images::new_name(&request.repo, &request.tag)?;
        let handle = self.registry.get(&request.container)?;
        let record = handle.view().record.clone();
        // SDKs send `{}` for no configuration, and their changes must see the container's variables.
        let given = request.config.clone().map(image_config);
        let given = given.filter(|config| *config != ImageConfig::default());
        let mut config = given.unwrap_or_else(|| image_config(record.config.clone()));
        changes::apply(&mut config, &request.changes)?;
        let config = image_config(image_config::merge(
            Config {
                user: config.user,
                exposed_ports: config.exposed_ports,
                env: config.env,
                entrypoint: config.entrypoint,
                cmd: config.cmd,
                volumes: config.volumes,
                working_dir: config.working_dir,
                labels: config.labels,
                stop_signal: config.stop_signal,
                args_escaped: config.args_escaped,
                healthcheck: config.healthcheck,
                on_build: (!config.on_build.is_nil()).then_some(config.on_build),
                shell: config.shell,
                ..Config::default()
            },
            &image_config(record.config.clone()),
        ));
        let parent = images::find(&self.images, &record.image_id)?;
        // The actor is asked before and after, never while the pass is held: it may be waiting for that itself.
        let running = handle.view().phase() == Phase::Running;
        let pause = request.pause && running && self.pause_to(handle.id(), true).await.is_ok();
        // No start while its layer is read.
        let reading = match Reading::of(&self.files, &handle, &record).await {
            Ok(reading) => reading,
            Err(error) => {
                if pause {
                    let _ = self.unpause(handle.id()).await;
                }
                return Err(error);
            }
        };
        let (roots, read) = (self.files.roots.clone(), record.clone());
        let child = Child {
            name: name.clone(),
            author: request.author,
            comment: request.comment.clone(),
            created_by: record.config.cmd.join(" "),
            made_by: crate::version::SERVER_VERSION.into(),
            config,
        };
        let done = self
            .images
            .commit(&parent, child, move |out| {
                let fail = |e: crate::error::Error| ImagesError::Corrupt(e.message);
                let (upper, _) = layers(roots.of(&read).map_err(fail)?).map_err(fail)?;
                let written = archive::layer(upper.as_fd(), reading.whole(), out);
                written
                    .map(|(_, any)| any)
                    .map_err(|e| ImagesError::Corrupt(e.to_string()))
            })
            .await;
        if let Ok(image) = &done {
            self.told(&record, image, name, request.comment);
        }
        if pause {
            let _ = self.unpause(handle.id()).await;
        }
        done.map_err(images::error)
    }

    fn told(&self, record: &Record, image: &str, name: Option<Reference>, comment: String) {
        let named = name.map(|n| n.or_latest().familiar()).unwrap_or_default();
        let labels = match images::find(&self.images, image) {
            Ok(image) => images::config_of(&image).labels.clone().into_map(),
            Err(_) => Default::default(),
        };
        for (action, name) in [("create", image), ("tag", named.as_str())] {
            if !name.is_empty() {
                let mut attributes = labels.clone();
                attributes.insert("name".into(), name.into());
                self.events.publish("image", action, image, attributes);
            }
        }
        let mut attributes = attributes(record);
        attributes.insert("comment".into(), comment);
        attributes.insert("imageID".into(), image.into());
        attributes.insert("imageRef".into(), named);
        self.events.publish("container", "commit", &record.id, attributes);
    }
}

/// What keeps a container's layer as it is while it is read; with its files as a whole where the layer alone does not say
/// all.
enum Reading {
    Layer { _pass: Pass },
    Whole(OpenRoot),
}

impl Reading {
    async fn of(files: &Arc<Files>, handle: &Handle, record: &Record) -> Result<Reading> {
        match record.whole_layer {
            true => Ok(Reading::Layer {
                _pass: files.views.enter(handle.id()).await,
            }),
            false => files.open(handle, Show::RootOnly).await.map(Reading::Whole),
        }
    }

    fn whole(&self) -> Option<archive::Whole<'_>> {
        match self {
            Reading::Layer { .. } => None,
            Reading::Whole(place) => Some(archive::Whole {
                root: place.root(),
                shift: place.shift(),
            }),
        }
    }
}

/// What an image keeps of a container's configuration.
fn image_config(config: Config) -> ImageConfig {
    ImageConfig {
        user: config.user,
        exposed_ports: config.exposed_ports,
        env: config.env,
        entrypoint: config.entrypoint,
        cmd: config.cmd,
        volumes: config.volumes,
        working_dir: config.working_dir,
        labels: config.labels,
        stop_signal: config.stop_signal,
        args_escaped: config.args_escaped,
        healthcheck: config.healthcheck,
        on_build: config.on_build.unwrap_or_default(),
        shell: config.shell,
    }
}
