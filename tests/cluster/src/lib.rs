//! Clusters of real daemons: namespaces as hosts, the stock CLI as client, real containers as tasks.
//!
//! [`Cluster::form`] makes a world with managers and workers; the cases in `tests/it` break it and watch. What a case
//! may expect of time stands beside it: the figures are those of a debug build on two busy cores.

use shoal_tests_harness::{Host, World, busybox_tar, eventually};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub const IMAGE: &str = "shoaltest:latest";

/// How often a case repeats its fault: a few times by default, `SHOAL_ROUNDS` in the long tier.
pub fn rounds(fast: usize) -> usize {
    setting("SHOAL_ROUNDS", fast)
}

/// A test's size, which the environment may override.
pub fn setting(variable: &str, default: usize) -> usize {
    std::env::var(variable)
        .ok()
        .and_then(|n| n.parse().ok())
        .unwrap_or(default)
}

pub struct Cluster {
    // Hosts are dropped before the world that they are plugged into, and the next cluster forms after both.
    pub hosts: Vec<Host>,
    pub world: World,
    _turn: MutexGuard<'static, ()>,
}

/// One cluster at a time under `cargo test`, where the long tier measures times. nextest runs several processes side by side.
static TURN: Mutex<()> = Mutex::new(());

/// One task as `docker service ps` shows it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    pub id: String,
    pub name: String,
    pub node: String,
    pub desired: String,
    pub state: String,
}

/// [`IMAGE`] as the first host saved it. Each import would make another image, and a service runs only one.
fn image_archive(world: &World) -> String {
    world.dir().join("image.tar").display().to_string()
}

impl Cluster {
    /// Hosts 0..managers are managers (host 0 first), the rest workers. Every host has the image.
    pub fn form(managers: usize, workers: usize) -> Cluster {
        Cluster::form_with(managers, workers, "{}")
    }

    /// The same with this text as every daemon's configuration file.
    pub fn form_with(managers: usize, workers: usize, config: &str) -> Cluster {
        Cluster::form_by(managers, workers, config, |_| Vec::new())
    }

    /// The same, each host joining with these options besides; it may be prepared for them.
    pub fn form_by(
        managers: usize,
        workers: usize,
        config: &str,
        options: impl Fn(&Host) -> Vec<String>,
    ) -> Cluster {
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let mut world = World::new();
        let hosts: Vec<Host> = (0..managers + workers).map(|_| world.host()).collect();
        for host in &hosts {
            std::fs::write(host.dir().join("daemon.json"), config).expect("a configuration file");
        }
        Cluster::join(turn, world, hosts, managers, options)
    }

    /// A manager for each folder of programs; `None` stands for this build's.
    pub fn form_of_builds(builds: &[Option<PathBuf>]) -> Cluster {
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let mut world = World::new();
        let mut hosts: Vec<Host> = builds.iter().map(|_| world.host()).collect();
        for (host, build) in hosts.iter_mut().zip(builds) {
            host.programs.clone_from(build);
        }
        Cluster::join(turn, world, hosts, builds.len(), |_| Vec::new())
    }

    /// Every daemon has `tool` in its PATH.
    pub fn form_with_tool(managers: usize, workers: usize, tool: shoal_tests_harness::Tool) -> Cluster {
        Cluster::form_prepared(managers, workers, |host| host.install(tool))
    }

    /// `prepare` gets each host before its daemon starts.
    pub fn form_prepared(managers: usize, workers: usize, prepare: impl FnMut(&mut Host)) -> Cluster {
        Cluster::form_in(World::new(), managers, workers, prepare)
    }

    /// The same in a world of any provider.
    pub fn form_in(
        mut world: World,
        managers: usize,
        workers: usize,
        prepare: impl FnMut(&mut Host),
    ) -> Cluster {
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        let mut hosts: Vec<Host> = (0..managers + workers).map(|_| world.host()).collect();
        hosts.iter_mut().for_each(prepare);
        Cluster::join(turn, world, hosts, managers, |_| Vec::new())
    }

    fn join(
        turn: MutexGuard<'static, ()>,
        world: World,
        mut hosts: Vec<Host>,
        managers: usize,
        options: impl Fn(&Host) -> Vec<String>,
    ) -> Cluster {
        let count = hosts.len();
        for host in &mut hosts {
            host.spawn();
        }
        for host in &mut hosts {
            host.await_ping();
        }
        let first = &hosts[0];
        let tar = busybox_tar().display().to_string();
        first.docker_ok(&["import", "--change", "CMD [\"sh\"]", &tar, IMAGE]);
        first.docker_ok(&["save", "-o", &image_archive(&world), IMAGE]);
        for host in &hosts[1..] {
            host.docker_ok(&["load", "-i", &image_archive(&world)]);
        }
        let with = |args: &[&str], host: &Host| {
            let more = options(host);
            let more: Vec<&str> = more.iter().map(String::as_str).collect();
            host.docker_ok(&[&["swarm"], &args[..1], &more, &args[1..]].concat());
        };
        with(&["init", "--advertise-addr", &first.address], first);
        for (role, range) in [("manager", 1..managers), ("worker", managers..count)] {
            if range.is_empty() {
                continue;
            }
            let token = first.docker_ok(&["swarm", "join-token", "-q", role]);
            let remote = format!("{}:2377", first.address);
            for host in &hosts[range] {
                let args = [
                    "join",
                    "--advertise-addr",
                    &host.address,
                    "--token",
                    &token,
                    &remote,
                ];
                with(&args, host);
            }
        }
        let cluster = Cluster {
            hosts,
            world,
            _turn: turn,
        };
        cluster.await_ready(count);
        cluster
    }

