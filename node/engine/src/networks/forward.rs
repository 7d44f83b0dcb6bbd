//! Whether the host forwards, and between whom. Containers need it; but the kernel's setting concerns all interfaces, and where it
//! was off the host was no router. So who switches it on for containers has everything else dropped from then on, as long as
//! the host runs. Where it was on before, somebody wanted a router, and nothing is dropped.

use crate::files::{self, Durability};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shoal_node_core_host::netplan::BetweenOthers;
use shoal_node_drivers_network::forwarding;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FILE: &str = "forwarding";
const BOOT_FILE: &str = "/proc/sys/kernel/random/boot_id";
const NETNS_FILE: &str = "/proc/thread-self/ns/net";

pub(super) struct Forwarding {
    /// Whether the host may be told to forward.
    may: bool,
    /// Whether what others would have forwarded is dropped.
    drops: bool,
    dir: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    switched: Switched,
    /// By family: it is on, as far as this daemon has to see to it.
    on: [bool; 2],
}

/// What daemons of this data root switched on. It is good for one run of the host and one network namespace: others begin as
/// the host's own settings have them.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Switched {
    boot: String,
    netns: u64,
    v4: bool,
    v6: bool,
}

impl Forwarding {
    /// `dir` is where it is noted.
    pub fn open(dir: &Path, may: bool, drops: bool) -> Forwarding {
        let now = Switched {
            boot: std::fs::read_to_string(BOOT_FILE)
                .unwrap_or_default()
                .trim()
                .to_owned(),
            netns: std::fs::metadata(NETNS_FILE).map_or(0, |file| file.ino()),
            ..Switched::default()
        };
        let noted = files::read_json::<Switched>(&dir.join(FILE)).unwrap_or_else(|error| {
            tracing::warn!(%error, "could not read the saved IP forwarding state");
            None
        });
        let noted = noted.filter(|noted| noted.boot == now.boot && noted.netns == now.netns);
        Forwarding {
            may,
            drops,
            dir: dir.to_owned(),
            state: Mutex::new(State {
                switched: noted.unwrap_or(now),
                on: [false; 2],
            }),
        }
    }

    /// Whether this daemon has seen to all of these families, or may not.
    pub fn is_on(&self, wanted: [bool; 2]) -> bool {
        let on = self.state.lock().on;
        !self.may || wanted.into_iter().zip(on).all(|(wanted, on)| on || !wanted)
    }

    /// What the nftables rules have to drop before [`Forwarding::switch_on`]. `wanted`: by family, whether containers need it.
    pub fn prepare(&self, wanted: [bool; 2]) -> BetweenOthers {
        let mut state = self.state.lock();
        let mut switched = state.switched.clone();
        for (v6, ours) in [(false, &mut switched.v4), (true, &mut switched.v6)] {
            let wanted = self.may && wanted[usize::from(v6)] && !state.on[usize::from(v6)];
            // A kernel that cannot say has no such family.
            *ours |= wanted && forwarding::is_enabled(v6).is_ok_and(|on| !on);
        }
        if switched != state.switched {
            // Noted first: whoever starts after a crash would take the setting for somebody else's.
            if let Err(error) = files::replace_json(&self.dir, FILE, &switched, Durability::Synced) {
                tracing::warn!(%error, "could not save the IP forwarding state");
            }
            state.switched = switched;
        }
        let drops = self.drops && (state.switched.v4 || state.switched.v6);
        BetweenOthers {
            drop_v4: drops && state.switched.v4,
            drop_v6: drops && state.switched.v6,
            bridged: drops && forwarding::is_bridged(),
        }
    }

    /// Once the rules are there. Who switches it off while the daemon runs is not contradicted.
    pub fn switch_on(&self, wanted: [bool; 2]) {
        let mut state = self.state.lock();
        for v6 in [false, true] {
            let on = &mut state.on[usize::from(v6)];
            if !self.may || !wanted[usize::from(v6)] || *on {
                continue;
            }
            *on = true;
            // A kernel without IPv6 has nobody come by it.
            if v6 && forwarding::is_enabled(v6).is_err() {
                continue;
            }
            if let Err(error) = forwarding::enable(v6) {
                tracing::warn!(%error, "could not enable IP forwarding; containers can reach only this host");
            }
        }
    }

