//! Docker's `config.json`, which other programs share: a change keeps the keys that it does not concern.

use crate::error::{Error, Result};
use serde::Serialize;
use serde_json::{Value, json};
use shoal_api_types::text;
use shoal_cli_platform::{HOME_VARIABLE, file};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const NAME: &str = "config.json";
const LINKS_MAX: usize = 40;

/// The folder with `config.json` and the contexts. `env` reads the environment.
pub fn folder(env: impl Fn(&str) -> Option<String>) -> Result<PathBuf> {
    let path = |name| env(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    path("DOCKER_CONFIG")
        .or_else(|| Some(path(HOME_VARIABLE)?.join(".docker")))
        .ok_or_else(|| Error::Target(format!("neither DOCKER_CONFIG nor {HOME_VARIABLE} is set")))
}

/// Always returns an object, which is empty if there is no file.
pub fn read(folder: &Path) -> Result<Value> {
    let path = folder.join(NAME);
    let parsed = std::fs::read(&path).and_then(|bytes| match text::decode(bytes)?.trim() {
        "" | "null" => Ok(json!({})),
        text => Ok(Value::Object(serde_json::from_str(text)?)),
    });
    match parsed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(json!({})),
        parsed => parsed.map_err(Error::file("read", &path)),
    }
}

/// Replaces the file atomically, readable only by its owner. A symbolic link stays, and its target is replaced.
pub fn write(folder: &Path, config: &Value) -> Result<()> {
    let mut text = Vec::new();
    let style = serde_json::ser::PrettyFormatter::with_indent(b"\t");
    config.serialize(&mut serde_json::Serializer::with_formatter(&mut text, style))?;
    let path = folder.join(NAME);
    file::create_private_directory(folder)
        .and_then(|()| file::replace(&follow_links(&path)?, &text))
        .map_err(Error::file("write", &path))
}

/// Unlike `canonicalize`, also follows a link whose target does not exist yet.
fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = std::fs::read_link(&path) else {
            return Ok(path);
        };
        path.pop();
        path.push(target);
    }
    Err(io::Error::other("too many levels of symbolic links"))
}
