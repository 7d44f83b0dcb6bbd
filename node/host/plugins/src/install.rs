//! Install, create and upgrade. Each stages the new files first, and becomes visible with one write of the record.

use crate::create;
use crate::error::{blocking, registry, uninterrupted};
use crate::manager::{Entry, Manager};
use crate::progress::Progress;
use crate::pull::Remote;
use crate::store::{Record, Staged};
use shoal_api_backend::{BoxStream, Bytes, Class, Error, PullPlugin, Result};
use shoal_api_types::message::JsonMessage;
use shoal_api_types::plugin::{PluginConfig, PluginSettings};
use shoal_node_core_image::Reference;
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_plugin::{privileges, settings};
use std::sync::Arc;

/// A complete version that is not installed yet.
struct Version {
    staged: Arc<Staged>,
    reference: String,
    config: PluginConfig,
    settings: PluginSettings,
    manifest: Descriptor,
}

impl Version {
    fn record(&self, id: String, name: String) -> Record {
        Record {
            id,
            name,
            reference: self.reference.clone(),
            config: self.config.clone(),
            settings: self.settings.clone(),
            service: None,
            content: self.staged.name.clone(),
            manifest: self.manifest.clone(),
        }
    }
}

impl Manager {
    pub(crate) async fn install(self, request: PullPlugin, progress: Progress) -> Result<()> {
        let remote = parse(&request.remote)?;
        let name = match request.name.as_str() {
            "" => format!("{}:{}", remote.familiar_name(), remote.tag().unwrap_or("latest")),
            name => local_name(name)?.familiar(),
        };
        self.check_name_is_free(&name, Class::InvalidParameter)?;
        let version = self.fetch(&remote, &request, &progress).await?;
        let mut record = version.record(new_id(), name.clone());
        record.service = request.service;
        uninterrupted(async move {
            self.add(record, version.staged, Class::InvalidParameter).await?;
            self.config.host.emit_event("pull", &remote.familiar(), &name);
            Ok(())
        })
        .await
    }

    pub(crate) async fn upgrade_plugin(self, request: PullPlugin, progress: Progress) -> Result<()> {
        let remote = parse(&request.remote)?;
        let found = self.find(&request.name)?;
        check_upgradable(&found, &request)?;
        let version = self.fetch(&remote, &request, &progress).await?;
        uninterrupted(async move {
            // It was not locked during the download, which may take long.
            let (mut entry, mut lock) = self.lock(&found.record.id).await?;
            check_upgradable(&entry, &request)?;
            if entry.enabled {
                entry.upgrading = true;
                self.stop(&entry, &mut lock).await?;
                entry.enabled = false;
                self.config
                    .host
                    .emit_event("disable", &entry.record.id, &request.name);
            }
            let old = &entry.record;
            let mut record = version.record(old.id.clone(), old.name.clone());
            record.service.clone_from(&old.service);
            // A service's specification is complete: a variable that it has dropped returns to its default.
            if request.service.is_none() {
                record.settings = settings::upgraded(&old.config, &old.settings, &record.config);
            }
            let record = Arc::new(self.commit(record, version.staged).await?);
            self.update(Entry { record, ..entry });
            self.config
                .host
                .emit_event("pull", &remote.familiar(), &request.name);
            Ok(())
        })
        .await
    }

    pub(crate) async fn create_plugin(self, name: &str, tar: BoxStream<Result<Bytes>>) -> Result<()> {
        let reference = local_name(name)?;
        let name = reference.familiar();
        self.check_name_is_free(&name, Class::Conflict)?;
        self.config.host.verify_created(&reference).await?;
        let staged = self.stage().await?;
        let (config, manifest) = create::from_tar(&staged, tar).await?;
        let version = Version {
            staged,
            reference: name.clone(),
            settings: settings::initial(&config),
            config,
            manifest,
        };
        uninterrupted(async move {
            let id = new_id();
            self.add(
                version.record(id.clone(), name.clone()),
                version.staged,
                Class::Conflict,
            )
            .await?;
            self.config.host.emit_event("create", &id, &name);
            Ok(())
        })
        .await
    }

    /// Checks privileges, settings and signatures before it downloads a layer.
    async fn fetch(&self, name: &Reference, request: &PullPlugin, progress: &Progress) -> Result<Version> {
        let host = &self.config.host;
        let remote = Remote::resolve(name, request.auth.clone(), host.registries()).await?;
        privileges::check(&remote.config, &request.privileges).map_err(Error::invalid)?;
        let settings = settings::for_service(&remote.config, &request.env).map_err(Error::invalid)?;
        host.verify_pulled(
            name,
            &remote.digest,
            &remote.manifest_digest(),
            request.auth.clone(),
        )
        .await?;
        let title = format!("Pulling from {}", name.path());
        progress
            .send(JsonMessage::with_id(name.tag().unwrap_or_default(), title))
            .await;
        let staged = self.stage().await?;
        let manifest = remote.download(&staged, progress).await?;
        progress
            .send(JsonMessage::status(format!("Digest: {}", remote.digest)))
            .await;
        Ok(Version {
            staged,
            reference: name.to_string(),
            config: remote.config,
            settings,
            manifest,
        })
    }

    async fn stage(&self) -> Result<Arc<Staged>> {
        let store = self.store.clone();
        blocking(move || store.stage().map(Arc::new)).await
    }

    async fn add(&self, record: Record, staged: Arc<Staged>, if_taken: Class) -> Result<()> {
        let _installing = self.installing.lock().await;
        self.check_name_is_free(&record.name, if_taken)?;
        self.update(Entry::new(self.commit(record, staged).await?, false));
        Ok(())
    }

    async fn commit(&self, record: Record, staged: Arc<Staged>) -> Result<Record> {
        let store = self.store.clone();
        blocking(move || store.commit(&record, &staged).map(|()| record)).await
    }

    /// Docker's status for a name that is taken differs between pull and create.
    fn check_name_is_free(&self, name: &str, class: Class) -> Result<()> {
        match self.entries().iter().any(|entry| entry.record.name == name) {
            true => Err(Error::new(class, format!("plugin {name} already exists"))),
            false => Ok(()),
        }
    }
}

pub fn parse(remote: &str) -> Result<Reference> {
    Ok(Reference::parse(remote).map_err(registry)?.or_latest())
}

fn local_name(name: &str) -> Result<Reference> {
    let reference = parse(name)?;
    match reference.digest() {
        Some(_) => Err(Error::invalid("canonical references are not permitted")),
        None => Ok(reference),
    }
}

/// A service's plugin runs until its new version is on disk, so that a failed download does not break its mounts.
fn check_upgradable(entry: &Entry, request: &PullPlugin) -> Result<()> {
    let name = &entry.record.name;
    match entry.enabled && request.service.is_none() {
        true => Err(Error::conflict(format!(
            "plugin must be disabled before upgrading: plugin {name} is enabled"
        ))),
        false => Ok(()),
    }
}

fn new_id() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}
