//! `shoal-scale`: three real managers under thousands of simulated agents. It measures the control plane alone.
//!
//! Figures are printed as a table. A lost session, a node given up or a task replaced fails the run; a slow figure does not.

mod agent;
mod load;
mod managers;
mod tally;

use agent::{Agent, Invitation};
use anyhow::{Result, ensure};
use clap::Parser;
use futures_util::{StreamExt, TryStreamExt, stream};
use load::{p99_ms, reach};
use managers::{Meter, Usage, create_service, get, list};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use shoal_tests_harness::{Host, Provider, World};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use tally::Tally;
use tokio::runtime::Runtime;

/// Nodes that join at the same time.
const JOINING: usize = 32;

/// Runs three managers with simulated agents: real gRPC and mutual TLS, no containers. Needs root.
#[derive(Parser)]
struct Options {
    /// Simulated nodes
    #[arg(long, default_value_t = 10_000)]
    nodes: usize,
    /// Services with tasks
    #[arg(long, default_value_t = 1_000)]
    services: usize,
    /// Tasks of each service
    #[arg(long, default_value_t = 100)]
    replicas: usize,
    /// Seconds between an agent's heartbeats; the default is Docker's
    #[arg(long, default_value_t = 5)]
    heartbeat: u64,
    /// Writes per second under load
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Length of each measurement
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

fn main() -> Result<()> {
    run(Options::parse())
}

fn row(figure: &str, value: f64, unit: &str) {
    println!(
        "| {figure} | {value:.*} {unit} |",
        if value < 100.0 { 2 } else { 0 }
    );
}

/// Other load on the machine disturbs CPU time less than rates. Heartbeats continue meanwhile, so the idle share is subtracted.
fn cpu_row(operation: &str, busy: Usage, idle: Usage, count: f64) {
    row(
        &format!("CPU of the three managers for each {operation}, above idle"),
        (busy.cpu - idle.cpus() * busy.seconds) / count * 1e6,
        "µs",
    );
}

struct Bench {
    options: Options,
    managers: Vec<Host>,
    tally: Arc<Tally>,
}

fn run(options: Options) -> Result<()> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    ensure!(
        most > options.nodes as u64 + 500,
        "{} agents need more than {most} open files",
        options.nodes
    );
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let mut world = World::on(Provider::Lan);
    let mut daemon = || {
        let mut host = world.host();
        host.start();
        host
    };
    let managers = vec![daemon(), daemon(), daemon()];
    let (worker, newcomer) = (daemon(), daemon());
    let invitation = managers::form(&managers, Duration::from_secs(options.heartbeat))?;
    managers::join(&worker, &managers[0], "Worker")?;
    let mut bench = Bench {
        options,
        managers,
        tally: Arc::default(),
    };
    println!(
        "| {} simulated nodes, {} tasks | |\n|---|---|",
        bench.options.nodes,
        bench.tasks()
    );
    tally::log("the agents begin to join");
    // Dropped before the managers, whose end would be printed as lost sessions.
    // Its threads inherit the host's network.
    let agents = worker.within(|| {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
    })?;
    bench.join(&agents, invitation)?;
    let assigning = bench.assign()?;
    let idle = bench.idle()?;
    cpu_row("assignment", assigning, idle, bench.tasks() as f64);
    bench.requests(&worker, idle)?;
    let peak = managers::peak_mib(&bench.managers)?;
    let _killed = bench.kill_leader()?;
    let start = Instant::now();
    managers::join(&newcomer, &bench.managers[0], "Manager")?;
    row(
        "a new manager joins and votes",
        start.elapsed().as_secs_f64(),
        "s",
    );
    bench.managers.push(newcomer);
    row(
        "peak memory of any manager",
        peak.max(managers::peak_mib(&bench.managers)?),
        "MiB",
    );
    bench.verify()
}

impl Bench {
    fn tasks(&self) -> usize {
        self.options.services * self.options.replicas
    }

    fn ready_nodes(&self) -> Result<usize> {
        let nodes = list(&self.managers[0], "/nodes")?.into_iter();
        Ok(nodes
            .filter(|n| n["Status"]["State"] == "ready" && n["Spec"]["Availability"] == "active")
            .count())
    }

    fn running_tasks(&self) -> Result<usize> {
        let services = list(&self.managers[0], "/services?status=true")?.into_iter();
        Ok(services
            .filter_map(|s| s["ServiceStatus"]["RunningTasks"].as_u64())
            .sum::<u64>() as usize)
    }

