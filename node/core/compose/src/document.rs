//! The output of `docker compose config` as a tree whose scalars are all strings.
//!
//! Versions of Compose disagree on which values are numbers, and YAML parsers on which strings need quotes: Compose prints the
//! commit `12e4567` without. So a first pass finds the shape, and a second one reads each scalar verbatim.

use serde::de::{Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json};
use serde_saphyr::NonFiniteFloatPolicy;
use shoal_api_types::labels::http_secret;

pub const DOCUMENT_BYTES_MAX: usize = 16 << 20;

pub struct Document {
    pub(crate) root: Json,
    has_variables: bool,
}

impl Document {
    /// Reads YAML or JSON.
    pub fn parse(text: &str) -> Result<Document, String> {
        if text.len() > DOCUMENT_BYTES_MAX {
            return Err(format!("it is larger than {} MiB", DOCUMENT_BYTES_MAX >> 20));
        }
        // A snippet could show a password.
        let options = || serde_saphyr::options! { with_snippet: false, non_finite_float_policy: NonFiniteFloatPolicy::AsString };
        let shape: Json = serde_saphyr::from_str_with_options(text, options()).map_err(|e| e.to_string())?;
        if !shape.is_object() {
            return Err("it is empty, or not a mapping".into());
        }
        let root = serde_saphyr::with_deserializer_from_str_with_options(text, options(), |input| {
            Verbatim(&shape).deserialize(input)
        });
        Ok(Document {
            root: root.map_err(|e| e.to_string())?,
            has_variables: text.replace("$$", "").contains('$'),
        })
    }

    /// Whether Compose printed it. Compose names the project and each network, and attaches each service explicitly.
    pub fn is_resolved(&self) -> bool {
        let is_attached =
            |service: &Json| service["networks"].is_object() || service["network_mode"].is_string();
        let has_short_form = |service: &Json| {
            [
                "ports",
                "volumes",
                "secrets",
                "configs",
                "environment",
                "labels",
                "depends_on",
            ]
            .iter()
            .any(|key| service[key][0].is_string())
                || ["build", "command", "entrypoint"]
                    .iter()
                    .any(|key| service[key].is_string())
        };
        !self.has_variables
            && self.root["name"].is_string()
            && self
                .section("networks")
                .all(|(_, network)| network["name"].is_string())
            && self
                .section("services")
                .all(|(_, service)| is_attached(service) && !has_short_form(service))
    }

    /// A top-level string, such as `name`.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.root[key].as_str()
    }

    /// Each bind mount as service, target and source.
    pub fn binds(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.section("services").flat_map(|(name, service)| {
            let mounts = service["volumes"].as_array().into_iter().flatten();
            mounts
                .filter(|mount| mount["type"] == "bind")
                .filter_map(|mount| {
                    Some((
                        name.as_str(),
                        mount["target"].as_str()?,
                        mount["source"].as_str()?,
                    ))
                })
        })
    }

    /// The key and the path of each secret that is read from a file.
    pub fn secret_files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.section("secrets")
            .filter_map(|(key, secret)| Some((key.as_str(), secret["file"].as_str()?)))
    }

    /// Rewrites the sources of binds, and the devices of volumes that bind a folder.
    pub fn map_bound_paths(&mut self, mut map: impl FnMut(&str) -> String) {
        fn entries<'a>(root: &'a mut Json, section: &str) -> impl Iterator<Item = &'a mut Json> {
            let section = root.get_mut(section).and_then(Json::as_object_mut);
            section.into_iter().flat_map(|entries| entries.values_mut())
        }
        let mut rewrite = |path: Option<&mut Json>| {
            if let Some(Json::String(path)) = path {
                *path = map(path);
            }
        };
        let mounts = entries(&mut self.root, "services")
            .filter_map(|service| service.get_mut("volumes")?.as_array_mut());
        for mount in mounts.flatten().filter(|mount| mount["type"] == "bind") {
            rewrite(mount.get_mut("source"));
        }
        for options in entries(&mut self.root, "volumes").filter_map(|volume| volume.get_mut("driver_opts")) {
            if options["o"].as_str().is_some_and(|flags| flags.contains("bind")) {
                rewrite(options.get_mut("device"));
            }
        }
    }

    /// The secrets that services name for their routes, and that the document does not define.
    pub fn missing_route_secrets(&self) -> Vec<String> {
        let keys = self
            .section("services")
            .flat_map(|(_, service)| route_secrets(service));
        keys.filter(|key| self.root["secrets"].get(key).is_none())
            .map(Into::into)
            .collect()
    }

    /// Copies their definitions from `whole`.
    pub fn add_route_secrets(&mut self, whole: &Document) {
        for key in self.missing_route_secrets() {
            if let Some(secret) = whole.root["secrets"].get(&key) {
                self.root["secrets"][key] = secret.clone();
            }
        }
    }

    fn section(&self, key: &str) -> impl Iterator<Item = (&String, &Json)> {
        self.root[key].as_object().into_iter().flatten()
    }
}

/// The keys of the secrets that a service names for its routes.
pub(crate) fn route_secrets(service: &Json) -> impl Iterator<Item = &str> {
    let labels = [&service["labels"], &service["deploy"]["labels"]].map(Json::as_object);
    let labels = labels.into_iter().flatten().flatten();
    let http = &service["x-shoal"]["http"];
    let routes = http["routes"].as_object().into_iter().flat_map(Map::values);
    let settings = routes
        .chain([http])
        .flat_map(|route| [&route["tls"], &route["auth"]]);
    let of_settings = settings.filter_map(|value| value.as_str()?.strip_prefix("secret:"));
    of_settings.chain(labels.filter_map(|(label, value)| http_secret(label, value.as_str()?)))
}

/// Reads a value of a known shape.
struct Verbatim<'a>(&'a Json);

impl<'de> DeserializeSeed<'de> for Verbatim<'_> {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Json, D::Error> {
        match self.0 {
            Json::Null => IgnoredAny::deserialize(input).map(|_| Json::Null),
            Json::Object(_) => input.deserialize_map(self),
            Json::Array(_) => input.deserialize_seq(self),
            _ => String::deserialize(input).map(|text| text.replace("$$", "$").into()),
        }
    }
}

impl<'de> Visitor<'de> for Verbatim<'_> {
    type Value = Json;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a mapping or a list")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Result<Json, A::Error> {
        let mut map = Map::new();
        while let Some(key) = input.next_key::<String>()? {
            map.insert(
                key.replace("$$", "$"),
                input.next_value_seed(Verbatim(&self.0[&key]))?,
            );
        }
        map.sort_keys();
        Ok(map.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Json, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = input.next_element_seed(Verbatim(&self.0[list.len()]))? {
            list.push(item);
        }
        Ok(list.into())
    }
}
