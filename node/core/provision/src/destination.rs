//! A host as the user names it.

use shoal_api_types::swarm::Node;
use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// The node label that records a host's destination. Older managers refuse unknown labels that begin with `shoal.`.
pub const SSH_LABEL: &str = "shoal-ssh";

/// `[ssh://][USER@]HOST[:PORT]`. No part can be read as an option of ssh, or as shell code in a `ProxyCommand`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Destination {
    pub user: Option<String>,
    /// A name, an alias of ssh's configuration, or an address without brackets.
    pub host: String,
    pub port: Option<u16>,
}

impl Destination {
    /// Reads the node's [`SSH_LABEL`].
    pub fn of(node: &Node) -> Option<Destination> {
        node.spec.annotations.labels.get(SSH_LABEL)?.parse().ok()
    }

    /// Ignores the user.
    pub fn is_same_host(&self, other: &Destination) -> bool {
        self.host == other.host && self.port.unwrap_or(22) == other.port.unwrap_or(22)
    }

    /// The last arguments of `ssh` before the command.
    pub fn ssh_args(&self) -> Vec<String> {
        let port = self.port.iter().flat_map(|port| ["-p".into(), port.to_string()]);
        let user = self
            .user
            .as_ref()
            .map(|user| format!("{user}@"))
            .unwrap_or_default();
        port.chain(["--".into(), user + &self.host]).collect()
    }

    /// The command with which a user logs in.
    pub fn ssh_command(&self) -> String {
        format!("ssh {}", self.ssh_args().join(" ")).replace(" -- ", " ")
    }

    pub fn url(&self) -> String {
        format!("ssh://{self}")
    }
}

impl FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Destination, String> {
        parse(text).ok_or_else(|| {
            format!("invalid host {text:?}: write [USER@]HOST[:PORT] with letters, digits, dots, dashes and underscores")
        })
    }
}

fn parse(text: &str) -> Option<Destination> {
    let text = text
        .strip_prefix("ssh://")
        .map_or(text, |rest| rest.trim_end_matches('/'));
    let (user, rest) = text
        .rsplit_once('@')
        .map_or((None, text), |(user, rest)| (Some(user), rest));
    let is_ipv6 = |text: &str| text.parse::<Ipv6Addr>().is_ok();
    let (host, port) = match rest.rsplit_once(':') {
        Some((host, port)) if !is_ipv6(rest) && !rest.ends_with(']') => (host, Some(port.parse().ok()?)),
        _ => (rest, None),
    };
    let host = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    let is_plain = |word: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte);
        !word.is_empty() && !word.starts_with('-') && word.bytes().all(is_allowed)
    };
    (user.is_none_or(is_plain) && (is_plain(host) || is_ipv6(host)) && port != Some(0)).then(|| Destination {
        user: user.map(Into::into),
        host: host.into(),
        port,
    })
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        match self.host.contains(':') {
            true => write!(f, "[{}]", self.host)?,
            false => f.write_str(&self.host)?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}
