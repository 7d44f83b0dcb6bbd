//! `/shoal/users`: the people and programs that connect over TLS with a role.

use crate::Timestamp;
use crate::access::{Grant, Role};
use crate::grants::{Folder, check_port};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;

/// Reports a [`UserEndpoint`]. No user can be named `-`.
pub const ENDPOINT_PATH: &str = "/shoal/users/-/endpoint";
/// The validity of a user without an expiry.
pub const TTL_MAX: Duration = Duration::from_secs(20 * 365 * 24 * 3600);

const NAME_BYTES_MAX: usize = 64;
const STACKS_MAX: usize = 16;
const DOMAINS_MAX: usize = 64;
/// Of ports, and of folders.
const GRANTS_MAX: usize = 64;
/// The audit log's names for clients that are not users.
const RESERVED_NAMES: [&str; 2] = ["root", "anonymous"];

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct User {
    pub name: String,
    pub grant: Grant,
    pub created_at: Timestamp,
    pub expires_at: Option<Timestamp>,
}

/// The body of `POST /shoal/users`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddUser {
    pub name: String,
    pub grant: Grant,
    /// A certificate request in PEM. Only its public key is used.
    #[serde(rename = "CSR")]
    pub csr: String,
    /// Nanoseconds until the user expires.
    #[serde(rename = "TTL")]
    pub ttl: Option<u64>,
    /// The name or IP address that the user connects to, which server certificates will include. May be empty.
    pub host: String,
    /// The node at `host`, unless another node is known by it.
    #[serde(rename = "NodeID")]
    pub node_id: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UserAdded {
    /// PEM.
    pub certificate: String,
    /// The certificate of the CA that signs the nodes' server certificates, in PEM.
    #[serde(rename = "CA")]
    pub ca: String,
    /// For the parameter `revision` of [`ENDPOINT_PATH`], which then waits for this change.
    pub revision: u64,
    pub warnings: Vec<String>,
}

/// The body of `POST /shoal/users/NAME/update`. An absent field stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpdateUser {
    pub build: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domains: Option<Vec<String>>,
    #[serde(skip_serializing_if = "ListChange::is_empty")]
    pub ports: ListChange,
    #[serde(skip_serializing_if = "ListChange::is_empty")]
    pub folders: ListChange,
}

/// The removals come first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ListChange {
    pub add: Vec<String>,
    pub remove: Vec<String>,
}

impl ListChange {
    pub fn is_empty(&self) -> bool {
        self.add.is_empty() && self.remove.is_empty()
    }
}

/// The response to an update or a removal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UserChanged {
    pub warnings: Vec<String>,
}

/// Where one node listens for users.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UserEndpoint {
    /// Empty on a single host.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// The node's main IP address.
    pub host: String,
    /// 0 if the daemon is configured not to listen.
    pub port: u16,
    /// The last change of the users that the node has applied.
    pub revision: u64,
    /// Why the node could not listen or get its certificate.
    pub error: String,
}

impl AddUser {
    /// Checks everything except the certificate request.
    pub fn check(&self) -> Result<(), String> {
        check_name(&self.name)?;
        check_grant(&self.grant)?;
        if !self.host.is_empty() && canonical_host(&self.host).is_none() {
            return Err(format!(
                "invalid host {:?}: use a DNS name or an IP address",
                self.host
            ));
        }
        match self.ttl.map(Duration::from_nanos) {
            Some(ttl) if ttl < Duration::from_secs(1) || ttl > TTL_MAX => {
                Err("invalid expiry: use a duration between one second and 20 years".into())
            }
            _ => Ok(()),
        }
    }
}

pub fn check_name(name: &str) -> Result<(), String> {
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !is_word(name, "_.@-") {
        return Err(format!(
            "invalid user name {name:?}: use up to {NAME_BYTES_MAX} letters, digits and \"_.@-\", and begin with a letter or digit"
        ));
    }
    match RESERVED_NAMES.contains(&name) {
        true => Err(format!("the user name {name} is reserved: choose another")),
        false => Ok(()),
    }
}

