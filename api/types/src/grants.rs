//! The host folders and ports that an admin may grant to a deployer.
//!
//! A grant covers a folder, but not the paths in it: whoever writes a folder can replace those with symbolic links, which
//! backups, moves and restores would follow as root.

use std::net::SocketAddr;

/// The first port that needs no privilege on a host.
pub const FIRST_USER_PORT: u16 = 1024;
/// The only system files that can be granted, and only read-only.
pub const CLOCK_FILES: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

const PATH_BYTES_MAX: usize = 255;
const READ_ONLY: &str = ":ro";
/// The top directories whose files the host runs or trusts.
const SYSTEM_TREES: [&str; 18] = [
    "bin", "boot", "dev", "efi", "etc", "lib", "lib32", "lib64", "libx32", "nix", "proc", "root", "run",
    "sbin", "snap", "sys", "usr", "var",
];

/// `PATH` or `PATH/*`, with an optional `:ro`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Folder<'a> {
    path: &'a str,
    /// It covers each entry of `path`, and not `path` itself.
    entries: bool,
    read_only: bool,
}

impl<'a> Folder<'a> {
    pub fn parse(text: &'a str) -> Result<Self, String> {
        let rest = text.strip_suffix(READ_ONLY).unwrap_or(text);
        let path = rest.strip_suffix("/*").unwrap_or(rest);
        let (entries, read_only) = (path != rest, rest != text);
        let names = Vec::from_iter(path.split('/').skip(1));
        let why = match CLOCK_FILES.contains(&rest) {
            true if !read_only => "add :ro",
            false
                if !path.starts_with('/')
                    || path.len() > PATH_BYTES_MAX
                    || !names.iter().all(|name| is_name(name)) =>
            {
                "use an absolute path of up to 255 letters, digits and \"_.-+@\", without a final slash or a name that begins with a dot"
            }
            false if is_system(&names) => {
                "it could give control of the host; keep the data in a folder such as /srv/NAME"
            }
            _ => {
                return Ok(Self {
                    path,
                    entries,
                    read_only,
                });
            }
        };
        Err(format!("cannot grant the folder {text:?}: {why}"))
    }

    /// The narrowest grant that allows this bind, if there is one.
    pub fn needed(source: &str, read_only: bool) -> Option<String> {
        let suffix = if read_only { READ_ONLY } else { "" };
        let text = format!("{}{suffix}", source.trim_end_matches('/'));
        Folder::parse(&text)
            .ok()?
            .allows(source, read_only)
            .then_some(text)
    }

    pub fn allows(self, source: &str, read_only: bool) -> bool {
        let rest = source.trim_end_matches('/').strip_prefix(self.path);
        let is_covered = match self.entries {
            true => rest.and_then(|rest| rest.strip_prefix('/')).is_some_and(is_name),
            false => rest == Some(""),
        };
        is_covered && (read_only || !self.read_only)
    }

