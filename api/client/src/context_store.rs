//! Contexts as the docker CLI stores them: `contexts/meta/ID/meta.json`, and TLS files in `contexts/tls/ID/docker`.
//! The id is the SHA-256 of the name.

use crate::config_file;
use crate::error::{Error, Result};
use crate::target::{DEFAULT, Target, TlsFiles};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use shoal_api_types::text;
use shoal_cli_platform::file;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const CURRENT: &str = "currentContext";

/// A named daemon. It has no `Debug`, because it may hold a key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Context {
    pub name: String,
    pub description: String,
    pub host: String,
    pub skip_tls_verify: bool,
    /// Contents by the names in [`Context::TLS_FILES`].
    pub tls: BTreeMap<&'static str, Vec<u8>>,
    /// `meta.json` as it was read, with the fields of other programs.
    stored: Value,
}

impl Context {
    /// The context that is not stored: DOCKER_HOST, or the usual socket.
    pub const DEFAULT: &str = "default";
    pub const META_FILE: &str = "meta.json";
    pub const TLS_FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];

    pub fn new(name: &str, description: &str, host: &str) -> Context {
        Context {
            name: name.into(),
            description: description.into(),
            host: host.into(),
            ..Context::default()
        }
    }

    /// Accepts the names that the docker CLI accepts for a new context.
    pub fn check_name(name: &str) -> Result<()> {
        if name == Context::DEFAULT {
            return Err(Error::Target(format!("{name:?} is a reserved context name")));
        }
        let is_valid = name.len() >= 2
            && name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "_.+-".contains(c));
        is_valid.then_some(()).ok_or_else(|| {
            Error::Target(format!(
                "context name {name:?} is invalid: use two or more letters, digits or _.+-, and begin with a letter or digit"
            ))
        })
    }

    /// Parses a `meta.json`.
    pub fn from_meta(bytes: Vec<u8>) -> io::Result<Context> {
        let stored = Value::Object(serde_json::from_str(&text::decode(bytes)?)?);
        let endpoint = &stored["Endpoints"]["docker"];
        let parts = [&stored["Metadata"], &stored["Endpoints"], endpoint];
        if !parts.iter().all(|part| part.is_object() || part.is_null()) {
            return Err(io::Error::other("Metadata and Endpoints must be objects"));
        }
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Ok(Context {
            name: text(&stored["Name"]),
            description: text(&stored["Metadata"]["Description"]),
            host: text(&endpoint["Host"]),
            skip_tls_verify: endpoint["SkipTLSVerify"] == true,
            tls: BTreeMap::new(),
            stored,
        })
    }

    /// An additional field of `Metadata`; null if it is absent.
    pub fn metadata(&self, field: &str) -> &Value {
        &self.stored["Metadata"][field]
    }

    pub fn set_metadata(&mut self, field: &str, value: Value) {
        self.stored["Metadata"][field] = value;
    }

    /// The content of its `meta.json`.
    pub fn meta(&self) -> Value {
        let mut meta = self.stored.clone();
        meta["Name"] = json!(self.name);
        let mut metadata = meta["Metadata"].as_object().cloned().unwrap_or_default();
        match self.description.as_str() {
            "" => metadata.shift_remove("Description"),
            text => metadata.insert("Description".into(), text.into()),
        };
        meta["Metadata"] = metadata.into();
        meta["Endpoints"]["docker"]["Host"] = json!(self.host);
        meta["Endpoints"]["docker"]["SkipTLSVerify"] = json!(self.skip_tls_verify);
        meta
    }
}

/// The contexts in one configuration folder.
#[derive(Clone, Debug)]
pub struct Contexts {
    folder: PathBuf,
}

impl Contexts {
    pub fn new(folder: PathBuf) -> Contexts {
        Contexts { folder }
    }

    pub fn meta_folder(&self, name: &str) -> PathBuf {
        self.area("meta").join(id(name))
    }

    pub fn tls_folder(&self, name: &str) -> PathBuf {
        self.area("tls").join(id(name))
    }

    pub fn get(&self, name: &str) -> Result<Option<Context>> {
        let Some(mut context) = read_meta(&self.meta_folder(name))? else {
            return Ok(None);
        };
        for file in Context::TLS_FILES {
            let path = self.key_folder(name).join(file);
            let content = if_present(std::fs::read(&path)).map_err(Error::file("read", &path))?;
            context.tls.extend(content.map(|content| (file, content)));
        }
        Ok(Some(context))
    }

