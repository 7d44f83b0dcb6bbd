//! IP forwarding. Containers need it, but the sysctl affects all interfaces. If the daemon enables it, the host was not a
//! router, so other forwarded traffic is dropped until the next boot. If it was already enabled, nothing is dropped.

use crate::store;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shoal_node_core_network::netplan::BetweenOthers;
use shoal_node_drivers_network::forwarding;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FILE: &str = "forwarding";
const BOOT_FILE: &str = "/proc/sys/kernel/random/boot_id";
const NETNS_FILE: &str = "/proc/thread-self/ns/net";

pub(crate) struct Forwarding {
    /// The daemon may enable forwarding.
    may: bool,
    /// Other forwarded traffic is dropped.
    drops: bool,
    dir: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    switched: Switched,
    /// By family: this daemon has ensured that forwarding is enabled.
    on: [bool; 2],
    /// The sysctl could not be written, so it is not watched.
    read_only: bool,
}

/// The families that daemons of this data root enabled. Valid for one boot and one network namespace.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Switched {
    boot: String,
    netns: u64,
    v4: bool,
    v6: bool,
}

impl Forwarding {
    /// `dir` holds the saved state.
    pub fn open(dir: &Path, may: bool, drops: bool) -> Forwarding {
        let now = Switched {
            boot: std::fs::read_to_string(BOOT_FILE)
                .unwrap_or_default()
                .trim()
                .to_owned(),
            netns: shoal_node_os::netns::in_engine(|| std::fs::metadata(NETNS_FILE))
                .map_or(0, |file| file.ino()),
            ..Switched::default()
        };
        let saved = store::read_json::<Switched>(&dir.join(FILE)).unwrap_or_else(|error| {
            tracing::warn!(%error, "could not read the saved IP forwarding state");
            None
        });
        let saved = saved.filter(|saved| saved.boot == now.boot && saved.netns == now.netns);
        Forwarding {
            may,
            drops,
            dir: dir.to_owned(),
            state: Mutex::new(State {
                switched: saved.unwrap_or(now),
                ..State::default()
            }),
        }
    }

    /// Whether these families need no further action.
    pub fn is_on(&self, wanted: [bool; 2]) -> bool {
        let on = self.state.lock().on;
        !self.may || wanted.into_iter().zip(on).all(|(wanted, on)| on || !wanted)
    }

    /// Returns whether another program has disabled forwarding, as `sysctl --system` does on Google's images. The next
    /// [`Forwarding::switch_on`] then enables it again.
    pub fn detect_reset(&self) -> bool {
        let mut state = self.state.lock();
        if state.read_only {
            return false;
        }
        let mut reset = false;
        for (v6, on) in [false, true].into_iter().zip(&mut state.on) {
            if *on && forwarding::is_enabled(v6).is_ok_and(|enabled| !enabled) {
                (*on, reset) = (false, true);
            }
        }
        reset
    }

    /// Returns the traffic that nftables must drop before [`Forwarding::switch_on`]. `wanted` is by family.
    pub fn prepare(&self, wanted: [bool; 2]) -> BetweenOthers {
        let mut state = self.state.lock();
        let mut switched = state.switched.clone();
        for (v6, ours) in [(false, &mut switched.v4), (true, &mut switched.v6)] {
            let wanted = self.may && wanted[usize::from(v6)] && !state.on[usize::from(v6)];
            // The sysctl is missing if the kernel lacks the family.
            *ours |= wanted && forwarding::is_enabled(v6).is_ok_and(|on| !on);
        }
        if switched != state.switched {
            // Saved first: after a crash, the next daemon would otherwise take the setting for the administrator's.
            if let Err(error) = store::write_json(&self.dir.join(FILE), &switched) {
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

    /// Enables forwarding once the rules exist.
    pub fn switch_on(&self, wanted: [bool; 2]) {
        let mut state = self.state.lock();
        for v6 in [false, true] {
            let on = &mut state.on[usize::from(v6)];
            if !self.may || !wanted[usize::from(v6)] || *on {
                continue;
            }
            *on = true;
            // The kernel has no IPv6.
            if v6 && forwarding::is_enabled(v6).is_err() {
                continue;
            }
            if let Err(error) = forwarding::enable(v6) {
                state.read_only = true;
                tracing::warn!(%error, "could not enable IP forwarding; containers can reach only this host");
            }
        }
    }

    /// Disables at shutdown what the daemon enabled, unless `others` reports other daemons that need it. Returns whether the
    /// rules may be deleted: they must remain while the host forwards only because of daemons.
    pub fn restore(&self, others: impl Fn() -> bool) -> bool {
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
        // A daemon that started meanwhile writes its rules before it reads the sysctl: it sees forwarding off, or is seen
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
        if let Err(error) = store::write_json(&self.dir.join(FILE), &none) {
            tracing::warn!(%error, "could not save the IP forwarding state");
        }
        state.switched = none;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the test in a new network namespace, in which forwarding is off.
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
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn other_traffic_is_dropped_only_if_the_daemon_enabled_forwarding() {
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
            // The next daemon finds it enabled, and knows that a daemon did that.
            assert_eq!(drops(&open(true, true), false), (true, true));
            assert_eq!(drops(&open(true, false), false), (false, false), "as it was told");
        });
    }

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn shutdown_disables_what_the_daemon_enabled() {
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
                !open().restore(|| true),
                "another daemon needs it, and the rules bound it"
            );
            assert!(is_on());
            assert!(open().restore(|| false));
            assert!(!is_on());
            set("1");
            assert!(open().restore(|| false));
            assert!(is_on(), "the host was a router before");
        });
    }

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn saved_state_of_another_boot_is_ignored() {
        on_new_host(|| {
            let dir = tempfile::tempdir().expect("a folder");
            let of_before = Switched {
                boot: "another".into(),
                v4: true,
                ..Switched::default()
            };
            store::write_json(&dir.path().join(FILE), &of_before).expect("written");
            set("1");
            let now = Forwarding::open(dir.path(), true, true);
            assert!(!now.prepare([true, false]).drop_v4);
        });
    }
}
