//! The steps of the command, and what it prints about the cluster.

use super::cluster::{Cluster, RENEWAL_INTERVAL};
use super::downgrade::ensure_compatible;
use super::folder::{self, Holder};
use super::member::Member;
use super::options::Options;
use super::rollout::Rollout;
use super::survey::{self, Survey, node_of};
use crate::host::{Host, gather};
use crate::install::Unpacked;
use crate::ssh::printable;
use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use futures_util::{StreamExt, stream};
use shoal_api_types::durations;
use shoal_api_types::swarm::{ClusterInfo, Node, Service};
use shoal_cli_platform::{file, interruption};
use shoal_node_core_provision::upgrade::claim::{self, Claim};
use shoal_node_core_provision::upgrade::{downgrade, health, order, version};
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::Notify;

const UPLOADS_MAX: usize = 8;
const GRACE_NOT_RESTORED: &str = "The grace period may still be 3 minutes, so a dead host's tasks are replaced late. A repeated command restores it.";

/// Returns the exit code.
pub async fn run(options: &Options<'_>) -> Result<u8> {
    let mut destinations = survey::destinations(options).await?;
    // Among equals the context's node goes last, so that the user's commands still work after a failure.
    destinations.sort_by_key(|one| one.url() == options.context.target().to_string());
    let hosts = Host::connect(&destinations).await;
    let hosts = hosts.map_err(|error| {
        anyhow!("{error}\nNothing was changed. To leave a host out, name only the others.")
    })?;
    let mut survey = Survey::take(&hosts, options).await?;
    let swarm: ClusterInfo = match survey.cluster.get("/swarm").await {
        Ok(swarm) => swarm,
        Err(error) => {
            repair_without_quorum(&survey, options, error).await?;
            survey = Survey::take(&hosts, options).await?;
            ensure_unlocked(&survey)?;
            survey.cluster.get("/swarm").await?
        }
    };
    let cluster = &survey.cluster;
    let holder = Holder::lock(&options.folder, &swarm.id)?;
    let abandoned = Claim::of(&swarm.spec);
    if let Some(found) = &abandoned {
        if found.holder != holder.name {
            cluster.ensure_abandoned(found).await?;
        }
        let period = durations::format(Duration::from_nanos(found.original_heartbeat_ns.unsigned_abs()));
        println!(
            "An earlier upgrade did not finish. The heartbeat period returns to {period} once an upgrade has run."
        );
    }

    let nodes = cluster.nodes().await?;
    let planned = survey.plan(&nodes, options)?;
    let lengthen = !planned.is_empty() && nodes.iter().any(claim::needs_long_grace);
    let (mut waiting, mut backup) = (Vec::new(), None);
    if !planned.is_empty() {
        ensure!(
            survey.reaches_manager,
            "the backup needs a manager\nfix: name a manager too, or select one with --context"
        );
        if let Some(member) = planned.iter().find(|member| survey::goes_back(&nodes, member)) {
            // Only the package can report which features it has.
            waiting = try_packages(&planned, options).await?;
            ensure_compatible(cluster, &waiting)
                .await
                .map_err(|error| anyhow!("{error:#}\nNo node was changed."))?;
            let earlier = &member.package.version;
            println!("This goes back to {earlier}. The cluster has used no feature that it lacks.");
            if let Some(warning) = downgrade::warning(earlier) {
                eprintln!("WARNING: {warning}");
            }
        }
        print_plan(cluster, &swarm, &nodes, &planned, lengthen).await?;
        if options.dry_run {
            return Ok(0);
        }
        (options.confirm)("Upgrade these nodes?")?;
        if waiting.is_empty() {
            waiting = try_packages(&planned, options).await?;
        }
        let saved = super::backup::save(cluster, &backup_hosts(&survey, &nodes), options)
            .await
            .context("no node was changed: could not save a backup")?;
        println!("Saved and verified a backup of the cluster, without volumes, {saved}");
        backup = Some(saved);
        let now = cluster.nodes().await?;
        for member in planned.iter().filter(|member| !member.is_unfinished) {
            let is_same =
                version::build_of(node_of(&now, member)?) == version::build_of(node_of(&nodes, member)?);
            ensure!(
                is_same,
                "another command has upgraded {} meanwhile\nfix: wait until it ends",
                member.host.destination
            );
        }
        if options.hosts.is_empty() {
            let list: String = hosts
                .iter()
                .map(|host| format!("{}\n", host.destination))
                .collect();
            file::replace(&folder::hosts_file(options), list.as_bytes())
                .context("could not save the list of hosts")?;
        }
    }

    let mut rollout = Rollout {
        cluster,
        options,
        holder: &holder.name,
        waiting,
        current: None,
        done: Vec::new(),
        unlock_key: String::new(),
    };
    let has_work = !options.dry_run && (!planned.is_empty() || abandoned.is_some());
    let code = if has_work {
        run_claimed(&mut rollout, abandoned.as_ref(), lengthen).await
    } else {
        Some(0)
    };
    let Some(code) = code else {
        eprintln!("Interrupted. An installer that has begun continues. {GRACE_NOT_RESTORED}");
        return Ok(130);
    };
    print_state(&survey, &rollout, &nodes).await;
    if code == 0 {
        if options.hosts.is_empty() {
            let _ = std::fs::remove_file(folder::hosts_file(options));
        }
        match rollout.done.len() {
            0 => println!("Nothing to upgrade: these hosts already run this release."),
            count => println!("Upgraded {count} of {} nodes.", nodes.len()),
        }
        return Ok(0);
    }
    eprintln!("The upgrade stopped. Nodes of both versions work together. To continue, repeat the command.");
    if let Some(member) = rollout.current.filter(|_| code == 1) {
        let (host, former) = (&member.host.destination, &member.former_version);
        eprintln!(
            "With a working package, that repairs {host} first. If its daemon is down, the cluster replaces its tasks."
        );
        eprintln!("To put it back instead: shoal swarm upgrade --from FOLDER_OF_{former} {host}");
    }
    if let Some(backup) = backup {
        eprintln!("The backup, for `shoal swarm restore`, is {backup}");
    }
    Ok(code)
}

