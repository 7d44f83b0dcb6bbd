//! Conversion between this system's paths and those of archives and containers.

pub use crate::system::file::path_from_bytes as from_bytes;
use std::io;
use std::path::{Path, PathBuf};

/// Resolves links. Unlike `fs::canonicalize`, it returns a path as users and other programs write it, without `\\?\`.
pub fn canonical(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    let real = std::fs::canonicalize(path)?;
    Ok(real
        .to_str()
        .and_then(without_verbatim_prefix)
        .map_or(real, PathBuf::from))
}

/// Returns the path with `/` as its separator, which Windows accepts too.
pub fn with_slashes(path: impl Into<PathBuf>) -> PathBuf {
    let path = path.into();
    match path.to_str().filter(|_| cfg!(windows)) {
        Some(text) => without_verbatim_prefix(text)
            .as_deref()
            .unwrap_or(text)
            .replace('\\', "/")
            .into(),
        None => path,
    }
}

/// Writes a local path as the engine in WSL sees it: `C:\a` is `/mnt/c/a`. On other systems it is unchanged.
pub fn to_linux(path: impl Into<PathBuf>) -> String {
    let text = with_slashes(path).to_string_lossy().into_owned();
    drive_to_mount(&text).filter(|_| cfg!(windows)).unwrap_or(text)
}

/// Reverses [`to_linux`].
pub fn from_linux(path: &str) -> PathBuf {
    mount_to_drive(path)
        .filter(|_| cfg!(windows))
        .unwrap_or_else(|| path.into())
        .into()
}

/// Checks that one name of a Linux path means an ordinary file of that name here.
pub fn is_valid_name(name: &str) -> bool {
    !cfg!(windows) || is_valid_on_windows(name)
}

fn drive_to_mount(path: &str) -> Option<String> {
    let (drive, rest) = path.split_once(":/")?;
    let drive = drive.parse().ok().filter(char::is_ascii_alphabetic)?;
    Some(format!("/mnt/{}/{rest}", drive.to_ascii_lowercase()))
}

fn mount_to_drive(path: &str) -> Option<String> {
    let (drive, rest) = path.strip_prefix("/mnt/")?.split_once('/')?;
    let drive = drive.parse().ok().filter(char::is_ascii_lowercase)?;
    Some(format!("{}:/{rest}", drive.to_ascii_uppercase()))
}

fn without_verbatim_prefix(path: &str) -> Option<String> {
    let rest = path.strip_prefix(r"\\?\")?;
    match rest.strip_prefix(r"UNC\") {
        Some(share) => Some(format!(r"\\{share}")),
        None => (rest.get(1..2) == Some(":")).then(|| rest.into()),
    }
}

fn is_valid_on_windows(name: &str) -> bool {
    // A device's name is reserved with any extension.
    let stem = name
        .split('.')
        .next()
        .unwrap_or_default()
        .trim_end_matches(' ')
        .to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or(stem.strip_prefix("LPT"));
    let is_device = matches!(&*stem, "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$")
        || port.is_some_and(|port| matches!(port.parse(), Ok('0'..='9' | '¹' | '²' | '³')));
    // Windows drops dots and spaces at the end, which would name another file.
    !is_device && !name.ends_with(['.', ' ']) && !name.contains(|c| c < ' ' || r#"\:<>"|?*"#.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_another_meaning_on_windows_are_invalid() {
        for name in [
            r"..\a",
            "C:a",
            "a:stream",
            "nul",
            "Aux.tar.gz",
            "con .txt",
            "COM1",
            "lpt²",
            "a.",
            ".. ",
            "a?",
            "a\n",
        ] {
            assert!(!is_valid_on_windows(name), "{name}");
        }
        for name in ["a", ".env", "a b.txt", "null", "com", "com10", "a.con", "größe"] {
            assert!(is_valid_on_windows(name), "{name}");
        }
    }

    #[test]
    fn only_drives_map_to_mounts() {
        assert_eq!(drive_to_mount("C:/a b").unwrap(), "/mnt/c/a b");
        assert_eq!(mount_to_drive("/mnt/c/a b").unwrap(), "C:/a b");
        for other in ["nas:/a", "/mnt/data/a", "//nas/a", "./a", ""] {
            assert_eq!(drive_to_mount(other).or(mount_to_drive(other)), None);
        }
    }

    #[test]
    fn drives_and_shares_lose_the_verbatim_prefix() {
        assert_eq!(without_verbatim_prefix(r"\\?\C:\a").unwrap(), r"C:\a");
        assert_eq!(without_verbatim_prefix(r"\\?\UNC\nas\a").unwrap(), r"\\nas\a");
        assert_eq!(without_verbatim_prefix(r"\\?\Volume{1}\a"), None);
    }
}
