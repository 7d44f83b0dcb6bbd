//! Leases and holds. No client is connected while a lease runs out, as if the daemon were dead.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use rustix::time::{ClockId, clock_gettime};
use shoal_node_core_host::ocispec::Ns;
use shoal_node_drivers_cgroup::{Cgroup, Hierarchy};
use shoal_node_drivers_shim::{Found, LEASE_EXPIRED, Launch, Lease, Shim, read_exit};

use crate::support::*;

/// Seconds; enough for a start on a busy machine.
const SHORT: u64 = 3;
const LONG: u64 = 600;

fn lease(seconds: u64) -> Lease {
    let now = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap();
    Lease {
        deadline: now + Duration::from_secs(seconds),
        freezes: false,
    }
}

fn after(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds)
}

fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid as i32).unwrap(), signal).unwrap();
}

fn status(pid: u32, field: &str) -> String {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status
        .lines()
        .find_map(|line| line.strip_prefix(field))
        .unwrap_or_default()
        .trim()
        .into()
}

/// A container whose processes die neither with the shim nor with each other: it changes its user, and has the host's pids.
struct Leased {
    launch: Launch,
    group: Cgroup,
    /// The first process and an exec.
    pids: [u32; 2],
    shim: u32,
    watchdog: u32,
}

impl Leased {
    async fn start(world: &World, seconds: u64) -> Self {
        Self::start_with(world, Some(lease(seconds))).await
    }

