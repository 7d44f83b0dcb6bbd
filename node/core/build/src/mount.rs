//! `RUN --mount=type=cache,target=/x`.

use crate::error::Error;
use crate::step::Sharing;
use shoal_node_core_host::sizes;

const TYPES: [&str; 5] = ["bind", "cache", "tmpfs", "secret", "ssh"];
const KEYS: [&str; 19] = [
    "type",
    "from",
    "source",
    "src",
    "target",
    "dst",
    "destination",
    "readonly",
    "ro",
    "readwrite",
    "rw",
    "id",
    "sharing",
    "required",
    "mode",
    "uid",
    "gid",
    "size",
    "env",
];

/// What was written, without defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub kind: String,
    pub from: String,
    pub source: String,
    pub target: String,
    pub read_only: Option<bool>,
    pub id: String,
    pub sharing: Option<Sharing>,
    pub required: bool,
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub size: i64,
    pub env: String,
}

/// Only the stage or image: it has to be known first.
pub fn from(text: &str) -> Result<Option<String>, Error> {
    let mut from = None;
    let mut files = true;
    for field in fields(text)? {
        let (key, value) = field.split_once('=').unwrap_or((&field, ""));
        match &*key.to_ascii_lowercase() {
            "from" if value.contains('$') => {
                let message = "'from' doesn't support variable expansion, define alias stage instead";
                return Err(Error::new(message));
            }
            "from" => from = Some(value.to_owned()),
            // The type may be a variable.
            "type" => files = !matches!(&*value.to_ascii_lowercase(), "tmpfs" | "secret" | "ssh"),
            _ => {}
        }
    }
    Ok(from.filter(|from| files && !from.is_empty()))
}

pub fn parse(text: &str, expand: &mut dyn FnMut(&str) -> Result<String, Error>) -> Result<Written, Error> {
    let mut mount = Written {
        kind: "bind".into(),
        ..Written::default()
    };
    for field in fields(text)? {
        let (key, value) = match field.split_once('=') {
            Some((key, value)) => (key.to_ascii_lowercase(), expand(value)?),
            None => match &*field.to_ascii_lowercase() {
                key @ ("readonly" | "ro" | "readwrite" | "rw" | "required") => {
                    (key.to_owned(), "true".to_owned())
                }
                _ => {
                    return Err(Error::new(format!(
                        "invalid field '{field}' must be a key=value pair"
                    )));
                }
            },
        };
        let bad = || Error::new(format!("invalid value for {key}: {value}"));
        let switch = || boolean(&value).ok_or_else(bad);
        match &*key {
            "type" => {
                let kind = value.to_ascii_lowercase();
                if !TYPES.contains(&&*kind) {
                    return Err(
                        Error::new(format!("unsupported mount type {value:?}")).suggest(&value, TYPES)
                    );
                }
                mount.kind = kind;
            }
            "from" => mount.from = value,
            "source" | "src" => mount.source = value,
            "target" | "dst" | "destination" => mount.target = value,
            "readonly" | "ro" => mount.read_only = Some(switch()?),
            "readwrite" | "rw" => mount.read_only = Some(!switch()?),
            "id" => mount.id = value,
            "sharing" => {
                mount.sharing = Some(match &*value.to_ascii_lowercase() {
                    "shared" => Sharing::Shared,
                    "private" => Sharing::Private,
                    "locked" => Sharing::Locked,
                    _ => {
                        let error = Error::new(format!("unsupported sharing value {value:?}"));
                        return Err(error.suggest(&value, ["shared", "private", "locked"]));
                    }
                });
            }
            "required" => mount.required = switch()?,
            "mode" => {
                mount.mode = Some(
                    u32::from_str_radix(&value, 8)
                        .ok()
                        .filter(|m| *m <= 0o7777)
                        .ok_or_else(bad)?,
                )
            }
            "uid" => mount.uid = Some(value.parse().map_err(|_| bad())?),
            "gid" => mount.gid = Some(value.parse().map_err(|_| bad())?),
            "size" => mount.size = sizes::bytes(&value).filter(|size| *size >= 0).ok_or_else(bad)?,
            "env" => mount.env = value,
            _ => return Err(Error::new(format!("unexpected key '{key}' in '{field}'")).suggest(&key, KEYS)),
        }
    }
    mount.check()?;
    Ok(mount)
}

impl Written {
    fn check(&self) -> Result<(), Error> {
        let kind = &*self.kind;
        let owned = self.mode.is_some() || self.uid.is_some() || self.gid.is_some();
        let fault = match kind {
            "bind" | "tmpfs" if owned => "has no mode, uid or gid",
            "bind" | "cache" | "tmpfs" if self.required => "cannot be required",
            "secret" if !self.from.is_empty() => "should not have a from",
            "secret" if self.source.is_empty() && self.target.is_empty() && self.id.is_empty() => {
                "needs an id or a target"
            }
            "secret" if !self.source.is_empty() && !self.id.is_empty() => "cannot have both source and id",
            _ if self.sharing.is_some() && kind != "cache" => "has no sharing",
            _ if self.size != 0 && kind != "tmpfs" => "has no size",
            _ => return Ok(()),
        };
        Err(Error::new(format!("a {kind} mount {fault}")))
    }
}

/// The spellings of Go's `ParseBool`.
pub fn boolean(text: &str) -> Option<bool> {
    shoal_api_types::go::parse_bool(&text.to_ascii_lowercase())
}

/// Fields between commas. One in double quotes may have commas itself.
pub fn fields(text: &str) -> Result<Vec<String>, Error> {
    let mut fields = vec![String::new()];
    let mut quoted = false;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let field = fields.last_mut();
        match c {
            '"' if quoted && chars.next_if_eq(&'"').is_some() => field.into_iter().for_each(|f| f.push('"')),
            '"' => quoted = !quoted,
            ',' if !quoted => fields.push(String::new()),
            c => field.into_iter().for_each(|f| f.push(c)),
        }
    }
    match quoted {
        true => Err(Error::new(format!("a quote is not closed in {text}"))),
        false => Ok(fields),
    }
}
