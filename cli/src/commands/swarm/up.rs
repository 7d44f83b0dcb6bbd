//! `shoal swarm up`: the dialogue and the context. `cli/provision` does the work on the hosts.

use super::hosts;
use crate::exit::Exit;
use crate::failover;
use crate::leaf::Leaf;
use crate::parse::{name, names, number, on, one, required, text};
use crate::settings;
use crate::terminal::confirm_if_interactive;
use anyhow::{Result, anyhow, ensure};
use clap::ArgMatches;
use shoal_api_client::{Client, Context, Error};
use shoal_api_types::swarm::Node;
use shoal_api_types::system::Info;
use shoal_cli_platform::interruption;
use shoal_cli_provision::Host;
use shoal_cli_provision::up::{Options, Plan, probe};
use shoal_node_core_provision::Destination;
use std::io::ErrorKind;
use std::time::Duration;

const CONTEXT: &str = "swarm";
const DESCRIPTION: &str = "Shoal cluster";
const HELP: &str = "\
Checks the hosts and shows its plan. It then installs Shoal, opens ufw, firewalld or iptables to the other nodes, forms the
cluster and writes a context. A new cluster on public addresses is encrypted.

To add a host, or to replace the node of one that was reinstalled, name a member and then that host.

Examples:
  shoal swarm up root@a root@b root@c
  shoal swarm up --from target/package --dry-run admin@a admin@d:2222";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["swarm", "up"],
        also: &[],
        about: "Install Shoal on hosts over ssh, and form a cluster of them or add them to one",
        args: |c| {
            names(c, "[USER@]HOST[:PORT]")
                .args([
                    hosts::from_arg(),
                    one(
                        "managers",
                        "int",
                        "Number of managers (default: 1, from three nodes 3, from ten 5)",
                    )
                    .value_parser(["1", "3", "5", "7"]),
                    one(
                        "advertise-addr",
                        "string",
                        "Interface or subnet by which the hosts reach each other (default: a private one)",
                    ),
                    one(
                        "context",
                        "string",
                        "Name of the Docker context to write (default \"swarm\")",
                    ),
                    hosts::dry_run_arg(),
                    hosts::yes_arg(),
                ])
                .after_help(HELP)
        },
        run: |s, m| Box::pin(run(&s.client, m)),
    }
}

pub fn probe_leaf() -> Leaf {
    Leaf {
        path: &["swarm", "probe"],
        also: &[],
        about: "Send or receive the port probes of `shoal swarm up`",
        args: |c| name(c, "ORDER").hide(true),
        run: |_, m| Box::pin(async move { probe::run(required(m, "name")?).await.map(|()| 0) }),
    }
}

