//! Every option that dockerd knows, as one table: its flag, its key in `daemon.json`, its shape, and whether it means
//! anything here.
//!
//! Whatever starts dockerd can start shoald: an option without meaning here is accepted, and said to be so.

#[cfg(test)]
mod page_test;
mod table;
mod without_effect;

pub use table::known;
pub use without_effect::warning;

/// What values an option takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// `--flag`, `--flag=true`, `--flag=false`; a JSON boolean.
    Bool,
    /// One value; given again, the later wins. A JSON string.
    Text,
    /// A whole number.
    Number,
    /// Bytes, or a number with a unit.
    Size,
    /// May be repeated; a JSON list of strings.
    List,
    /// `key=value`, may be repeated; a JSON object of strings.
    Map,
}

/// Whether the option changes anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Use {
    /// It does what it does in dockerd.
    Works,
    /// Accepted so that existing command lines and files keep working; has no counterpart here.
    NoMeaning,
}

#[derive(Clone, Copy, Debug)]
pub struct Known {
    pub flag: &'static str,
    pub short: Option<char>,
    /// Key in `daemon.json`; empty where only the flag exists.
    pub key: &'static str,
    pub shape: Shape,
    pub used: Use,
    pub help: &'static str,
    pub in_file_only: bool,
}

const fn works(flag: &'static str, key: &'static str, shape: Shape, help: &'static str) -> Known {
    Known {
        flag,
        short: None,
        key,
        shape,
        used: Use::Works,
        help,
        in_file_only: false,
    }
}

const fn letter(short: char, known: Known) -> Known {
    Known {
        short: Some(short),
        ..known
    }
}

const fn none(flag: &'static str, key: &'static str, shape: Shape) -> Known {
    Known {
        flag,
        short: None,
        key,
        shape,
        used: Use::NoMeaning,
        help: "Accepted for compatibility; no effect",
        in_file_only: false,
    }
}

/// A key that is no flag.
const fn file(key: &'static str, shape: Shape) -> Known {
    Known {
        in_file_only: true,
        ..none("", key, shape)
    }
}

/// The same for one that works.
const fn file_works(key: &'static str, shape: Shape, help: &'static str) -> Known {
    Known {
        in_file_only: true,
        ..works("", key, shape, help)
    }
}

pub fn by_key(key: &str) -> Option<&'static Known> {
    known().find(|k| !k.key.is_empty() && k.key == key)
}