    fn join(&self, agents: &Runtime, invitation: Invitation) -> Result<()> {
        let (start, nodes, tally) = (Instant::now(), self.options.nodes, self.tally.clone());
        let joining = agents.spawn(async move {
            let joined = stream::iter(0..nodes).map(|n| Agent::join(n, &invitation, tally.clone()));
            let running = joined
                .buffer_unordered(JOINING)
                .map_ok(|agent| drop(tokio::spawn(agent.run())));
            running.try_collect::<()>().await
        });
        agents.block_on(joining)??;
        reach("nodes are ready", nodes, || self.ready_nodes())?;
        row("all nodes join and are ready", start.elapsed().as_secs_f64(), "s");
        // Each hears of the cluster's size with its next heartbeat.
        sleep(Duration::from_secs(self.options.heartbeat));
        Ok(())
    }

    fn assign(&self) -> Result<Usage> {
        let (start, meter) = (Instant::now(), Meter::start(&self.managers)?);
        for n in 0..self.options.services {
            create_service(&self.managers[0], &format!("web{n}"), self.options.replicas)?;
        }
        reach("tasks are at their agents", self.tasks(), || {
            Ok(self.tally.slots())
        })?;
        row(
            "tasks created, assigned and delivered",
            self.tasks() as f64 / start.elapsed().as_secs_f64(),
            "/s",
        );
        reach("tasks run", self.tasks(), || self.running_tasks())?;
        row(
            "all tasks are listed as running",
            start.elapsed().as_secs_f64(),
            "s",
        );
        meter.read()
    }

    fn idle(&self) -> Result<Usage> {
        sleep(Duration::from_secs(self.options.heartbeat));
        let meter = Meter::start(&self.managers)?;
        sleep(Duration::from_secs(self.options.seconds.into()));
        let idle = meter.read()?;
        row("idle, three managers together", idle.cpus(), "cores");
        Ok(idle)
    }

    fn requests(&self, worker: &Host, idle: Usage) -> Result<()> {
        let (at, Options { rate, seconds, .. }) = (managers::leader(&self.managers)?, &self.options);
        let (leader, follower) = (&self.managers[at], &self.managers[(at + 1) % 3]);
        for (role, host) in [
            ("the leader", leader),
            ("a follower", follower),
            ("a worker", worker),
        ] {
            let p99 = p99_ms(rate.div_ceil(5), seconds.div_ceil(2), |_| {
                get(host, "/services/web0").map(drop)
            })?;
            row(
                &format!("linearizable read on {role}, 99th percentile"),
                p99,
                "ms",
            );
        }
        let meter = Meter::start(&self.managers)?;
        let p99 = p99_ms(*rate, *seconds, |n| {
            create_service(leader, &format!("load{n}"), 0)
        })?;
        row(&format!("write at {rate} per second, 99th percentile"), p99, "ms");
        cpu_row("write", meter.read()?, idle, f64::from(rate * seconds));
        Ok(())
    }

    fn kill_leader(&mut self) -> Result<Host> {
        let mut leader = self.managers.remove(managers::leader(&self.managers)?);
        let (start, mut attempt) = (Instant::now(), 0);
        self.tally.set_killed(managers::addr(&leader));
        leader.kill();
        reach("writes are accepted", 1, || {
            attempt += 1;
            Ok(create_service(&self.managers[0], &format!("after{attempt}"), 0)
                .is_ok()
                .into())
        })?;
        row("leader killed: first write", start.elapsed().as_secs_f64(), "s");
        reach("agents have a session", self.options.nodes, || {
            Ok(self.tally.sessions())
        })?;
        row(
            "leader killed: its agents are with the others",
            start.elapsed().as_secs_f64(),
            "s",
        );
        // Past the grace, after which the new leader would give nodes up.
        sleep(Duration::from_secs(3 * self.options.heartbeat + 2).saturating_sub(start.elapsed()));
        Ok(leader)
    }

    fn verify(&self) -> Result<()> {
        let (lost, disturbed) = (self.tally.lost(), self.tally.disturbed());
        println!("| sessions lost with managers that lived | {lost} |");
        println!("| tasks stopped or slots doubled | {disturbed} |");
        ensure!(lost == 0, "sessions were lost; their times and causes are above");
        ensure!(disturbed == 0, "tasks were replaced");
        let counts = (self.ready_nodes()?, self.running_tasks()?);
        ensure!(
            counts == (self.options.nodes, self.tasks()),
            "ready nodes and running tasks: {counts:?}"
        );
        Ok(())
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn agents_of_followers_keep_their_sessions_when_the_leader_dies() -> Result<()> {
    let small = "scale --nodes 60 --services 6 --replicas 50 --heartbeat 2 --rate 20 --seconds 1";
    run(Options::parse_from(small.split(' ')))
}
