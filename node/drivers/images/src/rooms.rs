//! Imports within the crate go one way.

use std::fs;
use std::path::{Path, PathBuf};

/// What a room must not name, and why.
const NEVER: [(&str, &[&str], &str); 3] = [
    (
        "spec",
        &["crate::store", "crate::registry", "crate::images"],
        "it is only text and values",
    ),
    (
        "store",
        &["crate::registry", "crate::images"],
        "it keeps layers for whoever wants them",
    ),
    (
        "registry",
        &["crate::store", "crate::images"],
        "it talks to registries and keeps nothing",
    ),
];

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("sources").flatten() {
        match entry.path() {
            path if path.is_dir() => sources(&path, found),
            path => found.push(path),
        }
    }
}

#[test]
fn store_and_registry_know_no_images() {
    for (room, never, why) in NEVER {
        let mut files = Vec::new();
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(room);
        sources(&directory, &mut files);
        assert!(files.len() > 3, "{room} has moved");
        for file in files {
            let text = fs::read_to_string(&file).expect("source");
            let named: Vec<_> = never.iter().filter(|name| text.contains(**name)).collect();
            assert!(named.is_empty(), "{} names {named:?}: {why}", file.display());
        }
    }
}