/// The managers, or the workers if the user has named only such hosts.
fn backup_hosts<'a>(survey: &Survey<'a>, nodes: &[Node]) -> Vec<&'a Host> {
    let is_manager = |member: &Member<'_>| order::managers(nodes).any(|node| node.id == member.node_id);
    let has_manager = survey.members.iter().any(is_manager);
    let chosen = survey
        .members
        .iter()
        .filter(|member| !has_manager || is_manager(member));
    chosen.map(|member| member.host).collect()
}

async fn try_packages<'a>(
    planned: &[&'a Member<'a>],
    options: &Options<'_>,
) -> Result<Vec<(&'a Member<'a>, Unpacked)>> {
    for member in planned {
        options.release.fetch(&member.package.file).await?;
    }
    let tried = stream::iter(planned).map(async |&member| {
        Ok((
            member,
            member
                .try_package(options)
                .await
                .map_err(|error| member.host.named(error))?,
        ))
    });
    gather(tried.buffered(UPLOADS_MAX).collect().await)
        .map_err(|error| anyhow!("{error}\nThe upgrade stopped, and no node was changed."))
}

/// Takes the claim, runs the rollout and releases the claim. Prints failures, and returns the exit code, or `None` after a
/// second interruption.
async fn run_claimed(rollout: &mut Rollout<'_>, abandoned: Option<&Claim>, lengthen: bool) -> Option<u8> {
    let (cluster, holder, ended) = (rollout.cluster, rollout.holder, Notify::new());
    let is_taken = Cell::new(false);
    let renew = async {
        while tokio::time::timeout(RENEWAL_INTERVAL, ended.notified())
            .await
            .is_err()
        {
            // The rollout checks the claim before each node.
            let _ = cluster.update_once(|spec| claim::renew(spec, holder)).await;
        }
    };
    let work = async {
        let upgrade = async {
            cluster
                .update(|spec| claim::take(spec, holder, abandoned, lengthen))
                .await?;
            is_taken.set(true);
            rollout.run().await
        };
        let (code, mut result) = tokio::select! {
            // Ctrl-C also ends ssh, which must not look like a node's failure.
            biased;
            code = interruption() => (Some(code), Ok(())),
            result = upgrade => (None, result),
        };
        if code.is_some() {
            result = rollout.settle().await;
        }
        ended.notify_one();
        code.unwrap_or(0)
            .max(result.inspect_err(|error| eprintln!("{error:#}")).is_err().into())
    };
    let all = async {
        let (code, ()) = tokio::join!(work, renew);
        let released = cluster.update(|spec| {
            claim::release(spec, holder);
            Ok(())
        });
        let Err(error) = released.await else {
            if is_taken.get() && (lengthen || abandoned.is_some()) {
                println!("Restored the grace period.");
            }
            return code;
        };
        eprintln!("could not restore the cluster's settings: {error:#}");
        if lengthen {
            eprintln!("{GRACE_NOT_RESTORED}");
        }
        code.max(1)
    };
    tokio::select! {
        code = all => Some(code),
        _ = async { (interruption().await, interruption().await) } => None,
    }
}

