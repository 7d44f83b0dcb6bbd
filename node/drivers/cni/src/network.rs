//! A network's configuration file.

use crate::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const FILE_MAX: u64 = 1 << 20;
/// The supported versions of the specification, oldest first.
const VERSIONS: [&str; 7] = ["0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];

/// A named chain of programs.
#[derive(Clone, Debug)]
pub struct Network {
    pub(crate) name: String,
    pub(crate) version: &'static str,
    pub(crate) plugins: Vec<Plugin>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Plugin {
    #[serde(rename = "type")]
    pub program: String,
    #[serde(flatten)]
    pub settings: Map<String, Value>,
}

impl Plugin {
    pub fn error(&self, command: &'static str, cause: io::Error) -> Error {
        Error::Program {
            program: self.program.clone(),
            command,
            cause,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct List {
    name: String,
    cni_version: String,
    cni_versions: Vec<String>,
    load_only_inlined_plugins: bool,
    plugins: Vec<Plugin>,
}

impl Network {
    /// Loads the first file by name. If it is invalid the next is not tried: that would put pods on another network.
    pub(crate) fn load(directory: &Path) -> Result<Network, Error> {
        let paths = list_files(directory, &["conflist", "conf", "json"])?;
        let path = paths
            .first()
            .ok_or_else(|| Error::NoConfiguration(directory.to_owned()))?;
        let mut list: List = read(path)?;
        if !is_file_name(&list.name) {
            return Err(invalid(path, format!("invalid network name {:?}", list.name)));
        }
        if list.plugins.is_empty() && !has_extension(path, &["conflist"]) {
            list.plugins.push(read(path)?);
        } else if !list.load_only_inlined_plugins {
            for path in list_files(&directory.join(&list.name), &["conf"])? {
                list.plugins.push(read(&path)?);
            }
        }
        Network::validate(list).map_err(|reason| invalid(path, reason))
    }

    fn validate(list: List) -> Result<Network, String> {
        if list.plugins.is_empty() {
            return Err("it lists no plugins".into());
        }
        if let Some(plugin) = list.plugins.iter().find(|plugin| !is_file_name(&plugin.program)) {
            return Err(format!("invalid plugin type {:?}", plugin.program));
        }
        let named = if list.cni_version.is_empty() {
            VERSIONS[0]
        } else {
            &list.cni_version
        };
        let version = VERSIONS
            .into_iter()
            .rfind(|version| *version == named || list.cni_versions.iter().any(|other| other == version))
            .ok_or_else(|| format!("cniVersion {named:?} is not one of {}", VERSIONS.join(", ")))?;
        Ok(Network {
            name: list.name,
            version,
            plugins: list.plugins,
        })
    }
}

fn is_file_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains('/')
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    extensions
        .iter()
        .any(|extension| path.extension() == Some(extension.as_ref()))
}

fn list_files(directory: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>, Error> {
    if !directory.is_dir() {
        return Ok(Vec::new());
    }
    let mut paths: Vec<_> = fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(|error| invalid(directory, error))?;
    paths.retain(|path: &PathBuf| has_extension(path, extensions) && path.is_file());
    paths.sort();
    Ok(paths)
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, Error> {
    let mut content = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_MAX + 1).read_to_end(&mut content))
        .map_err(|error| invalid(path, error))?;
    if content.len() as u64 > FILE_MAX {
        return Err(invalid(path, format!("it is larger than {FILE_MAX} bytes")));
    }
    serde_json::from_slice(&content).map_err(|error| invalid(path, error))
}

fn invalid(path: &Path, reason: impl ToString) -> Error {
    Error::Configuration {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}
