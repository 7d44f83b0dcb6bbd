//! Where a snapshot has its contents, and the tags that list them.
//!
//! ```text
//! .volumes.json        the manifest, by volume name or host path
//! shop_uploads/        a volume
//! %2Fsrv%2Fpgdata/     a host folder
//! %2Fsrv%2Fapp.db/     a single file of the host, which is inside it as `app.db`
//! dump                 the output of the dump command
//! ```

use super::StoredSnapshot;

/// Among what a snapshot [lacks](StoredSnapshot::lacks).
pub const LACKED_DUMP: &str = "the dump";
const FOLDER_TAG: &str = "folder=";
const LACKS_TAG: &str = "lacks=";
const RUN_TAG: &str = "run=";
const FILE_NAME_BYTES_MAX: usize = 255;

/// The top directory that holds a volume, or a host path.
pub fn snapshot_entry(name_or_path: &str) -> String {
    let mut entry = escape(name_or_path, "");
    if entry.len() > FILE_NAME_BYTES_MAX {
        // FNV-1a, which must never change.
        let hash = entry.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        entry = format!("{entry:.200}~{hash:016x}");
    }
    entry
}

/// The name of the dump beside these volumes.
pub fn dump_entry(volumes: &[String]) -> &'static str {
    match volumes.iter().any(|name| name == "dump") {
        true => ".dump",
        false => "dump",
    }
}

pub fn folder_tag(path: &str) -> String {
    format!("{FOLDER_TAG}{}", escape(path, "/"))
}

pub fn lacks_tag(description: &str) -> String {
    format!("{LACKS_TAG}{}", escape(description.trim(), "/ "))
}

pub fn run_tag(name: &str) -> String {
    format!("{RUN_TAG}{name}")
}

impl StoredSnapshot {
    /// The host paths that it has.
    pub fn folders(&self) -> Vec<String> {
        self.values(FOLDER_TAG).map(unescape).collect()
    }

    /// False for a dump alone.
    pub fn has_files(&self) -> bool {
        !self.volumes.is_empty() || self.values(FOLDER_TAG).next().is_some()
    }

    /// Describes the data of its source that it does not have.
    pub fn lacks(&self) -> Vec<String> {
        self.values(LACKS_TAG).map(unescape).collect()
    }

    /// Whether it should have a dump beside its files, and has none.
    pub fn lacks_dump(&self) -> bool {
        self.lacks().iter().any(|what| what == LACKED_DUMP)
    }

    /// The name that it shares with the other snapshots of its stack. Those of 0.4.0 have none.
    pub fn run(&self) -> Option<&str> {
        self.values(RUN_TAG).next()
    }

    fn values(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(prefix))
    }
}

fn escape(text: &str, allowed: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) || allowed.as_bytes().contains(&byte) {
            true => escaped.push(byte.into()),
            false => escaped += &format!("%{byte:02X}"),
        }
    }
    escaped
}

fn unescape(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).unwrap_or(("", part));
        bytes.extend(u8::from_str_radix(digits, 16));
        bytes.extend(rest.bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_path_has_an_entry_and_a_tag() {
        assert_eq!(snapshot_entry("shop_data-1.a"), "shop_data-1.a");
        assert_eq!(snapshot_entry("/srv/pgdata"), "%2Fsrv%2Fpgdata");
        let paths = ["a", "b"].map(|end| format!("/srv/a, 100%/{}{end} ", "ü".repeat(99)));
        let entries = paths.each_ref().map(|path| snapshot_entry(path));
        assert!(entries[0] != entries[1] && entries[0].len() <= FILE_NAME_BYTES_MAX);
        let snapshot = StoredSnapshot {
            tags: paths.iter().map(|path| folder_tag(path)).collect(),
            ..StoredSnapshot::default()
        };
        assert!(!snapshot.tags.concat().contains([',', ' ']));
        assert_eq!(snapshot.folders(), paths);
    }
}