async fn run(local: &Client, m: &ArgMatches) -> Result<u8> {
    let destinations = hosts::destinations(m)?;
    let options = Options {
        from: text(m, "from"),
        managers: number(m, "managers")?,
        advertise: text(m, "advertise-addr"),
    };
    text(m, "context").map(Context::check_name).transpose()?;
    let contexts = settings::contexts()?;
    let (stored, current) = (contexts.list()?, contexts.current()?);

    let (plan, mut context) = phase("No host was changed.", async {
        let plan = Plan::new(&destinations, &options).await?;
        if plan.creates_cluster() {
            let is_meant = |context: &&Context| text(m, "context").is_none_or(|name| name == context.name);
            for context in stored.iter().filter(is_meant) {
                ensure_no_former_manager(context, &destinations)?;
            }
        }
        let context = choose_context(
            &stored,
            text(m, "context"),
            &plan.urls(),
            &plan.stale_urls(),
            &plan.gateway().destination,
        )?;
        plan.print();
        println!("Context: {} ({})", context.name, context.host);
        if plan.changes_hosts() && !on(m, "yes") && !on(m, "dry-run") {
            // On a thread, so that Ctrl-C ends the question.
            shoal_node_spawn::spawn_blocking(|| confirm_if_interactive("Continue?"))
                .await?
                .map_err(|_| anyhow!("cancelled"))?;
        }
        Ok((plan, context))
    })
    .await?;
    if on(m, "dry-run") {
        println!("No host was changed.");
        return Ok(0);
    }

    phase(
        "The finished steps are kept. Repeat the command to continue.",
        async {
            println!();
            let ids = plan.apply().await?;
            plan.remove_former_nodes(&ids).await?;
            let nodes = plan.nodes().await?;
            // Through the open connection, because firewalls limit the rate of logins.
            let endpoint = plan.host_at(&context.host);
            if let Some(host) = endpoint {
                let info: Info = host.get("/info").await.map_err(|error| host.named(error))?;
                failover::learn(&mut context, &info.swarm, &nodes);
            }
            // Before the probe, so that a failure can be examined through it.
            if !stored.contains(&context) {
                contexts.save(&context)?;
            }
            plan.probe_overlay(&ids).await?;
            println!("\n{}", summary(&nodes));
            let name = &context.name;
            println!("Before you rely on it, see what `shoal --context {name} doctor` advises.");
            if let Some(host) = endpoint
                && let Some(obstacle) = obstacle(host).await?
            {
                eprintln!(
                    "WARNING: {}: the context {name} does not work yet, because {obstacle}",
                    host.destination
                );
                return Ok(0);
            }
            let is_overridden = ["DOCKER_HOST", "DOCKER_CONTEXT"]
                .into_iter()
                .filter_map(settings::env)
                .any(|value| !value.is_empty());
            // Commands that are meant for another engine must not reach the cluster.
            if !is_overridden && (current == *name || (current == Context::DEFAULT && is_absent(local).await))
            {
                contexts.set_current(name)?;
                println!("The current context is {name}. Try: shoal node ls");
            } else {
                println!(
                    "Try `shoal --context {name} node ls`, or switch to it with `shoal context use {name}`."
                );
            }
            Ok(0)
        },
    )
    .await
}

/// A reinstalled host that is named alone would start a second cluster, and take over the context of the first.
fn ensure_no_former_manager(context: &Context, named: &[Destination]) -> Result<()> {
    let servers = failover::servers(context);
    let managers = servers.iter().filter_map(|url| url.parse::<Destination>().ok());
    let (former, others): (Vec<_>, Vec<_>) =
        managers.partition(|one| named.iter().any(|host| host.is_same_host(one)));
    let Some((former, other)) = former.first().zip(others.first()) else {
        return Ok(());
    };
    let named = Vec::from_iter(named.iter().map(Destination::to_string)).join(" ");
    Err(anyhow!(
        "{former}: it was a manager of the context {}, and none of the named hosts is in that cluster\n    fix: to replace its node, run `shoal swarm up {other} {named}`; for a new cluster, add --context NEW_NAME",
        context.name
    ))
}

fn summary(nodes: &[Node]) -> String {
    let managers = nodes
        .iter()
        .filter_map(|node| Some((node, node.manager_status.as_ref()?)));
    let count = managers.clone().count();
    let mut lines = vec![format!(
        "The cluster is ready. Nodes: {}, managers: {count}.",
        nodes.len()
    )];
    if count < 3 {
        lines.push(
            "To survive the loss of a manager it needs three: name three hosts, with --managers 3.".into(),
        );
    }
    lines.extend(managers.filter(|(_, status)| status.reachability == "unreachable").map(|(node, _)| {
        format!(
            "The manager {0:?} is unreachable, and no host took its place. If it is gone, run `shoal node demote {1}`, then name its replacement with --managers {2}.",
            node.description.hostname, node.id, (count | 1).min(7)
        )
    }));
    lines.join("\n")
}

/// Adds to an error or an interruption how things stand.
async fn phase<T>(state: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut work = std::pin::pin!(work);
    let (code, message) = tokio::select! {
        biased;
        code = interruption() => {
            // An ssh that prompts for a passphrase must restore the terminal before it is killed.
            tokio::time::sleep(Duration::from_millis(200)).await;
            (code, "interrupted".into())
        }
        result = &mut work => match result {
            Ok(value) => return Ok(value),
            Err(error) => (1, format!("{error:#}")),
        },
    };
    Err(Exit(code, format!("\n{message}\n{state}")).into())
}

