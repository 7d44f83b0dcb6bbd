//! Who sends a request, and what that user may do.

use serde::{Deserialize, Serialize};

/// Each role may do everything that the ones before it may.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    #[default]
    Discovery,
    Viewer,
    Operator,
    Deployer,
    Admin,
}

impl Role {
    pub const ALL: [Self; 5] = [
        Self::Discovery,
        Self::Viewer,
        Self::Operator,
        Self::Deployer,
        Self::Admin,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Discovery => "discovery",
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Deployer => "deployer",
            Self::Admin => "admin",
        }
    }
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

impl std::str::FromStr for Role {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|role| role.as_str() == text);
        found.ok_or_else(|| {
            format!("unknown role {text:?}: use discovery, viewer, operator, deployer or admin")
        })
    }
}

/// A role and its scope.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Grant {
    pub role: Role,
    /// Patterns for the names of stacks and Compose projects. Empty means all objects, also those of no stack.
    pub stacks: Vec<String>,
    /// Whether an operator or deployer may exec and attach, which shows a container's secrets.
    pub exec: bool,
    /// Whether a deployer may build the images of its stacks. Managers need feature level 5.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub build: bool,
    /// The domains that a deployer's services may use as host names. Empty means any. Nodes need feature level 7.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub domains: Vec<String>,
    /// The low ports, and the addresses with a port, that a deployer may publish. Managers need feature level 8.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<String>,
    /// The host paths that a deployer may bind, each a [`Folder`](crate::grants::Folder). Managers need feature level 8.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub folders: Vec<String>,
}

impl Grant {
    pub fn of(role: Role) -> Self {
        Self {
            role,
            ..Self::default()
        }
    }
}

/// How a client proved who it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Via {
    /// A Unix socket; the user is the peer's uid.
    Socket,
    /// TCP without a client certificate.
    Tcp,
    /// A certificate that `--tlscacert` accepts.
    Certificate,
    /// A certificate from `shoal user add`.
    User,
    /// A dashboard session, on behalf of the user who created its link.
    Dashboard,
    /// No proof was accepted.
    #[default]
    None,
}

/// The response to `GET /shoal/whoami`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Identity {
    pub user: String,
    pub via: Via,
    /// The client's IP address and port; empty on a Unix socket.
    pub address: String,
    #[serde(flatten)]
    pub grant: Grant,
}
