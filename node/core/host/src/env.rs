//! The environment of a container's first process.

use std::collections::{BTreeMap, BTreeSet};

const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

fn key(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(k, _)| k)
}

/// `base` overridden by `wanted`, in Docker's order: base entries keep their place, new ones follow; an entry without
/// `=` takes the variable away.
pub fn merge(base: &[String], wanted: &[String]) -> Vec<String> {
    let mut out: Vec<Option<&String>> = base.iter().map(Some).collect();
    // The places of each variable, the first one last. A search for each entry would take quadratic time.
    let mut places: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, entry) in base.iter().enumerate().rev() {
        places.entry(key(entry)).or_default().push(at);
    }
    for entry in wanted {
        let places = places.entry(key(entry)).or_default();
        match (entry.contains('='), places.last().copied()) {
            (true, Some(at)) => out[at] = Some(entry),
            (true, None) => {
                places.push(out.len());
                out.push(Some(entry));
            }
            (false, Some(at)) => {
                places.pop();
                out[at] = None;
            }
            (false, None) => {}
        }
    }
    out.into_iter().flatten().cloned().collect()
}

/// As stored in a container's configuration at create: the container's own, then what only the image sets.
pub fn with_image(container: &[String], image: &[String]) -> Vec<String> {
    let mut keys: BTreeSet<&str> = container.iter().map(|entry| key(entry)).collect();
    let added = image.iter().filter(|entry| keys.insert(key(entry)));
    container.iter().chain(added).cloned().collect()
}

/// The process's environment: Docker's defaults and what legacy links tell, overridden by the configuration; `HOME` where
/// it is unset or empty.
pub fn process(
    configured: &[String],
    linked: Vec<String>,
    hostname: &str,
    tty: bool,
    home: &str,
) -> Vec<String> {
    let mut base = vec![PATH.to_string(), format!("HOSTNAME={hostname}")];
    if tty {
        base.push("TERM=xterm".into());
    }
    base.extend(linked);
    let mut out = merge(&base, configured);
    out.retain(|entry| entry != "HOME=");
    if !out.iter().any(|e| key(e) == "HOME") {
        out.push(format!("HOME={home}"));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &[&str]) -> Vec<String> {
        entries.iter().map(|e| e.to_string()).collect()
    }

    #[test]
    fn defaults_overrides_and_removals() {
        let got = process(
            &list(&["A=1", "PATH=/bin", "TERM"]),
            Vec::new(),
            "h",
            true,
            "/root",
        );
        assert_eq!(got, list(&["PATH=/bin", "HOSTNAME=h", "A=1", "HOME=/root"]));
        assert_eq!(
            process(&list(&["HOME=/x"]), list(&["L=1"]), "h", false, "/"),
            list(&[PATH, "HOSTNAME=h", "L=1", "HOME=/x"])
        );
    }

    #[test]
    fn an_empty_home_becomes_the_users() {
        let got = process(
            &list(&["HOME=/x", "HOME=", "A="]),
            Vec::new(),
            "h",
            false,
            "/root",
        );
        assert_eq!(got, list(&[PATH, "HOSTNAME=h", "A=", "HOME=/root"]));
    }

    #[test]
    fn the_images_entries_come_last_and_never_win() {
        assert_eq!(
            with_image(&list(&["A=2"]), &list(&["A=1", "B=1"])),
            list(&["A=2", "B=1"])
        );
    }
}
