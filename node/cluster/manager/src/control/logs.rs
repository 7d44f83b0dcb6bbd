//! `/services/{id}/logs` and `/tasks/{id}/logs`.

use super::Control;
use super::service::find_service;
use super::task::find_task;
use crate::engines::task_logs;
use async_trait::async_trait;
use shoal_api_backend::{BoxStream, Bytes, Error, LogStream, Logs, Result, TaskLogs, log_details};
use shoal_api_types::Timestamp;
use shoal_api_wire::dispatcher::LogOptions;
use shoal_api_wire::logs::{Batch, Line};
use shoal_raft_objects::{FeatureLevel, NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

#[async_trait]
impl TaskLogs for Control {
    async fn service_logs(&self, id: &str, options: Logs) -> Result<LogStream> {
        let state = self.manager.ledger.current().await?;
        let service = find_service(&state, id)?;
        let tty = is_tty(service.spec.task_template.container_spec.as_ref());
        self.logs(&service.id, None, options, tty)
    }

    async fn task_logs(&self, id: &str, options: Logs) -> Result<LogStream> {
        let state = self.manager.ledger.current().await?;
        let task = find_task(&state, id)?;
        let tty = is_tty(task.spec.container_spec.as_ref());
        self.logs(&task.service_id, Some(&task.id), options, tty)
    }
}

impl Control {
    /// Of all tasks of a service, or of `only` one.
    fn logs(
        &self,
        service: &ServiceId,
        only: Option<&TaskId>,
        options: Logs,
        tty: bool,
    ) -> Result<LogStream> {
        if !options.stdout && !options.stderr {
            return Err(Error::invalid(
                "Bad parameters: you must choose at least one stream",
            ));
        }
        let mut by_node: BTreeMap<NodeId, Vec<TaskId>> = BTreeMap::new();
        let mut direct = Vec::new();
        let state = self.manager.ledger.state();
        let tasks = state
            .tasks_of_service(service)
            .filter(|task| only.is_none_or(|id| *id == task.id));
        for task in tasks.filter(|task| task_logs::is_assigned(task)) {
            match task_logs::is_reachable(&state, task) {
                true => direct.push(task.clone()),
                false => by_node
                    .entry(task.node_id.clone())
                    .or_default()
                    .push(task.id.clone()),
            }
        }
        let wanted = LogOptions {
            stdout: options.stdout,
            stderr: options.stderr,
            follow: options.follow,
            since: options
                .since
                .map_or(0, |since| i64::try_from(since.unix_nanos()).unwrap_or(0)),
            tail: options
                .tail
                .map_or(-1, |tail| i64::try_from(tail).unwrap_or(i64::MAX)),
            details: options.details,
        };
        let brokered = self
            .manager
            .broker
            .follow(&self.manager.sessions, by_node, wanted);
        // The broker does not follow tasks that start later.
        let growing = (only.is_none() && state.managers_support(FeatureLevel::V1)).then(|| service.clone());
        let direct = task_logs::read(self.manager.clone(), direct, growing, options.clone());
        let lines = ReceiverStream::new(direct).merge(ReceiverStream::new(brokered));
        let container = state
            .service(service)
            .and_then(|service| service.spec.task_template.container_spec.as_ref());
        let labels = container.iter().flat_map(|container| container.labels.iter());
        let render = Render {
            only_labels: options
                .hide_env
                .then(|| labels.map(log_details::encode).collect()),
            service: service.clone(),
            timestamps: options.timestamps,
            details: options.details,
            until: options.until,
            tty,
        };
        // Clients stop reading at the first error: it comes when all that can be had was sent.
        let state = (lines, render, BTreeSet::<String>::new());
        let frames = futures_util::stream::unfold(Some(state), |state| async move {
            let (mut lines, render, mut errors) = state?;
            match lines.next().await {
                Some(Ok(batch)) => {
                    let frame = render.batch(&batch);
                    errors.extend(Some(batch.error).filter(|error| !error.is_empty()));
                    Some((Ok(frame), Some((lines, render, errors))))
                }
                Some(Err(status)) => Some((Err(Error::system(status.message().to_owned())), None)),
                None if errors.is_empty() => None,
                None => Some((Err(Error::system(Vec::from_iter(errors).join("; "))), None)),
            }
        });
        let frames: BoxStream<Result<Bytes>> = Box::pin(frames);
        Ok(LogStream { tty, frames })
    }
}

fn is_tty(container: Option<&shoal_raft_objects::ContainerSpec>) -> bool {
    container.is_some_and(|container| container.tty)
}

struct Render {
    service: ServiceId,
    timestamps: bool,
    details: bool,
    /// Set if the values of other details are hidden.
    only_labels: Option<Vec<String>>,
    until: Option<Timestamp>,
    tty: bool,
}

impl Render {
    fn batch(&self, batch: &Batch) -> Bytes {
        let mut out = Vec::new();
        for line in &batch.lines {
            self.line(line, &mut out);
        }
        out.into()
    }

    fn line(&self, line: &Line, out: &mut Vec<u8>) {
        let at = Timestamp::from_unix_nanos(line.timestamp.into());
        if self.until.is_some_and(|until| !until.is_zero() && at > until) {
            return;
        }
        let mut text = String::new();
        if self.timestamps {
            // Fixed width, so that clients can cut it off.
            let _ = write!(text, "{} ", fixed(line.timestamp));
        }
        if self.details {
            // Without these the stock CLI cannot say whose line it is.
            let service = &self.service;
            let _ = write!(
                text,
                "com.docker.swarm.node.id={},com.docker.swarm.service.id={service},com.docker.swarm.task.id={}",
                line.node_id, line.task_id
            );
            if !line.details.is_empty() {
                text.push(',');
                match &self.only_labels {
                    Some(labels) => text += &log_details::hide_env(&line.details, labels),
                    None => text += &line.details,
                }
            }
            text.push(' ');
        }
        let mut bytes = text.into_bytes();
        bytes.extend_from_slice(&line.data);
        frame(if line.stream == 2 { 2 } else { 1 }, &bytes, self.tty, out);
    }
}

/// RFC 3339 with all nine digits.
fn fixed(nanos: i64) -> String {
    let whole = Timestamp::from_unix(nanos.div_euclid(1_000_000_000), 0).to_string();
    format!(
        "{}.{:09}Z",
        whole.trim_end_matches('Z'),
        nanos.rem_euclid(1_000_000_000)
    )
}

fn frame(stream: u8, bytes: &[u8], tty: bool, out: &mut Vec<u8>) {
    if !tty {
        out.extend_from_slice(&[stream, 0, 0, 0]);
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        out.extend_from_slice(&length.to_be_bytes());
    }
    out.extend_from_slice(bytes);
}
