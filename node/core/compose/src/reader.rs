//! Typed access to a document that records what was read. A key that nothing read is refused, so none is dropped silently.

use serde_json::Value as Json;
use shoal_api_types::{durations, go, sizes};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

pub const UNKNOWN_KEY: &str = "unknown key: correct or remove it, or prefix it with x-";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// Such as `services.web.volumes[0]`.
    pub key: String,
    pub message: String,
}

impl Finding {
    /// Identifies it across deploys.
    pub fn digest(&self) -> String {
        crate::names::hash(&self.to_string())
    }

    /// Whether each deploy prints the note: the files that it is about may have changed since the last one.
    pub fn recurs(&self) -> bool {
        self.message.ends_with(crate::project_files::NOT_SENT)
    }

    pub(crate) fn new(key: impl Display, message: impl Display) -> Finding {
        Finding {
            key: key.to_string(),
            message: message.to_string(),
        }
    }
}

/// Joins the notes that have the same message into one, which lists their keys.
pub fn merged<'a>(notes: impl IntoIterator<Item = &'a Finding>) -> Vec<Finding> {
    let mut keys = BTreeMap::<&str, Vec<&str>>::new();
    for note in notes {
        let all = keys.entry(&note.message).or_default();
        let short = note.key.strip_prefix("services.").filter(|_| !all.is_empty());
        all.push(short.unwrap_or(&note.key));
    }
    let notes = keys.into_iter();
    let mut notes = Vec::from_iter(notes.map(|(message, keys)| Finding::new(crate::listed(keys), message)));
    notes.sort();
    notes
}

impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.message)
    }
}

#[derive(Debug, Default)]
pub struct Findings {
    /// Reasons not to deploy.
    pub refusals: BTreeSet<Finding>,
    /// Keys whose effect in a cluster differs from that on one host.
    pub notes: BTreeSet<Finding>,
}

#[derive(Default)]
pub(crate) struct Reader {
    findings: RefCell<Findings>,
    /// The paths that were read; true if that covers everything below.
    visited: RefCell<BTreeMap<String, bool>>,
}

impl Reader {
    pub fn root<'a>(&'a self, value: &'a Json) -> Entry<'a> {
        Entry {
            reader: self,
            path: String::new(),
            value,
        }
    }

    pub fn finish(&self, root: &Json) -> Findings {
        self.root(root).refuse_unread();
        self.findings.take()
    }
}

/// A place in the document, which may be absent. A value of the wrong type is refused and reads as absent.
#[derive(Clone)]
pub(crate) struct Entry<'a> {
    reader: &'a Reader,
    pub path: String,
    pub value: &'a Json,
}