    /// Gives a host that was added later the image that the others have.
    pub fn load_image(&self, host: &Host) {
        host.docker_ok(&["load", "-i", &image_archive(&self.world)]);
    }

    pub fn await_ready(&self, count: usize) {
        eventually(
            &format!("{count} nodes are ready"),
            Duration::from_secs(20),
            || {
                let out = self.hosts[0].docker(&["node", "ls", "--format", "{{.Status}}"]);
                let ready = String::from_utf8_lossy(&out.stdout)
                    .lines()
                    .filter(|l| *l == "Ready")
                    .count();
                (ready == count).then_some(())
            },
        );
    }

    /// Creates a service of sleepers and waits until all replicas run.
    pub fn sleepers(&self, asked: usize, name: &str, replicas: usize, options: &[&str]) {
        let count = replicas.to_string();
        let mut args = vec![
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            name,
            "--replicas",
            &count,
        ];
        // As PID 1, `sleep` ignores SIGTERM: each stop would wait 10 s.
        args.extend(["--restart-delay", "200ms", "--stop-signal", "KILL"]);
        args.extend(options);
        args.extend([IMAGE, "sleep", "100000"]);
        self.hosts[asked].docker_ok(&args);
        self.await_running(asked, name, replicas, Duration::from_secs(20));
    }

    pub fn await_running(&self, asked: usize, name: &str, replicas: usize, limit: Duration) {
        eventually(&format!("{replicas} tasks of {name} run"), limit, || {
            let tasks = self.try_tasks(asked, name)?;
            let running = tasks
                .iter()
                .filter(|t| t.desired == "Running" && t.state.starts_with("Running"))
                .count();
            let wanted = tasks.iter().filter(|t| t.desired == "Running").count();
            (running == replicas && wanted == replicas).then_some(())
        });
    }

    pub fn tasks(&self, asked: usize, name: &str) -> Vec<Task> {
        self.try_tasks(asked, name)
            .unwrap_or_else(|| panic!("service ps {name} failed on host {asked}"))
    }

    fn try_tasks(&self, asked: usize, name: &str) -> Option<Vec<Task>> {
        let format = "{{.ID}}\t{{.Name}}\t{{.Node}}\t{{.DesiredState}}\t{{.CurrentState}}";
        let out = self.hosts[asked].docker(&["service", "ps", "--no-trunc", "--format", format, name]);
        if !out.status.success() {
            return None;
        }
        let text = String::from_utf8_lossy(&out.stdout).into_owned();
        let field = |l: &str, n: usize| l.split('\t').nth(n).unwrap_or_default().to_owned();
        Some(
            text.lines()
                .map(|l| Task {
                    id: field(l, 0),
                    name: field(l, 1),
                    node: field(l, 2),
                    desired: field(l, 3),
                    state: field(l, 4),
                })
                .collect(),
        )
    }

    /// Tasks that are wanted and run, per host name.
    pub fn spread(&self, asked: usize, name: &str) -> BTreeMap<String, usize> {
        let mut spread = BTreeMap::new();
        for task in self.tasks(asked, name) {
            if task.desired == "Running" && task.state.starts_with("Running") {
                *spread.entry(task.node).or_default() += 1;
            }
        }
        spread
    }

    /// Container id and pid of everything that runs on a host.
    pub fn pids(&self, host: usize) -> BTreeMap<String, String> {
        let ids = self.hosts[host].docker_ok(&["ps", "-q", "--no-trunc"]);
        let pid = |id: &str| {
            let shown = self.hosts[host].api("GET", &format!("/containers/{id}/json"), None);
            shown.json()["State"]["Pid"].as_u64().expect("a pid").to_string()
        };
        ids.lines().map(|id| (id.to_owned(), pid(id))).collect()
    }

    /// Which host leads, asked of `asked`.
    pub fn leader(&self, asked: usize) -> Option<usize> {
        let out = self.hosts[asked].docker(&["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"]);
        let text = String::from_utf8_lossy(&out.stdout).into_owned();
        let name = text
            .lines()
            .find(|l| l.ends_with(" Leader"))?
            .split(' ')
            .next()?
            .to_owned();
        self.hosts
            .iter()
            .position(|h| format!("host{}", h.number) == name)
    }
}
