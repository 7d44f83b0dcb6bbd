//! Which operating system and processor an image is for: `linux/arm64/v8`.

use std::fmt;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// A platform in Go's words, as OCI descriptors carry it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Platform {
    pub os: String,
    pub architecture: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub variant: String,
}

impl Platform {
    /// In Go's names. `variant` is empty where it goes without saying (`linux/arm64`).
    pub fn new(os: &str, architecture: &str, variant: &str) -> Platform {
        let (architecture, variant) = normal(architecture, variant);
        Platform {
            os: os.to_owned(),
            architecture,
            variant,
        }
    }

    /// This machine.
    pub fn host() -> Platform {
        Platform::new("linux", std::env::consts::ARCH, "")
    }

    /// The same with what its processor can do, to choose images by: `linux/amd64/v3`.
    pub fn machine() -> Platform {
        let host = Platform::host();
        let variant = match (host.architecture.as_str(), own_level()) {
            ("amd64", level @ 2..) => format!("v{level}"),
            _ => host.variant,
        };
        Platform { variant, ..host }
    }

    /// Whether it names neither system nor processor.
    pub fn is_unsaid(&self) -> bool {
        self.os.is_empty() && self.architecture.is_empty()
    }

    /// Reads `os/arch[/variant]`, or an architecture alone.
    pub fn parse(text: &str) -> Result<Platform> {
        let parts: Vec<_> = text.split('/').collect();
        let valid = |part: &str| {
            !part.is_empty()
                && part
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'))
        };
        let (os, architecture, variant) = match parts[..] {
            [architecture] => ("linux", architecture, ""),
            [os, architecture] => (os, architecture, ""),
            [os, architecture, variant] if valid(variant) => (os, architecture, variant),
            _ => ("", "", ""),
        };
        if !valid(os) || !valid(architecture) {
            return Err(Error::InvalidParameter(format!(
                "{text:?} is an invalid platform specifier"
            )));
        }
        let (architecture, variant) =
            normal(&architecture.to_ascii_lowercase(), &variant.to_ascii_lowercase());
        Ok(Platform {
            os: os.to_ascii_lowercase(),
            architecture,
            variant,
        })
    }

    /// The same, or an operating system alone: `host` says the rest then.
    pub fn parse_on(text: &str, host: &Platform) -> Result<Platform> {
        match text.to_ascii_lowercase().as_str() {
            os @ ("linux" | "windows" | "darwin" | "freebsd") => {
                Ok(Platform::new(os, &host.architecture, &host.variant))
            }
            _ => Platform::parse(text),
        }
    }

    /// In Go's names.
    pub fn normalized(&self) -> Platform {
        Platform::new(&self.os, &self.architecture, &self.variant)
    }

    /// Whether an image for `other` runs where this one was asked for.
    pub fn accepts(&self, other: &Platform) -> bool {
        self.rank(other).is_some()
    }

    /// How well an image for `other` is what was asked for, 0 best; `None` if it is not. Newer processors run what older ones
    /// do, of their own family and of the one before it.
    pub fn rank(&self, other: &Platform) -> Option<u32> {
        let (own, other) = (self.normalized(), other.normalized());
        if own.os != other.os {
            return None;
        }
        match (own.architecture.as_str(), other.architecture.as_str()) {
            ("amd64", "amd64") => match (own.variant.as_str(), level(&other.variant)?) {
                // Who does not say which takes the plain one, or else what runs here.
                ("", found @ 2..) => (found <= own_level()).then_some(found),
                (asked, found) => level(asked)?.checked_sub(found),
            },
            ("amd64", "386") => Some(OTHER_FAMILY),
            ("arm", "arm") => arm(&own.variant)?.checked_sub(arm(&other.variant)?),
            ("arm64", "arm") => Some(OTHER_FAMILY + 8u32.checked_sub(arm(&other.variant)?)?),
            (asked, found) if asked == found => match (own.variant.as_str(), other.variant.as_str()) {
                (own, other) if own == other => Some(0),
                (_, "") => Some(1),
                ("", _) => Some(2),
                _ => None,
            },
            _ => None,
        }
    }
}

/// Worse than any variant of the same one.
const OTHER_FAMILY: u32 = 100;

/// 1 to 4; who does not say means 1.
fn level(variant: &str) -> Option<u32> {
    match variant {
        "" => Some(1),
        variant => variant.strip_prefix('v')?.parse().ok(),
    }
}

