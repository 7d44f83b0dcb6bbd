//! Images as a build sees them: the configuration file of the base, and that of the result.

use crate::step::StepId;
use shoal_api_types::Timestamp;
use shoal_node_core_image::{ConfigFile, Digest, Platform};

/// A base image to look up: `name` as the Dockerfile has it, variables replaced (`busybox`), or the reference of a
/// [`crate::Context::Image`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageName {
    pub name: String,
    pub platform: Platform,
}

/// What was found.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BaseImage {
    /// As steps show it: `docker.io/library/busybox:latest@sha256:…`.
    pub shown: String,
    /// Stands for its content in keys: the same on every host and under every name.
    pub digest: String,
    pub file: ConfigFile,
}

/// What a build makes for one platform.
#[derive(Clone, Debug, PartialEq)]
pub struct ResultImage {
    pub platform: Platform,
    /// Whose file system it is. None: an empty one.
    pub top: Option<StepId>,
    /// The steps that made layers on top of the base image, lowest first.
    pub layers: Vec<StepId>,
    /// Times and layers of this build are missing; [`ResultImage::finish`] adds them.
    pub(crate) file: ConfigFile,
    /// How much of the history is the base image's.
    pub(crate) inherited: usize,
    /// `SOURCE_DATE_EPOCH`: the time of all that was made here.
    pub(crate) epoch: Option<String>,
}

/// What a step's layer turned out to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layer {
    /// Digest of the uncompressed layer.
    pub diff_id: Digest,
    /// RFC 3339: when the step was really run. A layer from the cache keeps its time.
    pub created: String,
}

impl ResultImage {
    /// The configuration file, from one layer for each of `layers`. The same layers give the same file: its time is that of
    /// the newest of them, not of this build.
    pub fn finish(&self, layers: &[Layer]) -> ConfigFile {
        let mut file = self.file.clone();
        let diff_ids = layers.iter().map(|layer| layer.diff_id.clone());
        file.rootfs.diff_ids.extend(diff_ids);

        let (base, own) = file
            .history
            .split_at_mut(self.inherited.min(self.file.history.len()));
        let base = base
            .iter()
            .rev()
            .find_map(|entry| entry.created.clone())
            .or(file.created.take());
        let mut times = layers.iter().map(|layer| &layer.created);
        // An instruction without a layer has the time of the layer before it, the first ones that of the layer after them.
        let mut time = layers.first().map(|layer| layer.created.clone()).or(base);
        for entry in own {
            if !entry.empty_layer {
                time = times.next().cloned().or(time);
            }
            entry.created = self.epoch.clone().or_else(|| time.clone());
        }
        let newest = layers
            .iter()
            .max_by_key(|layer| layer.created.parse::<Timestamp>().ok());
        let newest = newest.map(|layer| layer.created.clone());
        file.created = self.epoch.clone().or(newest).or(time);
        file
    }

    /// The classic builder dates an image by its build, also if no step ran. An equal one among `cached` keeps its date, and
    /// so its ID. `began` is the start of this build, in RFC 3339.
    pub fn date_as_classic<'a>(
        &self,
        file: &mut ConfigFile,
        began: &str,
        cached: impl Iterator<Item = &'a ConfigFile>,
    ) {
        let time = |file: &ConfigFile| file.created.as_ref()?.parse::<Timestamp>().ok();
        if self.epoch.is_some() || !self.layers.is_empty() && time(file) >= began.parse().ok() {
            return;
        }
        let undated = |file: &ConfigFile| {
            let mut file = file.clone();
            file.created = None;
            file.history
                .iter_mut()
                .skip(self.inherited)
                .for_each(|entry| entry.created = None);
            serde_json::to_value(file).ok()
        };
        // Earlier releases gave an image without layers of its own the date of its base.
        let has_own_date = |other: &ConfigFile| !self.layers.is_empty() || other.created != file.created;
        let equal = cached.filter(|other| {
            other.rootfs == file.rootfs && has_own_date(other) && undated(other) == undated(file)
        });
        if let Some(earlier) = equal.max_by_key(|other| time(other)) {
            file.created.clone_from(&earlier.created);
            file.history.clone_from(&earlier.history);
            return;
        }
        file.created = Some(began.into());
        let own = file.history.iter_mut().skip(self.inherited);
        for entry in own.rev().take_while(|entry| entry.empty_layer) {
            entry.created = Some(began.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_core_image::History;

    #[test]
    fn the_same_layers_give_the_same_file() {
        let entry = |created: Option<&str>, empty_layer| History {
            created: created.map(String::from),
            empty_layer,
            ..History::default()
        };
        let file = ConfigFile {
            history: vec![
                entry(Some("2020"), false),
                entry(None, true),
                entry(None, false),
                entry(None, true),
            ],
            ..ConfigFile::default()
        };
        let result = ResultImage {
            platform: Platform::default(),
            top: None,
            layers: vec![1],
            file,
            inherited: 1,
            epoch: None,
        };
        let layer = Layer {
            diff_id: Digest::of(b"a"),
            created: "2026-01-01T00:00:00Z".into(),
        };
        let file = result.finish(&[layer]);
        assert_eq!(file.created.as_deref(), Some("2026-01-01T00:00:00Z"));
        let times: Vec<_> = file
            .history
            .iter()
            .filter_map(|entry| entry.created.as_deref())
            .collect();
        assert_eq!(times[..2], ["2020", "2026-01-01T00:00:00Z"]);
        assert_eq!((times.len(), file.rootfs.diff_ids.len()), (4, 1));
        // Without a layer of its own it is as old as its base.
        let unchanged = ResultImage {
            file: ConfigFile {
                history: vec![entry(Some("2020"), false), entry(None, true)],
                ..ConfigFile::default()
            },
            ..result
        };
        assert_eq!(unchanged.finish(&[]).created.as_deref(), Some("2020"));
    }
}