    async fn start_with(world: &World, lease: Option<Lease>) -> Self {
        let mut input = world.input(&["su", "other", "-c", "exec sleep 1000"]);
        input.namespaces.pid = Ns::Host;
        let mut launch = world.launch(&input);
        launch.lease = lease;
        let (client, first) = world.launcher.launch(&launch, None).await.unwrap();
        client.start().await.unwrap();
        let exec = client
            .exec(world.exec("e", &input, &["sleep", "1000"]))
            .await
            .unwrap();
        eventually("the change of user", || {
            status(first.pid, "Uid:").starts_with("1000")
        })
        .await;
        assert!(client.prepare_holds().await.unwrap());
        let shim = status(first.pid, "PPid:");
        let watchdog = std::fs::read_dir("/proc")
            .unwrap()
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok())
            .find(|pid| status(*pid, "PPid:") == shim && status(*pid, "Name:") == "shoal-lease");
        Self {
            group: Cgroup::open(&Hierarchy::detect().unwrap(), &world.parent, &launch.id).unwrap(),
            launch,
            pids: [first.pid, exec.pid],
            shim: shim.parse().unwrap(),
            watchdog: watchdog.unwrap(),
        }
    }

    async fn adopt(&self) -> Shim {
        match Shim::adopt(&self.launch.run_dir, &self.launch.exit_file)
            .await
            .unwrap()
        {
            Found::Running { shim, .. } => shim,
            _ => panic!("the container has ended"),
        }
    }

    async fn await_frozen(&self, frozen: bool) {
        eventually("the freezer", || self.group.is_frozen().unwrap() == frozen).await;
    }

    async fn await_death(&self) {
        eventually("the kill", || {
            !self.pids.into_iter().chain([self.watchdog]).any(alive)
        })
        .await;
    }

    async fn exit_error(&self) -> String {
        eventually("the shim's exit", || !alive(self.shim)).await;
        read_exit(&self.launch.exit_file).unwrap().unwrap().error.unwrap()
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn the_longest_renewal_holds_with_stuck_shim_and_paused_container() {
    let world = World::new();
    let leased = Leased::start(&world, SHORT).await;
    leased.group.freeze().unwrap();
    signal(leased.shim, Signal::STOP);
    let (longest, late) = (lease(SHORT + 1), lease(SHORT + 3));
    for renewal in [longest, lease(0)] {
        renewal.send_renewal(&leased.launch.run_dir).unwrap();
    }
    leased.await_death().await;
    signal(leased.shim, Signal::CONT);
    assert!(longest.has_expired() && !late.has_expired());
    assert_eq!(leased.exit_error().await, LEASE_EXPIRED);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_renewal_after_the_deadline_is_ignored() {
    let world = World::new();
    let leased = Leased::start(&world, SHORT).await;
    signal(leased.watchdog, Signal::STOP);
    eventually("the deadline", || leased.launch.lease.unwrap().has_expired()).await;
    lease(LONG).send_renewal(&leased.launch.run_dir).unwrap();
    signal(leased.watchdog, Signal::CONT);
    assert_eq!(leased.exit_error().await, LEASE_EXPIRED);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn the_container_dies_with_its_shim_or_its_watchdog() {
    let world = World::new();
    let leased = Leased::start(&world, LONG).await;
    signal(leased.shim, Signal::KILL);
    leased.await_death().await;
    leased.group.delete().unwrap();

    let leased = Leased::start(&world, LONG).await;
    signal(leased.watchdog, Signal::KILL);
    leased.await_death().await;
    assert!(leased.exit_error().await.ends_with("lease died"));
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn nothing_starts_with_an_expired_lease() {
    let world = World::new();
    let mut launch = world.launch(&world.input(&["true"]));
    launch.lease = Some(lease(0));
    assert!(world.refused(&launch).await.1.contains(LEASE_EXPIRED));

    launch.lease = Some(lease(SHORT));
    let (shim, first) = world.launcher.launch(&launch, None).await.unwrap();
    eventually("the kill at the gate", || !alive(first.pid)).await;
    assert_eq!(shim.start().await.unwrap_err().to_string(), LEASE_EXPIRED);
    assert_eq!(within(shim.exited()).await.code, 137);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn only_a_renewal_thaws_a_lease_that_freezes() {
    let world = World::new();
    let leased = Leased::start_with(
        &world,
        Some(Lease {
            freezes: true,
            ..lease(SHORT)
        }),
    )
    .await;
    leased.await_frozen(true).await;
    let shim = leased.adopt().await;
    assert!(shim.freeze_state().lease_expired);
    drop(shim.hold(after(LONG)).await.unwrap());
    lease(0).send_renewal(&leased.launch.run_dir).unwrap();
    shim.set_paused(false, || unreachable!()).await.unwrap();
    assert!(leased.group.is_frozen().unwrap());

    lease(SHORT).send_renewal(&leased.launch.run_dir).unwrap();
    leased.await_frozen(false).await;
    eventually("the second expiry", || shim.freeze_state().lease_expiries == 2).await;
    shim.signal_to_stop(libc::SIGTERM).await.unwrap();
    let exit = within(shim.exited()).await;
    assert_eq!((exit.code, exit.error), (137, None));
    leased.await_death().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_hold_ends_at_its_bound_with_a_stuck_shim() {
    let world = World::new();
    let leased = Leased::start_with(&world, None).await;
    let shim = leased.adopt().await;
    signal(leased.shim, Signal::STOP);
    let deadline = after(SHORT);
    let hold = shim.hold(deadline).await.unwrap();
    drop(shim.hold(after(LONG)).await.unwrap());
    leased.await_frozen(false).await;
    assert!(Instant::now() >= deadline && !hold.is_intact());

    let hold = shim.hold(after(LONG)).await.unwrap();
    assert!(hold.is_intact());
    signal(leased.shim, Signal::KILL);
    leased.await_death().await;
    leased.group.delete().unwrap();
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_dead_watchdog_ends_a_hold_but_not_a_pause() {
    let world = World::new();
    for paused in [false, true] {
        let leased = Leased::start_with(&world, None).await;
        let shim = leased.adopt().await;
        let hold = shim.hold(after(LONG)).await.unwrap();
        shim.set_paused(paused, || unreachable!()).await.unwrap();
        signal(leased.watchdog, Signal::KILL);
        eventually("the watchdog's end", || !alive(leased.watchdog)).await;
        assert!(!hold.is_intact());
        assert!(shim.prepare_holds().await.unwrap());
        assert_eq!(leased.group.is_frozen().unwrap(), paused);
        shim.signal(libc::SIGKILL).await.unwrap();
        assert_eq!(within(shim.exited()).await.error, None);
    }
}
