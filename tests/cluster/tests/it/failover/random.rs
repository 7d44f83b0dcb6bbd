//! Seeded kills and partitions, with lengths from a fifth of the lease to four times the lease.

use super::clients::Clients;
use super::faults::{Fault, heal};
use super::{LEASE, LIMIT, MAX_LOSS, await_protected, create_server, index_of, is_refused};
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use shoal_tests_cluster::{Cluster, setting};
use shoal_tests_harness::eventually;
use std::thread::sleep;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Victim {
    Owner,
    Standby,
    Leader,
    /// The standby's daemon restarts halfway through the owner's fault.
    OwnerThenStandby,
    OwnerThenLeader,
    /// The owner could not reach its standby for longer than `max-loss`.
    OwnerWithStaleCopy,
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_survivor_has_a_recent_prefix_after_each_fault() {
    use Fault::*;
    use Victim::*;
    let seed = std::env::var("SHOAL_SEED").map_or(2, |seed| seed.parse().unwrap());
    eprintln!("SHOAL_SEED={seed}");
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut c = Cluster::form(3, 1);
    create_server(&c, "");
    let mut clients = Clients::start(&c);
    let mut before = await_protected(&c, &clients);
    let (mut promotions, mut refusals) = (0, 0);
    let count = setting("SHOAL_FAILOVERS", 6);
    for round in 0..count as u32 {
        let (owner, standby) = (index_of(&c, &before.owner), index_of(&c, &before.standby));
        let leader = eventually("a leader", LIMIT, || c.leader(0));
        let victim = match round % 16 {
            5 => OwnerWithStaleCopy,
            _ => *[
                Owner,
                Owner,
                Owner,
                Owner,
                Standby,
                Leader,
                OwnerThenStandby,
                OwnerThenLeader,
            ]
            .choose(&mut rng)
            .unwrap(),
        };
        let (host, other) = match victim {
            Standby => (standby, owner),
            Leader => (leader, standby),
            _ => (owner, leader),
        };
        let faults = [
            Crash,
            KillDaemonAndIsolate,
            KillDaemonAndShims,
            Isolate,
            DropInput,
            DropOutput,
            KillDaemon,
            KillShims,
            CutFrom(if other == host { (host + 1) % 3 } else { other }),
        ];
        // With the last three the host still responds, and the cluster waits for it.
        let choice = if victim == OwnerWithStaleCopy {
            &faults[..6]
        } else {
            &faults[..]
        };
        let fault = *choice.choose(&mut rng).unwrap();
        let length = LEASE * 4 - LEASE * (round * 147 % 380) / 100;
        eprintln!(
            "round {round}: {fault:?} of {victim:?} for {length:?}; owner {owner}, standby {standby}, leader {leader}"
        );

        if victim == OwnerWithStaleCopy {
            CutFrom(owner).inject(&mut c, standby);
            sleep(MAX_LOSS + Duration::from_secs(2));
        }
        fault.inject(&mut c, host);
        let (began, witness) = (Instant::now(), (host + 1) % 3);
        sleep(length / 2);
        let second = match victim {
            OwnerThenStandby => standby,
            OwnerThenLeader => leader,
            _ => host,
        };
        if second != host {
            c.hosts[second].kill();
            c.hosts[second].start();
        }
        sleep(length.saturating_sub(began.elapsed()));
        if victim == OwnerWithStaleCopy || victim == Owner && fault != KillDaemon && length > LEASE * 3 {
            eventually("the service runs, or a refusal says why not", LIMIT, || {
                (clients.ack_since(began + LEASE).is_some() || is_refused(&c.hosts[witness])).then_some(())
            });
        }
        let refused = (length > LEASE || victim == OwnerWithStaleCopy) && is_refused(&c.hosts[witness]);
        heal(&mut c);

        let healed = Instant::now();
        let after = await_protected(&c, &clients);
        clients.check(&c);
        let promoted = after.epoch - before.epoch;
        eprintln!(
            "  promotions: {promoted}, refused: {refused}, protected again after {:.1?}",
            healed.elapsed()
        );
        promotions += promoted;
        refusals += u32::from(refused);
        before = after;
    }
    eprintln!(
        "{promotions} promotions, {refusals} refused or delayed, longest loss {:.1?} of {MAX_LOSS:?}",
        clients.longest_loss
    );
    assert!(promotions > 0 || count < 20, "no fault led to a promotion");
}