    /// The daemon ends, and nothing of it needs forwarding. What it switched on is switched off again: all else was dropped while it
    /// was on, so nobody loses by it. `others` tells whether other daemons' rules are here; they need it still. Answers whether
    /// the rules may go: not while the host forwards only because of daemons.
    pub fn give_back(&self, others: impl Fn() -> bool) -> bool {
        let mut state = self.state.lock();
        let ours = [state.switched.v4, state.switched.v6];
        if !self.drops || ours == [false, false] {
            return true;
        }
        if others() {
            return false;
        }
        for v6 in [false, true] {
            if ours[usize::from(v6)]
                && let Err(error) = forwarding::disable(v6)
            {
                tracing::warn!(%error, "could not disable IP forwarding; keeping its firewall rules");
                return false;
            }
        }
        // A daemon that began meanwhile wrote its rules first and looked at the setting then: either it sees it off, or it is seen
        // here.
        if others() {
            for v6 in [false, true] {
                if ours[usize::from(v6)] {
                    let _ = forwarding::enable(v6);
                }
            }
            return false;
        }
        let none = Switched {
            v4: false,
            v6: false,
            ..state.switched.clone()
        };
        if let Err(error) = files::replace_json(&self.dir, FILE, &none, Durability::Synced) {
            tracing::warn!(%error, "could not save the IP forwarding state");
        }
        state.switched = none;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a thread that plays the host: in a network namespace of its own, which does not forward.
    fn on_new_host(test: impl FnOnce() + Send + 'static) {
        let host = move || {
            let netns = shoal_node_drivers_network::Netns::create().expect("a namespace");
            netns.run(test).expect("a thread there");
        };
        std::thread::spawn(host).join().expect("the test");
    }

    fn set(on: &str) {
        std::fs::write("/proc/sys/net/ipv4/ip_forward", on).expect("a sysctl");
    }

    #[test]
    fn only_who_switches_forwarding_on_has_the_rest_dropped() {
        on_new_host(|| {
            let dir = tempfile::tempdir().expect("a folder");
            let open = |may, drops| Forwarding::open(dir.path(), may, drops);
            let drops = |forwarding: &Forwarding, six| {
                let dropped = forwarding.prepare([true, six]);
                (dropped.drop_v4, dropped.drop_v6)
            };
            set("1");
            let first = open(true, true);
            assert_eq!(drops(&first, false), (false, false), "a router before");
            set("0");
            assert_eq!(
                drops(&open(false, true), true),
                (false, false),
                "not to be switched on"
            );
            let first = open(true, true);
            assert_eq!(drops(&first, false), (true, false));
            assert!(
                !forwarding::is_enabled(false).expect("known"),
                "not before the rules are there"
            );
            first.switch_on([true, false]);
            assert!(forwarding::is_enabled(false).expect("known"));
            assert!(!forwarding::is_enabled(true).expect("known"));
            assert_eq!(drops(&first, true), (true, true), "a network with IPv6 comes");
            first.switch_on([true, true]);
            assert!(forwarding::is_enabled(true).expect("known"));
            // The next daemon finds it on, and knows by whom.
            assert_eq!(drops(&open(true, true), false), (true, true));
            assert_eq!(drops(&open(true, false), false), (false, false), "as it was told");
        });
    }

    #[test]
    fn who_ends_gives_back_what_it_switched_on() {
        on_new_host(|| {
            let dir = tempfile::tempdir().expect("a folder");
            let is_on = || forwarding::is_enabled(false).expect("known");
            let open = || {
                let forwarding = Forwarding::open(dir.path(), true, true);
                forwarding.prepare([true, false]);
                forwarding.switch_on([true, false]);
                forwarding
            };
            set("0");
            assert!(
                !open().give_back(|| true),
                "another daemon needs it, and the rules bound it"
            );
            assert!(is_on());
            assert!(open().give_back(|| false));
            assert!(!is_on());
            set("1");
            assert!(open().give_back(|| false));
            assert!(is_on(), "the host was a router before");
        });
    }

    #[test]
    fn a_note_of_another_run_of_the_host_does_not_count() {
        on_new_host(|| {
            let dir = tempfile::tempdir().expect("a folder");
            let of_before = Switched {
                boot: "another".into(),
                v4: true,
                ..Switched::default()
            };
            files::replace_json(dir.path(), FILE, &of_before, Durability::Synced).expect("written");
            set("1");
            let now = Forwarding::open(dir.path(), true, true);
            assert!(!now.prepare([true, false]).drop_v4);
        });
    }
}