pub fn check_grant(
    Grant {
        role,
        stacks,
        exec,
        build,
        domains,
        ports,
        folders,
    }: &Grant,
) -> Result<(), String> {
    ports.iter().try_for_each(|port| check_port(port))?;
    folders
        .iter()
        .try_for_each(|folder| Folder::parse(folder).map(drop))?;
    if let Some(pattern) = stacks.iter().find(|pattern| !is_word(pattern, "_.-*?")) {
        return Err(format!(
            "invalid stack pattern {pattern:?}: use up to {NAME_BYTES_MAX} letters, digits and \"_.-\", with the wildcards * and ?"
        ));
    }
    for domain in domains {
        let canonical = crate::labels::http_host(domain).map_err(|why| format!("invalid domain: {why}"))?;
        if canonical != *domain {
            return Err(format!("invalid domain {domain:?}: write it as {canonical}"));
        }
    }
    match role {
        _ if domains.len() > DOMAINS_MAX => Err(format!("a user can have at most {DOMAINS_MAX} domains")),
        _ if !domains.is_empty() && *role != Role::Deployer => {
            Err(format!("--domain is for the role deployer, not for {role}"))
        }
        _ if ports.len().max(folders.len()) > GRANTS_MAX => Err(format!(
            "a user can have at most {GRANTS_MAX} ports and {GRANTS_MAX} folders"
        )),
        _ if !(ports.is_empty() && folders.is_empty()) && *role != Role::Deployer => Err(format!(
            "ports and folders are granted to the role deployer, not to {role}"
        )),
        _ if stacks.len() > STACKS_MAX => Err(format!("a user can have at most {STACKS_MAX} stack patterns")),
        Role::Deployer if stacks.is_empty() => Err("the role deployer needs at least one --stack".into()),
        Role::Admin | Role::Discovery if !stacks.is_empty() => Err(format!(
            "the role {role} cannot be limited to stacks: omit --stack"
        )),
        Role::Admin | Role::Discovery | Role::Viewer if *exec => Err(format!(
            "--exec is for the roles operator and deployer, not for {role}"
        )),
        _ if *build && *role != Role::Deployer => {
            Err(format!("--allow-build is for the role deployer, not for {role}"))
        }
        _ => Ok(()),
    }
}

fn is_word(text: &str, punctuation: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.chars().all(allowed)
}

/// An IP address or DNS name in the one form that is stored and compared. None for anything else, such as a wildcard.
pub fn canonical_host(host: &str) -> Option<String> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return (!ip.is_unspecified()).then(|| ip.to_canonical().to_string());
    }
    let is_numeric = host.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    let is_name = host.len() <= 253 && !is_numeric && host.split('.').all(|label| is_word(label, "_-"));
    is_name.then(|| host.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(name: &str, role: Role, stacks: &[&str], exec: bool) -> AddUser {
        let stacks = stacks.iter().map(ToString::to_string).collect();
        AddUser {
            name: name.into(),
            grant: Grant {
                role,
                stacks,
                exec,
                ..Grant::default()
            },
            ..AddUser::default()
        }
    }

    #[test]
    fn names_and_grants_are_checked() {
        let valid = request("ann@example.org", Role::Deployer, &["shop-*"], true);
        assert_eq!(valid.check(), Ok(()));
        assert_eq!(
            crate::decode::<AddUser>(&serde_json::to_vec(&valid).unwrap()).unwrap(),
            valid
        );
        for name in [
            "",
            "-",
            "a/b",
            "uid:7",
            "<b>",
            "a\u{202e}",
            "root",
            &"a".repeat(65),
        ] {
            assert!(request(name, Role::Viewer, &[], false).check().is_err(), "{name}");
        }
        for (role, stacks, exec) in [
            (Role::Deployer, &[][..], false),
            (Role::Deployer, &[""], false),
            (Role::Viewer, &["a b"], false),
            (Role::Viewer, &["a"; 17], false),
            (Role::Viewer, &[], true),
            (Role::Admin, &["shop"], false),
            (Role::Discovery, &["shop"], false),
        ] {
            assert!(
                request("ann", role, stacks, exec).check().is_err(),
                "{role} {stacks:?}"
            );
        }
        for ttl in [Some(0), Some(u64::MAX)] {
            assert!(AddUser { ttl, ..valid.clone() }.check().is_err());
        }
    }

    #[test]
    fn hosts_have_one_form() {
        for (host, canonical) in [
            ("Prod.Example", "prod.example"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("0::1", "::1"),
        ] {
            assert_eq!(canonical_host(host).as_deref(), Some(canonical));
        }
        for host in ["", "*.example", "a..b", "0.0.0.0", "10.0.0.256", "a:1"] {
            assert_eq!(canonical_host(host), None, "{host}");
        }
    }
}
