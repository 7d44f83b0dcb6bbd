//! `stack logs`: the logs of several services as one, each line with its replica and node.

use super::{api, project};
use crate::commands::container::logs::{self, moment};
use crate::exit::error_message;
use crate::leaf::Session;
use crate::parse::{flag, list, on, text};
use crate::terminal::colour::{Colour, paint};
use anyhow::{Result, ensure};
use clap::ArgMatches;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt, TryStreamExt};
use shoal_api_client::query;
use shoal_api_types::swarm::{Node, Service, Task, TaskSpec};
use shoal_node_core_compose::service_name;
use std::collections::HashMap;

const COLOURS: [Colour; 4] = [Colour::Cyan, Colour::Yellow, Colour::Green, Colour::Blue];
/// Tasks whose names are remembered.
const NAMES_MAX: usize = 10_000;

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let stack = project::stack_name(m)?;
    let services = selected(api::services(s, &stack).await?, &stack, &list(m, "services"))?;
    let (since, until) = (moment(text(m, "since")), moment(text(m, "until")));
    let options = [
        ("follow", flag(m, "follow")),
        ("tail", text(m, "tail").unwrap_or("all")),
        ("since", &since),
        ("until", &until),
    ];
    let mut streams = Vec::new();
    for (index, (_, service)) in services.iter().enumerate() {
        let path = query(
            &format!("/services/{}/logs?timestamps=1&details=1", service.id),
            &options,
        );
        streams.push(
            lines(s, &path, &service.spec.task_template)
                .await?
                .map(move |line| (index, line))
                .boxed_local(),
        );
    }
    let mut merged = match on(m, "follow") {
        true => stream::select_all(streams).boxed_local(),
        false => oldest_first(streams),
    };
    let nodes: Vec<Node> = s.client.get("/nodes").await?;
    let longest_node = nodes
        .iter()
        .map(|node| node.description.hostname.len())
        .max()
        .unwrap_or(0);
    let width = services.iter().map(|(key, _)| key.len()).max().unwrap_or(0) + ".1@".len() + longest_node;
    let (mut names, mut status) = (HashMap::new(), 0);
    while let Some((index, line)) = merged.next().await {
        let key = &services[index].0;
        let Ok(line) =
            line.inspect_err(|why| eprintln!("could not read the log of {key}: {}", error_message(why)))
        else {
            status = 1;
            continue;
        };
        let mut parts = line.splitn(3, ' ');
        let [time, details, message] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let id = details
            .split(',')
            .find_map(|pair| pair.strip_prefix("com.docker.swarm.task.id="));
        let Some(id) = id else {
            println!("{line}");
            continue;
        };
        if !names.contains_key(id) {
            if names.len() == NAMES_MAX {
                names.clear();
            }
            let name = task_name(s, key, id, &nodes).await;
            names.insert(
                id.to_owned(),
                paint(COLOURS[index % COLOURS.len()], &format!("{name:width$} |")),
            );
        }
        let own_details = details.splitn(4, ',').nth(3).filter(|_| on(m, "details"));
        let words = [
            Some(names[id].as_str()),
            on(m, "timestamps").then_some(time),
            own_details,
            Some(message),
        ];
        println!("{}", words.into_iter().flatten().collect::<Vec<_>>().join(" "));
    }
    Ok(status)
}

/// The wanted services, or all, each with its name in the file.
fn selected(services: Vec<Service>, stack: &str, wanted: &[String]) -> Result<Vec<(String, Service)>> {
    let prefix = format!("{stack}_");
    let key = |name: &str| name.strip_prefix(&prefix).unwrap_or(name).to_owned();
    let mut all: Vec<_> = services
        .into_iter()
        .map(|service| (key(&service.spec.name), service))
        .collect();
    // The name in the file may have been shortened.
    let is_named = |name: &String, key: &String, service: &Service| {
        [key, &service.spec.name].contains(&name) || service.spec.name == service_name(stack, name)
    };
    for name in wanted {
        ensure!(
            all.iter().any(|(key, service)| is_named(name, key, service)),
            "stack {stack} has no service {name}"
        );
    }
    all.retain(|(key, service)| wanted.is_empty() || wanted.iter().any(|name| is_named(name, key, service)));
    all.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(all)
}

async fn task_name(s: &Session, service: &str, id: &str, nodes: &[Node]) -> String {
    // The task may have been deleted since.
    let task: Task = s.client.get(&format!("/tasks/{id}")).await.unwrap_or_default();
    let node = nodes
        .iter()
        .find(|node| node.id == task.node_id)
        .map_or(&task.node_id, |node| &node.description.hostname);
    match task.slot {
        0 => format!("{service}@{node}"),
        slot => format!("{service}.{slot}@{node}"),
    }
}

type Numbered = LocalBoxStream<'static, (usize, Result<String>)>;

/// Merges streams that end. Lines begin with a time of fixed width.
fn oldest_first(streams: Vec<Numbered>) -> Numbered {
    let streams: Vec<_> = streams
        .into_iter()
        .map(|lines| Box::pin(lines.peekable()))
        .collect();
    let next = stream::unfold(streams, |mut streams| async move {
        let mut heads = Vec::new();
        for (index, lines) in streams.iter_mut().enumerate() {
            heads.extend(
                lines
                    .as_mut()
                    .peek()
                    .await
                    .map(|(_, line)| (line.as_ref().ok(), index)),
            );
        }
        let (_, oldest) = heads.into_iter().min()?;
        Some((streams[oldest].next().await?, streams))
    });
    next.boxed_local()
}

/// Both output streams.
async fn lines(s: &Session, path: &str, spec: &TaskSpec) -> Result<LocalBoxStream<'static, Result<String>>> {
    let tty = spec
        .container_spec
        .as_ref()
        .is_some_and(|container| container.tty);
    let lines = logs::lines(s, &format!("{path}&stdout=1&stderr=1"), tty).await?;
    Ok(lines
        .map_ok(|(_, line)| {
            String::from_utf8_lossy(&line)
                .trim_end_matches(['\r', '\n'])
                .to_owned()
        })
        .boxed_local())
}