/// Which level of amd64 this processor has. An image for a higher one dies of an illegal instruction.
fn own_level() -> u32 {
    static LEVEL: OnceLock<u32> = OnceLock::new();
    *LEVEL.get_or_init(detect_level)
}

#[cfg(target_arch = "x86_64")]
fn detect_level() -> u32 {
    macro_rules! all {
        ($($feature:tt)*) => { $(std::arch::is_x86_feature_detected!($feature))&&* };
    }
    if !all!("cmpxchg16b" "popcnt" "sse3" "sse4.1" "sse4.2" "ssse3") {
        1
    } else if !all!("avx" "avx2" "bmi1" "bmi2" "f16c" "fma" "lzcnt" "movbe") {
        2
    } else if !all!("avx512f" "avx512bw" "avx512cd" "avx512dq" "avx512vl") {
        3
    } else {
        4
    }
}

#[cfg(not(target_arch = "x86_64"))]
fn detect_level() -> u32 {
    1
}

/// 5 to 8; who does not say means 7.
fn arm(variant: &str) -> Option<u32> {
    match variant {
        "" => Some(7),
        variant => variant.strip_prefix('v')?.parse().ok(),
    }
}

/// The names that Go uses, and the variants that mean the same as none.
fn normal(architecture: &str, variant: &str) -> (String, String) {
    let (architecture, variant) = match (architecture, variant) {
        ("x86_64" | "x86-64" | "amd64", "v1") => ("amd64", ""),
        ("x86_64" | "x86-64", variant) => ("amd64", variant),
        ("aarch64" | "arm64", "8" | "v8") => ("arm64", ""),
        ("aarch64", variant) => ("arm64", variant),
        ("x86" | "i386" | "i686", _) => ("386", ""),
        ("armhf", _) => ("arm", "v7"),
        ("armel", _) => ("arm", "v6"),
        other => other,
    };
    (architecture.to_owned(), variant.to_owned())
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        if !self.variant.is_empty() {
            write!(f, "/{}", self.variant)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_are_read_as_docker_reads_them() {
        let host = Platform::new("linux", "amd64", "");
        for (text, want) in [
            ("linux/arm64/v8", "linux/arm64"),
            ("aarch64", "linux/arm64"),
            ("linux", "linux/amd64"),
            ("Linux/ARM/v7", "linux/arm/v7"),
            ("armhf", "linux/arm/v7"),
        ] {
            assert_eq!(Platform::parse_on(text, &host).expect(text).to_string(), want);
        }
        for bad in ["", "linux/", "a/b/c/d", "a b"] {
            assert!(Platform::parse_on(bad, &host).is_err(), "{bad}");
        }
    }

    #[test]
    fn reads_and_compares() {
        let arm = Platform::parse("linux/arm64/v8").expect("platform");
        assert_eq!(arm.to_string(), "linux/arm64");
        assert!(arm.accepts(&Platform::parse("linux/aarch64").expect("platform")));
        assert!(!arm.accepts(&Platform::host()) || cfg!(target_arch = "aarch64"));
        assert_eq!(Platform::parse("arm/v7").map(|p| p.os).ok(), Some("arm".into()));
        let of = |text: &str| Platform::parse(text).expect("platform");
        assert_eq!(of("linux/arm/v7").rank(&of("linux/arm")), Some(0));
        assert_eq!(of("linux/arm/v7").rank(&of("linux/arm/v5")), Some(2));
        assert_eq!(of("linux/arm/v6").rank(&of("linux/arm/v7")), None);
        assert_eq!(of("linux/amd64/v2").rank(&of("linux/amd64")), Some(1));
        assert_eq!(of("linux/amd64/v2").rank(&of("linux/amd64/v3")), None);
        assert!(
            of("linux/amd64/v3").rank(&of("linux/amd64/v3"))
                < of("linux/amd64/v3").rank(&of("linux/amd64/v2"))
        );
        assert_eq!(of("linux/amd64").rank(&of("linux/amd64/v9")), None);
        // Old images run on new machines, and come last.
        assert!(of("linux/amd64").rank(&of("linux/386")) > of("linux/amd64/v4").rank(&of("linux/amd64")));
        assert!(of("linux/arm64").rank(&of("linux/arm/v7")) < of("linux/arm64").rank(&of("linux/arm/v5")));
        assert!(!of("linux/386").accepts(&of("linux/amd64")) && !of("linux/arm").accepts(&of("linux/arm64")));
        assert!(Platform::parse("linux/").is_err() && Platform::parse("a/b/c/d").is_err());
    }
}
