//! Tries a context's servers in turn, and saves the choice. A command then stays on that server, except for `shoal ui`.

use super::record::{Record, Standing, is_disabled, servers};
use super::scope::Scope;
use crate::settings;
use anyhow::{Result, anyhow, bail, ensure};
use serde::Deserialize;
use shoal_api_client::{Client, Context, Contexts, Error, Target};
use shoal_api_types::swarm::{Info, Node};
use std::io::IsTerminal;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// For a login and the first responses: a daemon may hang.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// The same if ssh can prompt.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(60);
/// Without a leader there is no list of nodes, and the command may not need one.
const NODES_TIMEOUT: Duration = Duration::from_secs(5);
/// A manager holds a request during an election, and most elections are shorter.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// A short list that only the leader serves, and every role may read.
const MANAGERS_PATH: &str = "/nodes?filters=%7B%22role%22%3A%7B%22manager%22%3Atrue%7D%7D";

struct Server {
    host: String,
    client: Client,
    info: Info,
}

/// Connects `client`, which is that of the context `name`, or replaces it with one for another manager.
/// Returns false, without connecting, if the context stands for one daemon.
pub async fn connect(client: &mut Client, name: &str, scope: Scope) -> Result<bool> {
    if name == Context::DEFAULT {
        return Ok(false);
    }
    let contexts = settings::contexts()?;
    let context = contexts.require(name)?;
    let Some(before) = Record::of(&context) else {
        return Ok(false);
    };
    let server = find(client, &before, name, scope).await?;
    let mut record = before.clone();
    record.select(&server.host, now());
    if record.standing(&server.info) == Standing::Member && record.is_stale(&server.info, now()) {
        let nodes = timeout(NODES_TIMEOUT, server.client.get::<Vec<Node>>("/nodes")).await;
        record.refresh(&server.info, nodes.ok().and_then(Result::ok).as_deref(), now());
    }
    let (home, host, has_moved) = (&record.home, &server.host, record.current != before.current);
    // A read-only context keeps working with the managers that it has.
    if (record != before || context.host != *home)
        && let Err(error) = save(&contexts, &context, record.clone())
        && has_moved
    {
        eprintln!("WARNING: could not save {host} as the server of the context {name}: {error}");
    }
    if host != home {
        ensure!(
            scope == Scope::AnyManager,
            "this command acts on one node, and {home} is unavailable, so nothing was changed\n    fix: to work on {host} from now on, run `shoal context update {name} --docker host={host}`"
        );
        eprintln!("Using {host} in place of {home}.");
    }
    // The user may have taken the command's arguments from a listing of the other node.
    ensure!(
        scope == Scope::AnyManager || !has_moved,
        "this command acts on one node, and the last command used {}, so nothing was changed\n    fix: repeat it to run it on {home}",
        before.current
    );
    *client = server.client;
    Ok(true)
}

/// Whether the context `name` knows several servers.
pub fn has_alternatives(name: &str) -> bool {
    let context = || settings::contexts().ok()?.get(name).ok()?;
    name != Context::DEFAULT && context().is_some_and(|context| servers(&context).len() > 1)
}

/// Chooses a server again, for a command that runs for long and works on any manager.
pub async fn reconnect(lost: &Client, name: &str) -> Result<Client> {
    let mut client = lost.clone();
    connect(&mut client, name, Scope::AnyManager).await?;
    Ok(client)
}

/// Stores the managers in a context without connecting. `info` is from its endpoint.
pub fn learn(context: &mut Context, info: &Info, nodes: &[Node]) {
    if !is_disabled(context) {
        let mut record = Record::of(context).unwrap_or_else(|| Record::new(&context.host, String::new()));
        record.select(&context.host, now());
        record.refresh(info, Some(nodes), now());
        record.store(context);
    }
}

/// Adds the managers to a new context, whose endpoint is the node that `client` is connected to.
pub async fn describe_cluster(client: &Client, context: &mut Context) {
    let empty = Record::new(&context.host, String::new());
    let record = refreshed(client, empty.clone()).await.unwrap_or_else(|error| {
        eprintln!(
            "WARNING: could not list the managers, so the context learns them at its first use: {error}"
        );
        empty
    });
    record.store(context);
}

async fn refreshed(client: &Client, mut record: Record) -> Result<Record, Error> {
    let info = swarm_info(client).await?;
    if info.control_available {
        let nodes: Vec<Node> = client.get("/nodes").await?;
        record.refresh(&info, Some(&nodes), now());
    }
    Ok(record)
}

