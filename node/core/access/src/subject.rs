//! The kinds of objects that belong to stacks, as the API's JSON shows them.

use crate::rule::Check;
use crate::stacks::{covers, is_shared, stack_of};
use serde_json::Value;
use shoal_api_types::access::Grant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    Container,
    /// Has the stack of its container, which the caller looks up.
    Exec,
    Image,
    Network,
    Volume,
    Service,
    Task,
    Secret,
    Config,
}

impl Subject {
    /// `kind` is that of a rule or of an event.
    pub fn of(kind: &str) -> Option<Self> {
        Some(match kind {
            "container" => Self::Container,
            "exec" => Self::Exec,
            "image" => Self::Image,
            "network" => Self::Network,
            "volume" => Self::Volume,
            "service" => Self::Service,
            "task" => Self::Task,
            "secret" => Self::Secret,
            "config" => Self::Config,
            _ => return None,
        })
    }

    /// The path that inspects `object`, which is already percent-encoded.
    pub fn path(self, object: &str) -> String {
        match self {
            Self::Container => format!("/containers/{object}/json"),
            Self::Exec => format!("/exec/{object}/json"),
            Self::Image => format!("/images/{object}/json"),
            Self::Network => format!("/networks/{object}"),
            Self::Volume => format!("/volumes/{object}"),
            Self::Service => format!("/services/{object}"),
            Self::Task => format!("/tasks/{object}"),
            Self::Secret => format!("/secrets/{object}"),
            Self::Config => format!("/configs/{object}"),
        }
    }

    /// The full id. A volume has none.
    pub fn id(self, object: &Value) -> Option<&str> {
        match self {
            Self::Container | Self::Image | Self::Network => object["Id"].as_str(),
            Self::Exec | Self::Service | Self::Task | Self::Secret | Self::Config => object["ID"].as_str(),
            Self::Volume => None,
        }
    }

    /// Docker's message for a missing object. Another stack's object gets the same, so that a user cannot tell them apart.
    pub fn not_found(self, name: &str) -> String {
        match self {
            Self::Container => format!("No such container: {name}"),
            Self::Exec => format!("No such exec instance: {name}"),
            Self::Image => format!("No such image: {name}"),
            Self::Network => format!("network {name} not found"),
            Self::Volume => format!("get {name}: no such volume"),
            Self::Service => format!("service {name} not found"),
            Self::Task => format!("task {name} not found"),
            Self::Secret => format!("secret {name} not found"),
            Self::Config => format!("config {name} not found"),
        }
    }

    /// Whether `object`, from an inspect or a list, passes the stack part of `check`.
    pub fn passes(self, check: Check, grant: &Grant, object: &Value) -> bool {
        let labels = self.labels(object);
        let label = |key: &str| labels[key].as_str();
        let can_be_shared =
            check == Check::Visible && matches!(self, Self::Network | Self::Secret | Self::Config);
        covers(grant, stack_of(label))
            || (can_be_shared && is_shared(label, |stack| covers(grant, Some(stack))))
    }

    fn labels(self, object: &Value) -> &Value {
        match self {
            Self::Container | Self::Image => &object.get("Config").unwrap_or(object)["Labels"],
            Self::Exec | Self::Network | Self::Volume => &object["Labels"],
            Self::Service | Self::Secret | Self::Config => &object["Spec"]["Labels"],
            Self::Task => &object["Spec"]["ContainerSpec"]["Labels"],
        }
    }
}
