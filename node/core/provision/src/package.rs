//! The files of a release, and the package that suits a host.

use crate::facts::Facts;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Deb,
    Rpm,
    Archive,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Package {
    pub file: String,
    pub sha256: String,
    /// As in the file's name, such as `0.4.0+202612311200.35de545`.
    pub version: String,
    pub format: Format,
}

/// A release's `SHA256SUMS`.
#[derive(Debug, Clone, Default)]
pub struct Index(BTreeMap<String, String>);

impl Format {
    pub(crate) const ALL: [Format; 3] = [Format::Deb, Format::Rpm, Format::Archive];

    pub fn name(self) -> &'static str {
        match self {
            Format::Deb => "deb",
            Format::Rpm => "rpm",
            Format::Archive => "archive",
        }
    }

    /// The version and architecture in a name that `deploy/package` gives.
    fn split(self, file: &str) -> Option<(&str, &str)> {
        let (prefix, separator, suffix) = match self {
            Format::Deb => ("shoal_", "_", ".deb"),
            Format::Rpm => ("shoal-", "-1.", ".rpm"),
            Format::Archive => ("shoal-", "-linux-", ".tar.gz"),
        };
        let (version, machine) = file
            .strip_prefix(prefix)?
            .strip_suffix(suffix)?
            .rsplit_once(separator)?;
        version
            .starts_with(|c: char| c.is_ascii_digit())
            .then_some((version, architecture(machine)))
    }
}

pub(crate) fn architecture(machine: &str) -> &str {
    match machine {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

impl Index {
    /// Skips files whose names are not safe in a path and a URL.
    pub fn parse(text: &str) -> Result<Index, String> {
        let mut files = BTreeMap::new();
        for (index, line) in text
            .lines()
            .enumerate()
            .filter(|(_, line)| !line.trim().is_empty())
        {
            let (sum, file) = line
                .split_once(' ')
                .filter(|(sum, _)| sum.len() == 64 && sum.bytes().all(|byte| byte.is_ascii_hexdigit()))
                .ok_or_else(|| format!("line {} is not a SHA-256 checksum and a file name", index + 1))?;
            let file = file.trim().trim_start_matches('*').trim_start_matches("./");
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+~".contains(&byte);
            if file.starts_with(|c: char| c.is_ascii_alphanumeric()) && file.bytes().all(is_allowed) {
                files.insert(file.to_owned(), sum.to_ascii_lowercase());
            }
        }
        Ok(Index(files))
    }

    pub fn files(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn sha256(&self, file: &str) -> Option<&str> {
        self.0.get(file).map(String::as_str)
    }

    /// The package in the first of `formats` that the release has for this architecture.
    pub fn package(&self, formats: &[Format], machine: &str) -> Result<Package, String> {
        let wanted = architecture(machine);
        for &format in formats {
            let mut found = self.0.iter().filter_map(|(file, sha256)| {
                let (version, _) = format.split(file).filter(|(_, found)| *found == wanted)?;
                Some(Package {
                    file: file.clone(),
                    sha256: sha256.clone(),
                    version: version.into(),
                    format,
                })
            });
            match (found.next(), found.next()) {
                (Some(one), Some(other)) => {
                    return Err(format!(
                        "the release has both {} and {}: list one version in its SHA256SUMS",
                        one.file, other.file
                    ));
                }
                (Some(only), None) => return Ok(only),
                (None, _) => {}
            }
        }
        let names: Vec<&str> = formats.iter().map(|format| format.name()).collect();
        Err(format!(
            "the release has no {} for the architecture {wanted}: name one that does with --from (deploy/package builds for amd64 and arm64)",
            names.join(" or ")
        ))
    }

    /// A host keeps the format that it has, because the formats install to different directories.
    pub fn package_for(&self, host: &Facts) -> Result<Package, String> {
        let formats = match host.installed_format {
            Some(format) => vec![format],
            None => host.native_format.into_iter().chain([Format::Archive]).collect(),
        };
        self.package(&formats, &host.architecture)
    }
}