    /// As [`Contexts::get`], but a missing context is an error.
    pub fn require(&self, name: &str) -> Result<Context> {
        self.get(name)?.ok_or_else(|| {
            let folder = self.area("meta");
            Error::Target(format!(
                "context {name:?}: context not found in {}; `shoal context use NAME` or --context selects another",
                folder.display()
            ))
        })
    }

    /// Lists the stored contexts, without their TLS files.
    pub fn list(&self) -> Result<Vec<Context>> {
        let folder = self.area("meta");
        let entries = if_present(std::fs::read_dir(&folder)).map_err(Error::file("list", &folder))?;
        let folders = entries.into_iter().flatten().flatten().map(|entry| entry.path());
        folders
            .filter(|path| path.is_dir())
            .filter_map(|path| read_meta(&path).transpose())
            .collect()
    }

    /// Creates or replaces a context. A new one appears only once its TLS files are complete.
    pub fn save(&self, context: &Context) -> Result<()> {
        Context::check_name(&context.name)?;
        context.host.parse::<Target>()?;
        let keys = self.key_folder(&context.name);
        for (name, content) in &context.tls {
            write(&keys, name, content)?;
        }
        self.save_meta(context)?;
        if context.tls.is_empty() {
            return remove_folder(&keys);
        }
        for name in Context::TLS_FILES
            .iter()
            .filter(|name| !context.tls.contains_key(*name))
        {
            let path = keys.join(name);
            if_present(std::fs::remove_file(&path)).map_err(Error::file("remove", &path))?;
        }
        Ok(())
    }

    /// Replaces `meta.json` alone.
    pub fn save_meta(&self, context: &Context) -> Result<()> {
        let meta = context.meta().to_string();
        write(
            &self.meta_folder(&context.name),
            Context::META_FILE,
            meta.as_bytes(),
        )
    }

    /// Removes a context, if it exists. If it was the current one, `default` becomes current.
    pub fn remove(&self, name: &str) -> Result<()> {
        if self.current()? == name {
            self.set_current(Context::DEFAULT)?;
        }
        remove_folder(&self.meta_folder(name))?;
        remove_folder(&self.tls_folder(name))
    }

    /// The name in `config.json`. Flags and the environment override it.
    pub fn current(&self) -> Result<String> {
        let config = config_file::read(&self.folder)?;
        let name = config[CURRENT].as_str().filter(|name| !name.is_empty());
        Ok(name.unwrap_or(Context::DEFAULT).to_owned())
    }

    pub fn set_current(&self, name: &str) -> Result<()> {
        let before = config_file::read(&self.folder)?;
        let mut config = before.clone();
        if name != Context::DEFAULT {
            self.require(name)?;
            config[CURRENT] = name.into();
        } else if let Some(fields) = config.as_object_mut() {
            fields.shift_remove(CURRENT);
        }
        if config == before {
            return Ok(());
        }
        config_file::write(&self.folder, &config)
    }

    /// The daemon of a stored context.
    pub fn target(&self, name: &str) -> Result<Target> {
        let context = self.require(name)?;
        let host = if context.host.is_empty() {
            DEFAULT
        } else {
            &context.host
        };
        let keys = self.key_folder(name);
        let uses_tls = context.skip_tls_verify || keys.is_dir();
        let files = uses_tls.then(|| TlsFiles::in_dir(&keys, !context.skip_tls_verify));
        Ok(host.parse::<Target>()?.with_tls(files))
    }

    fn area(&self, name: &str) -> PathBuf {
        self.folder.join("contexts").join(name)
    }

    fn key_folder(&self, name: &str) -> PathBuf {
        self.tls_folder(name).join("docker")
    }
}

fn id(name: &str) -> String {
    Sha256::digest(name)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

fn write(folder: &Path, name: &str, content: &[u8]) -> Result<()> {
    let path = folder.join(name);
    file::create_private_directory(folder)
        .and_then(|()| file::replace(&path, content))
        .map_err(Error::file("write", &path))
}

fn read_meta(folder: &Path) -> Result<Option<Context>> {
    let path = folder.join(Context::META_FILE);
    if_present(std::fs::read(&path).and_then(Context::from_meta)).map_err(Error::file("read", &path))
}

fn remove_folder(path: &Path) -> Result<()> {
    if_present(std::fs::remove_dir_all(path))
        .map(drop)
        .map_err(Error::file("remove", path))
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
