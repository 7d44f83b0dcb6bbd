//! The part of a response that a user may see.

use crate::admit::{Verdict, refuse_if};
use crate::redact::{HIDDEN, Hide, Shape, redact_message, redact_processes};
use crate::rule::{Check, Reply, Rule};
use crate::shapes::SERVICE_SPEC;
use crate::stacks::{covers, is_limited, possible_stacks, stack_of};
use crate::subject::Subject;
use serde_json::Value;
use serde_json::value::RawValue;
use shoal_api_types::Filters;
use shoal_api_types::access::{Grant, Role};
use shoal_api_types::event::{EventMessage, WITH_STACK};
use shoal_api_types::swarm::{ServiceSpec, VolumeRecord};
use std::collections::BTreeSet;

/// For what is derived from a spec once, and then shown to every role.
pub fn as_viewers_see(spec: &ServiceSpec) -> ServiceSpec {
    let mut shown = serde_json::json!(spec);
    SERVICE_SPEC.redact(&mut shown, Hide::Values);
    serde_json::from_value(shown).unwrap_or_default()
}

/// For a user who is not an admin.
#[derive(Clone, Copy)]
pub struct View<'a>(pub &'a Grant);

/// Whether a user sees an event.
#[derive(Debug, PartialEq, Eq)]
pub enum Sight {
    Shown,
    Hidden,
    /// The event has no labels, so its object decides. If the object no longer exists, `if_gone` does.
    LookUp {
        subject: Subject,
        if_gone: bool,
    },
}

