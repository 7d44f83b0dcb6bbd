//! One-time links to the dashboard: `POST /shoal/ui/links`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LinkRequest {
    /// The loopback address at which the client serves its tunnels, such as `http://127.0.0.1:8000`. Empty requests
    /// a link to the daemon's `--dashboard-addr`.
    pub origin: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Link {
    pub code: String,
    /// Empty if the request names no origin and the daemon has no `--dashboard-addr`. The code then works in a tunnel.
    #[serde(rename = "URL", skip_serializing_if = "String::is_empty")]
    pub url: String,
}