/// One at a time, because each login may prompt. After a failure, `client` is the one that tried the current server.
async fn find(client: &mut Client, record: &Record, name: &str, scope: Scope) -> Result<Server> {
    let hosts = record.candidates(scope);
    let limit = (hosts.len() > 1).then_some(CONNECT_TIMEOUT);
    let mut attempts: Vec<_> = hosts.iter().rev().map(|host| (host, limit)).collect();
    let (mut outside, mut foreign, mut failure) = (None, None, None);
    let mut leaderless: Option<Server> = None;
    while let Some((host, limit)) = attempts.pop() {
        // A manager has responded in time, so the client's network is not slow.
        if limit.is_none() && leaderless.is_some() {
            break;
        }
        let (is_home, began) = (*host == record.home, Instant::now());
        let mut candidate = client.redirected(host.parse()?, &record.server_name, limit);
        if *host == record.current {
            *client = candidate.clone();
        }
        let info = match probe(&mut candidate, limit.is_some()).await {
            Ok(info) => info,
            // Home needs no proof of membership. If it refuses the user, the command reports that.
            Err(Error::Daemon { .. }) if is_home => {
                return Ok(Server {
                    host: host.clone(),
                    client: candidate,
                    info: Info::default(),
                });
            }
            Err(error) if hosts.len() == 1 => return Err(error.into()),
            Err(error) => {
                // If all fail, the client's own network may only be slow.
                if *host == hosts[0] && limit.is_some_and(|limit| began.elapsed() >= limit) {
                    attempts.insert(0, (host, None));
                }
                eprintln!("{host} is unavailable: {}", reason(&error));
                failure.get_or_insert(error);
                continue;
            }
        };
        let server = Server {
            host: host.clone(),
            client: candidate,
            info,
        };
        // A home that has left the cluster must not take the context back from a manager.
        let has_left = record.current != record.home && server.info.local_node_state == "inactive";
        let needs_home = (scope == Scope::Home && !has_left) || hosts.len() == 1;
        match record.standing(&server.info) {
            Standing::Member | Standing::Outside if is_home && needs_home => {
                return Ok(server);
            }
            Standing::Member if reaches_leader(&server.client).await => {
                return Ok(match leaderless {
                    // An election has ended meanwhile.
                    Some(first) if reaches_leader(&first.client).await => first,
                    _ => server,
                });
            }
            Standing::Member => {
                eprintln!("{host} reaches no leader");
                leaderless.get_or_insert(server);
            }
            Standing::Outside => {
                eprintln!(
                    "{host} does not serve the cluster: its state is {:?}",
                    server.info.local_node_state
                );
                if server.info.local_node_state == "locked" {
                    eprintln!("    fix: run `shoal swarm unlock` on that host");
                }
                outside = outside.or(is_home.then_some(server));
            }
            Standing::Foreign => {
                eprintln!("{host} is in another cluster now");
                foreign.get_or_insert(host);
            }
        }
    }
    let summary = format!("no server of the context {name} serves its cluster");
    match (leaderless.or(outside), foreign, failure) {
        (Some(server), ..) => Ok(server),
        (_, Some(host), _) => bail!(
            "{summary}\n    fix: to use the cluster of {host}, run `shoal context update {name} --docker host={host}`"
        ),
        (.., Some(error)) => Err(anyhow!(error).context(summary)),
        _ => bail!(summary),
    }
}

pub async fn reaches_leader(client: &Client) -> bool {
    match timeout(LEADER_TIMEOUT, client.get::<Vec<Node>>(MANAGERS_PATH)).await {
        Ok(Ok(_)) => true,
        // The other managers would refuse this user too.
        Ok(Err(Error::Daemon { status, .. })) => status < 500,
        _ => false,
    }
}

/// The cause without the remedy, since the next server may work.
fn reason(error: &Error) -> String {
    match error {
        Error::Connect { source, .. } => source.to_string().split("; ").next().unwrap_or_default().into(),
        other => other.to_string(),
    }
}

async fn probe(client: &mut Client, has_alternative: bool) -> Result<Info, Error> {
    let can_prompt = matches!(client.target(), Target::Ssh { .. }) && std::io::stderr().is_terminal();
    let limit = if can_prompt || !has_alternative {
        PROMPT_TIMEOUT
    } else {
        RESPONSE_TIMEOUT
    };
    let probed = timeout(limit, async {
        client.negotiate().await?;
        swarm_info(client).await
    })
    .await;
    probed.map_err(|_| Error::Connect {
        target: client.target().to_string(),
        source: std::io::Error::other(format!("no response within {} seconds", limit.as_secs())),
    })?
}

async fn swarm_info(client: &Client) -> Result<Info, Error> {
    #[derive(Deserialize)]
    struct System {
        #[serde(rename = "Swarm", default)]
        swarm: Info,
    }
    Ok(client.get::<System>("/info").await?.swarm)
}

/// Leaves a context alone that another command has changed or removed since it was `read`.
fn save(contexts: &Contexts, read: &Context, record: Record) -> Result<(), Error> {
    let Some(mut context) = contexts.get(&read.name)?.filter(|context| context == read) else {
        return Ok(());
    };
    record.store(&mut context);
    contexts.save_meta(&context)
}

fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}
