//! The `/etc/resolv.conf` of a container, made from the host's and from what its configuration says.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Used when the host has no name server that a container could reach.
const FALLBACK: [&str; 2] = ["8.8.8.8", "8.8.4.4"];

/// What `--dns`, `--dns-search` and `--dns-option` say; each replaces what the host has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overrides {
    pub servers: Vec<String>,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

/// Where a container's network comes from, and so what it can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Namespace {
    /// The host's: its loopback resolver can be reached.
    Host,
    /// Its own, on the default bridge.
    Own,
    /// Its own, with the resolver at 127.0.0.11.
    Resolver,
}

/// A name server outside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub address: IpAddr,
    /// It is one of the host's and is asked from there; else it is asked from inside of the container's network.
    pub of_host: bool,
}

/// The file of the host that a container's is made from.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    pub path: &'a str,
    pub text: &'a str,
}

#[derive(Default)]
struct Words {
    servers: Vec<String>,
    search: Vec<String>,
    options: Vec<String>,
}

fn read(host: &str) -> Words {
    let mut out = Words::default();
    for line in host.lines() {
        let line = line.split(['#', ';']).next().unwrap_or_default();
        let mut words = line.split_whitespace().map(str::to_owned);
        match words.next().as_deref() {
            Some("nameserver") => out.servers.extend(words.next()),
            // The last of these lines counts.
            Some("search" | "domain") => out.search = words.collect(),
            Some("options") => out.options.extend(words),
            _ => {}
        }
    }
    out
}

/// Whom the resolver asks what it does not know.
pub fn servers(host: &str, overrides: &Overrides) -> Vec<Server> {
    let parse = |text: &String, of_host| {
        let address = text.split('%').next()?.parse().ok()?;
        Some(Server { address, of_host })
    };
    if !overrides.servers.is_empty() {
        return overrides.servers.iter().filter_map(|s| parse(s, false)).collect();
    }
    let found: Vec<Server> = read(host).servers.iter().filter_map(|s| parse(s, true)).collect();
    if !found.is_empty() {
        return found;
    }
    FALLBACK
        .iter()
        .filter_map(|s| parse(&(*s).to_owned(), true))
        .collect()
}

/// The file's text. The comments behind the entries say what they were made from, as Docker's do.
pub fn content(host: Source<'_>, overrides: &Overrides, namespace: Namespace) -> String {
    let of_host = read(host.text);
    let mut servers = of_host.servers;
    if namespace != Namespace::Host {
        servers.retain(|server| reachable(server));
    }
    let or = |given: &Vec<String>, host: Vec<String>| if given.is_empty() { host } else { given.clone() };
    let mut servers = or(&overrides.servers, servers);
    let fallback = servers.is_empty();
    if fallback {
        servers = FALLBACK.map(str::to_owned).to_vec();
    }
    // `--dns-search .` means none.
    let search: Vec<String> = or(&overrides.search, of_host.search)
        .into_iter()
        .filter(|word| word != ".")
        .collect();
    let mut options = or(&overrides.options, of_host.options);
    let dots = |options: &[String]| options.iter().any(|o| o.starts_with("ndots:"));
    let mut dots_from = match dots(&options) {
        true if overrides.options.is_empty() => "host",
        true => "override",
        false => "",
    };
    let mut notes = vec![match namespace {
        Namespace::Host => format!("Based on host file: '{}'", host.path),
        Namespace::Own => format!("Based on host file: '{}' (legacy)", host.path),
        Namespace::Resolver => format!("Based on host file: '{}' (internal resolver)", host.path),
    }];
    if namespace == Namespace::Resolver {
        notes.push(format!(
            "ExtServers: [{}]",
            outside(host.text, overrides).join(" ")
        ));
        servers = vec![super::dns::ADDRESS.to_string()];
        // A name of one label is one of ours: nothing is put behind it first.
        if dots_from.is_empty() {
            options.push("ndots:0".into());
            dots_from = "internal";
        }
    } else if fallback {
        notes.push("Used default nameservers.".into());
    }
    let given = [
        ("nameservers", &overrides.servers),
        ("search", &overrides.search),
        ("options", &overrides.options),
    ];
    let given = given.into_iter().filter(|(_, given)| !given.is_empty());
    let given: Vec<&str> = given.map(|(name, _)| name).collect();
    notes.push(format!("Overrides: [{}]", given.join(" ")));
    if !dots_from.is_empty() {
        notes.push(format!("Option ndots from: {dots_from}"));
    }

    let mut text = String::from(
        "# Generated by Docker Engine.\n# This file can be edited; Docker Engine will not make further changes once it\n\
         # has been modified.\n\n",
    );
    for server in servers {
        text.push_str(&format!("nameserver {server}\n"));
    }
    for (key, words) in [("search", search), ("options", options)] {
        if !words.is_empty() {
            text.push_str(&format!("{key} {}\n", words.join(" ")));
        }
    }
    text.push('\n');
    for note in notes {
        // An override with a line feed in it stays in its comment.
        text.push_str(&format!("# {}\n", note.replace(['\n', '\r'], " ")));
    }
    text
}