    /// Whether a container with this folder could replace a part of `inner`'s path.
    pub fn encloses(self, inner: Folder<'_>) -> bool {
        let depth = |folder: Folder<'_>| folder.path.matches('/').count() + usize::from(folder.entries);
        let rest = inner.path.strip_prefix(self.path);
        !self.read_only
            && depth(inner) > depth(self)
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// A refusal puts the name into a command for an admin's shell. A leading dot would allow `..` and `.ssh`.
fn is_name(name: &str) -> bool {
    !name.is_empty()
        && !name.starts_with('.')
        && name.chars().all(|c| c.is_alphanumeric() || "_.-+@".contains(c))
}

/// Stricter than the question whether a path holds data, because an error here gives away the host.
fn is_system(names: &[&str]) -> bool {
    match names {
        [] | ["home" | "opt" | "tmp"] | ["home", _] | ["opt", "cni" | "containerd", ..] => true,
        [.., last] if last.ends_with(".sock") => true,
        ["var", "www", ..] => false,
        [top, ..] => SYSTEM_TREES.contains(top),
    }
}

/// `PORT`, or `ADDRESS:PORT`. Grants are compared as text, so each has one spelling.
pub fn check_port(text: &str) -> Result<(), String> {
    let why = match (text.parse::<u16>(), text.parse::<SocketAddr>()) {
        (Ok(FIRST_USER_PORT..), _) => "a deployer may publish it already, unless it is in use".into(),
        (Ok(port @ 1..), _) if port.to_string() == text => return Ok(()),
        (_, Ok(socket)) => match SocketAddr::new(socket.ip(), socket.port()).to_string() {
            canonical if canonical == text => return Ok(()),
            canonical => format!("write it as {canonical}"),
        },
        _ => "use a number such as 443, or an address with a port such as 10.0.0.5:8080".to_owned(),
    };
    Err(format!("cannot grant the port {text:?}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_folder_of_the_system_can_be_granted() {
        let valid = "/srv /data/* /srv/a_b/c.conf:ro /home/ann/shop /opt/shop /var/www/* /etc/localtime:ro";
        for text in valid.split(' ') {
            assert!(Folder::parse(text).is_ok(), "{text}");
        }
        let invalid = "/ /* :ro srv /srv/ //srv /srv/../etc /srv/. /srv/*/db /srv/a* /srv/a,b /srv/$(id) /srv/{{.Task.Slot}} \
            /srv:rw /etc /etc/cron.d /etc/shadow:ro /etc/localtime /etc/localtime/*:ro /root/shop /home /home/* /home/ann \
            /home/ann/* /home/ann/.ssh /opt/* /opt/cni/bin /tmp /usr/local/bin /var/lib/shoal /var/spool/cron /var/run \
            /run/docker.sock /srv/docker.sock /proc/1/root /dev/sda";
        for text in invalid.split(' ').chain([""]) {
            assert!(Folder::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_grant_covers_no_path_that_a_container_can_replace() {
        let folder = |text| Folder::parse(text).unwrap();
        for (granted, source, read_only, allowed) in [
            ("/srv/a", "/srv/a/", false, true),
            ("/srv/a", "/srv/ab", false, false),
            ("/srv/a", "/srv/a/link", true, false),
            ("/srv/a", "/srv/a/..", true, false),
            ("/srv/a:ro", "/srv/a", true, true),
            ("/srv/a:ro", "/srv/a", false, false),
            ("/srv/*", "/srv/a", false, true),
            ("/srv/*", "/srv/", false, false),
            ("/srv/*", "/srv/..", false, false),
            ("/srv/*", "/srv/a/link", false, false),
            ("/srv/*", "/srv/{{.Service.Labels.x}}", false, false),
        ] {
            assert_eq!(
                folder(granted).allows(source, read_only),
                allowed,
                "{granted} {source}"
            );
        }
        for (outer, inner, encloses) in [
            ("/srv/a", "/srv/a/b:ro", true),
            ("/srv/a", "/srv/a/*", true),
            ("/srv/*", "/srv/a/b", true),
            ("/srv/*", "/srv/a/*", true),
            ("/srv/*", "/srv/a", false),
            ("/srv/a", "/srv/*", false),
            ("/srv/a", "/srv/ab/c", false),
            ("/srv/a:ro", "/srv/a/b", false),
        ] {
            assert_eq!(folder(outer).encloses(folder(inner)), encloses, "{outer} {inner}");
        }
        assert_eq!(Folder::needed("/srv/a/", true).as_deref(), Some("/srv/a:ro"));
        for source in ["/etc", "/srv/*", "/srv/a:ro"] {
            assert_eq!(Folder::needed(source, false), None, "{source}");
        }
    }

    #[test]
    fn a_port_has_one_spelling() {
        for text in ["80", "1023", "10.0.0.5:8080", "[fd00::1]:53"] {
            assert_eq!(check_port(text), Ok(()));
        }
        for text in [
            "",
            "0",
            "080",
            "+80",
            "1024",
            "80/tcp",
            "1-9",
            "10.0.0.5",
            "[fd00:0::1]:53",
        ] {
            assert!(check_port(text).is_err(), "{text}");
        }
    }
}