impl<'a> Entry<'a> {
    /// The entry at a dotted path below this one.
    pub fn at(&self, path: &str) -> Entry<'a> {
        path.split('.').fold(self.clone(), |entry, key| entry.get(key))
    }

    pub fn get(&self, key: &str) -> Entry<'a> {
        self.expect("a mapping", self.value.as_object());
        let child = self.child(key);
        if self.value.get(key).is_some() {
            self.reader
                .visited
                .borrow_mut()
                .entry(child.path.clone())
                .or_default();
        }
        child
    }

    pub fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    pub fn entries(&self) -> Vec<(&'a str, Entry<'a>)> {
        let map = self
            .expect("a mapping", self.value.as_object())
            .into_iter()
            .flatten();
        map.map(|(key, _)| (key.as_str(), self.get(key))).collect()
    }

    pub fn items(&self) -> Vec<Entry<'a>> {
        let list = self.expect("a list", self.value.as_array()).into_iter().flatten();
        let item = |(index, value)| Entry {
            reader: self.reader,
            path: format!("{}[{index}]", self.path),
            value,
        };
        list.enumerate().map(item).collect()
    }

    pub fn text(&self) -> Option<&'a str> {
        self.expect("a string", self.value.as_str())
    }

    pub fn texts(&self) -> Vec<&'a str> {
        self.items().iter().filter_map(Entry::text).collect()
    }

    pub fn pairs(&self) -> BTreeMap<&'a str, &'a str> {
        self.entries()
            .into_iter()
            .map(|(key, value)| (key, value.text().unwrap_or_default()))
            .collect()
    }

    pub fn parse<T>(&self, expected: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        self.expect(expected, self.value.as_str().and_then(parse))
    }

    pub fn one_of(&self, words: &[&str]) -> Option<&'a str> {
        self.parse(&words.join(" or "), |word| words.contains(&word).then_some(word))
    }

    pub fn flag(&self) -> Option<bool> {
        self.parse("true or false", go::parse_bool)
    }

    pub fn is_true(&self) -> bool {
        self.flag() == Some(true)
    }

    pub fn integer(&self) -> Option<i64> {
        self.parse("a whole number", |text| text.parse().ok())
    }

    pub fn count(&self) -> Option<u64> {
        self.parse("a whole number from 0", |text| text.parse().ok())
    }

    pub fn decimal(&self) -> Option<f64> {
        self.parse("a number", |text| {
            text.parse().ok().filter(|n: &f64| n.is_finite())
        })
    }

    pub fn bytes(&self) -> Option<i64> {
        self.parse("a size such as 256m", sizes::bytes)
    }

    pub fn nanoseconds(&self) -> Option<i64> {
        self.parse("a duration such as 1m30s", durations::nanoseconds)
    }

    /// Compose prints permission bits as `288` or as `0440`, depending on its version.
    pub fn mode(&self) -> Option<u32> {
        self.parse("a mode such as 0440", |text| {
            u32::from_str_radix(text, if text.starts_with('0') { 8 } else { 10 }).ok()
        })
    }

    /// Counts everything below as read.
    pub fn accept(&self) {
        self.reader.visited.borrow_mut().insert(self.path.clone(), true);
    }

    pub fn refuse(&self, message: impl Display) {
        self.accept();
        self.reader
            .findings
            .borrow_mut()
            .refusals
            .insert(Finding::new(&self.path, message));
    }

    pub fn note(&self, message: impl Display) {
        self.reader
            .findings
            .borrow_mut()
            .notes
            .insert(Finding::new(&self.path, message));
    }

    /// Refuses those of the space-separated `keys` that are set.
    pub fn refuse_keys(&self, keys: &str, message: &str) {
        self.set_keys(keys).for_each(|entry| entry.refuse(message));
    }

    /// Notes that these keys have no effect.
    pub fn skip_keys(&self, keys: &str, reason: &str) {
        for entry in self.set_keys(keys) {
            entry.accept();
            entry.note(format!("has no effect: {reason}"));
        }
    }

    pub fn set_keys(&self, keys: &str) -> impl Iterator<Item = Entry<'a>> {
        keys.split(' ').map(|key| self.at(key)).filter(Entry::is_set)
    }

    fn child(&self, key: &str) -> Entry<'a> {
        let dot = if self.path.is_empty() { "" } else { "." };
        Entry {
            reader: self.reader,
            path: format!("{}{dot}{key}", self.path),
            value: &self.value[key],
        }
    }

    fn expect<T>(&self, expected: &str, found: Option<T>) -> Option<T> {
        if found.is_none() && self.is_set() {
            self.refuse(format!("should be {expected}"));
        }
        found
    }

    pub fn refuse_unread(&self) {
        let visited = |entry: &Entry<'_>| self.reader.visited.borrow().get(&entry.path).copied();
        match self.value {
            _ if visited(self) == Some(true) => {}
            Json::Array(_) => self.items().iter().for_each(Entry::refuse_unread),
            Json::Object(map) => {
                for key in map.keys() {
                    let child = self.child(key);
                    match visited(&child) {
                        Some(_) => child.refuse_unread(),
                        None if key.starts_with("x-") => {}
                        None => child.refuse(UNKNOWN_KEY),
                    }
                }
            }
            _ => {}
        }
    }
}