/// The resolver's servers, in the words of Docker's comment.
fn outside(host: &str, overrides: &Overrides) -> Vec<String> {
    let servers = servers(host, overrides).into_iter();
    let word = |server: Server| match server.of_host {
        true => format!("host({})", server.address),
        false => server.address.to_string(),
    };
    servers.map(word).collect()
}

/// Loopback and link-local servers belong to the host's own network namespace.
fn reachable(server: &str) -> bool {
    match server.split('%').next().unwrap_or_default().parse::<IpAddr>() {
        Ok(IpAddr::V4(v4)) => !v4.is_loopback(),
        // Containers on the default bridge have no IPv6 route of their own.
        Ok(IpAddr::V6(_)) => false,
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: &str = "# made by hand\nnameserver 127.0.0.53\nnameserver 10.0.0.2 # one\nnameserver ::1\n\
                        search old.example\nsearch a.example b.example\noptions edns0 trust-ad\n";

    const FILE: Source<'_> = Source {
        path: "/etc/resolv.conf",
        text: HOST,
    };

    /// The comments behind the entries.
    fn notes(text: &str) -> Vec<&str> {
        let (_, notes) = text.rsplit_once("\n\n").expect("entries and comments");
        notes.lines().collect()
    }

    fn lines(text: &str) -> Vec<&str> {
        text.lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .collect()
    }

    #[test]
    fn loopback_servers_stay_on_the_host() {
        let text = content(FILE, &Overrides::default(), Namespace::Own);
        assert_eq!(
            lines(&text),
            [
                "nameserver 10.0.0.2",
                "search a.example b.example",
                "options edns0 trust-ad"
            ]
        );
        let text = content(FILE, &Overrides::default(), Namespace::Host);
        assert_eq!(
            lines(&text)[..3],
            ["nameserver 127.0.0.53", "nameserver 10.0.0.2", "nameserver ::1"]
        );
    }

    #[test]
    fn a_host_without_reachable_servers_gets_the_fallback() {
        let text = content(
            Source {
                text: "nameserver 127.0.0.53\n",
                ..FILE
            },
            &Overrides::default(),
            Namespace::Own,
        );
        assert_eq!(lines(&text), ["nameserver 8.8.8.8", "nameserver 8.8.4.4"]);
    }

    #[test]
    fn what_it_was_made_from_is_said() {
        let plain = Overrides::default();
        let based = "# Based on host file: '/etc/resolv.conf'";
        assert_eq!(
            notes(&content(FILE, &plain, Namespace::Host)),
            [based, "# Overrides: []"]
        );
        let stub = Source {
            text: "nameserver 127.0.0.53\noptions ndots:3\n",
            ..FILE
        };
        assert_eq!(
            notes(&content(stub, &plain, Namespace::Own)),
            [
                &*format!("{based} (legacy)"),
                "# Used default nameservers.",
                "# Overrides: []",
                "# Option ndots from: host"
            ]
        );
        let overrides = Overrides {
            servers: vec!["9.9.9.9".into()],
            search: vec!["s.t\nnameserver 6.6.6.6".into()],
            options: Vec::new(),
        };
        assert_eq!(
            notes(&content(FILE, &overrides, Namespace::Resolver)),
            [
                &*format!("{based} (internal resolver)"),
                "# ExtServers: [9.9.9.9]",
                "# Overrides: [nameservers search]",
                "# Option ndots from: internal"
            ]
        );
        let text = content(FILE, &plain, Namespace::Resolver);
        assert_eq!(
            notes(&text)[1],
            "# ExtServers: [host(127.0.0.53) host(10.0.0.2) host(::1)]"
        );
    }

    #[test]
    fn overrides_replace_what_the_host_says() {
        let overrides = Overrides {
            servers: vec!["127.0.0.1".into()],
            search: vec![".".into()],
            options: vec!["ndots:0".into()],
        };
        assert_eq!(
            lines(&content(FILE, &overrides, Namespace::Own)),
            ["nameserver 127.0.0.1", "options ndots:0"]
        );
    }

    #[test]
    fn the_resolver_stands_in_for_the_servers() {
        let text = content(FILE, &Overrides::default(), Namespace::Resolver);
        assert_eq!(
            lines(&text),
            [
                "nameserver 127.0.0.11",
                "search a.example b.example",
                "options edns0 trust-ad ndots:0"
            ]
        );
        let overrides = Overrides {
            servers: vec!["192.0.2.1".into(), "nonsense".into()],
            options: vec!["ndots:2".into()],
            ..Overrides::default()
        };
        assert!(content(FILE, &overrides, Namespace::Resolver).contains("options ndots:2\n"));
        let server = |text: &str, of_host| Server {
            address: text.parse().unwrap(),
            of_host,
        };
        assert_eq!(servers(HOST, &overrides), [server("192.0.2.1", false)]);
        assert_eq!(
            servers(HOST, &Overrides::default()),
            [
                server("127.0.0.53", true),
                server("10.0.0.2", true),
                server("::1", true)
            ]
        );
        assert_eq!(servers("", &Overrides::default())[0], server("8.8.8.8", true));
    }
}