/// Reuses a context that points to one of `urls` or has last used one, or moves this command's own off one of `stale_urls`. It never replaces another.
fn choose_context(
    stored: &[Context],
    requested: Option<&str>,
    urls: &[String],
    stale_urls: &[String],
    gateway: &Destination,
) -> Result<Context> {
    let find = |name: &str| stored.iter().find(|context| context.name == name);
    let usable = stored
        .iter()
        .filter(|context| {
            urls.contains(&context.host)
                || urls.contains(&failover::last_server(context))
                || (context.description == DESCRIPTION && stale_urls.contains(&context.host))
        })
        .filter(|context| requested.is_none_or(|name| context.name == name));
    if let Some(context) = usable.min_by_key(|context| (!context.name.starts_with(CONTEXT), &context.name)) {
        let mut context = context.clone();
        if !urls.contains(&context.host) {
            context.host = gateway.url();
        }
        return Ok(context);
    }
    let mut name = requested.unwrap_or(CONTEXT).to_owned();
    for number in 2.. {
        let Some(other) = find(&name) else { break };
        ensure!(
            requested.is_none(),
            "the context {name} exists and points to {}: choose another name, or run `shoal context rm {name}`",
            other.host
        );
        name = format!("{CONTEXT}-{number}");
    }
    Ok(Context::new(&name, DESCRIPTION, &gateway.url()))
}

/// Why no Docker client can connect through this host, with the fix.
async fn obstacle(host: &Host) -> Result<Option<&'static str>> {
    if host.is_noisy {
        return Ok(Some(
            "the login shell prints text\n    fix: let its startup files, such as ~/.bashrc, print only in interactive shells",
        ));
    }
    let has_docker = host.output("has docker", &[], &[]).await?.code == 0;
    Ok((!has_docker).then_some("the host has no docker command\n    fix: run `shoal swarm upgrade HOST`, or install the docker CLI there"))
}

async fn is_absent(engine: &Client) -> bool {
    matches!(engine.dial().await, Err(Error::Connect { source, .. }) if source.kind() == ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_names_a_manager_that_is_counted_but_down() {
        let mut nodes = vec![Node::default(); 3];
        for node in &mut nodes {
            node.manager_status.get_or_insert_default().reachability = "reachable".into();
        }
        assert_eq!(summary(&nodes), "The cluster is ready. Nodes: 3, managers: 3.");
        nodes[1].id = "lost".into();
        nodes[1].manager_status.as_mut().unwrap().reachability = "unreachable".into();
        assert!(summary(&nodes).ends_with("demote lost`, then name its replacement with --managers 3."));
    }

    #[test]
    fn another_clusters_context_is_never_replaced() {
        let stored = [Context::new("swarm", "", "ssh://a")];
        let choose = |requested, host: &str| {
            let context = choose_context(
                &stored,
                requested,
                &[format!("ssh://{host}")],
                &[],
                &host.parse().unwrap(),
            );
            context.map(|context| context.name).unwrap_or_default()
        };
        assert_eq!(choose(None, "a"), "swarm");
        assert_eq!(choose(None, "b"), "swarm-2");
        assert_eq!(choose(Some("prod"), "a"), "prod");
        assert_eq!(choose(Some("swarm"), "b"), "");
    }

    #[test]
    fn only_the_commands_own_context_moves_off_a_node_that_is_down() {
        for (description, name) in [(DESCRIPTION, "prod"), ("", "swarm")] {
            let stored = [Context::new("prod", description, "ssh://a")];
            let (up, down) = (["ssh://b".into()], ["ssh://a".into()]);
            let context = choose_context(&stored, None, &up, &down, &"b".parse().unwrap()).unwrap();
            assert_eq!((context.name.as_str(), context.host.as_str()), (name, "ssh://b"));
        }
    }
}
