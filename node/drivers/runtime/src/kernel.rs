//! What this kernel can do that older ones cannot.

use std::sync::LazyLock;

/// Major and minor number.
static VERSION: LazyLock<(u32, u32)> = LazyLock::new(|| {
    let uname = rustix::system::uname();
    version(&uname.release().to_string_lossy())
});

fn version(release: &str) -> (u32, u32) {
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// Whether overlayfs takes its layers one by one (`lowerdir+`, since 6.7). An older one refuses them with a line in the
/// kernel's log, so it is not asked.
pub fn takes_single_layers() -> bool {
    *VERSION >= (6, 7)
}

/// Whether overlayfs has the option `volatile`.
pub fn has_volatile_overlays() -> bool {
    *VERSION >= (5, 10)
}

#[cfg(test)]
mod tests {
    use super::version;

    #[test]
    fn versions_of_releases() {
        assert_eq!(version("5.10.0-46-amd64"), (5, 10));
        assert_eq!(version("6.18.44-fc"), (6, 18));
        assert_eq!(version("odd"), (0, 0));
    }
}