impl View<'_> {
    /// Filters and redacts the JSON body of a successful response.
    pub fn response(self, rule: &Rule, body: &[u8]) -> serde_json::Result<Vec<u8>> {
        let subject = Subject::of(rule.kind);
        if rule.reply == Reply::List {
            return self.list(subject, rule.shape, body);
        }
        let mut document: Value = match rule.reply {
            Reply::Records => serde_json::to_value(self.records(serde_json::from_slice(body)?))?,
            _ => serde_json::from_slice(body)?,
        };
        match rule.reply {
            Reply::ListIn(fields) => {
                for field in fields.split(' ') {
                    if let Some(Value::Array(items)) = document.get_mut(field) {
                        items.retain(|item| self.sees(subject, item));
                    }
                }
            }
            Reply::Processes if self.0.role < Role::Deployer => redact_processes(&mut document),
            _ => {}
        }
        self.redact(subject, rule.shape, &mut document);
        serde_json::to_vec(&document)
    }

    /// Parses one item at a time: the tree of a whole list takes many times the memory of its text.
    fn list(self, subject: Option<Subject>, shape: &Shape, body: &[u8]) -> serde_json::Result<Vec<u8>> {
        let items: Option<Vec<&RawValue>> = serde_json::from_slice(body)?;
        let mut shown = Vec::new();
        for item in items.into_iter().flatten() {
            let mut item: Value = serde_json::from_str(item.get())?;
            if self.sees(subject, &item) {
                self.redact(subject, shape, &mut item);
                shown.push(serde_json::value::to_raw_value(&item)?);
            }
        }
        serde_json::to_vec(&shown)
    }

    /// A copy without a last user is shown if its name is the user's, by another copy or by its prefix.
    fn records(self, mut records: Vec<VolumeRecord>) -> Vec<VolumeRecord> {
        let is_own = |stack: &str| covers(self.0, Some(stack).filter(|stack| !stack.is_empty()));
        let own = records.iter().filter(|record| is_own(&record.stack));
        let own: BTreeSet<String> = own.map(|record| record.name.clone()).collect();
        records.retain(
            |VolumeRecord {
                 name,
                 stack,
                 last_user,
                 ..
             }| {
                let has_prefix =
                    || name.contains('_') && !name.starts_with('/') && possible_stacks(name).all(is_own);
                is_own(stack) || (last_user.is_empty() && (own.contains(name) || has_prefix()))
            },
        );
        records
    }

    /// Judges the name for which the nodes are surveyed before records are listed.
    pub fn record_name(self, name: &str) -> Verdict {
        refuse_if(name.starts_with('/'), "looking for a path on the nodes")
    }

    fn sees(self, subject: Option<Subject>, item: &Value) -> bool {
        match subject {
            Some(subject) => subject.passes(Check::Visible, self.0, item),
            // Every user sees the nodes, and so their problems and a lost quorum.
            None if matches!(item["Kind"].as_str(), Some("cluster" | "node")) => true,
            None => {
                // A backup's status names the stack in its subject.
                let owner = item.pointer("/Source/Subject").unwrap_or(item);
                covers(self.0, owner["Stack"].as_str().filter(|stack| !stack.is_empty()))
            }
        }
    }

    /// Redacts the message of a response that reports a failure.
    pub fn error(self, rule: &Rule, message: &mut String) {
        redact_message(message, self.hides(Subject::of(rule.kind)));
    }

    /// Whether the route's response is a log whose details must not show environment variables.
    pub fn hides_env_in_log(self, rule: &Rule) -> bool {
        rule.action == "logs" && self.hides(Subject::of(rule.kind)) >= Hide::Values
    }

    fn hides(self, subject: Option<Subject>) -> Hide {
        match (self.0.role, subject) {
            (Role::Discovery, _) => Hide::Names,
            (Role::Deployer, Some(Subject::Container | Subject::Exec | Subject::Service | Subject::Task)) => {
                Hide::Options
            }
            _ => Hide::Values,
        }
    }

    pub(crate) fn redact(self, subject: Option<Subject>, shape: &Shape, object: &mut Value) {
        // A deployer writes these specs, and clients change one by reading it and writing it back.
        let own: &[&str] = match (self.0.role, subject) {
            (Role::Deployer, Some(Subject::Service | Subject::Task | Subject::Config)) => {
                &["Spec", "PreviousSpec"]
            }
            _ => &[],
        };
        let specs: Vec<_> = own
            .iter()
            .filter_map(|&name| Some((name, object.get_mut(name)?.take())))
            .collect();
        shape.redact(object, self.hides(subject));
        for (name, spec) in specs {
            object[name] = spec;
        }
        // A shared network lists the endpoints of other stacks.
        if subject == Some(Subject::Network)
            && !Subject::Network.passes(Check::Owned, self.0, object)
            && let Value::Object(network) = object
        {
            network.insert("Containers".into(), Value::Null);
            network.shift_remove("Services");
        }
    }

    /// Judges the filters of an event stream, and asks for the attribute by which [`Self::event`] selects the swarm's events.
    pub fn event_filters(self, filters: &mut Filters) -> Verdict {
        // Filters match by prefix and before redaction, so they would reveal a command letter by letter.
        let names_command = |action: &str| action.starts_with("exec_") && action.contains(':');
        refuse_if(
            filters.get("event").any(names_command),
            "filtering by an exec's command",
        )?;
        if is_limited(self.0) {
            filters.add(WITH_STACK, "true");
        }
        Ok(())
    }

    /// Redacts an event, and decides whether to send it.
    pub fn event(self, event: &mut EventMessage) -> Sight {
        // `exec_create: COMMAND` and `exec_start: COMMAND`, which health checks emit too.
        for action in [&mut event.action, &mut event.status] {
            if action.starts_with("exec_") {
                action.truncate(action.find(':').unwrap_or(action.len()));
            }
        }
        // A reload lists the daemon's configuration.
        if event.kind == "daemon" {
            event.actor.attributes.to_mut().retain(|key, _| key == "name");
        }
        // A log driver's error has the address from its options.
        if event.action == "log_lost"
            && let Some(reason) = event.actor.attributes.get_mut("reason")
        {
            HIDDEN.clone_into(reason);
        }
        if !is_limited(self.0) || event.kind == "node" {
            return Sight::Shown;
        }
        let attribute = |key: &str| event.actor.attributes.get(key).map(String::as_str);
        match Subject::of(&event.kind) {
            Some(_) if covers(self.0, stack_of(attribute)) => Sight::Shown,
            // The engine's events of these have no labels.
            Some(subject @ (Subject::Network | Subject::Volume)) if event.scope != "swarm" => {
                // The name rules out most objects without a lookup. A volume's name is its id.
                let name = attribute("name").unwrap_or(&event.actor.id);
                let is_own = |stack| covers(self.0, Some(stack));
                if !possible_stacks(name).any(is_own) {
                    return Sight::Hidden;
                }
                let if_gone = possible_stacks(name).all(is_own);
                Sight::LookUp { subject, if_gone }
            }
            _ => Sight::Hidden,
        }
    }
}