/// With one or two managers, a failed one takes the cluster's API with it. Its mark stays, so the rollout checks it again.
async fn repair_without_quorum(survey: &Survey<'_>, options: &Options<'_>, cause: Error) -> Result<()> {
    let unfinished: Vec<_> = survey
        .members
        .iter()
        .filter(|member| member.is_unfinished)
        .collect();
    if unfinished.is_empty() || options.dry_run {
        bail!("{cause:#}\nfix: name a manager too, and start a majority of the managers");
    }
    ensure_unlocked(survey)?;
    println!("The cluster does not respond, so the nodes of the unfinished upgrade are repaired first.");
    for member in unfinished {
        let (host, wanted, former) = (
            &member.host.destination,
            &member.package.version,
            &member.former_version,
        );
        ensure!(
            version::release(wanted) >= version::release(former),
            "{host}: it ran {former}, and cannot go back to {wanted} while the cluster does not respond\nfix: first repair it with `shoal swarm upgrade --from FOLDER_OF_{former} {host}`"
        );
        (options.confirm)(&format!("Install {wanted} on {host}?"))?;
        try_packages(&[member], options).await?;
        if let Err(error) = member.install(options).await {
            return Err(member.explain(error).await);
        }
    }
    Ok(())
}

fn ensure_unlocked(survey: &Survey<'_>) -> Result<()> {
    for member in &survey.members {
        ensure!(
            member
                .facts
                .info
                .as_ref()
                .is_none_or(|info| info.swarm.local_node_state != "locked"),
            "{}: it is locked\nfix: run `shoal swarm unlock` there, and repeat the command",
            member.host.destination
        );
    }
    Ok(())
}

async fn print_plan(
    cluster: &Cluster<'_>,
    swarm: &ClusterInfo,
    nodes: &[Node],
    planned: &[&Member<'_>],
    lengthen: bool,
) -> Result<()> {
    println!(
        "\nPlan: back up the cluster, then upgrade {} of its {} nodes in this order. Containers keep running.",
        planned.len(),
        nodes.len()
    );
    for member in planned {
        let repair = if member.is_unfinished {
            ", after an unfinished upgrade"
        } else {
            ""
        };
        println!(
            "  {}  to {}{repair}",
            describe(nodes, node_of(nodes, member)?),
            member.package.version
        );
    }
    if lengthen {
        println!(
            "Meanwhile the grace period is 3 minutes or more, because releases before 0.4.0 do not wait for a restart."
        );
    }
    let services: Vec<Service> = cluster.get("/services").await?;
    for risk in health::risks(nodes, &services, swarm.spec.encryption_config.auto_lock_managers) {
        eprintln!("WARNING: {risk}");
    }
    println!();
    Ok(())
}

async fn print_state(survey: &Survey<'_>, rollout: &Rollout<'_>, before: &[Node]) {
    let now = survey.cluster.get_once::<Vec<Node>>("/nodes").await;
    let mut nodes = now.as_deref().unwrap_or(before).to_vec();
    nodes.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
    println!();
    for node in &nodes {
        let is_it = |member: &Member<'_>| member.node_id == node.id;
        let state = match () {
            () if rollout.current.is_some_and(is_it) => "UNFINISHED",
            () if rollout.done.iter().any(|(member, _)| is_it(member)) => "upgraded",
            () if rollout.waiting.iter().any(|(member, _)| is_it(member)) => "not upgraded",
            () if survey.members.iter().any(is_it) => "up to date",
            () => "not named, so unchanged",
        };
        println!(
            "  {}  {state}{}",
            describe(&nodes, node),
            if order::is_up(node) { "" } else { ", down" }
        );
    }
    match now {
        Ok(_) => println!(
            "The quorum is intact: {} of {} managers are up.",
            order::managers(&nodes).filter(|node| order::is_up(node)).count(),
            order::managers(&nodes).count()
        ),
        Err(error) => println!(
            "These versions are from before the upgrade, because the cluster does not respond: {error:#}"
        ),
    }
}

fn describe(nodes: &[Node], node: &Node) -> String {
    let width = nodes
        .iter()
        .map(|node| node.description.hostname.len())
        .max()
        .unwrap_or(0);
    let build = version::build_of(node).map_or("before 0.3.0".into(), |build| build.to_string());
    printable(&format!(
        "{:width$}  {:7}  {build}",
        node.description.hostname,
        order::role(node)
    ))
}
