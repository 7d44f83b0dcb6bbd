//! `service logs`.

use crate::commands::container::logs;
use crate::format::short_id;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use crate::terminal::Output;
use anyhow::Result;
use clap::ArgMatches;
use futures_util::TryStreamExt;
use shoal_api_client::query;
use shoal_api_types::swarm::{Node, Service, Task};
use std::collections::HashMap;
use std::io::{IsTerminal, stdout};

/// Tasks whose prefixes are remembered.
const PREFIXES_MAX: usize = 10_000;
const DETAIL: &str = "com.docker.swarm.";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "logs"],
        also: &[],
        about: "Print the output of a service's tasks, from all nodes",
        args: |c| {
            logs::args(name(c, "SERVICE|TASK")).args([
                switch("raw", "Print lines without their task and node (the default unless the output is a terminal; =false adds them)"),
                switch("no-resolve", "Prefix lines with the IDs of service and node instead of their names"),
                switch("no-task-ids", "Prefix lines with replica and node, without the task's ID"),
                switch("no-trunc", "Prefix lines with the task's full ID"),
            ])
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let id = object(m, "name")?;
    let (kind, spec) = match s.client.get::<Service>(&format!("/services/{id}")).await {
        Ok(service) => ("services", service.spec.task_template.into()),
        Err(_) => ("tasks", s.client.get::<Task>(&format!("/tasks/{id}")).await?.spec),
    };
    let path = format!("/{kind}/{id}/logs");
    let tty = spec
        .container_spec
        .as_ref()
        .is_some_and(|container| container.tty);
    // Scripts for earlier releases read plain lines.
    let prefixed = match given(m, "raw") {
        true => !on(m, "raw"),
        false => {
            is_docker()
                || stdout().is_terminal()
                || ["no-resolve", "no-task-ids", "no-trunc"]
                    .iter()
                    .any(|flag| on(m, flag))
        }
    };
    if !prefixed {
        return logs::show(s, m, &path, tty).await;
    }
    let path = query(&logs::selection(m, &path), &[("details", "1")]);
    let mut lines = logs::lines(s, &path, tty).await?;
    let mut prefixes = HashMap::new();
    while let Some((is_stderr, mut line)) = lines.try_next().await? {
        let mut spaces = line.iter().enumerate().filter(|(_, byte)| **byte == b' ');
        let end = spaces
            .nth(usize::from(on(m, "timestamps")))
            .map_or(0, |(at, _)| at);
        let head = String::from_utf8_lossy(&line[..end]).into_owned();
        let (time, details) = head.split_at(head.find(' ').map_or(0, |at| at + 1));
        let (ids, own): (Vec<&str>, Vec<&str>) =
            details.split(',').partition(|pair| pair.starts_with(DETAIL));
        if !ids.is_empty() {
            let key = ids.concat();
            if !prefixes.contains_key(&key) {
                if prefixes.len() == PREFIXES_MAX {
                    prefixes.clear();
                }
                prefixes.insert(key.clone(), prefix(s, m, &ids).await);
            }
            let own = if on(m, "details") {
                format!(" {}", own.join(","))
            } else {
                String::new()
            };
            line = [
                format!("{time}{}    |{own}", prefixes[&key]).as_bytes(),
                &line[end..],
            ]
            .concat();
        }
        let mut out = if is_stderr {
            Output::stderr()
        } else {
            Output::stdout()
        };
        out.write_all(&line).await?;
        out.flush().await?;
    }
    Ok(0)
}

/// `SERVICE.SLOT.TASK@NODE`. An object that was deleted since is shown by its id.
async fn prefix(s: &Session, m: &ArgMatches, ids: &[&str]) -> String {
    let [mut service, task, mut node] = ["service", "task", "node"].map(|kind| {
        let key = format!("{DETAIL}{kind}.id=");
        ids.iter()
            .find_map(|pair| pair.strip_prefix(&key))
            .unwrap_or_default()
            .to_owned()
    });
    let slot = s
        .client
        .get::<Task>(&format!("/tasks/{task}"))
        .await
        .map_or(0, |task| task.slot);
    if !on(m, "no-resolve") {
        let found = s.client.get::<Service>(&format!("/services/{service}")).await;
        service = found.map_or(service, |found| found.spec.name);
        let found = s.client.get::<Node>(&format!("/nodes/{node}")).await;
        node = found.map_or(node, |found| found.description.hostname);
    }
    match (on(m, "no-task-ids"), on(m, "no-trunc")) {
        (true, _) => format!("{service}.{slot}@{node}"),
        (_, true) => format!("{service}.{slot}.{task}@{node}"),
        _ => format!("{service}.{slot}.{}@{node}", short_id(&task)),
    }
}
