//! A simulated agent: a real certificate, connection and session, and tasks that run the moment they arrive.

use crate::tally::Tally;
use anyhow::{Context, Result, bail};
use rand::seq::IndexedRandom;
use shoal_api_wire::ca::IssueRequest;
use shoal_api_wire::ca::ca_client::CaClient;
use shoal_api_wire::channel::{self, KEEPALIVE_SLOW, MESSAGE_BYTES_MAX};
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_api_wire::dispatcher::from_agent::Message as Said;
use shoal_api_wire::dispatcher::from_manager::Message as Heard;
use shoal_api_wire::dispatcher::{
    Applied, Assignments, FromAgent, Heartbeat, Hello, Status, Statuses, change,
};
use shoal_node_drivers_certs::{Credentials, Issued, Request};
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{FeatureLevel, NodeDescription, Task, TaskState, TaskStatus, codec};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// As long as a real agent waits.
const GREETING: Duration = Duration::from_secs(4);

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
    /// The cluster's size, once this session was welcomed.
    welcomed: Option<u64>,
}

fn connect(credentials: Credentials, addr: &str) -> Result<Channel> {
    Ok(channel::with_keepalive(addr, KEEPALIVE_SLOW, move |addr| {
        let credentials = credentials.clone();
        async move { credentials.connect(&addr).await }
    })?)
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
        let channel = connect(
            Credentials::joiner(&invitation.root_pem)?,
            &invitation.managers[0],
        )?;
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
            welcomed: None,
        })
    }

    /// One session after the other, each with another manager than the last.
    pub async fn run(mut self) {
        let mut failed = String::new();
        loop {
            let others: Vec<_> = self
                .managers
                .iter()
                .filter(|addr| **addr != failed)
                .cloned()
                .collect();
            let addr = others.choose(&mut rand::rng()).unwrap_or(&failed).clone();
            let ended = self.session(&addr).await;
            let nodes = self.welcomed.take();
            if let (Some(_), Err(why)) = (nodes, ended) {
                self.tally.session_ended(&addr, &why);
            }
            failed = addr;
            let pause = nodes.map_or(Duration::from_secs(1), channel::reconnect_within);
            sleep(pause.mul_f64(rand::random())).await;
        }
    }

    async fn session(&mut self, addr: &str) -> Result<()> {
        let (out, queue) = mpsc::channel(32);
        let say = |message| {
            out.send(FromAgent {
                message: Some(message),
            })
        };
        let description = self.description.clone().into();
        say(Said::Hello(Hello { description })).await?;
        let client = DispatcherClient::new(connect(self.credentials.clone(), addr)?);
        let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut incoming = timeout(GREETING, client.session(ReceiverStream::new(queue)))
            .await??
            .into_inner();
        let Some(Heard::Welcome(welcome)) = timeout(GREETING, incoming.message())
            .await??
            .and_then(|m| m.message)
        else {
            bail!("no welcome");
        };
        self.welcomed = Some(welcome.nodes);
        self.tally.session_opened();
        let period = Duration::from_millis(welcome.heartbeat_ms);
        let patience = Duration::from_millis(welcome.grace_ms * 3 / 4);
        let mut heard = Instant::now();
        let mut beats = tokio::time::interval_at(heard + period.mul_f64(rand::random()), period);
        loop {
            let message = tokio::select! {
                message = incoming.message() => message?.context("the manager ended the session")?,
                _ = beats.tick() => {
                    say(Said::Heartbeat(Heartbeat {})).await?;
                    continue;
                }
                () = sleep_until(heard + patience) => bail!("the manager was silent"),
            };
            heard = Instant::now();
            match message.message {
                Some(Heard::Welcome(welcome)) => self.welcomed = Some(welcome.nodes),
                Some(Heard::Assignments(assignments)) => {
                    let (index, statuses) = (assignments.index, self.carry_out(&assignments)?);
                    if !statuses.is_empty() {
                        say(Said::Statuses(Statuses {
                            sequence: index,
                            statuses,
                        }))
                        .await?;
                    }
                    if assignments.last {
                        say(Said::Applied(Applied { index })).await?;
                    }
                }
                _ => {}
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
