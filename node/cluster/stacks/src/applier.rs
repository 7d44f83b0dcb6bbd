//! What all steps of a deploy or a rollback share.

use crate::api;
use anyhow::Result;
use futures_util::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};
use shoal_api_client::Client;
use shoal_api_types::Timestamp;
use shoal_api_types::swarm::{Differences, OutputLine, RevisionOutcome, Service, ServiceSpec, Tone};
use shoal_node_core_compose::history::Target;
use shoal_node_core_compose::{Live, differences};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The leader, or a command in a terminal.
pub trait Host {
    fn print(&self, line: OutputLine);
    /// Replaces the rows that show the services' progress. No rows end that display.
    fn show(&self, rows: Vec<OutputLine>);
    /// Returns once the checkpoint is durable.
    fn save(&self, checkpoint: &Checkpoint) -> LocalBoxFuture<'_, ()>;
    /// The stack's services with their whole specs, whatever the user may read.
    fn live(&self) -> LocalBoxFuture<'_, Result<Vec<Live>>>;
    /// Whether the managers know the interim specs by which a port or route moves.
    fn hands_over(&self) -> bool {
        true
    }
    /// The number of the newest good revision, if the cluster stores them.
    fn last_good(&self) -> Target {
        Target::default()
    }
    /// A client that may give a service back the spec that this deploy has replaced, with what an admin had added to it.
    fn client_to_restore(&self, _: &ServiceSpec) -> Option<&Client> {
        None
    }
    fn now(&self) -> Timestamp {
        Timestamp::from_unix_nanos(time::OffsetDateTime::now_utc().unix_timestamp_nanos())
    }
}

pub struct Applier<'a> {
    pub client: &'a Client,
    pub host: &'a dyn Host,
    pub stack: &'a str,
    /// For each wait.
    pub timeout: Option<Duration>,
    /// Ends after the writes. The leader never does.
    pub detach: bool,
}

/// How far a change has come.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkpoint {
    /// The services to write, each with a number that the write raises; 0 for a new one.
    pub(crate) planned: BTreeMap<String, u64>,
    pub(crate) pruned: BTreeSet<String>,
    /// Of those services, as they were first planned.
    pub differences: Differences,
    /// The services that did not have the image of the last good revision before the first write.
    pub(crate) had_other_image: BTreeSet<String>,
    /// The services that did not have their whole version of that revision then.
    pub(crate) had_other_spec: BTreeSet<String>,
    /// The services that were failing in their last good version before the first write.
    pub(crate) were_failing: BTreeSet<String>,
    /// The services that run only once if they exit with 0 during this deploy.
    pub(crate) first_runs: BTreeSet<String>,
    pub(crate) renews_certificate: bool,
    pub(crate) starts_service: bool,
    pub(crate) ports: Ports,
    /// The services that have routes only until another service is ready for them.
    pub(crate) route_owners: BTreeSet<String>,
    /// Once all is written: the services to wait for.
    pub(crate) awaited: Option<Vec<Awaited>>,
    /// Once a deploy has failed, and begins to return.
    pub(crate) failure: Option<Failure>,
    /// The services that the return waits for.
    pub(crate) returning: Vec<Awaited>,
}

/// Of the published ports and routes that a deploy gives to other services.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ports {
    #[default]
    Unplanned,
    /// Their owners keep them until the written services are ready.
    Postponed,
    Due,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Awaited {
    pub name: String,
    pub label: Option<String>,
    pub written: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failure {
    pub error: String,
    pub services: Vec<String>,
    /// Another command has changed the stack meanwhile.
    pub is_overruled: bool,
    /// All that was written is ready.
    pub spares_written: bool,
}

pub struct Ending {
    pub outcome: RevisionOutcome,
    pub changed: Vec<String>,
    pub failed: Vec<String>,
    /// The services that it has waited for.
    pub awaited: Vec<String>,
    /// The last line of a success, or the error.
    pub result: Result<String, String>,
}

impl Checkpoint {
    pub fn is_written(&self) -> bool {
        self.awaited.is_some()
    }

    /// The services that it writes or removes.
    pub fn changed(&self) -> Vec<String> {
        self.planned.keys().chain(&self.pruned).cloned().collect()
    }

    pub(crate) fn plan_removal(&mut self, old: &Service) {
        if self.pruned.insert(old.spec.name.clone()) {
            differences::add(&mut self.differences, Some(&old.spec), None);
        }
    }

    pub(crate) fn end(&self, outcome: RevisionOutcome, result: Result<String, String>) -> Ending {
        Ending {
            outcome,
            changed: self.changed(),
            failed: self.failure.iter().flat_map(|it| it.services.clone()).collect(),
            awaited: self.awaited.iter().flatten().map(|it| it.name.clone()).collect(),
            result,
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure {
            error: api::message(&error),
            ..Failure::default()
        }
    }
}

impl Applier<'_> {
    pub(crate) async fn retry<T>(&self, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        api::retry(|text| self.warn(text), attempt).await
    }

    pub(crate) fn warn(&self, text: String) {
        self.host.print(Tone::Warning.line(text));
    }

    /// Omits that one of the services `leaving` still has the route.
    pub(crate) fn warn_of(&self, service: &str, mut warnings: Vec<String>, leaving: &[&Service]) {
        for old in leaving {
            warnings.retain(|warning| !warning.contains(&format!("is routed to service {}:", old.spec.name)));
        }
        for warning in warnings {
            self.warn(format!("{service}: {warning}"));
        }
    }
}
