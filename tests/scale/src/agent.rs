//! A simulated agent: a real certificate, the real agent's connections and heartbeats, and tasks that run the moment they arrive.

use crate::tally::Tally;
use anyhow::Result;
use rand::seq::SliceRandom;
use shoal_api_wire::ca::IssueRequest;
use shoal_api_wire::ca::ca_client::CaClient;
use shoal_api_wire::channel::{self, KEEPALIVE_SLOW};
use shoal_api_wire::dispatcher::{Applied, Assignments, Status, Statuses, change, from_agent, from_manager};
use shoal_node_agent::link::{Dialer, Link};
use shoal_node_core_session::{Search, Timing};
use shoal_node_drivers_certs::{Credentials, Issued, Request};
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{FeatureLevel, NodeDescription, Task, TaskState, TaskStatus, codec};
use std::convert::Infallible;
use std::sync::Arc;

/// What it takes to join.
pub struct Invitation {
    pub managers: Vec<String>,
    pub token: String,
    pub root_pem: String,
}

pub struct Agent {
    credentials: Credentials,
    description: Vec<u8>,
    managers: Vec<String>,
    tally: Arc<Tally>,
}

impl Agent {
    pub async fn join(number: usize, invitation: &Invitation, tally: Arc<Tally>) -> Result<Agent> {
        let mut description = NodeDescription {
            hostname: format!("simulated{number}"),
            os: "linux".into(),
            architecture: "x86_64".into(),
            nano_cpus: 8_000_000_000,
            memory_bytes: 32 << 30,
            trust_root: invitation.root_pem.clone(),
            // Never called: simulated tasks need no image.
            images_addr: format!("simulated{number}.invalid:2377"),
            ..Default::default()
        };
        description.set_feature_level(FeatureLevel::CURRENT);
        let (description, request) = (codec::encode(&description)?, Request::new()?);
        let question = IssueRequest {
            csr_pem: request.csr_pem,
            token: invitation.token.clone(),
            description: description.clone().into(),
            ..Default::default()
        };
        let joiner = Credentials::joiner(&invitation.root_pem)?;
        let channel = channel::with_keepalive(&invitation.managers[0], KEEPALIVE_SLOW, move |addr| {
            let joiner = joiner.clone();
            async move { joiner.connect(&addr).await }
        })?;
        let answer = CaClient::new(channel).issue(question).await?.into_inner();
        let issued = Issued {
            certificate_pem: answer.certificate_pem,
            key_pem: request.key_pem,
            root_pem: answer.root_pem,
        };
        Ok(Agent {
            credentials: Credentials::new(&issued)?,
            description,
            managers: invitation.managers.clone(),
            tally,
        })
    }

    /// One session after the other.
    pub async fn run(mut self) {
        let description = std::mem::take(&mut self.description).into();
        let mut dialer = Dialer::new(Search::new(Timing::default()));
        loop {
            self.managers.shuffle(&mut rand::rng());
            let (addr, opened) = dialer
                .next_attempt(&self.managers, &self.credentials, &description)
                .await;
            let Ok((mut link, _)) = opened else { continue };
            drop(dialer);
            self.tally.session_opened();
            let Err(why) = self.session(&mut link).await;
            self.tally.session_ended(&addr, &why);
            dialer = link.redial(true);
        }
    }

    async fn session(&self, link: &mut Link) -> Result<Infallible> {
        loop {
            let Some(from_manager::Message::Assignments(assignments)) = link.receive().await?.message else {
                continue;
            };
            let (index, statuses) = (assignments.index, self.carry_out(&assignments)?);
            if !statuses.is_empty() {
                link.send(from_agent::Message::Statuses(Statuses {
                    sequence: index,
                    statuses,
                }))
                .await?;
            }
            if assignments.last {
                link.send(from_agent::Message::Applied(Applied { index })).await?;
            }
        }
    }

    fn carry_out(&self, assignments: &Assignments) -> Result<Vec<Status>> {
        let mut statuses = Vec::new();
        for change in &assignments.changes {
            let Some(change::Change::Task(bytes)) = &change.change else {
                continue;
            };
            let task: Task = codec::decode(bytes)?;
            let status = TaskStatus {
                state: task.desired.min(TaskState::Shutdown),
                container: Some(ContainerStatus {
                    container_id: format!("{:0>64}", task.id.as_str()),
                    ..Default::default()
                }),
                ..Default::default()
            };
            self.tally.assigned(&task);
            if status.state > task.status.state {
                statuses.push(Status {
                    task_id: task.id.to_string(),
                    status: codec::encode(&status)?.into(),
                });
            }
        }
        Ok(statuses)
    }
}
