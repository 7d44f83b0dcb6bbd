//! Lenient access to the daemon's JSON: a missing or null field reads as empty or zero.

use serde_json::Value as Json;

pub trait JsonExt {
    fn text(&self) -> &str;
    fn number(&self) -> f64;
    /// The elements of an array.
    fn items(&self) -> std::slice::Iter<'_, Json>;
    /// The fields of an object.
    fn fields(&self) -> impl Iterator<Item = (&String, &Json)>;

    /// The strings in an array.
    fn texts(&self) -> impl Iterator<Item = &str> + Clone {
        self.items().filter_map(Json::as_str)
    }
}

impl JsonExt for Json {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn number(&self) -> f64 {
        self.as_f64().unwrap_or_default()
    }

    fn items(&self) -> std::slice::Iter<'_, Json> {
        self.as_array().map(|items| items.iter()).unwrap_or_default()
    }

    fn fields(&self) -> impl Iterator<Item = (&String, &Json)> {
        self.as_object().into_iter().flatten()
    }
}
